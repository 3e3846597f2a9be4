"""A receipt handle works on every node, and only for the message that it was issued for."""

import pytest

from launcher import Cluster, Node
from sqs.testbed import FIFO, Queue, bodies, outcome, receive_count, refused

INVALID = "ReceiptHandleIsInvalid"


def test_a_receipt_works_through_every_node(cluster: Cluster) -> None:
    queue = Queue.create(cluster.nodes[1])
    first, second, third = (queue.through(node) for node in cluster.nodes.values())
    for sender, receiver, other in [(first, second, third), (second, third, first), (third, first, second)]:
        sent = sender.send("job")
        [message] = receiver.take(1)
        assert (message["MessageId"], receive_count(message)) == (sent["MessageId"], 1)
        assert other.receive() == []
        other.hide(message, 0)
        [again] = other.take(1)
        assert (again["MessageId"], receive_count(again)) == (sent["MessageId"], 2)
        sender.delete(again)
        receiver.expect()


def test_a_changed_receipt_is_refused(node: Node) -> None:
    queue = Queue.create(node)
    queue.send_all(["first", "second"])
    handle = queue.take(2)[0]["ReceiptHandle"]
    forgeries = ["garbage", handle[:-4], handle[4:], handle + "AAAA"]
    for index, character in enumerate(handle):
        forgeries.append(handle[:index] + ("Q" if character == "A" else "A") + handle[index + 1 :])
    for forgery in forgeries:
        with refused(INVALID):
            queue.delete({"ReceiptHandle": forgery})
    with refused(INVALID):
        queue.hide({"ReceiptHandle": forgeries[-1]}, 0)
    queue.expect(in_flight=2)


def test_a_forged_receipt_fails_only_its_entry_of_a_batch(node: Node) -> None:
    queue = Queue.create(node)
    queue.send_all(["first", "second"])
    handle = queue.take(2)[0]["ReceiptHandle"]
    entries = [{"Id": "forged", "ReceiptHandle": handle[::-1]}, {"Id": "real", "ReceiptHandle": handle}]
    result = queue.call("delete_message_batch", Entries=entries)
    assert [entry["Id"] for entry in result["Successful"]] == ["real"]
    assert [(entry["Id"], entry["Code"]) for entry in result["Failed"]] == [("forged", INVALID)]
    queue.expect(in_flight=1)


@pytest.mark.parametrize("issuer", ["another queue", "a deleted queue of that name"])
def test_a_receipt_of_another_queue_is_refused(node: Node, issuer: str) -> None:
    queue = Queue.create(node)
    queue.send("old")
    [foreign] = queue.take(1)
    if issuer == "another queue":
        queue = Queue.create(node)
    else:
        queue.call("delete_queue")
        queue.sqs.create_queue(QueueName=queue.name, Attributes={"VisibilityTimeout": "3600"})
    # This message has the same partition, offset and receive count.
    queue.send("new")
    assert bodies(queue.take(1)) == ["new"]
    with refused(INVALID):
        queue.delete(foreign)
    with refused(INVALID):
        queue.hide(foreign, 0)
    queue.expect(in_flight=1)


def test_an_old_receipt_deletes_its_message_but_cannot_free_it(node: Node) -> None:
    queue = Queue.create(node)
    queue.send("job")
    [old] = queue.take(1, VisibilityTimeout=1)
    assert receive_count(queue.take(1)[0]) == 2
    outcome(lambda: queue.hide(old, 0))
    assert queue.receive() == []
    queue.delete(old)
    queue.expect()


def test_an_old_receipt_fails_in_a_fifo_queue_while_another_worker_has_the_message(node: Node) -> None:
    queue = Queue.create(node, **FIFO)
    queue.send("job", MessageGroupId="group")
    [old] = queue.take(1)
    queue.hide(old, 0)
    [current] = queue.take(1)
    assert outcome(lambda: queue.delete(old)) in (INVALID, "InvalidParameterValue")
    queue.expect(in_flight=1)
    queue.delete(current)
    queue.expect()


def test_a_late_change_hides_the_message_again_until_it_is_deleted(node: Node) -> None:
    queue = Queue.create(node)
    queue.send("job")
    [message] = queue.take(1, VisibilityTimeout=0)
    queue.hide(message, 3600)
    queue.expect(in_flight=1)
    queue.delete(message)
    with refused("InvalidParameterValue", "Message does not exist"):
        queue.hide(message, 1)
