"""Runs goatQ nodes and the clients that log in to them. A client returns "ok", or the text of its error."""

import os
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

Settings = dict[str, Any]

GOATQ = os.environ["GOATQ"]
TIMEOUT = 90
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}

_used_ports: set[int] = set()


def free_port() -> int:
    while True:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port: int = probe.getsockname()[1]
        if port not in _used_ports:
            _used_ports.add(port)
            return port


def wait_until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)


def attempt(*command: object, cwd: Path | None = None, stdin: str = "") -> str:
    """Runs a program. Returns "ok", or its output if it fails."""
    words = [str(word) for word in command]
    done = subprocess.run(words, cwd=cwd, input=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    return "ok" if done.returncode == 0 else done.stdout + done.stderr


def run(*command: object, cwd: Path | None = None) -> None:
    result = attempt(*command, cwd=cwd)
    assert result == "ok", result


def write_properties(path: Path, settings: Settings) -> Path:
    lines = (f"{key}={value}".replace("\\", "\\\\").replace("\n", "\\n") for key, value in settings.items())
    path.write_text("\n".join(lines), encoding="utf-8")
    return path


def config_check(directory: Path, settings: Settings) -> str:
    return attempt(GOATQ, "config", "check", "--config", write_properties(directory / "check.properties", settings))


@dataclass
class Node:
    directory: Path
    http_port: int

    def log(self) -> str:
        return (self.directory / "node.log").read_text()

    def get(self, path: str) -> str | None:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(f"http://127.0.0.1:{self.http_port}{path}", timeout=TIMEOUT) as response:
                return str(response.read(), "utf-8")
        except OSError:
            return None


@contextmanager
def start_node(directory: Path, settings: Settings, env: dict[str, str] | None = None) -> Iterator[Node]:
    """Runs a node with its data in `directory`. `settings` must include its listeners."""
    node = Node(directory, free_port())
    defaults = {"log.dirs": directory / "data", "http.listener": f"127.0.0.1:{node.http_port}"}
    command = [GOATQ, "serve", "--config", str(write_properties(directory / "node.properties", defaults | settings))]
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("KAFKA_", "GOATQ"))}
    with (
        (directory / "node.log").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log, env=inherited | (env or {})) as process,
    ):
        try:
            wait_until(lambda: process.poll() is not None or node.get("/readyz"), "the node to start")
            assert process.poll() is None, node.log()
            yield node
        finally:
            process.kill()


class Java:
    """Kafka's Java client. One JVM serves all tests; Client.java has the actions."""

    def __init__(self, directory: Path, krb5_conf: Path) -> None:
        self.directory = directory
        classpath = f"{os.environ['CLIENT_JARS']}/*:{directory}"
        options = ["-J-XX:TieredStopAtLevel=1", "-proc:none", "-Xlint:all,-path", "-Werror"]
        run("javac", *options, "-cp", classpath, "-d", directory, Path(__file__).with_name("Client.java"))
        options = ["-Xmx256M", "-XX:TieredStopAtLevel=1", f"-Djava.security.krb5.conf={krb5_conf}"]
        self.process = subprocess.Popen(
            ["java", *options, "-cp", classpath, "Client"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def __call__(self, settings: Settings, action: str = "produce", argument: str = "0") -> str:
        assert self.process.stdin and self.process.stdout
        path = write_properties(self.directory / "client.properties", settings)
        print(path, action, argument, sep="\t", file=self.process.stdin, flush=True)
        result: str = next(line for line in self.process.stdout if line.startswith("result "))
        return result.removeprefix("result ").strip()


def librdkafka(settings: Settings, until: Callable[[], bool] = lambda: True) -> str:
    """Produces one record, and more until the condition holds."""
    results: list[object] = []
    producer = Producer(settings | {"error_cb": results.append, "log_level": 0})

    def produce() -> bool:
        results.clear()
        producer.produce("logins", b"librdkafka", on_delivery=lambda error, _: results.append(error))
        wait_until(lambda: producer.poll(0.05) and results, "a delivery report")
        return any(results) or until()

    wait_until(produce, "the end of the run")
    return str(results) if any(results) else "ok"


def kcat(settings: Settings) -> str:
    """Produces with the system's librdkafka, which unlike the Python wheel has GSSAPI."""
    return attempt("kcat", "-P", "-t", "logins", *(f"-X{key}={value}" for key, value in settings.items()), stdin="kcat")
