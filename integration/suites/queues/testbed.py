"""A queue with one partition, and the clients that one scenario uses on it."""

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from threading import Semaphore
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from expect import equal, until
from launcher import REPLICATED, TIMEOUT_S, Cluster, check
from queues.consumers import Decision, Worker, accept

SETTINGS = REPLICATED | {
    "share.coordinator.state.topic.num.partitions": "3",
    "group.share.min.heartbeat.interval.ms": "1000",
    "group.share.heartbeat.interval.ms": "1000",
    "group.share.min.record.lock.duration.ms": "1000",
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "1000",
}
# Dozens of commands at once would take the CPU from the nodes.
COMMANDS = Semaphore(3)


@dataclass
class Job:
    value: str
    headers: dict[str, object] = field(default_factory=dict)
    key: str | None = None
    age_s: int = 0


class Queue:
    def __init__(self, cluster: Cluster, name: str, client: Callable[[dict[str, str]], Worker]) -> None:
        self.cluster, self.name, self.client = cluster, name, client
        self.common = {"bootstrap.servers": cluster.bootstrap, "reconnect.backoff.max.ms": "1000"}
        self.workers: list[Worker] = []

    def command(self, verb: str, *flags: str) -> Any:
        with COMMANDS:
            return self.cluster.goatq("queue", verb, self.name, *flags)

    def worker(self, max_records: int = 500) -> Worker:
        own = {"group.id": self.name, "share.acknowledgement.mode": "explicit", "max.poll.records": str(max_records)}
        self.workers.append(self.client(self.common | own))
        return self.workers[-1]

    def send(self, jobs: Iterable[Job], error: int | None = None) -> float:
        """Sends the jobs from a new producer. Returns their timestamp in seconds, apart from their age."""
        producer = Producer({**self.common, "enable.idempotence": True, "compression.type": "lz4", "log_level": 0})
        producer.list_topics(self.name, TIMEOUT_S)
        results: list[KafkaError | None] = []
        now_ms = int(time.time() * 1000)
        for job in jobs:
            producer.produce(
                self.name,
                job.value,
                job.key,
                headers={name: str(value) for name, value in job.headers.items()},
                timestamp=now_ms - 1000 * job.age_s,
                on_delivery=lambda result, _: results.append(result),
            )
        equal(producer.flush(TIMEOUT_S), 0)
        equal({result.code() if result else None for result in results}, {error})
        return now_ms / 1000

    def drain(self, worker: Worker, decide: Decision = accept, delayed: int = 0) -> list[str]:
        """Works until only `delayed` records are left, and returns the values that it confirmed meanwhile."""
        before, deadline = len(worker.confirmed), time.monotonic() + TIMEOUT_S
        expected, figures = {"depth": delayed, "delayed": delayed, "in_flight": 0, "problems": []}, None
        while figures != expected:
            check(time.monotonic() < deadline, f"the queue has {figures}; expected {expected}")
            if not worker.work(decide):
                figures = {name: value for name, value in self.command("describe").items() if name in expected}
        return [delivery.value for delivery in worker.confirmed[before:]]

    def dead_letters(self, count: int, header: str) -> dict[str, str]:
        """Waits for `count` different dead letters, and returns one context header of each by value."""
        consumer = Consumer({**self.common, "group.id": "unused", "enable.auto.commit": False, "log_level": 0})
        consumer.assign([TopicPartition(f"dlq.{self.name}", 0, OFFSET_BEGINNING)])
        letters = {}

        def has_all() -> bool:
            for message in consumer.consume(100, 0.2):
                headers: dict[str, Any] = dict(message.headers() or [])
                letters[(message.value() or b"").decode()] = headers[f"__dlq.errors.{header}"].decode()
            return len(letters) >= count

        until(f"there are {count} dead letters", has_all)
        consumer.close()
        return letters
