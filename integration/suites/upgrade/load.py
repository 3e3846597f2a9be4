"""The load during an upgrade: an idempotent producer, and a group that copies its records in transactions."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from expect import until
from launcher import TIMEOUT_S, check

SOURCE, SINK, PARTITIONS = "source", "sink", 3
GROUP = "copiers"
# Short enough that a copier which waits for a stopped node starts again before the test gives up.
TRANSACTION_CALL_TIMEOUT_S = 20

Records = dict[tuple[int | None, int | None], int]
"""Values by partition and offset."""


def number(message: Message) -> int:
    return int(message.value() or b"")


def in_background(work: Callable[[], None]) -> Future[None]:
    """Runs `work` on a daemon thread: a client that waits for a dead cluster must not keep a failed test alive."""
    outcome: Future[None] = Future()

    def run() -> None:
        try:
            work()
            outcome.set_result(None)
        except BaseException as error:
            outcome.set_exception(error)
            raise

    threading.Thread(target=run, daemon=True).start()
    return outcome


class Load:
    def __init__(self, bootstrap: str, prefix: str = "", security: dict[str, str] | None = None) -> None:
        self.source, self.sink, self.group = prefix + SOURCE, prefix + SINK, prefix + GROUP
        self.config: dict[str, Any] = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 500, "log_level": 0}
        self.config |= security or {}
        self.acknowledged: Records = {}
        self.commits = 0
        self.failed_transactions: list[str] = []
        self.stop_producing, self.stop_copying = threading.Event(), threading.Event()
        self.producing, self.copying = in_background(self.produce), in_background(self.copy)

    def consumer(self, group: str, report_end: bool = False) -> Consumer:
        own = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        return Consumer(self.config | own | {"isolation.level": "read_committed", "enable.partition.eof": report_end})

    def produce(self) -> None:
        def delivered(error: KafkaError | None, message: Message) -> None:
            check(error is None, f"a record was not delivered: {error}")
            self.acknowledged[message.partition(), message.offset()] = number(message)

        producer = Producer(self.config | {"enable.idempotence": True, "compression.type": "lz4"})
        sent = 0
        while not self.stop_producing.wait(0.01):
            producer.produce(self.source, f"{sent:0200}".encode(), partition=sent % PARTITIONS, on_delivery=delivered)
            producer.poll(0)
            sent += 1
        producer.flush(TIMEOUT_S)
        check(len(self.acknowledged) == sent, f"{len(self.acknowledged)} of {sent} records were acknowledged")

    def copy(self) -> None:
        """After any error both clients start again from the committed offsets, as an application would."""
        while not self.stop_copying.is_set():
            # Before 0.4, no node wakes a blocked producer: see docs/reference/faults.md#transactions-with-librdkafka.
            producer = Producer(self.config | {"transactional.id": self.group, "connections.max.idle.ms": 20_000})
            consumer = self.consumer(self.group)
            try:
                producer.init_transactions(TRANSACTION_CALL_TIMEOUT_S)
                consumer.subscribe([self.source])
                while not self.stop_copying.is_set():
                    self.copy_batch(producer, consumer)
            except KafkaException as error:
                self.failed_transactions.append(error.args[0].str())
            finally:
                consumer.close()

    def copy_batch(self, producer: Producer, consumer: Consumer) -> None:
        # The generation is read with the first record, so that a rebalance within the batch fails the commit.
        first = consumer.poll(0.2)
        if first is None or first.error():
            return
        generation = consumer.consumer_group_metadata()
        messages = [first, *(message for message in consumer.consume(1000, 0.2) if not message.error())]
        if self.commits % 5 == 0:
            producer.begin_transaction()
            producer.produce(self.sink, b"-1")
            producer.flush(TRANSACTION_CALL_TIMEOUT_S)
            producer.abort_transaction(TRANSACTION_CALL_TIMEOUT_S)
        producer.begin_transaction()
        for message in messages:
            producer.produce(self.sink, message.value())
        last = {message.partition() or 0: message.offset() or 0 for message in messages}
        offsets = [TopicPartition(self.source, partition, offset + 1) for partition, offset in last.items()]
        producer.send_offsets_to_transaction(offsets, generation, TRANSACTION_CALL_TIMEOUT_S)
        producer.commit_transaction(TRANSACTION_CALL_TIMEOUT_S)
        self.commits += 1

    def wait(self, what: str, holds: Callable[[], bool]) -> None:
        """Polls `holds`, and raises the error of a client thread that has failed."""

        def poll() -> bool:
            for task in self.producing, self.copying:
                if task.done():
                    task.result()
            return holds()

        until(what, poll)

    def wait_for_progress(self) -> None:
        records, commits = len(self.acknowledged) + 100, self.commits + 5
        self.wait("the load advances", lambda: len(self.acknowledged) >= records and self.commits >= commits)

    def stop(self) -> None:
        self.stop_producing.set()
        self.stop_copying.set()

    def read(self, topic: str) -> Records:
        consumer = self.consumer("verifier", report_end=True)
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
        records: Records = {}
        ended: set[int | None] = set()
        deadline = time.monotonic() + TIMEOUT_S
        while len(ended) < PARTITIONS:
            check(time.monotonic() < deadline, f"timed out reading {topic}")
            for message in consumer.consume(1000, 0.2):
                error = message.error()
                if error is None:
                    records[message.partition(), message.offset()] = number(message)
                elif error.code() == KafkaError._PARTITION_EOF:
                    ended.add(message.partition())
        consumer.close()
        return records

    def verify(self) -> None:
        """Ends the load. Each record must be at its acknowledged offset, and must have been copied exactly once."""
        self.stop_producing.set()
        self.producing.result()
        check(self.read(self.source) == self.acknowledged, "the source topic differs from what was acknowledged")
        group, total = self.consumer(self.group), len(self.acknowledged)
        partitions = [TopicPartition(self.source, partition) for partition in range(PARTITIONS)]
        self.wait("the group has caught up", lambda: sum(p.offset for p in group.committed(partitions, 10)) == total)
        group.close()
        self.stop()
        self.copying.result(TIMEOUT_S)
        until("the sink has each record once", lambda: sorted(self.read(self.sink).values()) == list(range(total)))
