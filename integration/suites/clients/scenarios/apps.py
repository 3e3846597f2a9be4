"""Builds and drives the application of each client. ../README.md describes its commands."""

import subprocess
import sys
import threading
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import NamedTuple

import jvm
from launcher import TIMEOUT_S, Process, check, until

HERE = Path(__file__).parents[1]
LANGUAGES = {
    "java": "java",
    "librdkafka": "python",
    "franz-go": "go",
    "sarama": "go",
    "kafka-go": "go",
    "kafkajs": "javascript",
    "kafka-python": "python",
    "aiokafka": "python",
}


class Record(NamedTuple):
    partition: int
    offset: int
    key: str
    value: str


class Delivery(NamedTuple):
    """The result of an `offer`."""

    number: int
    partition: int = -1
    offset: int = -1
    error: str = ""


class ClientError(Exception):
    """The client's library has returned an error to the application."""


@cache
def build(language: str, folder: Path) -> list[object]:
    """Returns the command that runs the language's program."""
    match language:
        case "java":
            class_path = jvm.compile_java(folder / "classes", [jvm.kafka_jars()], HERE / "java/app/App.java")
            return ["java", "-Xmx256M", *jvm.SMALL, jvm.LOGGING, "-cp", class_path, "App"]
        case "go":
            subprocess.run(["go", "-C", HERE / "go/app", "build", "-buildvcs=false", "-o", folder / "app"], check=True)
            return [folder / "app"]
        case "javascript":
            subprocess.run(["npm", "install", "--silent", "--no-audit", "--no-fund"], cwd=HERE / language, check=True)
            return ["node", HERE / "javascript/app.js"]
    return [sys.executable, "-m", "clients.scenarios.python_app"]


class App:
    """A running application. `records` has what each of its groups has consumed."""

    def __init__(self, name: str, command: list[object], servers: str, folder: Path) -> None:
        self.name, self.log = name, folder / f"{name}.log"
        self.records: dict[str, list[Record]] = defaultdict(list)
        self.responses: SimpleQueue[list[str]] = SimpleQueue()
        self.deliveries: SimpleQueue[Delivery] = SimpleQueue()
        self.process = Process([*command, name, servers], self.log, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        threading.Thread(target=self.read_output, daemon=True).start()

    def read_output(self) -> None:
        assert self.process.stdout
        with self.log.open("ab", buffering=0) as log:
            for line in self.process.stdout:
                log.write(line)
                match line.decode(errors="replace").removesuffix("\n").split(" "):
                    case ["record", group, partition, offset, key, *value]:
                        self.records[group].append(Record(int(partition), int(offset), key, " ".join(value)))
                    case ["delivered", key, partition, offset]:
                        self.deliveries.put(Delivery(int(key), int(partition), int(offset)))
                    case ["failed", key, *why]:
                        self.deliveries.put(Delivery(int(key), error=" ".join(why)))
                    case ["ok" | "error", *_] as response:
                        self.responses.put(response)
        self.process.wait()
        self.responses.put([])

    def check_running(self) -> None:
        if self.process.poll() is not None:
            raise AssertionError(f"it has crashed: {self.log.read_text(errors='replace')[-2000:]}")

    def ask(self, *words: str) -> list[str]:
        self.check_running()
        assert self.process.stdin
        self.process.stdin.write(f"{' '.join(words)}\n".encode())
        self.process.stdin.flush()
        try:
            response = self.responses.get(timeout=TIMEOUT_S)
        except Empty:
            raise AssertionError(f"it hangs in {words}") from None
        self.check_running()
        if response[0] == "error":
            raise ClientError(" ".join(response[1:]))
        return response[1:]

    def until(self, what: str, holds: Callable[[], object]) -> None:
        """Waits for a condition. An error of the client counts as not yet, and a crash ends the wait."""

        def poll() -> object:
            self.check_running()
            return holds()

        until(what, poll, (ClientError,))

    def close(self) -> None:
        self.process.end()


class Steps:
    """Takes all applications through a scenario together. One that fails a step leaves out the later steps."""

    def __init__(self, apps: Iterable[App]) -> None:
        self.apps = list(apps)
        self.failures: dict[App, BaseException] = {}

    def run(self, step: Callable[[App], object]) -> None:
        with ThreadPoolExecutor(len(self.apps)) as pool:
            results = {app: pool.submit(step, app) for app in self.apps if app not in self.failures}
        for app, result in results.items():
            if failure := result.exception():
                self.failures[app] = failure
                app.close()

    def check(self) -> None:
        lines = [f"{app.name} ({app.log}): {type(why).__name__}: {why}" for app, why in self.failures.items()]
        check(not lines, "\n".join(lines))
