"""The manual's table of rights, quotas and the audit log."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

import pytest
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from launcher import TIMEOUT_S, Cluster, until
from sqs.redrive import Redrive
from sqs.secured.logins import create_key, librdkafka_settings
from sqs.testbed import Key, Queue, new_name, outcome, refused

DENIED = "AccessDenied"
READ = ["topic read", "group read"]
DESCRIBE = ["topic describe", "group describe"]
CONFIGURE = ["topic describe", "group alter_configs"]


def binding(user: str, queue: Queue, right: str) -> AclBinding:
    resource, operation = right.upper().split()
    pattern = (ResourceType[resource], queue.name, ResourcePatternType.LITERAL)
    return AclBinding(*pattern, f"User:{user}", "*", AclOperation[operation], AclPermissionType.ALLOW)


class Users:
    """Users with a key each, who have no rights until a test grants them."""

    def __init__(self, cluster: Cluster, admin: Key) -> None:
        self.node, self.admin = cluster.nodes[1], admin
        self.kafka = AdminClient({**librdkafka_settings(cluster)})
        self.keys = {name: create_key(cluster, name) for name in ["ada", "ben", "cy", "dee", "eve", "witness"]}

    def acting(self, user: str, queue: Queue) -> Queue:
        return replace(queue, key=self.keys[user])

    def grant(self, queue: Queue, **rights: list[str]) -> None:
        """Gives users rights on a queue's topic and group, and returns once the node applies them."""
        marker = Queue(new_name(), self.node, self.keys["witness"])
        granted = [binding(user, queue, right) for user, each in rights.items() for right in each]
        for bindings in [granted, [binding("witness", marker, "topic all"), binding("witness", marker, "group all")]]:
            for created in self.kafka.create_acls(bindings).values():
                created.result(TIMEOUT_S)
        until("the node has the last ACL", lambda: outcome(marker.attributes) != DENIED)

    def assert_needs(self, queue: Queue, rights: list[str], request: Callable[[Queue], object]) -> None:
        """Checks that the request fails without any one of the rights, and succeeds with just these."""
        lacking = dict(zip(["ben", "cy", "dee", "eve"], rights, strict=False))
        others = {user: [right for right in rights if right != missing] for user, missing in lacking.items()}
        self.grant(queue, ada=rights, **others)
        for user in lacking:
            with refused(DENIED):
                request(self.acting(user, queue))
        request(self.acting("ada", queue))


@pytest.fixture(scope="module")
def users(secured: Cluster, admin: Key) -> Users:
    return Users(secured, admin)


