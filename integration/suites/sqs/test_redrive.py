"""Redrive policies fill dead-letter queues, and move tasks empty them."""

import base64
import json
import time

import pytest

from launcher import Cluster, Node, until
from sqs.redrive import Redrive
from sqs.testbed import FIFO, Queue, bodies, receive_count, refused

ATTRIBUTES = {"tries": {"DataType": "Number", "StringValue": "3"}, "raw": {"DataType": "Binary", "BinaryValue": b"x"}}


def numbered(count: int) -> list[str]:
    return [f"{number:03}" for number in range(count)]


def test_a_message_becomes_a_dead_letter_after_its_last_receive(node: Node) -> None:
    dead_letters = Queue.create(node)
    queue = Queue.create(node, RedrivePolicy=dead_letters.as_dead_letter_queue(3))
    assert queue.attributes()["RedrivePolicy"] == dead_letters.as_dead_letter_queue(3).replace(" ", "")
    assert dead_letters.call("list_dead_letter_source_queues")["queueUrls"] == [queue.url]
    sent = queue.send("poison", MessageAttributes=ATTRIBUTES)
    received = [queue.take(1, VisibilityTimeout=seconds)[0] for seconds in (0, 0, 1)]
    [letter] = dead_letters.take(1)
    assert [receive_count(message) for message in [*received, letter]] == [1, 2, 3, 4]
    assert letter["Attributes"]["SentTimestamp"] == received[0]["Attributes"]["SentTimestamp"]
    assert (letter["MessageId"], letter["Body"]) == (sent["MessageId"], "poison")
    assert letter["MessageAttributes"] == ATTRIBUTES
    assert letter["Attributes"]["DeadLetterQueueSourceArn"] == queue.arn
    queue.expect()


def test_the_receive_count_continues_through_several_dead_letter_queues(node: Node) -> None:
    queues = [Queue.create(node)]
    for _ in range(3):
        queues.insert(0, Queue.create(node, RedrivePolicy=queues[0].as_dead_letter_queue(1)))
    queues[0].send("poison")
    assert [receive_count(queue.take(1, VisibilityTimeout=0)[0]) for queue in queues] == [1, 2, 3, 4]


def test_without_a_policy_a_message_keeps_returning(node: Node) -> None:
    redrive = Redrive.create(node)
    queue = redrive.source
    queue.call("set_queue_attributes", Attributes={"RedrivePolicy": ""})
    queue.send("poison")
    # A share group allows 25 deliveries at most.
    assert receive_count(queue.take(30, VisibilityTimeout=0)[-1]) == 30
    queue.expect(visible=1)
    redrive.dead_letters.expect()


def test_a_policy_needs_a_fitting_dead_letter_queue(node: Node) -> None:
    redrive = Redrive.create(node)
    missing, fifo, looping = Queue("missing", node), Queue.create(node, **FIFO), redrive.source
    closed = Queue.create(node, RedriveAllowPolicy='{"redrivePermission":"denyAll","sourceQueueArns":null}')
    for target in [missing, fifo, closed, looping, redrive.dead_letters]:
        with refused("InvalidParameterValue"):
            policy = {"RedrivePolicy": target.as_dead_letter_queue(1)}
            redrive.dead_letters.call("set_queue_attributes", Attributes=policy)
    assert "RedrivePolicy" not in redrive.dead_letters.attributes()


@pytest.mark.parametrize("remedy", ["create it again", "remove the policy"])
def test_messages_wait_while_their_dead_letter_queue_is_missing(node: Node, remedy: str) -> None:
    redrive = Redrive.create(node)
    queue, dead_letters = redrive.source, redrive.dead_letters
    dead_letters.call("delete_queue")
    queue.send("poison")
    queue.take(1, VisibilityTimeout=0)
    assert queue.receive() == []
    queue.expect(in_flight=1)
    if remedy == "create it again":
        dead_letters.sqs.create_queue(QueueName=dead_letters.name)
        assert bodies(dead_letters.take(1)) == ["poison"]
        queue.expect()
    else:
        queue.call("set_queue_attributes", Attributes={"RedrivePolicy": ""})
        assert bodies(queue.take(1)) == ["poison"]


