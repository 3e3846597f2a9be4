"""Waiting for messages: a long poll works on any node, and takes a message only while its connection is open."""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from launcher import Cluster, Node
from sqs import wire
from sqs.testbed import Queue, await_long_polls, bodies, follower, leader, receive_count

Role = Callable[[Cluster, Queue], Node]


@pytest.mark.parametrize("role", [leader, follower])
def test_a_send_ends_a_long_poll(cluster: Cluster, node: Node, role: Role) -> None:
    queue = Queue.create(node)
    polled = queue.through(role(cluster, queue))
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(polled.receive, WaitTimeSeconds=20)
        await_long_polls(polled.node, 1)
        queue.send("job")
        assert bodies(poll.result()) == ["job"]


@pytest.mark.parametrize("role", [leader, follower])
def test_an_abandoned_long_poll_takes_no_message(cluster: Cluster, node: Node, role: Role) -> None:
    queue = Queue.create(node)
    serving = role(cluster, queue)
    request = json.dumps({"QueueUrl": queue.url, "WaitTimeSeconds": 20, "MaxNumberOfMessages": 10}).encode()
    polls = [wire.send(serving, wire.headers("ReceiveMessage"), request) for _ in range(3)]
    await_long_polls(serving, len(polls))
    for connection in polls:
        connection.close()
    # The polls have most of their time left. If one took the message, it would hide it for an hour.
    queue.through(serving).send("job")
    assert receive_count(queue.take(1)[0]) == 1
    await_long_polls(serving, 0)


def test_a_new_delay_applies_only_to_new_messages(node: Node) -> None:
    queue = Queue.create(node)
    queue.send("before")
    queue.call("set_queue_attributes", Attributes={"DelaySeconds": "900"})
    queue.send("during")
    queue.expect(visible=1, delayed=1)
    queue.call("set_queue_attributes", Attributes={"DelaySeconds": "0"})
    assert bodies(queue.receive(WaitTimeSeconds=20)) == ["before"]
    queue.expect(in_flight=1, delayed=1)


def test_a_long_poll_returns_a_message_once_its_delay_ends(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node, ReceiveMessageWaitTimeSeconds="20")
    queue = queue.through(follower(cluster, queue))
    queue.send("later", DelaySeconds=900)
    queue.send("soon", DelaySeconds=1)
    [message] = queue.receive()
    times = message["Attributes"]
    assert int(times["ApproximateFirstReceiveTimestamp"]) - int(times["SentTimestamp"]) >= 1000
    assert message["Body"] == "soon"
    queue.expect(in_flight=1, delayed=1)
