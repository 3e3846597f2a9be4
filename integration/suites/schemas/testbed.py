"""Clusters that serve the schema registry, and the records of their topics."""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from expect import equal, until
from launcher import TIMEOUT_S, Cluster, Node, Settings, reserve_address
from schemas.oracle.client import Client

SCHEMAS_TOPIC = "_schemas"
LISTENER = "schema.registry.listener"


@dataclass(frozen=True)
class Record:
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes]]
    # 0 stands for the time of the write.
    timestamp: int = 0


def registry_cluster(folder: Path, settings: Settings, size: int) -> Cluster:
    cluster = Cluster(folder, settings, ids=range(1, size + 1))
    for node in cluster.nodes.values():
        node.settings[LISTENER] = reserve_address()
    return cluster


def registry_url(node: Node) -> str:
    return f"http://{node.settings[LISTENER]}"


def wait_serving(node: Node) -> None:
    until("the registry serves", lambda: Client(registry_url(node)).request("GET", "/subjects").status == 200)


def create_topic(bootstrap: str, topic: str) -> None:
    """Creates a topic with one partition. `_schemas` is compacted, as a registry would create it."""
    policy = "compact" if topic == SCHEMAS_TOPIC else "delete"
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(topic, 1, config={"cleanup.policy": policy})])[topic].result(TIMEOUT_S)


def write(bootstrap: str, topic: str, records: Iterable[Record]) -> None:
    errors: list[KafkaError] = []
    settings: dict[str, Any] = {
        "bootstrap.servers": bootstrap,
        "max.in.flight": 1,
        "queue.buffering.max.messages": 0,
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: errors.append(error),
    }
    with Producer(settings) as producer:
        for record in records:
            producer.produce(topic, record.value, record.key, headers=[*record.headers], timestamp=record.timestamp)
        equal(producer.flush(TIMEOUT_S), 0)
    if errors:
        raise KafkaException(errors[0])


def read(bootstrap: str, topic: str) -> list[Record]:
    """Returns all records of a topic with one partition."""
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    records: list[Record] = []
    with Consumer({"bootstrap.servers": bootstrap, "fetch.wait.max.ms": 10, **settings}) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        while (message := consumer.poll(TIMEOUT_S)) is not None:
            if (error := message.error()) is not None:
                equal(error.code(), KafkaError._PARTITION_EOF)
                return records
            headers = [
                (name, value) for name, value in dict(message.headers() or []).items() if isinstance(value, bytes)
            ]
            records.append(Record(message.key(), message.value(), headers, message.timestamp()[1]))
    raise TimeoutError(f"{topic} did not end within {TIMEOUT_S} s")
