"""`goatq cluster compare` beside a real Kafka: a loss under each excuse differs, and routine cleanup does not."""

import json
import subprocess
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from random import Random
from threading import Event
from typing import Any

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, ShareConsumer, TopicPartition

from launcher import TIMEOUT_S, Cluster, KafkaNode, environment, goatq_binary, until

MIB = 1 << 20
DAY_MS = 86_400_000
RETENTION = "records that one side has deleted from the start of its log"
SHARED = {
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 250,
    "log.cleaner.backoff.ms": 250,
    "log.cleaner.min.cleanable.ratio": 0,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
}
KAFKA = SHARED | {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
# Kafka keeps its segments of 1 GiB, so goatQ deletes and compacts records that Kafka still has.
GOATQ = SHARED | {
    "log.segment.bytes": MIB,
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": 250,
}


@dataclass
class Move:
    kafka: Cluster
    copy: Cluster

    def create(self, topic: str, *configs: str) -> None:
        self.kafka.goatq("topic", "create", topic, *(f"-c{config}" for config in configs))

    def producer(self, transactional_id: str | None = None) -> Producer:
        settings: dict[str, Any] = {"bootstrap.servers": self.kafka.bootstrap, "batch.size": 1 << 16, "log_level": 0}
        if transactional_id is None:
            return Producer(settings)
        producer = Producer(settings | {"transactional.id": transactional_id, "transaction.timeout.ms": 900_000})
        producer.init_transactions(TIMEOUT_S)
        return producer

    def write(self, topic: str, keys: Iterable[int], size: int | None = 10, age_ms: int = 0) -> None:
        """Without a size, the records are tombstones."""
        producer = self.producer()
        timestamp = int(time.time() * 1000) - age_ms
        for key in keys:
            producer.produce(topic, None if size is None else bytes(size), str(key), partition=0, timestamp=timestamp)
        assert producer.flush(TIMEOUT_S) == 0

    def mirror(self, topics: str) -> None:
        self.copy.goatq("mirror", "create", "m", "--source", self.kafka.bootstrap, "--topics", topics, "--no-acls")

    def promote(self) -> None:
        self.copy.goatq("mirror", "promote", "m", f"--timeout={TIMEOUT_S}")

    def trim(self, topic: str, before: str = "end") -> None:
        self.copy.goatq("topic", "trim", topic, f"--before={before}")

    def compare(self, *arguments: str) -> Any:
        return compare(self.copy, f"--with-cluster={self.kafka.bootstrap}", *arguments)

    def differences(self, *arguments: str) -> dict[str, str]:
        """Returns what Kafka has of each item that differs."""
        return {found["item"]: found["there"] for found in self.compare(*arguments)["differences"]}


def compare(cluster: Cluster, *arguments: str) -> Any:
    """Returns the report, whose differences must match the exit code."""
    command = [goatq_binary(), "cluster", "compare", "-b", cluster.bootstrap, f"--wait={TIMEOUT_S}", "--json"]
    result = subprocess.run([*command, *arguments], env=environment(), capture_output=True, text=True, check=False)
    assert result.returncode in (0, 7), result.stderr
    report = json.loads(result.stdout)
    assert (result.returncode == 7) == bool(report["differences"])
    return report


def start_of(cluster: Cluster, topic: str) -> int:
    return int(cluster.partitions(topic)[0]["start_offset"])


def first_offset(cluster: Cluster, topic: str) -> int:
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False}
    with Consumer(settings) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        message = consumer.poll(TIMEOUT_S)
        assert message is not None and message.error() is None
        return message.offset() or 0


def accept(cluster: Cluster, group: str, topic: str, count: int) -> list[int | None]:
    """Accepts at least `count` records as a share consumer, and returns their offsets."""
    offsets: list[int | None] = []
    with ShareConsumer({"bootstrap.servers": cluster.bootstrap, "group.id": group}) as consumer:
        consumer.subscribe([topic])

        def has_all() -> bool:
            offsets.extend(record.offset() for record in consumer.poll(0.2) if not record.error())
            return len(offsets) >= count

        until("the share group gets its records", has_all)
        consumer.commit_sync()
    return offsets


