"""Each team does its work with stock clients, and is denied the other's resources on every interface."""

import json
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.error import SchemaRegistryError

from launcher import TIMEOUT_S, Cluster, until
from sqs.secured.logins import create_key
from sqs.testbed import client, outcome
from teams.testbed import REGISTRY, Login, send

both_ways = pytest.mark.parametrize(("team", "other"), [("payments", "shop"), ("shop", "payments")])


@pytest.fixture(scope="module", autouse=True)
def private_data(cluster: Cluster, members: dict[str, Login]) -> None:
    for team, login in members.items():
        admin = AdminClient(login.librdkafka)
        admin.create_topics([NewTopic(f"{team}-private", 3)])[f"{team}-private"].result()
        assert send(Producer(login.librdkafka), f"{team}-private") == "ok"
        login.result("queue", "create", f"{team}-jobs")
        assert login.register(cluster.nodes[1], f"{team}-private-value") == 200


def first_event(login: Login, group: str, topic: str) -> str:
    """Returns "ok" for a record, or the name of the consumer's first error."""
    consumer = Consumer(login.librdkafka | {"group.id": group, "auto.offset.reset": "earliest"})
    try:
        consumer.subscribe([topic])
        event = consumer.poll(TIMEOUT_S)
        assert event is not None
        error = event.error()
        return "ok" if error is None else error.name()
    finally:
        consumer.close()


@both_ways
def test_kafka(members: dict[str, Login], team: str, other: str) -> None:
    login = members[team]
    assert first_event(login, f"{team}-app", f"{team}-private") == "ok"
    assert first_event(login, f"connect-{team}-sink", f"{team}-private") == "ok"
    assert first_event(login, f"connect-{other}-sink", f"{team}-private") == "GROUP_AUTHORIZATION_FAILED"
    assert first_event(login, f"{team}-pattern", "^.*-private") == "ok"
    assert first_event(login, f"{team}-app", f"{other}-private") == "TOPIC_AUTHORIZATION_FAILED"
    assert first_event(login, f"{other}-app", f"{team}-private") == "GROUP_AUTHORIZATION_FAILED"
    assert send(Producer(login.librdkafka), f"{other}-private") == "TOPIC_AUTHORIZATION_FAILED"

    Producer(login.librdkafka | {"transactional.id": f"connect-cluster-{team}-workers"}).init_transactions(TIMEOUT_S)
    transactional = Producer(login.librdkafka | {"transactional.id": f"{team}-writer"})
    transactional.init_transactions(TIMEOUT_S)
    transactional.begin_transaction()
    transactional.produce(f"{team}-private", b"in a transaction")
    transactional.commit_transaction(TIMEOUT_S)
    with pytest.raises(KafkaException, match="TRANSACTIONAL_ID_AUTHORIZATION_FAILED"):
        Producer(login.librdkafka | {"transactional.id": f"{other}-writer"}).init_transactions(TIMEOUT_S)

    admin = AdminClient(login.librdkafka)
    # The guide lets shop read payments-paid.
    assert all(team in name for name in set(admin.list_topics(timeout=TIMEOUT_S).topics) - {"payments-paid"})
    attempts: list[tuple[dict[Any, Any], str]] = [
        (admin.create_topics([NewTopic(f"{other}-new")]), "TOPIC_AUTHORIZATION_FAILED"),
        (admin.delete_topics([f"{other}-private"]), "TOPIC_AUTHORIZATION_FAILED"),
        (admin.create_partitions([NewPartitions(f"{other}-private", 4)]), "TOPIC_AUTHORIZATION_FAILED"),
        (admin.describe_configs([ConfigResource("topic", f"dlq.{other}-jobs")]), "TOPIC_AUTHORIZATION_FAILED"),
        (admin.delete_consumer_groups([f"{other}-app"]), "GROUP_AUTHORIZATION_FAILED"),
        (admin.create_topics([NewTopic(f"{team}-wide", 60)]), "POLICY_VIOLATION"),
        (admin.create_topics([NewTopic(f"{team}-lonely", 1, 1)]), "POLICY_VIOLATION"),
    ]
    for futures, error in attempts:
        with pytest.raises(KafkaException, match=error):
            next(iter(futures.values())).result()


@both_ways
def test_queues(members: dict[str, Login], team: str, other: str) -> None:
    login = members[team]
    login.result("queue", "send", f"{team}-jobs", "poison")
    login.goatq("queue", "work", f"{team}-jobs", "--count", "1", "--raw", "--", "sh", "-c", "exit 65")
    until("the dead letter arrives", lambda: "poison" in login.goatq("queue", "dead-letters", f"{team}-jobs").stdout)
    for command in ["describe", "peek", "dead-letters"]:
        assert "AUTHORIZATION_FAILED" in login.goatq("queue", command, f"{other}-jobs").stderr


