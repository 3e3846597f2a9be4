"""Runs docs/operate/security.md under load."""

import os
import socket
import ssl
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from expect import until
from launcher import ROOT, Node, check, reserve_address
from upgrade.certificates import Authority, install
from upgrade.load import PARTITIONS, SINK, SOURCE, Load

PROTOCOLS = {"PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT", "SSL": "SSL", "QUORUM": "SSL", "SASL_SSL": "SASL_SSL"}
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:CN=node;User:CN=admin;User:matrix",
}
VOTERS = 3
# The quorum's private API keys.
QUORUM_KEYS = range(30_000, 30_032)


class Cluster:
    """Three combined nodes. Further nodes are brokers, which find the quorum through its bootstrap servers."""

    def __init__(self, folder: Path, size: int) -> None:
        self.folder = folder
        self.addresses = {name: [reserve_address() for _ in range(size)] for name in PROTOCOLS}
        self.authority = Authority(folder / "first")
        self.key_store = install(folder / "keystore.pem", self.authority.issue("node"))
        self.trust_store = install(folder / "truststore.pem", self.authority.certificate)
        self.loads: list[Load] = []
        shared = {
            "cluster.id": "goats-goats-goats-goaw",
            "min.insync.replicas": "2",
            "default.replication.factor": "3",
            "offsets.topic.num.partitions": "3",
            "transaction.state.log.num.partitions": "3",
            "group.initial.rebalance.delay.ms": "0",
            "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in PROTOCOLS.items()),
            "ssl.keystore.location": str(self.key_store),
            "ssl.truststore.location": str(self.trust_store),
            "ssl.client.auth": "required",
        }
        self.nodes = [Node(folder / f"node-{n}", shared | {"node.id": str(n)}) for n in range(1, size + 1)]

    def configure(self, brokers: list[str], controllers: list[str], extra: dict[str, str]) -> None:
        """Sets the listeners of the next start. Nodes connect to the first of each list."""
        quorum = self.addresses[controllers[0]][:VOTERS]
        voter = {"controller.quorum.voters": ",".join(f"{n}@{address}" for n, address in enumerate(quorum, 1))}
        broker = {"process.roles": "broker", "controller.quorum.bootstrap.servers": ",".join(quorum)}
        names = {"inter.broker.listener.name": brokers[0], "controller.listener.names": ",".join(controllers)}
        for index, node in enumerate(self.nodes):
            bound, role = (brokers + controllers, voter) if index < VOTERS else (brokers, broker)
            listeners = ",".join(f"{name}://{self.addresses[name][index]}" for name in bound)
            node.settings |= names | role | extra | {"listeners": listeners}

    def start(self) -> None:
        for node in self.nodes:
            node.start()
        for node in self.nodes:
            node.wait_ready()

    def add_load(self, name: str, identity: Path | None, trust: Path) -> None:
        tls = {"security.protocol": "SSL", "ssl.ca.location": str(trust)}
        tls |= {"ssl.certificate.location": str(identity), "ssl.key.location": str(identity)}
        listener, security = ("SSL", tls) if identity else ("PLAINTEXT", {})
        bootstrap = ",".join(self.addresses[listener])
        self.admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0, **security})
        topics = [NewTopic(f"{name}-{topic}", PARTITIONS, len(self.nodes)) for topic in (SOURCE, SINK)]
        for result in self.admin.create_topics(topics).values():
            result.result()
        self.loads.append(Load(bootstrap, f"{name}-", security))
        self.loads[-1].wait_for_progress()

    def verify_oldest_load(self) -> None:
        load = self.loads.pop(0)
        load.verify()
        print(f"  {load.source}: {len(load.acknowledged)} records, each copied once in {load.commits} transactions")

    def is_in_sync(self) -> bool:
        topics = self.admin.list_topics(timeout=10).topics.values()
        return all(len(p.isrs) == len(p.replicas) for topic in topics for p in topic.partitions.values())

    def rejoin(self, node: Node) -> None:
        node.start()
        node.wait_ready()
        until("all replicas are in sync", self.is_in_sync)
        self.loads[-1].wait_for_progress()

    def roll(self, purpose: str) -> None:
        print(f"rolling restart to {purpose}", flush=True)
        for node in self.nodes:
            node.stop()
            self.rejoin(node)

    def kill_leaders(self) -> None:
        print("killing three leaders", flush=True)
        load = self.loads[-1]
        for _ in range(3):
            leader = self.admin.list_topics(load.source, timeout=30).topics[load.source].partitions[0].leader
            self.nodes[leader - 1].kill()
            load.wait_for_progress()
            self.rejoin(self.nodes[leader - 1])

    def quorum_addresses(self) -> list[str]:
        return self.addresses["QUORUM"][:VOTERS]

    def wait_for_handshakes(self, identity: Path, trust: Path, succeed: bool) -> None:
        api_versions, addresses = 18, self.addresses["SSL"] + self.quorum_addresses()
        until(
            "every listener has reloaded its stores",
            lambda: all(bool(send(address, api_versions, identity, trust)) == succeed for address in addresses),
        )

    def check_quorum_access(self) -> None:
        client, foreign = self.authority.issue("client"), Authority(self.folder / "foreign").issue("node")
        for address in self.quorum_addresses():
            responses = [send(address, key, client, self.trust_store) for key in QUORUM_KEYS]
            check(responses[0] and responses[1], "the node did not respond to a trusted certificate")
            check(all(not r or b"CLUSTER_AUTHORIZATION_FAILED" in r for r in responses), f"not denied: {responses}")
            for identity in None, foreign:
                check(not send(address, QUORUM_KEYS[0], identity, self.trust_store), f"{address} accepted {identity}")


