"""Stock consumers that a bad record stops, as it stops a team's application.

Each commits after every record. At a record with the value POISON it seeks back, pauses, commits that offset and
polls again, for ever. It prints `done PARTITION OFFSET` or `failed PARTITION OFFSET`, and exits on a fatal error.
"""

import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import Self

import jvm
from launcher import Process, check, until, write_properties
from teams.testbed import Login, scram_file

HERE = Path(__file__).parent
CLIENTS = ["java", "librdkafka", "franz-go"]
# The classic protocol with an eager and with a cooperative assignor, and the consumer protocol.
PROTOCOLS = ["range", "cooperative-sticky", "consumer"]
JAVA_ASSIGNORS = {"range": "RangeAssignor", "cooperative-sticky": "CooperativeStickyAssignor"}
POISON = "poison"
# Its pause is longer than a heartbeat interval, so a client learns of its removal while its application is busy.
SLOW_POISON = "poison-slow"


@cache
def build(client: str, folder: Path) -> list[object]:
    """Returns the command that runs the client's program."""
    match client:
        case "java":
            class_path = jvm.compile_java(folder / "retrying-classes", [jvm.kafka_jars()], HERE / "Retrying.java")
            return ["java", "-Xmx128M", *jvm.SMALL, jvm.LOGGING, "-cp", class_path, "Retrying"]
        case "franz-go":
            source = HERE.parent / "clients/go/retrying"
            subprocess.run(["go", "-C", source, "build", "-buildvcs=false", "-o", folder / "retrying"], check=True)
            return [folder / "retrying"]
    return [sys.executable, "-m", "teams.retrying"]


class StockConsumer:
    """One member of a group, for the length of a `with` block. Its name is its client id and any instance id."""

    def __init__(
        self,
        folder: Path,
        login: Login,
        name: str,
        *,
        client: str,
        topic: str,
        group: str,
        protocol: str,
        is_static: bool = False,
    ) -> None:
        """`login` needs a password. The programs are built once for each `folder`."""
        settings = dict(login.librdkafka)
        if client == "java":
            settings |= scram_file(settings.pop("sasl.username"), settings.pop("sasl.password"))
        settings |= {"client.id": name, "group.id": group, "auto.offset.reset": "earliest"}
        if protocol == "consumer":
            settings["group.protocol"] = protocol
        elif client == "java":
            settings["partition.assignment.strategy"] = f"org.apache.kafka.clients.consumer.{JAVA_ASSIGNORS[protocol]}"
        else:
            settings["partition.assignment.strategy"] = protocol
        if is_static:
            settings["group.instance.id"] = name
        file = write_properties(folder / f"{name}.properties", settings)
        self.name, self.log = name, folder / f"{name}.log"
        self.process = Process([*build(client, folder), topic, file], self.log)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.end()

    def records(self, outcome: str) -> list[tuple[int, int]]:
        """Returns the partition and offset of each record that is `done` or `failed`. The program must still run."""
        text = self.log.read_text(errors="replace")
        check(self.process.poll() is None, f"{self.name} has exited: {text[-2000:]}")
        lines = (line.split() for line in text[: text.rfind("\n") + 1].splitlines())
        return [(int(words[1]), int(words[2])) for words in lines if len(words) == 3 and words[0] == outcome]


def await_records(consumers: list[StockConsumer], outcome: str, wanted: set[tuple[int, int]]) -> None:
    """Waits until the consumers have together reported each wanted partition and offset."""
    until(f"{wanted} are {outcome}", lambda: wanted <= {it for each in consumers for it in each.records(outcome)})