@pytest.fixture(scope="module")
def kafka(module_folder: Path) -> Iterator[Cluster]:
    with Cluster(module_folder, KAFKA, ids=[1], name="kafka", kind=KafkaNode) as cluster:
        yield cluster


@pytest.fixture
def move(kafka: Cluster, folder: Path) -> Iterator[Move]:
    with Cluster(folder, GOATQ, ids=[1]) as copy:
        yield Move(kafka, copy)


def test_no_config_excuses_deleted_records(move: Move) -> None:
    topics = {
        "cut-size": ["cleanup.policy=delete", "retention.ms=-1", "retention.bytes=100GiB"],
        "cut-full": ["cleanup.policy=delete", "retention.bytes=1000"],
        "cut-time": ["cleanup.policy=delete", "retention.ms=1d"],
        "cut-compacted": ["cleanup.policy=compact"],
        "cut-both": ["cleanup.policy=compact,delete", "retention.bytes=100GiB"],
        "cut-tombstones": ["cleanup.policy=compact,delete"],
        "cut-keyless": ["cleanup.policy=compact,delete"],
    }
    producer = move.producer()
    for topic, configs in topics.items():
        move.create(topic)
        for number in range(1000):
            key = None if topic == "cut-keyless" else str(number)
            producer.produce(topic, None if topic == "cut-tombstones" else b"1", key)
        assert producer.flush(TIMEOUT_S) == 0
        move.kafka.goatq("topic", "alter", topic, *(f"-c{config}" for config in configs))
    move.mirror("cut-.*")
    move.promote()
    assert move.differences() == {}
    # Only this policy allows a trim.
    move.copy.goatq("topic", "alter", "cut-compacted", "-ccleanup.policy=delete")
    for topic in topics:
        move.trim(topic)
    move.copy.goatq("topic", "alter", "cut-compacted", "-ccleanup.policy=compact")
    assert move.differences() == {f"{topic}-0": "1000 records at offsets 0 to 999" for topic in topics}


def test_a_mirror_excuses_its_exclusions_and_its_lag_only_while_it_runs(move: Move) -> None:
    for topic in ("lag-old", "outside"):
        move.create(topic)
        move.write(topic, range(10))
    move.mirror("lag-.*")
    move.promote()
    report = move.compare()
    assert report["differences"] == []
    assert "outside" in report["skipped"]["topics outside the mirror"]
    assert move.differences("--topics=outside", "--ignore=topics") == {"outside-0": "10 records at offsets 0 to 9"}
    move.create("lag-new")
    for topic in ("lag-old", "lag-new"):
        move.write(topic, [0])
    lost = {"lag-old-0": "1 later record at offset 10", "lag-new-0": "1 record at offset 0"}
    assert move.differences("--ignore=topics") == lost


def test_an_open_transaction_excuses_only_its_own_records(move: Move) -> None:
    move.create("open")
    left_open = move.producer("open")
    ending = move.producer("ending")
    for producer, end in [(left_open, None), (ending, ending.abort_transaction), (ending, ending.commit_transaction)]:
        producer.begin_transaction()
        producer.produce("open", b"1")
        assert producer.flush(TIMEOUT_S) == 0
        if end:
            end(TIMEOUT_S)
    move.write("open", range(10))
    move.mirror("open")
    assert move.compare()["skipped"]["records behind an open transaction"] == ["open-0"]
    move.promote()
    assert move.differences() == {}
    move.trim("open")
    assert move.differences()["open-0"].startswith("11 records at offsets 3 to ")
    left_open.abort_transaction(TIMEOUT_S)