def test_a_task_returns_each_message_to_its_source(cluster: Cluster, node: Node) -> None:
    redrive = Redrive.create(node)
    dead_letters = redrive.dead_letters
    redrive.fail(numbered(12), MessageAttributes=ATTRIBUTES)
    other = Queue.create(node, RedrivePolicy=dead_letters.as_dead_letter_queue(1))
    other.send("other")
    other.take(1, VisibilityTimeout=0)
    dead_letters.expect(visible=13)

    redrive.start()
    task = Redrive(redrive.source, dead_letters.through(cluster.nodes[2])).await_end()
    assert (task["Status"], task["SourceArn"]) == ("COMPLETED", dead_letters.arn)
    assert (task["ApproximateNumberOfMessagesMoved"], task["ApproximateNumberOfMessagesToMove"]) == (13, 13)
    messages = redrive.source.take(12)
    assert sorted(bodies(messages)) == numbered(12)
    assert all(message["MessageAttributes"] == ATTRIBUTES and receive_count(message) == 1 for message in messages)
    assert bodies(other.take(1)) == ["other"]
    redrive.source.expect(in_flight=12)
    dead_letters.expect()


def test_a_message_without_a_source_does_not_hold_back_the_others(node: Node) -> None:
    redrive = Redrive.create(node)
    dead_letters = redrive.dead_letters
    redrive.fail(numbered(12))
    redrive.source.call("delete_queue")
    dead_letters.send("no dead letter")
    other = Queue.create(node, RedrivePolicy=dead_letters.as_dead_letter_queue(1))
    other.send("other")
    other.take(1, VisibilityTimeout=0)
    dead_letters.expect(visible=14)

    redrive.start()
    task = redrive.await_end()
    assert (task["Status"], task["ApproximateNumberOfMessagesMoved"]) == ("FAILED", 1)
    assert redrive.source.name in task["FailureReason"] and "Messages that stay: 13." in task["FailureReason"]
    assert bodies(other.take(1)) == ["other"]
    assert [receive_count(message) for message in dead_letters.receive()] == [2] * 10


@pytest.mark.parametrize(("stranded", "rate", "moved"), [(1, 500, 22), (3, 4, 22), (11, 500, 0)])
def test_a_fifo_group_passes_messages_without_a_source(node: Node, stranded: int, rate: int, moved: int) -> None:
    redrive = Redrive.create(node, **FIFO)
    dead_letters = redrive.dead_letters
    dead_letters.send("alone", MessageGroupId="other")
    dead_letters.send_all([f"no dead letter {number}" for number in range(stranded)], MessageGroupId="shared")
    redrive.source.send_all(numbered(22), MessageGroupId="shared")
    redrive.source.take(22, VisibilityTimeout=0)
    total = 1 + stranded + 22
    dead_letters.expect(visible=total)

    redrive.start(MaxNumberOfMessagesPerSecond=rate)
    task = redrive.await_end()
    assert (task["Status"], task["ApproximateNumberOfMessagesMoved"]) == ("FAILED", moved)
    assert f"Messages that stay: {total - moved}." in task["FailureReason"]
    dead_letters.expect(visible=total - moved)
    redrive.source.expect(visible=moved)
    assert bodies(redrive.source.receive()) == numbered(moved)[:10]


def test_the_command_deletes_a_dead_letter_queue_whose_sources_are_gone(cluster: Cluster, node: Node) -> None:
    used, unused = Redrive.create(node), Redrive.create(node)
    used.fail(["poison"])
    assert cluster.goatq("queue", "delete", used.dead_letters.name)["deleted_topics"] == []
    cluster.goatq("queue", "delete", unused.source.name)
    name = unused.dead_letters.name
    assert cluster.goatq("queue", "delete", name)["deleted_topics"] == [name]
    unused.dead_letters.sqs.create_queue(QueueName=name)


