"""goatQ processes on loopback that can restart with another binary."""

import os
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import KafkaException

TIMEOUT_S = 120
BOOTSTRAP_USER = {
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "sasl.jaas.config": 'ScramLoginModule required username="admin" password="first";',
}
# goatQ reads settings from variables with these prefixes.
ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith(("GOATQ_", "KAFKA_"))}


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{server.getsockname()[1]}" for server in held]


def check(condition: object, failure: str) -> None:
    if not condition:
        raise AssertionError(failure)


def until(what: str, holds: Callable[[], object]) -> None:
    """Polls until `holds` is true. Connection errors and Kafka errors count as not yet."""
    deadline = time.monotonic() + TIMEOUT_S
    last_error = None
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except (OSError, KafkaException) as error:
            last_error = error
        time.sleep(0.2)
    raise AssertionError(f"timed out waiting until {what}; last error: {last_error}")


class Node:
    """A node's folder and settings, and its process while it runs."""

    def __init__(self, folder: Path, http: str, settings: dict[str, str]) -> None:
        folder.mkdir(exist_ok=True)
        self.data = folder / "data"
        self.log = folder / "goatq.log"
        self.http = http
        self.settings = {"log.dirs": str(self.data), "http.listener": http, **settings}
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, binary: str) -> subprocess.Popen[bytes]:
        options = [f"--set={key}={value}" for key, value in self.settings.items()]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen([binary, "serve", *options], env=ENVIRONMENT, stdout=log, stderr=log)
        return self.process

    def get(self, path: str) -> str:
        check(self.process and self.process.poll() is None, f"the node has exited; see {self.log}")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.http}{path}", timeout=10) as response:
            return str(response.read(), "utf-8")

    def wait_ready(self) -> None:
        until(f"{self.http} is ready", lambda: self.get("/readyz"))

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            check(self.process.wait(TIMEOUT_S) == 0, f"the node did not stop cleanly; see {self.log}")

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
