"""The applications of the drill: an Avro producer, an exactly-once copier, and a sender and a worker of SQS jobs."""

import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from threading import Event
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from expect import equal, until
from launcher import TIMEOUT_S, Cluster, check
from schemas.testbed import registry_url
from sqs.testbed import Key, Queue

USER, PASSWORD = "app", "app-password"
ORDERS, INVOICES, JOBS = "orders", "invoices", "jobs"
PARTITIONS = 3
CONTEXT = SerializationContext(ORDERS, MessageField.VALUE)
# What each phase does at least. It also leaves this many jobs to the next one.
MIN_RECORDS, WAITING_JOBS = 30, 3


def settings(cluster: Cluster) -> dict[str, Any]:
    login = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": USER, "sasl.password": PASSWORD}
    return {"bootstrap.servers": cluster.bootstrap, "security.protocol": "SASL_PLAINTEXT", "log_level": 0, **login}


def registry(cluster: Cluster) -> SchemaRegistryClient:
    return SchemaRegistryClient({"url": registry_url(cluster.nodes[1]), "basic.auth.user.info": f"{USER}:{PASSWORD}"})


def read(cluster: Cluster, topic: str) -> list[str]:
    """Returns the committed orders. The name of each one's phase comes from its schema."""
    deserialize = AvroDeserializer(registry(cluster))
    orders: list[str] = []
    own = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    with Consumer(settings(cluster) | own) as consumer:
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
        ended: set[int | None] = set()
        while len(ended) < PARTITIONS:
            if (message := consumer.poll(TIMEOUT_S)) is None:
                raise TimeoutError(f"{topic} did not end")
            if (error := message.error()) is not None:
                equal(error.code(), KafkaError._PARTITION_EOF)
                ended.add(message.partition())
            else:
                order: Any = deserialize(message.value(), CONTEXT)
                orders += [f"{phase}-{number}" for phase, number in order.items()]
    return sorted(orders)


@dataclass
class Phase:
    """One run of all applications against a cluster, with a schema of its own."""

    name: str
    cluster: Cluster
    key: Key
    orders: list[str] = field(default_factory=list)
    # The partition and offset of each order.
    positions: list[tuple[int, int]] = field(default_factory=list)
    copied: int = 0
    sent: list[str] = field(default_factory=list)
    finished: list[str] = field(default_factory=list)
    stopping: Event = field(default_factory=Event)

    @property
    def queue(self) -> Queue:
        return Queue(JOBS, self.cluster.nodes[2], self.key)

    def produce(self) -> None:
        schema = {"type": "record", "name": "Order", "fields": [{"name": self.name, "type": "int", "default": 0}]}
        serialize = AvroSerializer(registry(self.cluster), json.dumps(schema))

        def on_delivery(error: object, message: Any) -> None:
            equal(error, None)
            self.positions.append((message.partition(), message.offset()))

        with Producer(settings(self.cluster) | {"enable.idempotence": True, "on_delivery": on_delivery}) as producer:
            while not self.stopping.wait(0.03):
                number = len(self.orders)
                producer.produce(ORDERS, serialize({self.name: number}, CONTEXT), partition=number % PARTITIONS)
                self.orders.append(f"{self.name}-{number}")
            equal(producer.flush(TIMEOUT_S), 0)

    def copy(self) -> None:
        group = {"group.id": "copier", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        base = settings(self.cluster)
        with Producer(base | {"transactional.id": "copier"}) as producer, Consumer(base | group) as consumer:
            producer.init_transactions(TIMEOUT_S)
            consumer.subscribe([ORDERS])
            while not self.stopping.is_set():
                if not (messages := consumer.consume(100, 0.3)):
                    continue
                producer.begin_transaction()
                for message in messages:
                    equal(message.error(), None)
                    producer.produce(INVOICES, message.value())
                offsets = consumer.position(consumer.assignment())
                producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)
                producer.commit_transaction(TIMEOUT_S)
                self.copied += len(messages)

    def send_job(self) -> None:
        body = f"{self.name}-{len(self.sent)}"
        self.queue.send(body)
        self.sent.append(body)

    def work(self) -> None:
        while not self.stopping.is_set():
            self.send_job()
            for message in self.queue.receive(WaitTimeSeconds=1):
                self.queue.delete(message)
                self.finished.append(message["Body"])
            time.sleep(0.1)
        for _ in range(WAITING_JOBS):
            self.send_job()

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor() as pool:
            tasks = [pool.submit(task) for task in (self.produce, self.copy, self.work)]

            def has_progressed() -> bool:
                for task in tasks:
                    check(not task.done(), f"an application has ended: {task.done() and task.exception()!r}")
                return self.copied >= MIN_RECORDS and len(self.finished) > WAITING_JOBS

            try:
                until("the applications run", has_progressed)
                yield
            finally:
                self.stopping.set()
            for task in tasks:
                task.result()
