"""librdkafka's transactions in the states that a failover can leave them in."""

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from launcher import REPLICATED, TIMEOUT_S, Cluster, until

OFFSETS = "__consumer_offsets"

pytestmark = pytest.mark.skipif(bool(os.environ.get("BOOTSTRAP")), reason="it needs brokers of its own to kill")


@pytest.fixture
def cluster(folder: Path) -> Iterator[Cluster]:
    """Node 1 leads the topic `t` and the transactions, and node 3 the groups."""
    shards = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
    with Cluster(folder, {**REPLICATED, **shards, "balancer.mode": "off", "node.silence.timeout.ms": 0}) as cluster:
        cluster.goatq("cluster", "wait", "--brokers", "3")
        cluster.goatq("topic", "create", "t", "--partitions", "1")
        Copier(cluster, "first", {}).transact()
        for topic, replicas in [("t", "1,2,3"), ("__transaction_state", "1,2"), (OFFSETS, "3,2,1")]:
            cluster.goatq("cluster", "move", f"{topic}:0", "--to", replicas)
        cluster.goatq("cluster", "elect-leaders")
        yield cluster


class Copier:
    def __init__(self, cluster: Cluster, name: str, settings: dict[str, Any]) -> None:
        self.producer = Producer({"bootstrap.servers": cluster.nodes[1].address, "transactional.id": name, **settings})
        # This spares init_transactions a retry.
        self.brokers("t")
        self.producer.init_transactions(TIMEOUT_S)
        with closing(Consumer({"group.id": "g", "log_level": 0})) as consumer:
            self.group = consumer.consumer_group_metadata()

    def brokers(self, topic: str | None) -> set[int]:
        return set(self.producer.list_topics(topic, TIMEOUT_S).brokers)

    def transact(self) -> None:
        self.producer.begin_transaction()
        self.producer.produce("t", b"copy")
        self.producer.send_offsets_to_transaction([TopicPartition("t", 0, 1)], self.group, TIMEOUT_S)
        self.producer.commit_transaction(TIMEOUT_S)

    def start(self) -> threading.Event:
        """Runs a transaction on a thread that may block forever. The event reports its commit."""
        committed = threading.Event()

        def run() -> None:
            self.transact()
            committed.set()

        threading.Thread(target=run, daemon=True).start()
        return committed


def test_offsets_are_sent_after_the_coordinator_fails(cluster: Cluster) -> None:
    remedy = {"client.software.name": "unknown", "connections.max.idle.ms": 5000}
    copiers = [Copier(cluster, "woken", {}), Copier(cluster, "renamed", remedy)]
    for copier in copiers:
        copier.transact()
    assert cluster.kill_leader(OFFSETS) == 3
    until("the clients lose the broker", lambda: all(copier.brokers("t") == {1, 2} for copier in copiers))
    commits = [copier.start() for copier in copiers]
    assert [committed.wait(TIMEOUT_S / 3) for committed in commits] == [True] * 2


def test_offsets_are_sent_when_the_only_coordinator_returns(
    cluster: Cluster, capfd: pytest.CaptureFixture[str]
) -> None:
    cluster.goatq("cluster", "move", f"{OFFSETS}:0", "--to", "3")
    cluster.nodes[3].kill()
    copier = Copier(cluster, "waits", {})
    until("the broker is fenced", lambda: copier.brokers(None) == {1, 2})
    capfd.readouterr()
    committed = copier.start()
    until("the client tries the fenced broker", lambda: cluster.nodes[3].address in capfd.readouterr().err)
    cluster.start(3)
    assert committed.wait(TIMEOUT_S)


def test_groups_are_listed_while_a_broker_is_down(cluster: Cluster) -> None:
    cluster.nodes[3].kill()
    admin = AdminClient({"bootstrap.servers": cluster.nodes[1].address})
    until("the broker is not listed", lambda: set(admin.list_topics("t", TIMEOUT_S).brokers) == {1, 2})
    until("all brokers respond", lambda: not admin.list_consumer_groups(request_timeout=TIMEOUT_S).result().errors)


@pytest.mark.parametrize("aborted", [b"copy", b"other"])
def test_a_producer_recovers_from_a_reused_sequence(
    cluster: Cluster, capfd: pytest.CaptureFixture[str], aborted: bytes
) -> None:
    settings = {"request.timeout.ms": 500, "retry.backoff.ms": 5000, "retry.backoff.max.ms": 5000, "debug": "msg"}
    copier, follower = Copier(cluster, "reuses", settings), cluster.nodes[3].process
    assert follower
    copier.producer.begin_transaction()
    follower.send_signal(signal.SIGSTOP)
    copier.producer.produce("t", aborted)
    until("the stored batch waits for its retry", lambda: "Request timed out" in capfd.readouterr().err)
    follower.send_signal(signal.SIGCONT)
    copier.producer.abort_transaction(TIMEOUT_S)
    if aborted == b"copy":
        errors = []
        copier.producer.begin_transaction()
        copier.producer.produce("t", b"copy", on_delivery=lambda error, _: errors.append(error))
        copier.producer.flush(TIMEOUT_S)
        assert [error and error.code() for error in errors] == [KafkaError.UNKNOWN_PRODUCER_ID]
        with pytest.raises(KafkaException) as raised:
            copier.producer.commit_transaction(TIMEOUT_S)
        assert raised.value.args[0].txn_requires_abort()
        copier.producer.abort_transaction(TIMEOUT_S)
    copier.transact()
    with closing(Consumer({"bootstrap.servers": cluster.nodes[1].address, "group.id": "reader"})) as consumer:
        consumer.assign([TopicPartition("t", 0, 0)])
        # The first record is the fixture's.
        assert [record.value() for record in consumer.consume(2, TIMEOUT_S)] == [b"copy"] * 2
