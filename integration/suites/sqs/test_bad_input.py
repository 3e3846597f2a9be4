"""Oversized and malformed requests get SQS's errors, and take little of the broker's memory."""

import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from launcher import Node
from sqs import wire
from sqs.testbed import UNSUPPORTED, Queue, bodies, refused, sqs_cluster

MIB = 1 << 20
BUDGET = 16 * MIB
SEND = wire.headers("SendMessage")
DENY = json.dumps({"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "sqs:*"}]})
MALFORMED = wire.Response(400, "MalformedInput")
TOO_LARGE = wire.Response(413, "InvalidParameterValue")


@pytest.fixture(scope="module")
def node(module_folder: Path) -> Iterator[Node]:
    """A node of its own, so that its peak memory is that of these tests."""
    settings = {"queued.max.request.bytes": BUDGET, "socket.request.max.bytes": BUDGET}
    with sqs_cluster(module_folder, settings, 1) as cluster:
        yield cluster.nodes[1]


@pytest.fixture(scope="module")
def queue(node: Node) -> Queue:
    return Queue.create(node)


def peak_memory(node: Node) -> int:
    assert node.process
    [kib] = re.findall(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text())
    return int(kib) * 1024


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(b'{"QueueUrl": "', id="truncated"),
        pytest.param(b"Action=SendMessage", id="not JSON"),
        pytest.param(b"[]", id="not an object"),
        pytest.param(b'{"QueueUrl": "x", "MessageBody": 7}', id="wrong type"),
        pytest.param(b'{"QueueUrl": "x", "MessageBody": "\xff"}', id="not UTF-8"),
        pytest.param(b'{"QueueUrl": "x", "MessageBody": "\\ud800"}', id="half a surrogate pair"),
        pytest.param(b'{"QueueUrl": "x", "MessageBody": "x", "DelaySeconds": 1e999}', id="huge number"),
        pytest.param(b'{"Unknown": ' + b"[" * 100_000, id="deep"),
        pytest.param(b'{"Unknown": [' + b"0," * 100_000 + b"0]}", id="too many values"),
    ],
)
def test_malformed_json_is_refused(node: Node, body: bytes) -> None:
    assert wire.post(node, SEND, body) == MALFORMED


def test_other_operations_are_refused(node: Node) -> None:
    assert wire.post(node, wire.headers("Publish"), b"{}") == wire.Response(400, "InvalidAction")
    query = {"Content-Type": "application/x-www-form-urlencoded"}
    assert wire.post(node, query, b"Action=Publish") == wire.Response(400, "InvalidAction")
    assert wire.post(node, SEND, b"{}") == wire.Response(400, "MissingParameter")


@pytest.mark.parametrize(("operation", "limit"), [("SendMessage", 8 * MIB), ("ListQueues", 256 * 1024)])
def test_an_oversized_body_is_refused(node: Node, operation: str, limit: int) -> None:
    assert wire.post(node, wire.headers(operation), b"{}".ljust(limit + 1)) == TOO_LARGE


def test_a_huge_body_is_refused_before_it_arrives(node: Node) -> None:
    assert wire.read(wire.begin(node, {**SEND, "Content-Length": 1 << 60})) == TOO_LARGE


def test_endless_headers_and_bodies_are_cut_off(node: Node) -> None:
    closed = (BrokenPipeError, ConnectionResetError)
    with pytest.raises(closed):
        wire.begin(node, SEND | {"X-Padding": "x" * 64 * MIB})
    chunk = b"%x\r\n%s\r\n" % (MIB, b" " * MIB)
    with wire.begin(node, SEND | {"Transfer-Encoding": "chunked"}) as connection, pytest.raises(closed):
        for _ in range(256):
            connection.sendall(chunk)