def test_missing_topics_and_partitions_differ_without_the_kind_topics(move: Move) -> None:
    for topic in ("gone-full", "gone-empty", "gone-grown"):
        move.create(topic)
    move.write("gone-full", range(1000))
    with Consumer({"bootstrap.servers": move.kafka.bootstrap, "group.id": "readers"}) as consumer:
        consumer.commit(offsets=[TopicPartition("gone-full", 0, 5)], asynchronous=False)
    move.mirror("gone-.*")
    # A running mirror gets the time to add a topic.
    move.create("gone-late")
    move.write("gone-late", range(10))
    report = move.compare("--ignore=topics")
    assert (report["differences"], report["compared"]["records"]) == ([], 4)
    move.promote()
    for topic in ("gone-full", "gone-empty"):
        move.copy.goatq("topic", "delete", topic)
    move.kafka.goatq("topic", "alter", "gone-grown", "-p2")
    move.kafka.goatq("topic", "produce", "gone-grown", "--partition=1", "--value=1")
    grown = {"gone-grown-1": "1 record at offset 0"}
    full = {"gone-full-0": "1000 records at offsets 0 to 999", "group readers in gone-full-0": "5"}
    assert move.differences("--ignore=topics") == grown | full
    report = move.compare("--ignore=topics", "--exclude-topics=gone-full,gone-grown")
    assert report["differences"] == []
    assert report["skipped"]["topics that the options leave out"] == ["gone-full", "gone-grown"]


def test_a_share_group_keeps_its_backlog_and_its_start_offset_is_compared(move: Move) -> None:
    move.create("shared")
    move.write("shared", range(10))
    move.kafka.goatq("cluster", "config", "set", "--group=billing", "share.auto.offset.reset=earliest")
    assert accept(move.kafka, "billing", "shared", 10) == [*range(10)]
    move.write("shared", range(5))
    assert accept(move.kafka, "billing", "shared", 5) == [*range(10, 15)]
    move.write("shared", range(5))
    # Kafka's start offset trails the last acknowledgement.
    assert move.kafka.goatq("group", "describe", "billing")["offsets"][0]["committed"] == 10
    move.mirror("shared")
    report = move.compare()
    assert (report["differences"], report["compared"]["offsets"]) == ([], 1)
    move.promote()
    assert move.differences() == {}
    assert accept(move.copy, "billing", "shared", 10) == [*range(10, 20)]
    assert move.differences() == {"share group billing in shared-0": "10"}


def test_a_topic_that_kafka_hides_differs_unless_it_is_left_out(move: Move) -> None:
    for topic in ("acl-open", "acl-secret"):
        move.create(topic)
        move.write(topic, range(10))
    move.kafka.goatq("acl", "create", "--deny-principal=ANONYMOUS", "--topic=acl-secret", "--operation=all")
    until("Kafka hides the topic", lambda: "acl-secret" not in str(move.kafka.goatq("topic", "list")))
    move.mirror("acl-.*")
    assert move.differences() == {"acl-secret": "a topic that this user may not describe"}
    report = move.compare("--exclude-topics=acl-secret")
    assert (report["differences"], report["warnings"]) == ([], [])


def test_a_backup_or_another_goatq_excuses_only_excluded_topics(folder: Path) -> None:
    backups = folder / "backups"
    with Cluster(folder, {}, ids=[1], name="old") as old, Cluster(folder, {}, ids=[1], name="new") as new:
        for topic in ("gone", "trimmed", "whole"):
            old.goatq("topic", "create", topic, "-cretention.bytes=100GiB")
            old.goatq("topic", "produce", topic, "--value=1")
        old.goatq("backup", "create", str(backups))
        new.goatq("backup", "restore", str(backups))
        new.goatq("topic", "delete", "gone")
        new.goatq("topic", "trim", "trimmed", "--before=end")
        for other in (f"--with-backup={backups}", f"--with-cluster={old.bootstrap}"):
            report = compare(new, other, "--ignore=topics")
            assert [found["item"] for found in report["differences"]] == ["gone-0", "trimmed-0"]
            report = compare(new, other, "--exclude-topics=gone,trimmed")
            assert report["differences"] == []
            assert report["skipped"] == {"topics that the options leave out": ["gone", "trimmed"]}


