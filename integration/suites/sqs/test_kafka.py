"""One queue, two protocols: messages are records, and records are messages."""

import base64
import hashlib
import json

from confluent_kafka import AcknowledgeType, ShareConsumer
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from launcher import TIMEOUT_S, Cluster, Node, until
from schemas.testbed import Record, read, write
from sqs import wire
from sqs.testbed import FIFO, Queue, bodies, new_name, refused


def text(value: str) -> dict[str, str]:
    return {"DataType": "String", "StringValue": value}


def test_a_message_is_a_record(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node, **FIFO)
    attributes = {
        "customer": text("Zoë"),
        "retries": {"DataType": "Number", "StringValue": "3"},
        "raw": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
    }
    trace = "Root=1-5759e988-bd862e3fe1be46a994272793"
    sent = queue.send(
        "order 🐐",
        MessageGroupId="eu",
        MessageDeduplicationId="once",
        MessageAttributes=attributes,
        MessageSystemAttributes={"AWSTraceHeader": text(trace)},
    )
    [record] = read(cluster.bootstrap, queue.name)
    assert (record.key, record.value) == (b"eu", "order 🐐".encode())
    headers = dict(record.headers)
    assert json.loads(headers.pop("sqs:types")) == {"retries": "Number", "raw": "Binary"}
    [message] = queue.take(1)
    assert headers == {
        "customer": "Zoë".encode(),
        "retries": b"3",
        "raw": b"\x00\xff",
        "sqs:group-id": b"eu",
        "sqs:message-id": sent["MessageId"].encode(),
        "sqs:sender": message["Attributes"]["SenderId"].encode(),
        "sqs:trace": trace.encode(),
        "sqs:deduplication-id": b"once",
        "goatq-message-id": b"once",
    }
    assert int(message["Attributes"]["SentTimestamp"]) == record.timestamp
    assert int(message["Attributes"]["SequenceNumber"]) == int(sent["SequenceNumber"]) == 10**19


def test_a_record_is_a_message(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node)
    headers = [("plain", b"text"), ("raw", b"\xff"), ("empty", b""), ("not allowed", b"x"), ("sqs:message-id", b"mine")]
    records = [Record(None, "Zoë".encode(), headers), Record(None, None, [])]
    write(cluster.bootstrap, queue.name, records)
    first, null = queue.take(2)
    assert (first["Body"], first["MessageId"]) == ("Zoë", "mine")
    assert first["MessageAttributes"] == {"plain": text("text"), "raw": {"DataType": "Binary", "BinaryValue": b"\xff"}}
    assert null["Body"] == ""
    queue.hide(null, 0)
    assert queue.take(1)[0]["MessageId"] == null["MessageId"]


def test_a_value_that_is_not_text_arrives_in_base64(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node)
    values = [b"\xff\xfe", b"valid UTF-8 with \x00", bytes(range(256))]
    write(cluster.bootstrap, queue.name, [Record(None, value, []) for value in values])
    messages = queue.take(len(values), MessageAttributeNames=[])
    assert [base64.b64decode(body) for body in bodies(messages)] == values
    for message in messages:
        assert message["MessageAttributes"] == {"goatq.encoding": text("base64")}
        assert message["MD5OfBody"] == hashlib.md5(message["Body"].encode()).hexdigest()


def test_an_attribute_sets_the_priority(node: Node) -> None:
    queue = Queue.create(node)
    queue.send_all(["ordinary"] * 3)
    queue.send("urgent", MessageAttributes={"goatq-priority": text("9")})
    queue.expect(visible=4)
    assert bodies(queue.take(1)) == ["urgent"]
    with refused("InvalidParameterValue", "goatq-priority"):
        queue.send("job", MessageAttributes={"goatq-priority": text("high")})


def test_the_maximum_size_follows_the_topic(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node)
    cluster.goatq("topic", "alter", queue.name, "-c", "max.message.bytes=2000")
    until("the queue reports the topic's limit", lambda: queue.attributes()["MaximumMessageSize"] == "2000")
    # The leader refuses the batch, as for a record that fails its schema.
    entries = [{"Id": str(size), "MessageBody": "x" * size} for size in (1, 3000, 2)]

    def failed() -> list[str]:
        return [entry["Id"] for entry in queue.call("send_message_batch", Entries=entries).get("Failed", [])]

    until("only the large entry fails", lambda: failed() == ["3000"])


def test_the_trace_header_becomes_an_attribute(node: Node) -> None:
    queue = Queue.create(node)
    body = json.dumps({"QueueUrl": queue.url, "MessageBody": "job"}).encode()
    assert wire.post(node, wire.headers("SendMessage") | {"X-Amzn-Trace-Id": "Root=1"}, body).code == "ok"
    assert queue.take(1)[0]["Attributes"]["AWSTraceHeader"] == "Root=1"


def test_the_topic_follows_the_retention_period_until_an_operator_changes_it(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node, **FIFO, MessageRetentionPeriod="60")
    admin, topic = AdminClient({"bootstrap.servers": cluster.bootstrap}), ConfigResource(ResourceType.TOPIC, queue.name)

    def configs() -> list[int]:
        found = admin.describe_configs([topic])[topic].result(TIMEOUT_S)
        return [int(found[key].value) for key in ("retention.ms", "segment.ms", "queue.deduplication.max.records")]

    queue.call("set_queue_attributes", Attributes={"MessageRetentionPeriod": "70"})
    until("the topic has the period", lambda: configs() == [70_000, 70_000, 10**8])
    cluster.goatq("topic", "alter", queue.name, "-c", "retention.ms=-1")
    queue.call("set_queue_attributes", Attributes={"MessageRetentionPeriod": "80"})
    until("the topic has the operator's retention", lambda: configs() == [-1, 70_000, 10**8])


def test_kafka_and_sqs_workers_share_the_jobs(cluster: Cluster, node: Node) -> None:
    queue = Queue(new_name(), node)
    cluster.goatq("queue", "create", queue.name, "--lock-duration=1h", "--backoff=0s")
    until("the node lists the queue", lambda: queue.url in queue.sqs.list_queues().get("QueueUrls", []))
    assert queue.attributes()["VisibilityTimeout"] == "3600"
    queue.send_all(["held", "released", "free"])
    held, released = queue.take(2)
    queue.hide(released, 0)

    deliveries: dict[bytes | None, int | None] = {}
    settings = {"bootstrap.servers": cluster.bootstrap, "share.acknowledgement.mode": "explicit"}
    with ShareConsumer(settings | {"group.id": queue.name}) as consumer:
        consumer.subscribe([queue.name])

        def has_both() -> bool:
            for job in consumer.poll(0.2):
                deliveries[job.value()] = job.delivery_count()
                consumer.acknowledge(job, AcknowledgeType.ACCEPT)
            assert not any(consumer.commit_sync().values())
            return len(deliveries) >= 2

        until("the share consumer has two jobs", has_both)
    assert deliveries == {b"released": 2, b"free": 1}
    queue.delete(held)
    queue.expect()
