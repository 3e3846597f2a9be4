"""Clusters whose clients must authenticate, and their access keys."""

from pathlib import Path

from launcher import SHORT_SESSION_MS, Cluster, Settings, until, write_properties
from sqs.testbed import Key, client, outcome, sqs_cluster

ADMIN, PASSWORD = "admin", "admin-password"
LOGIN = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="{ADMIN}" password="{PASSWORD}"'
SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "inter.broker.listener.name": "PLAINTEXT",
    # goatQ's nodes, mirrors and commands use PLAIN. Stock clients use SCRAM, whose sessions do not end.
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "listener.name.plaintext.plain.connections.max.reauth.ms": SHORT_SESSION_MS,
    "listener.name.controller.connections.max.reauth.ms": SHORT_SESSION_MS,
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "sasl.jaas.config": f'{LOGIN} user_{ADMIN}="{PASSWORD}";',
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": f"User:{ADMIN}",
}
SCRAM_ADMIN = {
    "listener.name.plaintext.scram-sha-256.sasl.jaas.config": f'ScramLoginModule required user_{ADMIN}="{PASSWORD}";'
}
CLIENT = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}


def secured_cluster(folder: Path, settings: Settings, size: int) -> Cluster:
    """Returns a cluster with SASL and ACLs, whose `goatq` commands run as its super user."""
    cluster = sqs_cluster(folder, {**SETTINGS, **settings}, size)
    properties = write_properties(folder / "admin.properties", CLIENT | {"sasl.jaas.config": f"{LOGIN};"})
    cluster.env["GOATQ_COMMAND_CONFIG"] = str(properties)
    return cluster


def librdkafka_settings(cluster: Cluster) -> dict[str, str]:
    """Returns the super user's settings for a cluster with SCRAM_ADMIN."""
    login = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": ADMIN, "sasl.password": PASSWORD}
    return CLIENT | login | {"bootstrap.servers": cluster.bootstrap}


def await_outcome(cluster: Cluster, key: Key, expected: str) -> None:
    """Waits until every node responds to the key with this error, or with "ok"."""
    clients = [client(node, key) for node in cluster.nodes.values()]
    until(f"the key gets {expected}", lambda: all(outcome(each.list_queues) == expected for each in clients))


def create_key(cluster: Cluster, user: str, *flags: str, becomes: str = "ok") -> Key:
    created = cluster.goatq("user", "create-key", user, *flags)
    key = Key(created["access_key_id"], created["secret_access_key"])
    await_outcome(cluster, key, becomes)
    return key
