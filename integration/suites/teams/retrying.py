"""The consumer of consumers.py with librdkafka. Takes a topic and a properties file."""

import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, TopicPartition


def commit(consumer: Consumer, position: TopicPartition) -> None:
    try:
        consumer.commit(offsets=[position], asynchronous=False)
    except KafkaException as refusal:
        if refusal.args[0].fatal():
            raise
        print(refusal, file=sys.stderr)


def main(topic: str, file: str) -> None:
    settings = dict(line.split("=", 1) for line in Path(file).read_text().splitlines())
    # Otherwise the client would commit past a record as soon as it has returned it.
    consumer = Consumer({**settings, "enable.auto.offset.store": False})
    consumer.subscribe([topic])
    while True:
        if (record := consumer.poll(1)) is None:
            continue
        if record.error():
            raise KafkaException(record.error())
        partition, offset = record.partition(), record.offset()
        assert partition is not None and offset is not None
        value = record.value() or b""
        if value.startswith(b"poison"):
            print("failed", partition, offset, flush=True)
            consumer.seek(TopicPartition(topic, partition, offset))
            time.sleep(8 if value.endswith(b"slow") else 0.2)
            commit(consumer, TopicPartition(topic, partition, offset))
        else:
            print("done", partition, offset, flush=True)
            commit(consumer, TopicPartition(topic, partition, offset + 1))


if __name__ == "__main__":
    main(*sys.argv[1:])
