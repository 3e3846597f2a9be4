"""Writes each kind of log. What a consumer must get follows from what was written, not from another consumer."""

import json
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from clients.scenarios.apps import Record
from clients.scenarios.testbed import SETTINGS, client_settings, create_topic
from expect import until
from launcher import ROOT, TIMEOUT_S, Cluster, Node, Settings, check, environment, goatq_binary

ARCHIVE = ROOT / "integration/support/testdata/f235e97-compacted.tar.gz"
SEGMENT_MS = 600_000
# With this, acknowledged records are in the segment files.
IN_FILES = {"durability": "page-cache"}


class Log:
    """A topic with one partition, which is written in `cluster` and read in `served_by`."""

    def __init__(self, cluster: Cluster, topic: str, folder: Path, running: ExitStack) -> None:
        self.cluster, self.served_by, self.topic, self.folder, self.running = cluster, cluster, topic, folder, running
        self.expected: list[Record] = []
        self.segment_time_ms = int(time.time() * 1000)
        self.producer = self.connect({})
        # The batches to write while consumers wait at the end of the log.
        self.later = "end=last"

    def connect(self, settings: dict[str, Any]) -> Producer:
        producer = Producer(client_settings(self.cluster) | {"enable.idempotence": True, "linger.ms": 1000} | settings)
        # This spares the producer a wait for its id.
        producer.list_topics(timeout=TIMEOUT_S)
        return producer

    def create(self, config: dict[str, str]) -> None:
        create_topic(self.cluster, self.topic, {"segment.ms": str(SEGMENT_MS)} | config, [list(self.cluster.nodes)])

    def write(self, batches: str, producer: Producer | None = None, headers: dict[str, str] | None = None) -> None:
        """Writes batches such as `a=1,b=2 c=3`. No consumer may get the values `gone` and `aborted`."""
        producer = self.producer if producer is None else producer
        reports: list[Any] = []
        for batch in batches.split():
            for key, value in (record.split("=") for record in batch.split(",")):
                producer.produce(
                    self.topic,
                    None if value == "null" else value,
                    key,
                    timestamp=self.segment_time_ms,
                    # Only a queue's topic deduplicates.
                    headers={**headers} if headers else {"goatq-message-id": key},
                    on_delivery=lambda *report: reports.append(report),
                )
            check(producer.flush(TIMEOUT_S) == 0, "a record was not delivered")
        for error, record in reports:
            check(error is None, f"a record was refused: {error}")
            if (value := (record.value() or b"null").decode()) not in ("gone", "aborted"):
                self.expected.append(Record(0, record.offset(), record.key().decode(), value))

    def roll(self) -> None:
        """Makes the next batch start a segment."""
        self.segment_time_ms += SEGMENT_MS + 1

    def wait_cleaned(self) -> None:
        settings = {"group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 50}
        with closing(Consumer(client_settings(self.served_by) | settings)) as consumer:

            def is_cleaned() -> bool:
                consumer.assign([TopicPartition(self.topic, 0, OFFSET_BEGINNING)])
                while (record := consumer.poll(5)) is not None and record.value() != b"gone":
                    if not record.error() and record.offset() == self.expected[-1].offset:
                        return True
                return False

            until(f"{self.topic} is cleaned", is_cleaned)

    def segments(self, node: Node) -> list[Path]:
        return sorted(node.data.glob(f"{self.topic}-0/*.log"))

    def stored(self, node: Node) -> bytes:
        return b"".join(path.read_bytes() for path in self.segments(node))

    def corrupt(self, node: Node, text: bytes) -> None:
        """Breaks the CRC of each batch that contains the text."""
        holders = [path for path in self.segments(node) if text in path.read_bytes()]
        check(holders, f"no segment in {node.data} has {text!r}")
        for path in holders:
            with path.open("r+b") as file:
                file.write(path.read_bytes().replace(text, text.upper()))


def single_node(folder: Path, settings: Settings) -> Cluster:
    return Cluster(folder, {**SETTINGS, "cluster.id": "goats-goats-goats-goaw", **settings}, ids=[1])


def compacted(log: Log) -> None:
    """Has gaps of one batch and of several, at both ends of a segment and within batches, and a tombstone."""
    log.create({"cleanup.policy": "compact"})
    log.write("a=gone a=gone a=apple b=gone b=gone b=gone b=pear c=gone c=plum d=gone,e=fig,d=gone d=null")
    # Long values, because librdkafka compresses only what becomes shorter.
    long = "z" * 200
    log.write(f"{long}=gone f={long},{long}=gone {long}=lime", log.connect({"compression.type": "gzip"}))
    log.write("g=gone g=gone")
    log.roll()
    log.write("g=gone g=kiwi")
    log.roll()
    log.write("h=date")
    log.wait_cleaned()


def compacted_transactions(log: Log, policy: str = "compact") -> None:
    """The cleaner passes several times, so that it also removes markers. The last segment keeps an aborted batch."""
    log.create({"cleanup.policy": policy, "delete.retention.ms": "0"})
    producer = log.connect({"transactional.id": log.topic})
    producer.init_transactions(TIMEOUT_S)

    def transact(*transactions: str) -> None:
        for batches in transactions:
            producer.begin_transaction()
            log.write(batches, producer)
            (producer.abort_transaction if "aborted" in batches else producer.commit_transaction)(TIMEOUT_S)

    for number, fruit in enumerate(["apple", "pear", "plum"]):
        a, b = f"a{number}", f"b{number}"
        transact(f"{a}=gone", f"{a}=aborted", f"{a}={fruit} {b}=gone {b}=gone {b}=fig")
        log.roll()
        log.write(f"c{number}=plain")
        log.wait_cleaned()
    transact("d=lime", "d=aborted")


def released(log: Log) -> None:
    """Opens what release 0.4 has compacted. The cleaner is off, so the empty batches around each gap stay."""
    subprocess.run(["tar", "-xzf", ARCHIVE, "--no-same-owner", "-C", log.folder], check=True)
    log.cluster = log.served_by = log.running.enter_context(single_node(log.folder, {"log.cleaner.enable": "false"}))
    log.producer = log.connect({})
    log.expected = [Record(*record) for record in json.loads((log.folder / f"{log.topic}.json").read_text())]


def deduplicated(log: Log) -> None:
    log.cluster.goatq("queue", "create", log.topic, "-p", "1", "--deduplication-window", "1h")
    log.write("a=apple a=gone b=pear a=gone b=gone a=gone a=gone,c=plum,b=gone d=fig")


def ends_with_duplicates(log: Log) -> None:
    """Consumers reach the end of the log, where only duplicates follow the last record."""
    log.cluster.goatq("queue", "create", log.topic, "-p", "1", "--deduplication-window", "1h")
    log.write("a=apple b=pear c=plum a=gone")
    # librdkafka reports an error after about ten responses with only empty batches.
    log.later = "b=gone " * 30 + log.later


def thinned(log: Log) -> None:
    """Delayed jobs hold the log start, so the expired jobs between them can only be thinned out."""
    log.cluster.goatq("queue", "create", log.topic, "-p", "1", "-c", "retention.ms=1", "-c", "segment.ms=1")
    for number in range(4):
        log.write(" ".join(["job=gone"] * number), headers={"goatq-ttl-ms": "0"})
        log.write(f"job={number}", headers={"goatq-delay-ms": "3600000"})
    log.wait_cleaned()


def mirrored(log: Log) -> None:
    """The source is compacted, and starts within a transaction and a gap."""
    compacted_transactions(log, "compact,delete")
    log.cluster.goatq("topic", "trim", log.topic, "--before", str(log.expected.pop(0).offset + 1))
    log.served_by = log.running.enter_context(single_node(log.folder, {}))
    log.served_by.goatq("mirror", "create", "copy", "--source", log.cluster.bootstrap, "--topics", log.topic)
    until("the mirror has the topic", lambda: log.served_by.goatq("topic", "list"))
    log.wait_cleaned()


def skipped(log: Log) -> None:
    """All replicas lose the end of one segment, all of the next and the start of a third."""
    log.create(IN_FILES)
    for segment in ["a=apple b=pear c=gone", "d=gone e=gone", "f=gone g=plum"]:
        log.write(segment)
        log.roll()
    log.write("h=fig")
    nodes = log.cluster.nodes.values()
    # A replica that lagged would keep a good copy.
    until("all replicas have the records", lambda: all(b"fig" in log.stored(node) for node in nodes))
    for node in nodes:
        log.corrupt(node, b"gone")
    verify = [goatq_binary(), "cluster", "verify", log.topic, "-b", log.cluster.bootstrap]
    check(subprocess.run(verify, env=environment(), check=False).returncode == 7, "verify did not report the loss")
    log.cluster.goatq("cluster", "skip-lost", f"{log.topic}:0", "--offsets", "2-5")
    log.wait_cleaned()


def repaired(log: Log) -> None:
    """Each replica of a compacted log loses another batch, so the leader serves a segment that it has rewritten."""
    compacted(log)
    nodes = log.cluster.nodes.values()
    until("all replicas are cleaned", lambda: all(is_cleaned(log, node) for node in nodes))
    for node, text in zip(nodes, [b"apple", b"pear", b"plum"], strict=True):
        log.corrupt(node, text)
    check(log.cluster.goatq("cluster", "verify", log.topic)["status"] == "intact", "the log was not repaired")


def is_cleaned(log: Log, node: Node) -> bool:
    stored = log.stored(node)
    return b"kiwi" in stored and b"gone" not in stored


# Kafka has these kinds too.
COMMON: dict[str, Callable[[Log], None]] = {"compacted": compacted, "compacted-transactions": compacted_transactions}
KINDS = COMMON | {
    **{f"released-{kind}": released for kind in COMMON},
    "deduplicated": deduplicated,
    "ends-with-duplicates": ends_with_duplicates,
    "thinned": thinned,
    "mirrored": mirrored,
    "skip-lost": skipped,
    "repaired": repaired,
}