def test_a_message_and_a_batch_have_one_mebibyte(queue: Queue) -> None:
    with refused("InvalidParameterValue"):
        queue.send("x" * (MIB + 1))
    with refused("InvalidParameterValue"):
        queue.send("x" * MIB, MessageAttributes={"name": {"DataType": "String", "StringValue": "value"}})
    with refused("AWS.SimpleQueueService.BatchRequestTooLong"):
        queue.send_all(["x" * (MIB // 2 + 1)] * 2)
    with refused("AWS.SimpleQueueService.TooManyEntriesInBatchRequest"):
        queue.call("send_message_batch", Entries=[{"Id": str(index), "MessageBody": "x"} for index in range(11)])
    with refused("InvalidMessageContents"):
        queue.send("\x00")
    queue.expect()


def test_errors_have_the_wording_of_sqs(queue: Queue) -> None:
    with refused("InvalidParameterValue", "Reason: Must be between 1 and 10, if provided."):
        queue.receive(MaxNumberOfMessages=11)
    with refused("InvalidParameterValue", "Reason: Must be >= 0 and <= 20, if provided."):
        queue.receive(WaitTimeSeconds=21)
    with refused("InvalidParameterValue", "MessageGroupId can only include alphanumeric and punctuation characters."):
        queue.send("job", MessageGroupId="a b")
    with refused("InvalidParameterValue", "Message (user) attribute 'größe' must contain a non-empty value"):
        queue.send("job", MessageAttributes={"größe": {"DataType": "String", "StringValue": ""}})
    with refused("InvalidAttributeName", "only when FifoQueue is set to true."):
        queue.call("set_queue_attributes", Attributes={"DeduplicationScope": "queue"})
    with refused("InvalidParameterValue", "Value for parameter TaskHandle is invalid."):
        queue.sqs.cancel_message_move_task(TaskHandle="x")


def test_a_response_has_four_mebibytes(node: Node) -> None:
    queue = Queue.create(node)
    largest = "x" * MIB
    for _ in range(5):
        queue.send(largest)
    first = queue.receive(WaitTimeSeconds=20)
    assert 1 <= len(first) <= 4
    assert bodies(first + queue.take(5 - len(first))) == [largest] * 5


@pytest.mark.parametrize(
    "attributes", [{"KmsMasterKeyId": "alias/aws/sqs"}, {"SqsManagedSseEnabled": "true"}, {"Policy": DENY}]
)
def test_security_that_cannot_be_honored_is_refused_by_name(queue: Queue, attributes: dict[str, str]) -> None:
    [name] = attributes
    with refused(UNSUPPORTED, name):
        queue.call("set_queue_attributes", Attributes=attributes)
    with refused(UNSUPPORTED, name):
        queue.sqs.create_queue(QueueName="unprotected", Attributes=attributes)
    assert "QueueUrls" not in queue.sqs.list_queues(QueueNamePrefix="unprotected")


def test_many_large_requests_stay_within_the_budget(node: Node, queue: Queue) -> None:
    long_text = json.dumps({"QueueUrl": queue.url, "MessageBody": "x" * 7 * MIB}).encode()
    many_values = b'{"MessageAttributes": {' + b'"a":{},' * MIB + b'"a":{}}}'
    requests = [long_text] * 3 + [many_values] * 27
    before = peak_memory(node)
    with ThreadPoolExecutor(len(requests)) as pool:
        responses = set(pool.map(lambda body: wire.post(node, SEND, body), requests))
    assert responses == {wire.Response(400, "InvalidParameterValue"), MALFORMED}
    # The requests have 210 MiB. Parsing copies a body once.
    assert peak_memory(node) - before < 4 * BUDGET
    queue.expect()


def test_stalled_requests_do_not_block_others(node: Node, queue: Queue) -> None:
    stalled = [wire.begin(node, {**SEND, "Content-Length": 8 * MIB}) for _ in range(4 * BUDGET // (8 * MIB))]
    queue.send("job")
    queue.delete(*queue.take(1))
    for connection in stalled:
        connection.close()
