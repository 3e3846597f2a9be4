"""Sends four jobs to a queue and works them off: jobs.py BOOTSTRAP_SERVERS QUEUE."""

import sys
import uuid

from confluent_kafka import AcknowledgeType, KafkaError, KafkaException, Message, Producer, ShareConsumer

JOBS = [
    ("reminder", "goatq-delay-ms", "2000"),
    ("flaky", "goatq-ttl-ms", "3600000"),
    ("invalid", "goatq-message-id", str(uuid.uuid4())),
    ("urgent", "goatq-priority", "9"),
]


def raise_on_error(error: KafkaError | None, _: Message) -> None:
    if error:
        raise KafkaException(error)


def send(servers: str, queue: str) -> None:
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    for job, header, value in JOBS:
        producer.produce(queue, key=job, value=job, headers={header: value}, on_delivery=raise_on_error)
    producer.flush()


def process(message: Message) -> AcknowledgeType:
    raise_on_error(message.error(), message)
    job = (message.value() or b"").decode()
    if job == "invalid":
        print(f"{job}: rejected")
        return AcknowledgeType.REJECT  # to the dead-letter topic
    if job == "flaky" and message.delivery_count() == 1:
        print(f"{job}: will retry")
        return AcknowledgeType.RELEASE  # again after the backoff
    print(f"{job}: done")
    return AcknowledgeType.ACCEPT


def work(servers: str, queue: str) -> None:
    config = {
        "bootstrap.servers": servers,
        "group.id": queue,
        "share.acknowledgement.mode": "explicit",
        "max.poll.records": 1,
    }
    with ShareConsumer(config) as consumer:
        consumer.subscribe([queue])
        finished = 0
        while finished < len(JOBS):  # A real worker loops until it is stopped.
            for message in consumer.poll(1.0):
                outcome = process(message)
                consumer.acknowledge(message, outcome)
                finished += outcome != AcknowledgeType.RELEASE
            for error in filter(None, consumer.commit_sync().values()):
                print(f"a job may be delivered again: {error}", file=sys.stderr)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    send(*sys.argv[1:])
    work(*sys.argv[1:])
