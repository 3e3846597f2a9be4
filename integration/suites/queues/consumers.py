"""The Java and librdkafka share consumers behind one interface. Each reads the topic that has its group's name."""

import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field

from confluent_kafka import AcknowledgeType, Message, ShareConsumer

from launcher import TIMEOUT_S, check

Decision = Callable[[str], AcknowledgeType]


def accept(_: str) -> AcknowledgeType:
    return AcknowledgeType.ACCEPT


@dataclass
class Delivery:
    value: str
    count: int
    received: float = field(default_factory=time.time)


class Worker(ABC):
    def __init__(self) -> None:
        self.seen: list[Delivery] = []
        # Those whose acknowledgement the broker confirmed. A client may still return records of a dead leader.
        self.confirmed: list[Delivery] = []

    @abstractmethod
    def fetch(self) -> list[Delivery]: ...

    @abstractmethod
    def commit(self, types: list[AcknowledgeType]) -> bool: ...

    @abstractmethod
    def close(self) -> None: ...

    def poll(self) -> list[Delivery]:
        deliveries = self.fetch()
        self.seen += deliveries
        return deliveries

    def work(self, decide: Decision = accept) -> bool:
        """Polls once and acknowledges. Returns whether there were records."""
        deliveries = self.poll()
        if deliveries and self.commit([decide(delivery.value) for delivery in deliveries]):
            self.confirmed += deliveries
        return bool(deliveries)

    def take(self, count: int, decide: Decision = accept) -> list[str]:
        """Works until at least `count` more records are confirmed, and returns their values."""
        before, deadline = len(self.confirmed), time.monotonic() + TIMEOUT_S
        while len(self.confirmed) < before + count:
            check(time.monotonic() < deadline, f"{len(self.confirmed) - before} of {count} records came: {self.seen}")
            self.work(decide)
        return [delivery.value for delivery in self.confirmed[before:]]


Clients = dict[str, Callable[[dict[str, str]], Worker]]


class Librdkafka(Worker):
    def __init__(self, properties: dict[str, str]) -> None:
        super().__init__()
        self.consumer = ShareConsumer({**properties, "log_level": 0})
        self.consumer.subscribe([properties["group.id"]])
        self.held: list[Message] = []

    def fetch(self) -> list[Delivery]:
        self.held = list(self.consumer.poll(0.5))
        for message in self.held:
            check(not message.error(), f"poll returned {message.error()}")
        return [Delivery((message.value() or b"").decode(), message.delivery_count() or 0) for message in self.held]

    def commit(self, types: list[AcknowledgeType]) -> bool:
        for message, acknowledge_type in zip(self.held, types, strict=True):
            self.consumer.acknowledge(message, acknowledge_type)
        return list(self.consumer.commit_sync().values()) == [None]

    def close(self) -> None:
        self.consumer.close()


class Java(Worker):
    """A consumer in the process of RemoteConsumers.java."""

    def __init__(self, port: int, properties: dict[str, str]) -> None:
        super().__init__()
        with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as connection:
            self.stream = connection.makefile("rw")
        self.call(*(f"{key}={value}" for key, value in properties.items()))

    def call(self, *words: str) -> list[str]:
        print(*words, file=self.stream, flush=True)
        response = self.stream.readline()
        check(response, "the Java consumer failed; see java.log")
        return response.split()

    def fetch(self) -> list[Delivery]:
        return [Delivery(value, int(count)) for value, count in (word.split(":") for word in self.call("poll"))]

    def commit(self, types: list[AcknowledgeType]) -> bool:
        return self.call(*(acknowledge_type.name for acknowledge_type in types)) == ["true"]

    def close(self) -> None:
        self.stream.close()