def test_a_task_moves_to_another_destination_at_its_rate(node: Node) -> None:
    redrive, destination = Redrive.create(node), Queue.create(node)
    redrive.fail(numbered(15))
    started = time.monotonic()
    redrive.start(DestinationArn=destination.arn, MaxNumberOfMessagesPerSecond=5)
    task = redrive.await_end()
    # The first second's messages may go at once.
    assert time.monotonic() - started >= 2
    assert (task["Status"], task["DestinationArn"]) == ("COMPLETED", destination.arn)
    assert task["MaxNumberOfMessagesPerSecond"] == 5
    assert sorted(bodies(destination.take(15))) == numbered(15)
    redrive.source.expect()
    redrive.dead_letters.expect()


def test_a_cancelled_task_leaves_the_rest_for_the_next(cluster: Cluster, node: Node) -> None:
    redrive = Redrive.create(node)
    redrive.fail(numbered(60))
    handle = redrive.start(MaxNumberOfMessagesPerSecond=1)
    assert [(task["Status"], task["TaskHandle"]) for task in redrive.tasks()] == [("RUNNING", handle)]
    with refused("InvalidParameterValue", "already a task running"):
        redrive.start()
    until("the task has moved a message", lambda: redrive.tasks()[0]["ApproximateNumberOfMessagesMoved"])

    Redrive(redrive.source, redrive.dead_letters.through(cluster.nodes[3])).cancel(handle)
    task = redrive.await_end()
    moved = task["ApproximateNumberOfMessagesMoved"]
    assert task["Status"] == "CANCELLED" and moved < 60
    redrive.source.expect(visible=moved)
    redrive.dead_letters.expect(visible=60 - moved)
    with refused("ResourceNotFoundException"):
        redrive.cancel(handle)

    redrive.start()
    redrive.await_end()
    assert [task["Status"] for task in redrive.tasks()] == ["COMPLETED", "CANCELLED"]
    assert sorted(bodies(redrive.source.take(60))) == numbered(60)
    redrive.source.expect(in_flight=60)


def test_a_task_handle_has_the_form_of_sqs_and_that_of_release_0_3_still_works(node: Node) -> None:
    redrive = Redrive.create(node)
    redrive.fail(numbered(60))
    handle = json.loads(base64.b64decode(redrive.start(MaxNumberOfMessagesPerSecond=1)))
    assert handle["sourceArn"] == redrive.dead_letters.arn
    for change, message in [({"taskId": "other"}, "Task does not"), ({"sourceArn": handle["sourceArn"] + "x"}, "Arn")]:
        with refused("ResourceNotFoundException", message):
            redrive.cancel(base64.b64encode(json.dumps(handle | change).encode()).decode())
    redrive.cancel(f"{redrive.dead_letters.name}/{handle['taskId']}")
    assert redrive.await_end()["Status"] == "CANCELLED"


def test_a_task_keeps_the_order_of_a_fifo_queue(node: Node) -> None:
    redrive = Redrive.create(node, **FIFO)
    redrive.fail(numbered(8), MessageGroupId="group")
    # The source still remembers these messages' deduplication ids.
    redrive.start()
    assert redrive.await_end()["Status"] == "COMPLETED"
    messages = redrive.source.take(8)
    assert bodies(messages) == numbered(8)
    assert {message["Attributes"]["MessageGroupId"] for message in messages} == {"group"}
    redrive.dead_letters.expect()


def test_a_task_needs_a_dead_letter_queue_and_a_destination(node: Node) -> None:
    redrive = Redrive.create(node)
    with refused("InvalidParameterValue"):
        redrive.source.sqs.start_message_move_task(SourceArn=redrive.source.arn)
    with refused("ResourceNotFoundException"):
        redrive.start(DestinationArn=Queue("missing", node).arn)
    assert redrive.tasks() == []
