"""One node of goatQ or Kafka, which can stop and start again with the same data and ports."""

import os
import socket
import urllib.error
import urllib.request
from collections.abc import Mapping
from pathlib import Path
from typing import Self

from launcher.ports import reserve_address
from launcher.process import Process, environment
from launcher.waiting import TIMEOUT_S, check, until

ROOT = Path(__file__).resolve().parents[3]
Settings = Mapping[str, object]


def goatq_binary(variable: str = "GOATQ") -> str:
    path = os.environ.get(variable, "")
    check(os.path.isfile(path) and os.access(path, os.X_OK), f"{variable} must name a goatq binary; it is '{path}'")
    return os.path.abspath(path)


def write_properties(path: Path, settings: Settings) -> Path:
    lines = (f"{key}={value}".replace("\\", "\\\\").replace("\n", "\\n") for key, value in settings.items())
    path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
    return path


class Node:
    """A goatQ node with its config, log and data in one folder. It runs for the length of a `with` block.

    Unless `settings` names them, it gets a plaintext listener and an HTTP listener on reserved ports. A change of
    `settings` applies at the next start. `binary` defaults to the one that GOATQ names.
    """

    CLEAN_EXIT = 0

    def __init__(
        self, folder: Path, settings: Settings, binary: str | None = None, env: Mapping[str, str] | None = None
    ) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.binary, self.env = folder.absolute(), binary, dict(env or {})
        self.log = self.folder / "node.log"
        self.process: Process | None = None
        listeners = settings.get("listeners") or f"PLAINTEXT://{reserve_address()}"
        self.settings: dict[str, object] = {"listeners": listeners, **self.defaults(), **settings}

    def __enter__(self) -> Self:
        try:
            self.start()
            self.wait_ready()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def defaults(self) -> Settings:
        return {"log.dirs": self.folder / "data", "http.listener": reserve_address()}

    @property
    def data(self) -> Path:
        """The first log directory."""
        return Path(str(self.settings["log.dirs"]).split(",")[0])

    @property
    def address(self) -> str:
        """The `host:port` of the first listener."""
        return str(self.settings["listeners"]).split(",")[0].split("://")[1]

    @property
    def http(self) -> str:
        return str(self.settings["http.listener"])

    def write_config(self) -> Path:
        return write_properties(self.folder / "node.properties", self.settings)

    def command(self) -> list[str]:
        """Writes the config, and returns the command that runs the node."""
        return [self.binary or goatq_binary(), "serve", "--config", str(self.write_config())]

    def start(self, binary: str | None = None) -> Process:
        """Starts the node without waiting for it. A `binary` replaces the node's own from now on."""
        check(not self.process or self.process.poll() is not None, f"the node in {self.folder} already runs")
        self.kill()
        self.binary = binary or self.binary
        self.process = Process(self.command(), self.log, environment() | self.env)
        return self.process

    def output(self) -> str:
        """Returns what the node has logged in all its runs."""
        return self.log.read_text(errors="replace")

    def check_running(self) -> None:
        if not self.process or self.process.poll() is not None:
            raise AssertionError(f"the node has exited; {self.log} ends with: {self.output()[-1000:]}")

    def get(self, path: str) -> str:
        """Returns a page of the HTTP listener. Raises OSError unless the status is 200."""
        self.check_running()
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{self.http}{path}", timeout=30) as response:
            return str(response.read(), "utf-8")

    def is_ready(self) -> bool:
        if self.http:
            return bool(self.get("/readyz"))
        self.check_running()
        host, port = self.address.split(":")
        socket.create_connection((host, int(port)), TIMEOUT_S).close()
        return True

    def wait_ready(self) -> None:
        until(f"the node in {self.folder} is ready", self.is_ready)

    def wait_unready(self, reason: str) -> None:
        """Waits until the node is alive but not ready, and says so with this text."""

        def has_reason() -> bool:
            try:
                self.get("/readyz")
            except urllib.error.HTTPError as refusal:
                return reason in str(refusal.read(), "utf-8")
            return False

        until(f"the node in {self.folder} reports '{reason}'", has_reason)
        self.get("/healthz")

    def stop(self) -> None:
        """Shuts the node down, which must succeed."""
        if self.process:
            self.process.terminate()
            check(self.process.wait(TIMEOUT_S) == self.CLEAN_EXIT, f"the node did not stop cleanly; see {self.log}")

    def kill(self) -> None:
        if self.process:
            self.process.end()


class KafkaNode(Node):
    """A node of Apache Kafka, run by kafka.sh. It needs the settings that a `Cluster` gives it."""

    CLEAN_EXIT = 143
    STARTED = "Kafka Server started"
    earlier_starts = 0

    def defaults(self) -> Settings:
        return {"log.dirs": self.folder / "data/log"}

    def command(self) -> list[str]:
        self.earlier_starts = self.output().count(self.STARTED) if self.log.exists() else 0
        variables = {name: os.environ[name] for name in ("KAFKA_VERSION", "KAFKA_CACHE") if name in os.environ} | {
            "DATA": self.data.parent,
            "CLUSTER_ID": self.settings["cluster.id"],
            "VOTERS": self.settings["controller.quorum.voters"],
            "EXTRA": self.write_config(),
            "LOG": "warn",
        }
        script = str(ROOT / "integration/kafka/kafka.sh")
        return ["env", *(f"{name}={value}" for name, value in variables.items()), script, "run"]

    def is_ready(self) -> bool:
        self.check_running()
        return self.output().count(self.STARTED) > self.earlier_starts

    def wait_ready(self) -> None:
        until(f"Kafka in {self.folder} is ready", self.is_ready, timeout_s=5 * TIMEOUT_S)
