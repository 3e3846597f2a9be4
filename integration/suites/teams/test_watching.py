"""Who may see the clients and the audit trail."""

from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from launcher import Cluster, until
from teams.test_roles import new_user
from teams.testbed import Login, send

TRAIL = "__goatq_audit"
DENIED = 4


def test_a_team_sees_neither_clients_nor_changes(cluster: Cluster, members: dict[str, Login]) -> None:
    ada = members["payments"]
    for command, route in [("cluster top", "clients/traffic"), ("cluster connections", "clients/connections")]:
        refused = ada.goatq(*command.split())
        assert refused.returncode == DENIED and "Describe on the cluster" in refused.stderr
        assert ada.console(cluster.nodes[2], route)[0] == 403
    assert ada.console(cluster.nodes[2], "audit")[0] == 403


def test_the_connections_of_nodes_are_left_out(cluster: Cluster, members: dict[str, Login]) -> None:
    # This makes the console forward requests to the other brokers.
    assert members["shop"].console(cluster.nodes[1], "groups")[0] == 200
    client_ids = {it["client_id"] for it in cluster.goatq("cluster", "connections")["connections"]}
    assert "goatq-cluster" in client_ids and not any(it.startswith("broker-") for it in client_ids)


def test_only_alter_on_the_cluster_opens_the_trail(cluster: Cluster, folder: Path) -> None:
    ivy = new_user(cluster, folder, "ivy")
    cluster.goatq("acl", "create", "--allow-principal", "ivy", "--operation", "read", "--topic", "*")
    cluster.goatq("acl", "create", "--allow-principal", "ivy", "--operation", "all", "--topic", TRAIL)

    def topics() -> list[str]:
        return [topic["name"] for topic in ivy.result("topic", "list", "--internal")]

    until("ivy sees the teams' topics", lambda: "payments-refunds" in topics())
    assert TRAIL not in topics()
    assert ivy.goatq("topic", "consume", TRAIL, "--exit").returncode == DENIED
    assert "Alter on the cluster" in ivy.goatq("audit").stderr

    cluster.goatq("acl", "create", "--allow-principal", "ivy", "--operation", "alter", "--cluster")
    until("ivy may search", lambda: ivy.goatq("audit").returncode == 0)
    until("the trail has her rights", lambda: len(ivy.result("audit", "--resource", "for User:ivy")["events"]) == 3)
    assert send(Producer(ivy.librdkafka), TRAIL) == "TOPIC_EXCEPTION"
    cluster.goatq("acl", "delete", "--principal", "ivy")


def test_top_hides_the_topics_that_its_user_may_not_describe(
    cluster: Cluster, members: dict[str, Login], folder: Path
) -> None:
    joe = new_user(cluster, folder, "joe")
    cluster.goatq("acl", "create", "--allow-principal", "joe", "--operation", "describe", "--cluster")
    until("joe may watch", lambda: joe.goatq("cluster", "connections").returncode == 0)
    consumer = Consumer(members["shop"].librdkafka | {"group.id": "shop-watched", "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition("shop-orders", 0, 0)])

    def topics() -> list[str | None]:
        return [row["topic"] for row in joe.result("cluster", "top", "--by", "topic", "--interval", "1s")["rows"]]

    until("joe sees bob's fetches, and no topic's name", lambda: topics() == [None])
    consumer.close()
    assert joe.goatq("cluster", "top", "--topic", "shop-orders").returncode == DENIED
    cluster.goatq("acl", "delete", "--principal", "joe")
