"""`goatq queue`, metrics, backups and standbys cover the queues that SQS clients create."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from launcher import Cluster, Node, until
from sqs.testbed import FIFO, UNSUPPORTED, Queue, bodies, metric, new_name, outcome, receive_count, refused, sqs_cluster

CHANGES: dict[str, dict[str, object]] = {
    "send_message": {"MessageBody": "early"},
    "receive_message": {},
    "purge_queue": {},
    "tag_queue": {"Tags": {"team": "other"}},
    "delete_queue": {},
}


@dataclass
class Original:
    """A queue with a deleted, a held, a waiting and a delayed message, and a FIFO queue with one message."""

    queue: Queue
    dead_letters: Queue
    fifo: Queue

    @property
    def topics(self) -> str:
        return ",".join(each.name for each in (self.queue, self.dead_letters, self.fifo))


@pytest.fixture
def original(node: Node) -> Original:
    dead_letters, fifo = Queue.create(node), Queue.create(node, **FIFO)
    policy = dead_letters.as_dead_letter_queue(3)
    queue = Queue.create(node, RedrivePolicy=policy, MaximumMessageSize="2048", MessageRetentionPeriod="86400")
    queue.call("tag_queue", Tags={"team": "billing"})
    queue.send_all(["deleted", "held", "waiting"])
    queue.send("delayed", DelaySeconds=900)
    queue.delete(queue.take(2)[0])
    queue.expect(visible=1, in_flight=1, delayed=1)
    fifo.send("once", MessageGroupId="group")
    return Original(queue, dead_letters, fifo)


def settings(queue: Queue) -> dict[str, str]:
    return {name: value for name, value in queue.attributes().items() if not name.startswith("Approximate")}


def assert_continues(original: Original, node: Node) -> None:
    queue, fifo = original.queue.through(node), original.fifo.through(node)
    assert (settings(queue), settings(fifo)) == (settings(original.queue), settings(original.fifo))
    assert queue.call("list_queue_tags")["Tags"] == {"team": "billing"}
    # The message that a worker held is free in the copy.
    messages = {message["Body"]: message for message in queue.take(2)}
    assert sorted(messages) == ["held", "waiting"]
    queue.expect(in_flight=2, delayed=1)
    queue.delete(messages["held"])
    queue.hide(messages["waiting"], 0)
    assert [receive_count(message) for message in queue.take(2, VisibilityTimeout=0)] == [2, 3]
    assert bodies(original.dead_letters.through(node).take(1)) == ["waiting"]
    fifo.send_all(["once", "new"], MessageGroupId="group")
    assert bodies(fifo.take(2)) == ["once", "new"]


def test_commands_and_metrics_show_the_queue(cluster: Cluster, original: Original) -> None:
    queue = original.queue
    assert queue.name in [each["name"] for each in cluster.goatq("queue", "list")]
    described = cluster.goatq("queue", "describe", queue.name)
    assert [described[figure] for figure in ("depth", "in_flight", "delayed", "problems")] == [3, 1, 1, []]

    def depth() -> float:
        label = f'group="{queue.name}"'
        return sum(metric(node, "goatq_queue_depth_records", label) for node in cluster.nodes.values())

    until("the metric has the depth", lambda: depth() == 3)
    sends = ("goatq_sqs_requests_total", 'action="SendMessage"')
    before = metric(queue.node, *sends)
    queue.send("counted")
    assert metric(queue.node, *sends) == before + 1

    cluster.goatq("queue", "alter", queue.name, "--lock-duration=45s")
    until("SQS shows the new setting", lambda: queue.attributes()["VisibilityTimeout"] == "45")
    cluster.goatq("queue", "purge", queue.name)
    queue.expect(in_flight=1)


def test_commands_do_not_reorder_or_repeat_messages(cluster: Cluster, original: Original) -> None:
    with pytest.raises(AssertionError, match="would lose their order"):
        cluster.goatq("topic", "alter", original.fifo.name, "--partitions=2")
    with pytest.raises(AssertionError, match="use StartMessageMoveTask"):
        cluster.goatq("queue", "redrive", original.queue.name)


def test_sqs_takes_over_and_deletes_only_its_own(cluster: Cluster, node: Node) -> None:
    topic, foreign, own = Queue(new_name(), node), Queue(new_name(), node), Queue.create(node)
    cluster.goatq("topic", "create", topic.name)
    cluster.goatq("queue", "create", foreign.name)
    until("the node knows the queue", lambda: outcome(foreign.attributes) == "ok")
    for name in [topic.name, "_schemas"]:
        with refused("QueueAlreadyExists", name):
            topic.sqs.create_queue(QueueName=name)
    with refused(UNSUPPORTED, "goatq queue"):
        foreign.call("delete_queue")
    own.call("delete_queue")

    def remaining() -> set[str]:
        return {each["name"] for each in cluster.goatq("topic", "list")} & {topic.name, foreign.name, own.name}

    until("only the topic of SQS's own queue is gone", lambda: remaining() == {topic.name, foreign.name})


def test_a_restored_queue_continues(cluster: Cluster, original: Original, folder: Path) -> None:
    location, left_out = str(folder / "backups"), Queue.create(original.queue.node)
    cluster.goatq("backup", "create", location, f"--topics={original.topics}")
    with sqs_cluster(folder, {}, 1) as restored:
        for flags in [["--dry-run"], []]:
            warnings = restored.goatq("backup", "restore", location, *flags)["warnings"]
            queues = {word.rstrip(",") for each in warnings if "left out queue" in each for word in each.split()}
            assert left_out.name in queues
            assert queues.isdisjoint(original.topics.split(","))
        names = {each["name"] for each in restored.goatq("queue", "list")}
        assert names == set(original.topics.split(","))
        assert_continues(original, restored.nodes[1])


def test_a_promoted_standby_continues(cluster: Cluster, original: Original, folder: Path) -> None:
    with sqs_cluster(folder, {}, 1) as standby:
        standby.goatq("mirror", "create", "main", f"--source={cluster.bootstrap}", f"--topics={original.topics}")
        queue = original.queue.through(standby.nodes[1])
        until("the standby has the queue", lambda: outcome(queue.attributes) == "ok")
        for operation, parameters in CHANGES.items():
            with refused(UNSUPPORTED, "promote"):
                queue.call(operation, **parameters)
        standby.goatq("mirror", "promote", "main")
        assert_continues(original, standby.nodes[1])