def send(address: str, key: int, identity: Path | None, trust: Path) -> bytes:
    """Sends a request with an empty body. Returns the start of the response, or nothing if the connection fails."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(trust)
    if identity:
        context.load_cert_chain(identity)
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), timeout=30) as plain:
        try:
            with context.wrap_socket(plain, server_hostname=host) as stream:
                stream.sendall(struct.pack(">ihhih", 10, key, 0, 1, -1))
                return stream.recv(4096)
        except ssl.SSLError, ConnectionError:
            return b""


def move_to_mutual_tls(cluster: Cluster, client_trust: Path) -> None:
    cluster.configure(["PLAINTEXT"], ["CONTROLLER"], {})
    cluster.start()
    cluster.add_load("plaintext", None, client_trust)
    cluster.configure(["PLAINTEXT", "SSL"], ["CONTROLLER", "QUORUM"], {})
    cluster.roll("open the TLS listeners")
    cluster.configure(["SSL", "PLAINTEXT"], ["QUORUM", "CONTROLLER"], {})
    cluster.roll("connect over TLS")
    cluster.add_load("first-ca", cluster.authority.issue("admin"), client_trust)
    cluster.verify_oldest_load()
    cluster.configure(["SSL"], ["QUORUM"], AUTHORIZER)
    cluster.roll("close the plaintext listeners")


def rotate(cluster: Cluster, new: Authority) -> None:
    print("rotating the CA without a restart", flush=True)
    old, cluster.authority, admin = cluster.authority, new, new.issue("admin")
    install(cluster.trust_store, old.certificate, new.certificate)
    cluster.wait_for_handshakes(admin, old.certificate, succeed=True)
    install(cluster.key_store, new.issue("node"))
    cluster.wait_for_handshakes(admin, new.certificate, succeed=True)
    cluster.add_load("second-ca", admin, new.certificate)
    cluster.verify_oldest_load()
    install(cluster.trust_store, new.certificate)
    cluster.wait_for_handshakes(old.issue("node"), new.certificate, succeed=False)


def run_matrix(cluster: Cluster, clients: str) -> None:
    sasl = {
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
        "sasl.jaas.config": 'PlainLoginModule required user_matrix="test"; '
        'ScramLoginModule required username="matrix" password="test";',
    }
    cluster.configure(["SASL_SSL", "SSL"], ["QUORUM"], AUTHORIZER | sasl)
    cluster.start()
    admin = cluster.authority.issue("admin")
    environment = os.environ | {
        "BOOTSTRAP": cluster.addresses["SSL"][0],
        "SECURE": cluster.addresses["SASL_SSL"][0],
        "CA": str(cluster.trust_store),
        "CLIENT_PEM": str(admin),
        "SASL_USER": "matrix",
        "SASL_PASSWORD": "test",
        "LOG_DIR": str(cluster.nodes[0].data),
    }
    subprocess.run([ROOT / "integration/run", "clients", "-k", clients], env=environment, check=True)
    cluster.add_load("kills", admin, cluster.trust_store)


@contextmanager
def secured(folder: Path, size: int) -> Iterator[Cluster]:
    """Yields a cluster to start and put under load. It must then survive leader kills, and guard its quorum."""
    cluster = Cluster(folder, size)
    try:
        yield cluster
        cluster.kill_leaders()
        cluster.verify_oldest_load()
        cluster.check_quorum_access()
    finally:
        for load in cluster.loads:
            load.stop()
        for node in cluster.nodes:
            node.kill()


@pytest.mark.timeout(1800)
def test_move_to_mutual_tls_and_rotation(folder: Path) -> None:
    with secured(folder, VOTERS + 1) as cluster:
        new = Authority(folder / "second")
        move_to_mutual_tls(cluster, install(folder / "both.pem", cluster.authority.certificate, new.certificate))
        rotate(cluster, new)


@pytest.mark.timeout(1800)
def test_matrix_without_plaintext(folder: Path, pytestconfig: pytest.Config) -> None:
    with secured(folder, VOTERS) as cluster:
        run_matrix(cluster, pytestconfig.getoption("only"))
