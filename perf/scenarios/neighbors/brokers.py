"""Three nodes of goatQ or Kafka, each in a memory cgroup, with the scenario's topics and user."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    OffsetSpec,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from launcher import REPLICATED, Cluster, KafkaNode, Node, Settings, check, reserve_address, until
from layout import BACKLOG, BACKLOG_RECORD_BYTES, BACKLOG_RECORDS_PER_PARTITION, CHURN, PASSWORD, USER, VICTIM, Layout

SETUP_TIMEOUT_S = 600
SETTINGS = REPLICATED | {
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": (
        "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    ),
    "ssl.keystore.type": "PEM",
    "auto.create.topics.enable": "false",
    # All clients have one address.
}
# Bounds the disk space of the topics that grow.
RETAINED_BYTES = {VICTIM: 64 << 20, CHURN: 4 << 20}


class Confined(Node):
    """A node that starts in its cgroup, so that it sizes itself by the limit."""

    memory_mib = 1024
    cgroup: Path

    def command(self) -> list[str]:
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.cgroup / "cgroup.procs"), *super().command()]


class ConfinedKafka(Confined, KafkaNode):
    # Its default heap alone is 1 GiB.
    memory_mib = 2048


@contextmanager
def memory_cgroup(name: str, mib: int) -> Iterator[Path]:
    def remove() -> bool:
        group.rmdir()
        return True

    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    is_v1 = "memory" in own
    group = Path(f"/sys/fs/cgroup/memory{own['memory']}" if is_v1 else "/sys/fs/cgroup", name)
    group.mkdir()
    try:
        (group / ("memory.limit_in_bytes" if is_v1 else "memory.max")).write_text(str(mib << 20))
        if (swap := group / ("memory.swappiness" if is_v1 else "memory.swap.max")).exists():
            swap.write_text("0")
        yield group
    finally:
        until(f"{group} is empty", remove)


@contextmanager
def running(folder: Path, binary: str | None, settings: Settings, scale: float) -> Iterator[tuple[Cluster, Layout]]:
    """Runs a goatQ binary, or Kafka without one."""
    key, certificate = folder / "key.pem", folder / "certificate.pem"
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    key.write_text(key.read_text() + certificate.read_text())
    settings = {**SETTINGS, "ssl.keystore.location": key, **settings}
    cluster = Cluster(folder, settings, ids=range(3), kind=Confined if binary else ConfinedKafka, binary=binary)
    layout = Layout(scale, str(certificate), cluster.bootstrap.split(","), [reserve_address() for _ in cluster.nodes])
    with ExitStack() as stack:
        for number, node in cluster.nodes.items():
            assert isinstance(node, Confined)
            node.cgroup = stack.enter_context(memory_cgroup(f"goatq-neighbors-{os.getpid()}-{number}", node.memory_mib))
            node.settings["listeners"] = f"{node.settings['listeners']},SASL_SSL://{layout.secure_addresses[number]}"
        yield stack.enter_context(cluster), layout


def populate(admin: AdminClient, layout: Layout, topic_configs: dict[str, str]) -> None:
    def has_all_nodes() -> bool:
        return len(admin.list_topics(timeout=10).brokers) == len(layout.addresses)

    until("all nodes have registered", has_all_nodes, (KafkaException,))
    scram = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    admin.alter_user_scram_credentials([UserScramCredentialUpsertion(USER, scram, PASSWORD.encode())])[USER].result()
    topics = list(layout.topics().items())
    for first in range(0, len(topics), 20):
        create(admin, dict(topics[first : first + 20]), topic_configs)
    results: list[KafkaError | None] = []
    producer = Producer(layout.client("setup") | {"enable.idempotence": True, "batch.size": 260_000})
    value, partitions = os.urandom(BACKLOG_RECORD_BYTES), layout.topics()[BACKLOG]
    for partition in range(partitions):
        for _ in range(BACKLOG_RECORDS_PER_PARTITION):
            producer.produce(BACKLOG, value, partition=partition, on_delivery=lambda error, _: results.append(error))
    unsent = producer.flush(SETUP_TIMEOUT_S)
    errors = {error.name() for error in results if error}
    check(not unsent and not errors, f"cannot write the backlog: {unsent} records are unsent; errors: {errors}")
    producer.close()


def create(admin: AdminClient, topics: dict[str, int], configs: dict[str, str]) -> None:
    """Returns once each partition's leader serves it."""

    def define(name: str) -> NewTopic:
        sizes = {
            key: str(RETAINED_BYTES[name]) for key in ("retention.bytes", "segment.bytes") if name in RETAINED_BYTES
        }
        return NewTopic(name, topics[name], 3, config=configs | sizes)

    def is_served() -> bool:
        # Without this, librdkafka remembers that a node did not know a new topic yet.
        admin.list_topics(timeout=10)
        latest = OffsetSpec.latest()  # type: ignore[no-untyped-call]
        ends = {TopicPartition(name, index): latest for name in topics for index in range(topics[name])}
        return all(end.result().offset == 0 for end in admin.list_offsets(ends, request_timeout=10).values())

    for created in admin.create_topics([define(name) for name in topics], request_timeout=SETUP_TIMEOUT_S).values():
        created.result()
    until("the new partitions are served", is_served, (KafkaException,), SETUP_TIMEOUT_S)
