"""Clusters that serve the SQS API, and their queues as boto3 sees them."""

import json
import os
import secrets
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any, Self

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from expect import equal
from launcher import TIMEOUT_S, Cluster, Node, Settings, check, reserve_address, until

LISTENER = "sqs.listener"
REGION = "us-east-1"
FIFO = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
BATCH = 10
UNSUPPORTED = "AWS.SimpleQueueService.UnsupportedOperation"
# A Python whose boto3 uses the query protocol.
OLD_BOTOCORE = ["env", f"PYTHONPATH={sys.prefix}/old-botocore:{os.environ['PYTHONPATH']}", sys.executable]

Message = dict[str, Any]


@dataclass(frozen=True)
class Key:
    id: str
    secret: str

    def variables(self) -> dict[str, str]:
        return {"AWS_ACCESS_KEY_ID": self.id, "AWS_SECRET_ACCESS_KEY": self.secret}


ANY_KEY = Key("any", "any")


def sqs_cluster(folder: Path, settings: Settings, size: int, name: str = "node") -> Cluster:
    small = {"offsets.topic.num.partitions": 3, "share.coordinator.state.topic.num.partitions": 3}
    cluster = Cluster(folder, {**small, **settings}, ids=range(1, size + 1), name=name)
    for node in cluster.nodes.values():
        node.settings[LISTENER] = reserve_address()
    return cluster


def address(node: Node) -> str:
    return str(node.settings[LISTENER])


def endpoint(node: Node) -> str:
    scheme = "https" if node.settings.get("http.ssl.enable") else "http"
    return f"{scheme}://{address(node)}"


@cache
def client(node: Node, key: Key = ANY_KEY) -> Any:
    """Returns a client that neither retries nor checks its requests, so that a test sees each response."""
    config = Config(retries={"total_max_attempts": 1}, parameter_validation=False, read_timeout=TIMEOUT_S)
    credentials = {"aws_access_key_id": key.id, "aws_secret_access_key": key.secret}
    return boto3.client("sqs", REGION, endpoint_url=endpoint(node), config=config, **credentials)


def outcome(request: Callable[[], object]) -> str:
    """Returns "ok", or the code of the request's error."""
    try:
        request()
    except ClientError as refusal:
        return str(refusal.response["Error"]["Code"])
    return "ok"


@contextmanager
def refused(code: str, naming: str = "") -> Iterator[None]:
    with pytest.raises(ClientError) as refusal:
        yield
    error = refusal.value.response["Error"]
    assert error["Code"] == code and naming in error["Message"], error


def metric(node: Node, name: str, *labels: str) -> float:
    """Returns the sum of a metric's samples that have these labels, written as in the metrics page."""
    samples = [line for line in node.get("/metrics").splitlines() if line.startswith((f"{name} ", f"{name}{{"))]
    return sum(float(line.split()[-1]) for line in samples if all(label in line for label in labels))


def await_long_polls(node: Node, count: int) -> None:
    until(f"{count} long polls wait", lambda: metric(node, "goatq_sqs_waiting_receives") == count)


def bodies(messages: Iterable[Message]) -> list[str]:
    return [message["Body"] for message in messages]


def receive_count(message: Message) -> int:
    return int(message["Attributes"]["ApproximateReceiveCount"])


def new_name() -> str:
    return f"queue-{secrets.token_hex(4)}"


@dataclass(frozen=True)
class Queue:
    """A queue, with the node and the key through which a test uses it."""

    name: str
    node: Node
    key: Key = ANY_KEY

    @classmethod
    def create(cls, node: Node, key: Key = ANY_KEY, /, **attributes: str) -> Self:
        """Creates a queue with a new name. By default, a received message stays hidden for the rest of the test."""
        name = new_name() + (".fifo" if "FifoQueue" in attributes else "")
        client(node, key).create_queue(QueueName=name, Attributes={"VisibilityTimeout": "3600"} | attributes)
        return cls(name, node, key)

    def through(self, node: Node) -> Self:
        return replace(self, node=node)

    @property
    def sqs(self) -> Any:
        return client(self.node, self.key)

    @property
    def url(self) -> str:
        return f"{endpoint(self.node)}/000000000000/{self.name}"

    @property
    def arn(self) -> str:
        return f"arn:aws:sqs:{REGION}:000000000000:{self.name}"

    def as_dead_letter_queue(self, max_receives: int) -> str:
        """Returns a redrive policy that names this queue."""
        return json.dumps({"deadLetterTargetArn": self.arn, "maxReceiveCount": max_receives})

    def call(self, operation: str, **parameters: object) -> Any:
        return getattr(self.sqs, operation)(QueueUrl=self.url, **parameters)

    def attributes(self) -> dict[str, str]:
        return dict(self.call("get_queue_attributes", AttributeNames=["All"])["Attributes"])

    def send(self, body: str, **parameters: object) -> Any:
        return self.call("send_message", MessageBody=body, **parameters)

    def send_all(self, texts: list[str], **parameters: object) -> None:
        entries = [{"Id": str(index), "MessageBody": text, **parameters} for index, text in enumerate(texts)]
        for start in range(0, len(entries), BATCH):
            equal(self.call("send_message_batch", Entries=entries[start : start + BATCH]).get("Failed", []), [])

    def receive(self, **parameters: object) -> list[Message]:
        """Sends one request, for up to ten messages with all their attributes."""
        defaults = {"MaxNumberOfMessages": BATCH, "AttributeNames": ["All"], "MessageAttributeNames": ["All"]}
        return list(self.call("receive_message", **defaults | parameters).get("Messages", []))

    def take(self, count: int, **parameters: object) -> list[Message]:
        """Waits until it has received `count` messages."""
        messages: list[Message] = []
        deadline = time.monotonic() + TIMEOUT_S
        while len(messages) < count:
            check(time.monotonic() < deadline, f"{self.name} returned {len(messages)} of {count} messages")
            wanted = min(BATCH, count - len(messages))
            messages += self.receive(MaxNumberOfMessages=wanted, WaitTimeSeconds=5, **parameters)
        return messages

    def delete(self, *messages: Message) -> None:
        for message in messages:
            self.call("delete_message", ReceiptHandle=message["ReceiptHandle"])

    def hide(self, message: Message, seconds: int) -> None:
        self.call("change_message_visibility", ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds)

    def expect(self, *, visible: int = 0, in_flight: int = 0, delayed: int = 0) -> None:
        """Waits until the queue has these numbers of messages, and no others."""

        def has_them() -> bool:
            attributes = self.attributes()
            found = [int(attributes[f"ApproximateNumberOfMessages{kind}"]) for kind in ("", "NotVisible", "Delayed")]
            equal(found, [visible, in_flight, delayed])
            return True

        until("the visible, in-flight and delayed messages are as expected", has_them, (AssertionError,))


def leader(cluster: Cluster, queue: Queue) -> Node:
    return cluster.nodes[cluster.partitions(queue.name)[0]["leader"]]


def follower(cluster: Cluster, queue: Queue) -> Node:
    leading = leader(cluster, queue)
    return next(node for node in cluster.nodes.values() if node is not leading)