@pytest.mark.parametrize(
    ("operation", "parameters", "rights"),
    [
        ("get_queue_attributes", {"AttributeNames": ["All"]}, DESCRIBE),
        ("list_dead_letter_source_queues", {}, DESCRIBE),
        ("send_message", {"MessageBody": "job"}, ["topic write"]),
        ("send_message_batch", {"Entries": [{"Id": "0", "MessageBody": "job"}]}, ["topic write"]),
        ("receive_message", {}, READ),
        ("purge_queue", {}, READ),
        ("list_queue_tags", {}, ["topic describe", "group describe_configs"]),
        ("set_queue_attributes", {"Attributes": {"DelaySeconds": "1"}}, CONFIGURE),
        ("tag_queue", {"Tags": {"team": "billing"}}, CONFIGURE),
        ("untag_queue", {"TagKeys": ["team"]}, CONFIGURE),
        ("delete_queue", {}, ["topic delete", "group alter_configs", "group delete"]),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_rights_on_a_queue(users: Users, operation: str, parameters: dict[str, Any], rights: list[str]) -> None:
    queue = Queue.create(users.node, users.admin)
    users.assert_needs(queue, rights, lambda queue: queue.call(operation, **parameters))


@pytest.mark.parametrize(
    ("operation", "parameters"), [("delete_message", {}), ("change_message_visibility", {"VisibilityTimeout": 0})]
)
def test_a_receipt_gives_no_right(users: Users, operation: str, parameters: dict[str, Any]) -> None:
    queue = Queue.create(users.node, users.admin)
    queue.send("job")
    entry = {"ReceiptHandle": queue.take(1)[0]["ReceiptHandle"], **parameters}
    users.assert_needs(queue, READ, lambda queue: queue.call(operation, **entry))
    with refused(DENIED):
        users.acting("ben", queue).call(f"{operation}_batch", Entries=[{"Id": "0", **entry}])


def test_rights_to_create_a_queue(users: Users) -> None:
    queue = Queue(new_name(), users.node)
    rights = ["topic create", "topic read", "group alter_configs", "group read"]
    users.assert_needs(queue, rights, lambda queue: queue.sqs.create_queue(QueueName=queue.name))


def test_a_user_finds_only_the_queues_that_it_may_describe(users: Users) -> None:
    queue = Queue.create(users.node, users.admin)
    users.assert_needs(queue, ["topic describe"], lambda queue: queue.sqs.get_queue_url(QueueName=queue.name))
    for user, expected in [("ada", [queue.url]), ("ben", [])]:
        assert users.acting(user, queue).sqs.list_queues(QueueNamePrefix=queue.name).get("QueueUrls", []) == expected


def test_rights_to_set_a_redrive_policy(users: Users) -> None:
    queue, dead_letters = Queue.create(users.node, users.admin), Queue.create(users.node, users.admin)
    users.grant(queue, ada=READ + CONFIGURE, ben=READ + CONFIGURE, cy=READ + CONFIGURE)
    policy = {"RedrivePolicy": dead_letters.as_dead_letter_queue(1)}

    def set_policy(user: Queue) -> None:
        replace(queue, key=user.key).call("set_queue_attributes", Attributes=policy)

    users.assert_needs(dead_letters, ["topic write", "topic alter_configs"], set_policy)
    queue.send("poison")
    queue.take(1, VisibilityTimeout=0)
    dead_letters.expect(visible=1)


def test_a_move_task_has_the_rights_of_its_user(users: Users) -> None:
    redrive = Redrive.create(users.node, users.admin)
    redrive.fail(["job"])
    users.assert_needs(redrive.dead_letters, READ, lambda queue: Redrive(redrive.source, queue).start())
    assert redrive.await_end()["Status"] == "FAILED"
    redrive.source.expect()
    redrive.dead_letters.expect(visible=1)

    own = Redrive(redrive.source, users.acting("ada", redrive.dead_letters))
    with refused(DENIED):
        own.start(DestinationArn=redrive.source.arn)
    users.grant(redrive.source, ada=["topic write"])
    own.start()
    assert own.await_end()["Status"] == "COMPLETED"
    redrive.source.expect(visible=1)


def test_rights_to_list_and_cancel_move_tasks(users: Users) -> None:
    redrive = Redrive.create(users.node, users.admin)
    redrive.fail(["job"] * 60)
    handle = redrive.start(MaxNumberOfMessagesPerSecond=1)
    users.assert_needs(redrive.dead_letters, DESCRIBE, lambda queue: Redrive(redrive.source, queue).tasks())
    users.assert_needs(redrive.dead_letters, READ, lambda queue: Redrive(redrive.source, queue).cancel(handle))


def test_the_audit_log_names_the_user(users: Users) -> None:
    queue = Queue.create(users.node, users.admin)
    with refused(DENIED):
        users.acting("eve", queue).send("job")

    def is_logged(*words: str) -> bool:
        lines = users.node.output().splitlines()
        return any(all(word in line for word in ["audit", "http", queue.name, *words]) for line in lines)

    until("the creation is logged", lambda: is_logged("created topic", "User:admin"))
    until("the denial is logged", lambda: is_logged("authorization denied", "User:eve"))


@pytest.mark.parametrize("quota", ["producer_byte_rate", "consumer_byte_rate"])
def test_a_user_over_its_quota_is_throttled(secured: Cluster, admin: Key, quota: str) -> None:
    queue = Queue.create(secured.nodes[1], admin, VisibilityTimeout="0")
    body = "x" * 50_000
    queue.send(body)
    user = f"limited-{quota}"
    secured.goatq("quota", "set", f"--user={user}", f"{quota}=1024")
    resources = [f"--topic={queue.name}", f"--group={queue.name}"]
    secured.goatq("acl", "create", f"--allow-principal={user}", "--operation=all", *resources)
    limited = replace(queue, key=create_key(secured, user))

    if quota == "producer_byte_rate":
        outcomes = [outcome(partial(each.send, body)) for each in (limited, limited, queue)]
        assert outcomes == ["ok", "RequestThrottled", "ok"]
    else:
        # An error would end a Celery worker.
        assert [len(limited.take(1)), len(limited.receive()), len(queue.take(1))] == [1, 0, 1]