@both_ways
def test_console(cluster: Cluster, members: dict[str, Login], team: str, other: str) -> None:
    login = members[team]
    for node in cluster.nodes.values():
        assert login.console(node, f"records?topic={team}-private", [{"value": "by the console"}])[0] == 200
        for route, body, method in [
            (f"records?topic={other}-private", [{"value": "no"}], None),
            (f"records/read?topic={other}-private", {"position": "start"}, None),
            (f"topic?name={other}-private", None, None),
            (f"topic?name={other}-private", None, "DELETE"),
            (f"queue?name={other}-jobs", None, None),
            (f"subject?name={other}-private-value", None, None),
            ("acls", None, None),
            ("users", None, None),
            ("quotas", None, None),
        ]:
            assert login.console(node, route, body, method)[0] == 403, route
    for route in ["topics", "record-counts", "groups", "queues", "subjects", "deleted-topics"]:
        status, listed = login.console(cluster.nodes[1], route)
        # The guide lets shop read payments-paid.
        assert status == 200 and other not in json.dumps(listed).replace("payments-paid", ""), route
    sizes = {topic["name"]: topic["bytes"] for topic in login.console(cluster.nodes[1], "topics")[1]}
    assert sizes[f"{team}-private"] > 0


@both_ways
def test_registry(cluster: Cluster, members: dict[str, Login], team: str, other: str) -> None:
    login = members[team].librdkafka
    schema = Schema('"string"', "AVRO")
    for node in cluster.nodes.values():
        user = f"{login['sasl.username']}:{login['sasl.password']}"
        registry = SchemaRegistryClient({"url": f"http://{node.settings[REGISTRY]}", "basic.auth.user.info": user})
        registry.register_schema(f"{team}-{node.settings['node.id']}-value", schema)
        assert all(subject.startswith(team) for subject in registry.get_subjects())
        with pytest.raises(SchemaRegistryError, match="403"):
            registry.register_schema(f"{other}-new-value", schema)
        with pytest.raises(SchemaRegistryError, match="403"):
            registry.get_latest_version(f"{other}-private-value")


@both_ways
def test_sqs(cluster: Cluster, members: dict[str, Login], team: str, other: str) -> None:
    sqs = client(cluster.nodes[2], create_key(cluster, members[team].librdkafka["sasl.username"]))
    url = sqs.create_queue(QueueName=f"{team}-mail")["QueueUrl"]
    sqs.send_message(QueueUrl=url, MessageBody="hello")
    assert [it["Body"] for it in sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]] == ["hello"]
    assert all(f"/{team}-" in listed for listed in sqs.list_queues()["QueueUrls"])
    foreign = url.replace(f"{team}-mail", f"{other}-jobs")
    attempts = [
        lambda: sqs.create_queue(QueueName=f"{other}-new"),
        lambda: sqs.send_message(QueueUrl=foreign, MessageBody="no"),
        lambda: sqs.receive_message(QueueUrl=foreign),
        lambda: sqs.purge_queue(QueueUrl=foreign),
        lambda: sqs.delete_queue(QueueUrl=foreign),
    ]
    assert all(outcome(attempt).startswith("AccessDenied") for attempt in attempts)


def test_a_team_sees_its_own_side(members: dict[str, Login]) -> None:
    ada, bob = members["payments"], members["shop"]
    own = ada.result("whoami")
    assert (own["roles"], len(own["acls"]), own["quotas"]) == (["payments"], 7, [])
    assert [rule["prefix"] for rule in own["guardrails"]] == ["payments-"]
    assert "shop" not in json.dumps(own)
    own = bob.result("whoami")
    assert [quota["entity"] for quota in own["quotas"]] == [{"user": "bob"}]
    assert [rule["prefix"] for rule in own["guardrails"]] == [""]
    assert sum(it["bytes"] for it in ada.result("topic", "describe", "payments-private")["partitions"]) > 0

    question = ["acl", "check", "--operation", "write", "--topic", "payments-private"]
    assert ada.result(*question)["acl"]["principal"] == "Role:payments"
    assert "No ACL allows it" in bob.goatq(*question).stdout
    for command in [[*question, "--principal", "ada"], ["role", "list"], ["role", "add", "payments", "bob"]]:
        assert "CLUSTER_AUTHORIZATION_FAILED" in bob.goatq(*command).stderr
