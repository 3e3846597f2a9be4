"""Receipt handles, locks, deduplication and move tasks outlive a leader, and a restart of all nodes."""

from concurrent.futures import ThreadPoolExecutor

from launcher import Cluster, Node, until
from sqs.redrive import Redrive
from sqs.testbed import BATCH, FIFO, Queue, await_long_polls, bodies, follower, leader, receive_count


def restart(node: Node) -> None:
    node.start()
    node.wait_ready()


def test_receipts_and_locks_outlive_a_leader_and_a_restart(cluster: Cluster, node: Node) -> None:
    queue = Queue.create(node, **FIFO)
    for group in "abcd":
        queue.send(group, MessageGroupId=group)
    held = {message["Body"]: message for message in queue.take(4)}
    killed, queue = leader(cluster, queue), queue.through(follower(cluster, queue))
    cluster.wait_in_sync()

    with ThreadPoolExecutor() as pool:
        poll = pool.submit(queue.take, 1)
        await_long_polls(queue.node, 1)
        killed.kill()
        # The client does not retry: the serving node waits for the new leader.
        queue.delete(held["a"])
        queue.send("a", MessageGroupId="a")
        queue.hide(held["b"], 0)
        [again] = poll.result()
    assert (again["Body"], receive_count(again)) == ("b", 2)
    queue.expect(in_flight=3)

    restart(killed)
    cluster.kill()
    cluster.start(*cluster.nodes)
    queue = queue.through(killed)
    queue.send("a", MessageGroupId="a")
    assert queue.receive() == []
    queue.delete(again, held["c"])
    queue.hide(held["d"], 0)
    assert bodies(queue.take(1)) == ["d"]
    queue.expect(in_flight=1)


def test_a_move_task_continues_on_another_node(cluster: Cluster, node: Node) -> None:
    redrive = Redrive.create(node)
    texts = [str(number) for number in range(40)]
    redrive.fail(texts)
    killed, survivor = leader(cluster, redrive.dead_letters), follower(cluster, redrive.dead_letters)
    cluster.wait_in_sync()
    Redrive(redrive.source, redrive.dead_letters.through(killed)).start(MaxNumberOfMessagesPerSecond=10)
    redrive = Redrive(redrive.source.through(survivor), redrive.dead_letters.through(survivor))
    moved = redrive.source.take(1)
    killed.kill()

    assert redrive.await_end()["Status"] == "COMPLETED"

    def has_all() -> bool:
        moved.extend(redrive.source.receive())
        return set(bodies(moved)) == set(texts)

    until("the source has all messages", has_all)
    assert len(moved) + len(redrive.source.receive()) <= len(texts) + BATCH
    redrive.dead_letters.expect()
    restart(killed)