def test_cleanup_with_smaller_segments_is_no_difference(move: Move) -> None:
    limit = f"retention.bytes={2 * MIB}"
    move.create("kept-size", limit)
    move.create("kept-tiered", limit)
    move.create("kept-both", limit, "cleanup.policy=compact,delete", "min.compaction.lag.ms=1d")
    move.create("kept-time")
    move.create("kept-compacted", "cleanup.policy=compact")
    move.write("kept-time", range(300), size=10_000, age_ms=2 * DAY_MS)
    move.write("kept-time", [0])
    move.kafka.goatq("topic", "alter", "kept-time", "-cretention.ms=1d")
    for topic in ("kept-size", "kept-tiered"):
        move.write(topic, range(600), size=10_000)
    move.write("kept-both", [*range(1, 301), *[0] * 300], size=10_000)
    move.write("kept-compacted", [0] * 300, size=10_000)
    move.mirror("kept-.*")
    until("the mirror has the topic", lambda: "kept-tiered" in str(move.copy.goatq("topic", "list")))
    move.copy.goatq("topic", "alter", "kept-tiered", "-cremote.storage.enable=true", "-clocal.retention.bytes=1")
    until("records are remote", lambda: move.copy.partitions("kept-tiered")[0]["remote_bytes"])
    move.promote()
    deleting = ["kept-both", "kept-size", "kept-tiered", "kept-time"]
    until("retention has run", lambda: all(start_of(move.copy, topic) > 0 for topic in deleting))
    for cluster in (move.kafka, move.copy):
        cluster.goatq("topic", "alter", "kept-both", "-cmin.compaction.lag.ms=0")
    until("compaction has shrunk the log", lambda: move.copy.partitions("kept-both")[0]["bytes"] < 2 * MIB)
    until("the local log is short", lambda: move.copy.partitions("kept-tiered")[0]["bytes"] < 2 * MIB)
    until("the cleaner has run", lambda: first_offset(move.copy, "kept-compacted") > 0)
    assert [first_offset(move.kafka, topic) for topic in [*deleting, "kept-compacted"]] == [0] * 5
    report = move.compare()
    assert report["differences"] == []
    assert report["skipped"][RETENTION] == [f"{topic}-0" for topic in deleting]
    # This leaves a little less than the limit.
    for topic in ("kept-size", "kept-tiered"):
        move.trim(topic, "400")
    assert move.differences() == {f"{it}-0": "400 records at offsets 0 to 399" for it in ("kept-size", "kept-tiered")}


def test_live_writes_and_cleanup_are_no_difference(move: Move) -> None:
    topics = {
        "live-size": ["retention.bytes=50000"],
        "live-time": ["retention.ms=2000"],
        "live-compacted": ["cleanup.policy=compact"],
        "live-both": ["cleanup.policy=compact,delete", "retention.bytes=50000"],
    }
    for topic, configs in topics.items():
        move.create(topic, "segment.ms=200", *configs)
    move.mirror("live-.*")
    stop = Event()

    def load() -> None:
        producer = move.producer("live")
        random = Random(1)
        while not stop.is_set():
            producer.begin_transaction()
            for topic in [*topics] * 10:
                producer.produce(topic, None if random.random() < 0.2 else bytes(500), str(random.randrange(200)))
            assert producer.flush(TIMEOUT_S) == 0
            (producer.abort_transaction if random.random() < 0.3 else producer.commit_transaction)(TIMEOUT_S)

    def has_cleaned() -> bool:
        assert move.differences() == {}
        has_deleted = all(start_of(move.copy, topic) > 0 for topic in ("live-size", "live-time"))
        return has_deleted and all(first_offset(it, "live-compacted") > 20 for it in (move.kafka, move.copy))

    with ThreadPoolExecutor() as pool:
        loading = pool.submit(load)
        try:
            until("both sides have deleted and compacted", has_cleaned)
            for _ in range(10):
                assert move.differences() == {}
        finally:
            stop.set()
        loading.result()
