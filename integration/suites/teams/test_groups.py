"""The groups of a bearer token grant and deny on every interface, and only deny in what outlasts the token."""

import secrets
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from confluent_kafka import Producer

from launcher import Cluster, until, write_properties
from security.harness import Java
from security.providers import IdentityProvider, jaas_oauth
from teams.testbed import Login, scram_file, send

ENGINEERS = "payments-engineers"
DENIED = "TOPIC_AUTHORIZATION_FAILED"
WithGroups = Callable[..., Login]


@pytest.fixture(scope="module", autouse=True)
def contractors(cluster: Cluster) -> None:
    """Contractors may not write to payments-ledger or its subject. The user `both` may, by a role of its own."""
    cluster.goatq("topic", "create", "payments-ledger", "--partitions", "3")
    deny = ["acl", "create", "--deny-principal", "Group:contractors", "--operation", "write"]
    cluster.goatq(*deny, "--topic", "payments-ledger", "--subject", "payments-ledger-value")
    cluster.goatq("role", "add", "payments", "both")


@pytest.fixture
def with_groups(cluster: Cluster, provider: IdentityProvider, folder: Path) -> WithGroups:
    def login(user: str, *groups: str) -> Login:
        token = provider.token(sub=user, groups=groups)
        path = folder / secrets.token_hex(4)
        path.write_text(token)
        oauth = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
        file = write_properties(path.with_suffix(".properties"), oauth | jaas_oauth(f"file:{path}"))
        settings = {"bootstrap.servers": cluster.bootstrap, "oauth_cb": lambda _: (token, time.time() + 3600)}
        return Login(cluster, oauth | settings, file, f"Bearer {token}")

    return login


@pytest.fixture
def java(folder: Path) -> Iterator[Java]:
    client = Java(folder, folder / "krb5.conf")
    with client.process:
        yield client
        client.process.kill()


@pytest.mark.parametrize(
    ("user", "groups", "is_allowed"),
    [
        ("cleo", ["unrelated", ENGINEERS], True),
        ("cleo", ["unrelated"], False),
        ("cleo", [ENGINEERS, "contractors"], False),
        ("both", [], True),
        ("both", ["contractors"], False),
    ],
)
def test_a_token_brings_its_groups(
    cluster: Cluster, with_groups: WithGroups, user: str, groups: list[str], is_allowed: bool
) -> None:
    login = with_groups(user, *groups)
    assert send(Producer(login.librdkafka), "payments-ledger") == ("ok" if is_allowed else DENIED)
    assert login.result("whoami")["groups"] == [f"Group:{group}" for group in groups]
    question = ["acl", "check", "--operation", "write", "--topic", "payments-ledger"]
    assert login.goatq(*question).returncode == (0 if is_allowed else 1)
    # Two of the nodes pass each call on to the leader.
    for node in cluster.nodes.values():
        written = login.console(node, "records?topic=payments-ledger", [{"value": "v", "partition": 0}])[0]
        assert written == (200 if is_allowed else 403)
        assert login.register(node, "payments-ledger-value") == written


def test_a_renewed_token_replaces_the_groups(with_groups: WithGroups, provider: IdentityProvider) -> None:
    groups = [ENGINEERS]
    short = {"oauth_cb": lambda _: (provider.token(lifetime=8, sub="cleo", groups=groups), time.time() + 2)}
    producer = Producer(with_groups("cleo").librdkafka | short)
    assert send(producer, "payments-ledger") == "ok"
    groups.append("contractors")
    until("the new token counts", lambda: send(producer, "payments-ledger") == DENIED)


def test_a_queue_needs_an_owner_whose_rights_last(cluster: Cluster, with_groups: WithGroups) -> None:
    refusal = with_groups("cleo", ENGINEERS).goatq("queue", "create", "payments-brief").stderr
    assert "only through a group" in refusal and "service account" in refusal
    assert "payments-brief" not in [topic["name"] for topic in cluster.goatq("topic", "list")]

    with_groups("both", "interns").result("queue", "create", "payments-owned")
    cluster.goatq("queue", "send", "payments-owned", "job")
    deny = ["--deny-principal", "Group:interns", "--operation", "write", "--topic", "dlq.payments-owned"]
    cluster.goatq("acl", "create", *deny)
    until(
        "the DENY binds the owner",
        lambda: "User:both, who set" in str(cluster.goatq("queue", "describe", "payments-owned")),
    )


def test_a_delegation_token_keeps_groups_for_deny_only(
    cluster: Cluster, with_groups: WithGroups, java: Java, folder: Path
) -> None:
    def decision(user: str, *groups: str) -> str:
        lines = with_groups(user, *groups).file.read_text().splitlines()
        creator = dict(line.split("=", 1) for line in lines) | {"bootstrap.servers": cluster.bootstrap}
        token_id, hmac = java(creator, "create-token", "").split()
        holder = Login(
            cluster, {}, write_properties(folder / "holder", scram_file(token_id, hmac, "tokenauth=true")), ""
        )
        return holder.goatq("acl", "check", "--operation", "write", "--topic", "payments-ledger", "--wait=20s").stdout

    assert "is allowed" in decision("both")
    assert "deny Group:contractors" in decision("both", "contractors")
    assert "No ACL allows it" in decision("cleo", ENGINEERS)
