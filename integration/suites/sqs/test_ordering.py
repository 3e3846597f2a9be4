"""FIFO queues keep each group's order and drop duplicates. Standard queues serve their tenants in turn."""

from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor

from launcher import Cluster, Node, until
from sqs.testbed import FIFO, Queue, bodies, refused


def test_a_group_waits_for_its_messages_in_flight(node: Node) -> None:
    queue = Queue.create(node, **FIFO)
    queue.send_all(["a1", "a2", "a3", "a4"], MessageGroupId="a")
    held = queue.receive(MaxNumberOfMessages=2, WaitTimeSeconds=20)
    assert bodies(held) == ["a1", "a2"]
    queue.send("b1", MessageGroupId="b")
    assert bodies(queue.receive(WaitTimeSeconds=20)) == ["b1"]
    queue.delete(held[0])
    assert queue.receive() == []
    queue.delete(held[1])
    assert bodies(queue.receive(WaitTimeSeconds=20)) == ["a3", "a4"]


def test_a_failed_message_comes_alone_and_keeps_its_place(node: Node) -> None:
    dead_letters = Queue.create(node, **FIFO)
    queue = Queue.create(node, **FIFO, RedrivePolicy=dead_letters.as_dead_letter_queue(2))
    queue.send_all(["poison", "second", "third"], MessageGroupId="group")
    for message in reversed(queue.take(3)):
        queue.hide(message, 0)
    [poison] = queue.receive(WaitTimeSeconds=20)
    queue.hide(poison, 0)
    assert bodies(dead_letters.take(1)) == ["poison"]
    for expected in ["second", "third"]:
        [message] = queue.take(1)
        assert message["Body"] == expected
        queue.delete(message)
    queue.expect()
    dead_letters.expect(in_flight=1)


def test_without_a_policy_failed_messages_return_together_by_group(node: Node) -> None:
    queue = Queue.create(node, **FIFO)
    for body in ["a1", "b1", "a2"]:
        queue.send(body, MessageGroupId=body[0])
    queue.expect(visible=3)
    assert bodies(queue.receive(VisibilityTimeout=0)) == ["a1", "a2", "b1"]
    held = queue.receive()
    assert bodies(held) == ["a1", "a2", "b1"]
    queue.hide(held[0], 0)
    queue.send("c1", MessageGroupId="c")
    queue.expect(visible=2, in_flight=2)
    assert bodies(queue.receive()) == ["c1", "a1"]


def test_workers_on_three_nodes_keep_each_groups_order(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node, **FIFO)
    entries = [queue.through(each) for each in cluster.nodes.values()]
    sent = {group: [f"{group}{number}" for number in range(12)] for group in "abcd"}
    for turn, entry in enumerate(entries):
        for group, texts in sent.items():
            entry.send_all(texts[4 * turn : 4 * turn + 4], MessageGroupId=group)
    finished: dict[str, list[str]] = defaultdict(list)

    def work(entry: Queue) -> bool:
        for message in entry.receive(MaxNumberOfMessages=3):
            finished[message["Attributes"]["MessageGroupId"]].append(message["Body"])
            entry.delete(message)
        return all(len(finished[group]) >= len(texts) for group, texts in sent.items())

    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda entry: until("all messages are finished", lambda: work(entry)), entries))
    assert finished == sent
    queue.expect()


def test_a_duplicate_is_dropped_on_every_node_and_after_the_delete(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node, **FIFO)
    queue.send("first", MessageGroupId="a", MessageDeduplicationId="id")
    queue.delete(*queue.take(1))
    for each in cluster.nodes.values():
        assert queue.through(each).send("copy", MessageGroupId="b", MessageDeduplicationId="id")["MessageId"]
        queue.through(each).send_all(["same body", "same body"], MessageGroupId="a")
    queue.send("last", MessageGroupId="a")
    messages = queue.take(2)
    assert bodies(messages) == ["same body", "last"]
    earlier, later = (int(message["Attributes"]["SequenceNumber"]) for message in messages)
    assert earlier < later
    queue.expect(in_flight=2)


def test_deduplication_can_be_per_group(node: Node) -> None:
    queue = Queue.create(node, **FIFO, DeduplicationScope="messageGroup")
    for body, group in [("a", "a"), ("b", "b"), ("copy", "a")]:
        queue.send(body, MessageGroupId=group, MessageDeduplicationId="id")
    assert sorted(bodies(queue.take(2))) == ["a", "b"]
    queue.expect(in_flight=2)


def test_a_fifo_message_needs_a_group_and_a_deduplication_id(node: Node) -> None:
    queue = Queue.create(node, FifoQueue="true")
    with refused("MissingParameter", "MessageGroupId"):
        queue.send("job", MessageDeduplicationId="id")
    with refused("InvalidParameterValue", "MessageGroupId"):
        queue.send_all(["job"], MessageDeduplicationId="id")
    with refused("InvalidParameterValue", "MessageDeduplicationId"):
        queue.send("job", MessageGroupId="group")
    queue.expect()


def test_a_quiet_tenant_does_not_wait_for_a_noisy_one(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node)
    # Beyond this look-ahead, a tenant gets four records at a time.
    cluster.goatq("queue", "alter", queue.name, "-c", "queue.lookahead.records=400")
    queue.send_all(["noisy"] * 500, MessageGroupId="noisy")
    queue.send_all(["quiet"] * 3, MessageGroupId="quiet")
    queue.expect(visible=503)
    assert bodies(queue.take(10)).count("quiet") == 3
    # Unlike in a FIFO queue, the messages in flight hold up no others of their group.
    assert bodies(queue.take(10)) == ["noisy"] * 10
