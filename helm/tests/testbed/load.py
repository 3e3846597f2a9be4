"""An idempotent producer and a consumer group that run while the cluster changes."""

import threading
import time
from collections.abc import Iterable
from typing import Any, Self

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from . import Object, wait_until

TOPIC = "orders"
GROUP = "billing"
FEW_FETCHES = {"fetch.min.bytes": 100_000, "fetch.wait.max.ms": 2000}

# Values by partition and offset.
Records = dict[tuple[int, int], bytes]


def record_value(number: int) -> bytes:
    return b"%0200d" % number


def by_position(messages: Iterable[Any]) -> Records:
    return {(message.partition(), message.offset()): message.value() for message in messages if not message.error()}


class Load(threading.Thread):
    """Writes ten records a second. On leaving its `with` block, it compares what was written and read."""

    def __init__(self, client: Object) -> None:
        super().__init__(daemon=True)
        self.client = client
        self.sent = 0
        # Partition and offset by value. librdkafka gives no offset if it infers success from a later batch's response.
        self.acknowledged: dict[bytes, tuple[int, int | None]] = {}
        self.consumed: Records = {}
        self.errors: list[str] = []
        self.slowest = 0.0
        self.stopped = threading.Event()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, error: object, *_: object) -> None:
        self.stopped.set()
        if not error:
            self.join()
            assert len(self.acknowledged) == self.sent, self.errors[:1]
            self.compare(self.consumed)
            self.verify(self.client)

    def run(self) -> None:
        delivery = {"enable.idempotence": True, "message.timeout.ms": 900_000, "on_delivery": self.on_delivery}
        producer = Producer(self.client | delivery)
        consumer = Consumer(self.client | {"group.id": GROUP, "auto.offset.reset": "earliest", **FEW_FETCHES})
        consumer.subscribe([TOPIC])
        while not self.stopped.wait(1):
            # librdkafka spins while a partition has five requests in flight.
            for _ in range(10 if len(producer) < 30 else 0):
                producer.produce(TOPIC, key=str(self.sent), value=record_value(self.sent))
                self.sent += 1
            producer.poll(0)
            self.consumed |= by_position(consumer.consume(10_000, 0))
        producer.flush(120)
        self.catch_up(consumer, self.consumed)

    def on_delivery(self, error: object, message: Any) -> None:
        if error:
            self.errors.append(str(error))
        else:
            self.acknowledged[message.value()] = (message.partition(), message.offset())
            self.slowest = max(self.slowest, message.latency())

    def catch_up(self, consumer: Any, records: Records) -> None:
        deadline = time.monotonic() + 120
        while self.acknowledged.keys() - records.values() and time.monotonic() < deadline:
            records |= by_position(consumer.consume(10_000, 0.5))
        consumer.close()

    def read_and_acknowledged(self) -> set[bytes]:
        return set(self.consumed.copy().values()) & self.acknowledged.copy().keys()

    def checkpoint(self, step: str) -> float:
        """Waits until records written after the step have been read. Returns its longest acknowledgement delay."""
        target = self.sent + 20
        written = {record_value(number) for number in range(target)}
        wait_until(f"records flow after: {step}", lambda: self.errors or written <= self.read_and_acknowledged())
        assert not self.errors, self.errors[0]
        print(
            f"{time.strftime('%T')} {step}: {len(self.acknowledged)} records acknowledged, the slowest in {self.slowest:.1f} s"
        )
        slowest, self.slowest = self.slowest, 0
        return slowest

    def compare(self, records: Records) -> None:
        missing = [self.acknowledged[value] for value in self.acknowledged.keys() - records.values()]
        assert not missing, f"{len(missing)} records are missing, such as {missing[:10]}"
        assert len(records) == self.sent, "some records are stored twice"
        for (partition, offset), value in records.items():
            assert self.acknowledged[value] in ((partition, offset), (partition, None)), (partition, offset)

    def verify(self, client: Object) -> None:
        """Reads the topic from the start. Each record must be there once, at its acknowledged offset."""
        consumer = Consumer(client | {"group.id": GROUP, "enable.auto.commit": False})
        partitions = {partition for partition, _ in self.acknowledged.values()}
        consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in partitions])
        stored: Records = {}
        self.catch_up(consumer, stored)
        self.compare(stored)
        inferred = sum(offset is None for _, offset in self.acknowledged.values())
        print(f"read all {len(stored)} records; {inferred} were acknowledged without an offset")
