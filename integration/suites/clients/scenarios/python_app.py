"""The application of ../README.md with librdkafka, kafka-python or aiokafka."""

import asyncio
import os
import sys
import threading
import traceback
from collections.abc import Coroutine
from contextlib import closing
from typing import Any

import aiokafka
import aiokafka.admin
import confluent_kafka
import confluent_kafka.admin
from kafka.admin import KafkaAdminClient
from kafka.consumer import KafkaConsumer
from kafka.producer import KafkaProducer

NAME, BOOTSTRAP = sys.argv[1:]
CONSUMER = {"auto_offset_reset": "earliest", "isolation_level": "read_committed", "auto_commit_interval_ms": 1000}


def say(*words: object) -> None:
    """Prints a line with one write, so that the lines of threads do not mix."""
    os.write(sys.stdout.fileno(), f"{' '.join(map(str, words))}\n".encode())


def show(group: str, partition: int | None, offset: int | None, key: bytes | None, value: bytes | None) -> bool:
    """Prints a record, and returns whether it is the last one."""
    say("record", group, partition, offset, *("null" if data is None else data.decode() for data in (key, value)))
    return key == b"end"


def common(servers: str = BOOTSTRAP) -> dict[str, Any]:
    return {"bootstrap_servers": servers, "client_id": NAME}


def dotted(**settings: Any) -> dict[str, Any]:
    return {key.replace("_", "."): value for key, value in settings.items()}


class Librdkafka:
    def __init__(self) -> None:
        self.producer = confluent_kafka.Producer(dotted(**common(), enable_idempotence=True))
        self.admin = confluent_kafka.admin.AdminClient(dotted(**common()))

    def consume(self, servers: str, group: str, topic: str) -> None:
        with closing(confluent_kafka.Consumer(dotted(**common(servers), **CONSUMER, group_id=group))) as consumer:
            consumer.subscribe([topic])
            while (record := consumer.poll()) is not None:
                if record.error():
                    raise confluent_kafka.KafkaException(record.error())
                if show(group, record.partition(), record.offset(), record.key(), record.value()):
                    return

    def send(self, topic: str, value: bytes) -> None:
        errors = []
        self.producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush()
        if errors != [None]:
            raise confluent_kafka.KafkaException(*errors)

    def groups(self, topic: str) -> list[str]:
        self.admin.list_topics(topic, 5)
        listed = self.admin.list_consumer_groups(request_timeout=5).result()
        if listed.errors:
            raise confluent_kafka.KafkaException(*listed.errors)
        return [group.group_id for group in listed.valid]


class KafkaPython:
    def __init__(self) -> None:
        self.producer = KafkaProducer(**common())
        self.admin = KafkaAdminClient(**common())

    def consume(self, servers: str, group: str, topic: str) -> None:
        with closing(KafkaConsumer(topic, **common(servers), **CONSUMER, group_id=group)) as consumer:
            for record in consumer:
                if show(group, record.partition, record.offset, record.key, record.value):
                    return

    def send(self, topic: str, value: bytes) -> None:
        self.producer.send(topic, value).get()

    def groups(self, topic: str) -> list[str]:
        self.admin.describe_topics([topic])
        return [group["group_id"] for group in self.admin.list_groups()]


class Aiokafka:
    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        self.run(self.start())

    def run(self, task: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(task, self.loop).result()

    async def start(self) -> None:
        self.producer = aiokafka.AIOKafkaProducer(**common(), enable_idempotence=True)
        self.admin = aiokafka.admin.AIOKafkaAdminClient(**common())
        await asyncio.gather(self.producer.start(), self.admin.start())

    def consume(self, servers: str, group: str, topic: str) -> None:
        async def read() -> None:
            async with aiokafka.AIOKafkaConsumer(topic, **common(servers), **CONSUMER, group_id=group) as consumer:
                async for record in consumer:
                    if show(group, record.partition, record.offset, record.key, record.value):
                        return

        self.run(read())

    def send(self, topic: str, value: bytes) -> None:
        self.run(self.producer.send_and_wait(topic, value))

    def groups(self, topic: str) -> list[str]:
        self.run(self.admin.describe_topics([topic]))
        return [group[0] for group in self.run(self.admin.list_consumer_groups())]


def crash(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main() -> None:
    threading.excepthook = crash
    clients: dict[str, type[Librdkafka | KafkaPython | Aiokafka]]
    clients = {"librdkafka": Librdkafka, "kafka-python": KafkaPython, "aiokafka": Aiokafka}
    client = clients[NAME]()
    for line in sys.stdin:
        try:
            groups = []
            match line.split():
                case ["consume", *words]:
                    threading.Thread(target=client.consume, args=words, daemon=True).start()
                case ["send", topic, value]:
                    client.send(topic, value.encode())
                case ["groups", topic]:
                    groups = client.groups(topic)
            say("ok", *groups)
        except Exception as error:  # noqa: BLE001 - the test judges it
            say("error", repr(error))


if __name__ == "__main__":
    main()
