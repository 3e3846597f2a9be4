"""An administrator changes roles. Each change says what it will do, and applies at once."""

from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from launcher import Cluster, until
from sqs.secured.logins import ADMIN, PASSWORD
from teams.testbed import Login, send


@pytest.fixture
def admin(cluster: Cluster, folder: Path) -> Login:
    return Login.of_password(cluster, folder, ADMIN, PASSWORD)


def new_user(cluster: Cluster, folder: Path, name: str) -> Login:
    (folder / "password").write_text("secret")
    cluster.goatq("user", "create", name, "--password-file", str(folder / "password"))
    login = Login.of_password(cluster, folder, name, "secret")
    login.result("whoami", "--wait=20s")
    return login


def members_of(cluster: Cluster, role: str) -> list[str]:
    return list(cluster.goatq("role", "describe", role)["members"])


def test_a_membership_applies_to_open_connections(cluster: Cluster, folder: Path) -> None:
    producer = Producer(new_user(cluster, folder, "dan").librdkafka)
    cluster.goatq("role", "add", "shop", "dan")
    until("dan may write", lambda: send(producer, "shop-orders") == "ok")
    cluster.goatq("role", "remove", "shop", "dan")
    until("dan may not write", lambda: send(producer, "shop-orders") == "TOPIC_AUTHORIZATION_FAILED")


def test_a_removal_lists_what_it_lifts_and_stops(cluster: Cluster) -> None:
    warnings = cluster.goatq("role", "remove", "payments", "ada", "--dry-run")["warnings"]
    assert any(it.startswith("Queue payments-refunds stops writing dead letters: User:ada") for it in warnings)
    cluster.goatq("acl", "create", "--deny-principal", "role:barred", "--operation", "all", "--topic", "shop-secret")
    cluster.goatq("role", "add", "barred", "fay")
    for change in [["remove", "barred", "fay"], ["delete", "barred"]]:
        (warning,) = cluster.goatq("role", *change, "--dry-run")["warnings"]
        assert "deny Role:barred" in warning and "shop-secret" in warning
    assert members_of(cluster, "barred") == ["User:fay"]
    cluster.goatq("role", "delete", "barred")
    assert "barred" not in [role["name"] for role in cluster.goatq("role", "list")]


def test_a_deleted_user_stays_only_in_roles_with_a_deny(cluster: Cluster, admin: Login, folder: Path) -> None:
    new_user(cluster, folder, "gus")
    cluster.goatq("acl", "create", "--deny-principal", "Role:limited", "--operation", "delete", "--topic", "*")
    for role in ["shop", "limited"]:
        cluster.goatq("role", "add", role, "gus")
    assert "stays in role limited" in admin.goatq("user", "delete", "gus", "--yes").stderr
    until("gus has left shop", lambda: "User:gus" not in members_of(cluster, "shop"))
    assert members_of(cluster, "limited") == ["User:gus"]


def test_kafkas_api_manages_the_acls_of_roles_and_sees_no_membership(cluster: Cluster, admin: Login) -> None:
    def of(principal: str) -> AclBindingFilter:
        anything = (ResourceType.ANY, None, ResourcePatternType.ANY)
        return AclBindingFilter(*anything, principal, None, AclOperation.ANY, AclPermissionType.ANY)  # type: ignore[arg-type]

    client = AdminClient(admin.librdkafka)
    assert len(client.describe_acls(of("Role:payments")).result()) == 7
    assert client.describe_acls(of("User:ada")).result() == []
    assert [deleted.result() for deleted in client.delete_acls([of("User:ada")]).values()] == [[]]
    assert "User:ada" in members_of(cluster, "payments")


def test_a_prefix_belongs_to_one_team(admin: Login) -> None:
    for prefix, cause in [("pay", "team payments"), ("shop-eu-", "team shop"), ("dlq.x", "dlq."), ("_x", "internal")]:
        assert cause in admin.goatq("team", "create", "third", "--prefix", prefix).stderr
    assert admin.result("team", "create", "shop", "--prefix", "shop-", "--member", "bob", "--dry-run")["changes"] == []


def test_principals_that_match_no_client_are_named(admin: Login) -> None:
    flags = ["--operation", "read", "--topic", "t"]
    for principal, cause in [("Role:typo", "has no members"), ("RedpandaRole:a", "no principals of that type")]:
        assert cause in admin.goatq("acl", "create", "--deny-principal", principal, *flags).stderr
        assert principal in admin.goatq("cluster", "doctor").stdout
        admin.result("acl", "delete", "--principal", principal)
    assert admin.goatq("acl", "create", "--allow-principal", "Group:any", *flags, "--dry-run").stderr == ""


def test_a_deny_that_stops_dead_letters_says_so_and_names_no_stranger(
    cluster: Cluster, admin: Login, members: dict[str, Login]
) -> None:
    ada = members["payments"]
    ada.result("queue", "create", "payments-held-1")
    deny = ["acl", "create", "--deny-principal", "Role:shop", "--operation", "read", "--resource-pattern-type=prefixed"]
    warning = admin.goatq(*deny, "--topic", "payments-held-").stderr
    assert "Queue payments-held-1 stops writing dead letters: User:bob" in warning
    assert "DENY for Role:shop, so deny it Read on dlq.payments-held-1 too" in warning

    created = ada.goatq("queue", "create", "payments-held-2")
    assert "Failed jobs will stay" in created.stdout and "Ask an administrator" in created.stdout
    assert "bob" not in created.stdout + ada.goatq("queue", "list").stdout
    cluster.goatq(*deny, "--topic", "dlq.payments-held-")
    until("the letters may go", lambda: "lacks" not in ada.goatq("queue", "describe", "payments-held-2").stdout)


def test_a_refused_queue_names_the_topic_that_it_leaves(cluster: Cluster, members: dict[str, Login]) -> None:
    cluster.goatq("guardrail", "set", "payments-tight", "--max-total-partitions", "3")
    refusal = members["payments"].goatq("queue", "create", "payments-tight", "--partitions", "3").stderr
    assert "created topic payments-tight but not its queue" in refusal and "POLICY_VIOLATION" in refusal
    cluster.goatq("guardrail", "delete", "payments-tight")
