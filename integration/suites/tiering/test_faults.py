"""Writes to a tiered topic while leaders and the store fail, and compares every record."""

import random
import time
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition

from expect import report
from launcher import TIMEOUT_S, Cluster, check
from tiering.store import Store
from tiering.topic import MB, PARTITIONS, SETTINGS, Topic

TOPIC = "events"
VALUE_BYTES = 20_000
POOL = random.Random(1).randbytes(16 * MB)
FIRST_TIMESTAMP = 1_700_000_000_000
# The records are written in this many equal steps.
STEPS = 100


def record(partition: int, offset: int) -> tuple[bytes, bytes, int]:
    """Returns the key, value and timestamp that belong at an offset."""
    start = (offset * PARTITIONS + partition) * 1_000_003 % (len(POOL) - VALUE_BYTES)
    return f"{partition}:{offset}".encode(), POOL[start : start + VALUE_BYTES], FIRST_TIMESTAMP + offset


class Writer:
    """An idempotent producer that gives every partition the same number of records."""

    def __init__(self, topic: Topic, size: int) -> None:
        self.topic, self.size = topic, size
        self.end = 0
        self.errors: list[KafkaError] = []
        self.producer = Producer(
            {
                "bootstrap.servers": topic.cluster.bootstrap,
                "enable.idempotence": True,
                "queue.buffering.max.kbytes": 2**31 - 1,
                "reconnect.backoff.max.ms": 500,
                "delivery.report.only.error": True,
                "on_delivery": lambda error, _: self.errors.append(error),
                "log_level": 0,
            }
        )

    def send_step(self) -> None:
        """Leaves a step's records in flight, for the next fault to hit."""
        self.flush()
        for _ in range(-(-self.size // (STEPS * PARTITIONS * VALUE_BYTES))):
            for partition in range(PARTITIONS):
                key, value, timestamp = record(partition, self.end)
                self.producer.produce(TOPIC, value, key, partition, timestamp=timestamp)
            self.end += 1

    def write(self, steps: int) -> None:
        """Writes no faster than the nodes upload, which bounds the disk space."""
        for _ in range(steps):
            self.topic.wait_tiered(slack=self.size // 10)
            self.send_step()

    def flush(self) -> None:
        check(self.producer.flush(TIMEOUT_S) == 0 and not self.errors, f"produce failed: {self.errors[:1]}")


class Reader:
    """Compares the records of all partitions from `start` on."""

    def __init__(self, cluster: Cluster, start: int) -> None:
        self.next = [start] * PARTITIONS
        self.consumer = Consumer(
            {
                "bootstrap.servers": cluster.bootstrap,
                "group.id": "unused",
                "enable.auto.commit": False,
                "auto.offset.reset": "error",
                "check.crcs": True,
                "queued.min.messages": 500,
                "fetch.queue.backoff.ms": 5,
                "reconnect.backoff.max.ms": 500,
                "log_level": 0,
            }
        )
        self.consumer.assign([TopicPartition(TOPIC, index, start or OFFSET_BEGINNING) for index in range(PARTITIONS)])

    def read_to(self, end: int) -> None:
        """Reads until the partitions' mean offset is `end`."""
        while sum(self.next) < end * PARTITIONS:
            message = self.consumer.poll(TIMEOUT_S)
            assert message is not None, f"the consumer is stuck at offsets {self.next}"
            self.compare(message)

    def compare(self, message: Message) -> None:
        check(not message.error(), f"the fetch at offsets {self.next} failed: {message.error()}")
        partition, offset = message.partition(), message.offset()
        assert partition is not None and offset is not None
        check(offset == self.next[partition], f"partition {partition} returned offset {offset} at {self.next}")
        found = message.key(), message.value(), message.timestamp()[1]
        check(found == record(partition, offset), f"offset {offset} of partition {partition} differs")
        self.next[partition] += 1

    def check_offsets(self, end: int) -> None:
        for index in range(PARTITIONS):
            query = TopicPartition(TOPIC, index, FIRST_TIMESTAMP + end // 3)
            bounds = self.consumer.get_watermark_offsets(query, TIMEOUT_S)
            check(bounds == (0, end), f"partition {index} has offsets {bounds}; expected (0, {end})")
            found = self.consumer.offsets_for_times([query], TIMEOUT_S)[0].offset
            check(found == end // 3, f"a seek by time in partition {index} found {found}; expected {end // 3}")


def kill_leader(cluster: Cluster, writer: Writer, partition: int) -> None:
    node = cluster.kill_leader(TOPIC, partition)
    report(f"killed node {node}, the leader of partition {partition}, at offset {writer.end}")
    # The node then lacks more than its leader keeps locally.
    for _ in range(10):
        writer.send_step()
    cluster.start(node)
    cluster.wait_in_sync()


def stop_store(cluster: Cluster, store: Store, writer: Writer, seconds: float) -> None:
    """Producers and a consumer at the tail must go on without the store."""
    store.kill()
    stopped = time.monotonic()
    writer.flush()
    tail = Reader(cluster, writer.end)
    for step in range(1, 11):
        writer.send_step()
        tail.read_to(writer.end)
        time.sleep(max(0, stopped + seconds * step / 10 - time.monotonic()))
    tail.consumer.close()
    report(f"produced and read the tail while the store was stopped for {time.monotonic() - stopped:.0f} s")
    store.start()


def test_every_record_survives_faults(folder: Path, pytestconfig: pytest.Config) -> None:
    megabytes = pytestconfig.getoption("megabytes") or 60
    size = megabytes * MB
    with Store(folder) as store, Cluster(folder, SETTINGS) as cluster:
        topic = Topic(cluster, TOPIC, size // 20)
        writer = Writer(topic, size)
        writer.write(20)
        kill_leader(cluster, writer, 0)
        writer.write(15)
        stop_store(cluster, store, writer, pytestconfig.getoption("outage_seconds"))
        writer.write(15)
        kill_leader(cluster, writer, 1)
        writer.write(20)
        writer.flush()
        topic.wait_tiered()
        local, remote = max(topic.local_sizes()), sum(store.sizes().values())
        report(f"wrote {megabytes} MB; a node holds at most {local / MB:.0f} MB, and the store {remote / MB:.0f} MB")
        check(local < size / 2, "most records are still local; use a larger size")

        reader = Reader(cluster, 0)
        reader.read_to(writer.end // 3)
        report(f"killed node {cluster.kill_leader(TOPIC, 2)}, the leader of partition 2, during remote reads")
        reader.read_to(writer.end)
        reader.check_offsets(writer.end)
        reader.consumer.close()
        report(f"ok: all {writer.end * PARTITIONS} records have their offset, key, value and timestamp")
