"""The clients. Each numbers its records, and notes when it makes progress."""

import itertools
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from queue import SimpleQueue
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from clients.busy.testbed import PARTITIONS, Testbed
from clients.scenarios.apps import App, Delivery
from launcher import TIMEOUT_S

TICK_S = 0.05
COMPACTED_KEYS = 30
# Kafka stores one commit of a connection at a time, so more would hold up the heartbeats there too.
PENDING_COMMITS = 5


class Load(threading.Thread):
    """Calls `work`, which runs until `stopping` is set. An exception ends it, and counts as an error."""

    def __init__(self, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.stopping = threading.Event()
        self.progress: list[float] = []
        self.errors: list[str] = []

    def work(self) -> None:
        raise NotImplementedError

    def run(self) -> None:
        try:
            self.work()
        except Exception as error:  # noqa: BLE001 - the checks report it
            self.errors.append(repr(error))

    def advance(self) -> None:
        self.progress.append(time.monotonic())

    def times(self, start: float, end: float) -> list[float]:
        return [moment for moment in self.progress if start < moment < end]

    def longest_pause(self, start: float, end: float) -> float:
        return max(after - before for before, after in itertools.pairwise([start, *self.times(start, end), end]))


@dataclass(frozen=True)
class Offer:
    """What an application writes. It waits while `backlog` records have no result, so that none expires unsent."""

    topic: str
    bytes_per_s: float
    record_bytes: int
    backlog: int
    acks: str = "all"
    is_idempotent: bool = True


class Writer(Load):
    """Sends two records per second until `is_at_full_rate` is set."""

    def __init__(self, offer: Offer, deliveries: SimpleQueue[Delivery]) -> None:
        super().__init__(f"{offer.topic} producer")
        self.offer = offer
        self.deliveries = deliveries
        self.is_at_full_rate = False
        self.sent = 0
        self.acknowledged: list[Delivery] = []
        self.failed: list[Delivery] = []

    def send(self, number: int) -> None:
        raise NotImplementedError

    def collect(self) -> None:
        while not self.deliveries.empty():
            delivery = self.deliveries.get()
            if delivery.error:
                self.failed.append(delivery)
            else:
                self.acknowledged.append(delivery)
                self.advance()

    @property
    def pending(self) -> int:
        return self.sent - len(self.acknowledged) - len(self.failed)

    def work(self) -> None:
        due = time.monotonic()
        while not self.stopping.wait(TICK_S):
            self.collect()
            now = time.monotonic()
            while due < now:
                due += self.offer.record_bytes / self.offer.bytes_per_s if self.is_at_full_rate else 0.5
                if self.pending < self.offer.backlog:
                    self.send(self.sent)
                    self.sent += 1
        deadline = time.monotonic() + TIMEOUT_S
        while self.pending and time.monotonic() < deadline:
            time.sleep(TICK_S)
            self.collect()
        if self.pending:
            self.errors.append(f"{self.pending} records have no result")


class AppWriter(Writer):
    def __init__(self, offer: Offer, app: App) -> None:
        super().__init__(offer, app.deliveries)
        self.app = app

    def send(self, number: int) -> None:
        self.app.ask("offer", self.offer.topic, str(number), str(self.offer.record_bytes))


class LibrdkafkaWriter(Writer):
    def __init__(self, offer: Offer, testbed: Testbed) -> None:
        super().__init__(offer, SimpleQueue())
        settings: dict[str, Any] = {**testbed.client, "acks": offer.acks, "enable.idempotence": offer.is_idempotent}
        # librdkafka's threads spin while a broker holds them back. They inherit this priority, to spare the nodes.
        with ThreadPoolExecutor(1, initializer=os.nice, initargs=(10,)) as pool:
            self.producer = pool.submit(Producer, settings).result()
        self.value = os.urandom(offer.record_bytes)

    def send(self, number: int) -> None:
        def report(error: KafkaError | None, record: Any) -> None:
            # There is no offset with acks=0, or if only a later batch's response proves that the record is stored.
            offset = -1 if record.offset() is None else record.offset()
            self.deliveries.put(Delivery(number, record.partition(), offset, error.name() if error else ""))

        key = number % COMPACTED_KEYS if self.offer.topic == "compacted" else number
        self.producer.produce(
            self.offer.topic, self.value, str(key), headers={"number": str(number)}, on_delivery=report
        )

    def collect(self) -> None:
        self.producer.poll(0)
        super().collect()


def number_of(record: Any) -> int:
    return int(dict(record.headers() or []).get("number", record.key()))


class Transactions(Load):
    """Each transaction writes its number to every partition. Every third one aborts."""

    def __init__(self, testbed: Testbed) -> None:
        super().__init__("transactional producer")
        self.producer = Producer({**testbed.client, "transactional.id": "busy"})
        # The time of each commit, by number.
        self.committed: dict[int, float] = {}

    def work(self) -> None:
        self.producer.init_transactions(TIMEOUT_S)
        for number in itertools.count():
            self.producer.begin_transaction()
            for partition in range(PARTITIONS):
                self.producer.produce("transactions", "value", str(number), partition)
            # An abort would drop the records that are not yet sent.
            self.producer.flush(TIMEOUT_S)
            self.advance()
            if number % 3 == 1:
                self.producer.abort_transaction(TIMEOUT_S)
            else:
                self.producer.commit_transaction(TIMEOUT_S)
                self.committed[number] = time.monotonic()
            self.advance()
            if self.stopping.wait(0.2):
                return


class AppReader(Load):
    """Follows what an application consumes in `group`."""

    def __init__(self, name: str, app: App, group: str) -> None:
        super().__init__(name)
        self.app = app
        self.group = group
        self.records = app.records[group]

    def work(self) -> None:
        while not self.stopping.wait(TICK_S):
            self.app.check_running()
            while len(self.progress) < len(self.records):
                self.advance()


class TransactionReader(AppReader):
    def __init__(self, app: App, source: Transactions) -> None:
        super().__init__(f"{app.name} consumer", app, app.name)
        self.source = source

    def longest_pause(self, start: float, end: float) -> float:
        """Counts from a commit to the arrival of its records, because there is nothing to read between commits."""
        arrivals: dict[tuple[int, int], float] = {}
        for record, moment in zip(self.records, self.progress, strict=False):
            arrivals.setdefault((record.partition, int(record.key)), moment)
        waits = [
            min(end, arrivals.get((partition, number), end)) - max(start, moment)
            for number, moment in self.source.committed.items()
            for partition in range(PARTITIONS)
        ]
        return max([0.0, *waits])


class Reader(Load):
    """A librdkafka consumer in a group of its own. `records` has the partition, offset and number of each record."""

    def __init__(self, name: str, topic: str, settings: dict[str, Any]) -> None:
        super().__init__(name)
        self.topic = topic
        self.group = name.replace(" ", "-")
        self.consumer = Consumer({**settings, "group.id": self.group, "auto.offset.reset": "earliest"})
        self.records: list[tuple[int, int, int]] = []

    def poll(self) -> Iterator[Any]:
        with closing(self.consumer):
            self.consumer.subscribe([self.topic])
            while not self.stopping.is_set():
                record: Any = self.consumer.poll(0.2)
                if record is not None:
                    if record.error():
                        raise KafkaException(record.error())
                    self.records.append((record.partition(), record.offset(), number_of(record)))
                    yield record


class LaggingReader(Reader):
    """Takes two records per second and fetches little ahead, so it falls behind into older segments."""

    def __init__(self, topic: str, testbed: Testbed) -> None:
        super().__init__(f"lagging {topic} reader", topic, {**testbed.client, "queued.max.messages.kbytes": 1000})

    def work(self) -> None:
        for _ in self.poll():
            self.advance()
            self.stopping.wait(0.5)


class Committer(Reader):
    """Commits without waiting. Only a stored commit is progress."""

    def __init__(self, topic: str, testbed: Testbed) -> None:
        settings = {**testbed.client, "enable.auto.commit": False, "on_commit": self.note_commit}
        super().__init__("async committer", topic, settings)
        self.failed: list[str] = []

    def note_commit(self, error: KafkaError | None, _: object) -> None:
        if error:
            self.failed.append(error.name())
        else:
            self.advance()

    def work(self) -> None:
        sent = 0
        for record in self.poll():
            if sent - len(self.progress) - len(self.failed) < PENDING_COMMITS:
                self.consumer.commit(message=record, asynchronous=True)
                sent += 1
