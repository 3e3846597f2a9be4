"""Moves from a real Kafka 2.8 with ZooKeeper: its records, groups and timestamp rules, and ACLs of foreign roles."""

import json
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from functools import cache
from itertools import count
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

import jvm
from launcher import (
    REPLICATED,
    TIMEOUT_S,
    Cluster,
    KafkaNode,
    Process,
    reserve_port,
    until,
    write_properties,
)
from migration.commands import attempt
from migration.test_compare import compare

VERSION = "2.8.2"
PARTITIONS = 3
HOUR_MS = 3_600_000
CONTRACTORS = "RedpandaRole:contractors"
SHARED = {
    "super.users": "User:ANONYMOUS",
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.backoff.ms": 250,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
}
KAFKA = SHARED | {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "zookeeper.connection.timeout.ms": TIMEOUT_S * 1000,
}
GOATQ = SHARED | REPLICATED | {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}

# The key and the value at each partition and offset of a topic.
type Records = dict[tuple[int | None, int | None], tuple[bytes | None, bytes | None]]


@cache
def jars() -> Path:
    """Fetches the old Kafka unless it is cached, and returns the folder of its jars."""
    folder = jvm.kafka_jars().with_name(f"{VERSION}-zookeeper")
    if not folder.exists():
        partial = folder.with_name(f"{folder.name}.partial")
        options = [f"-Dkafka.version={VERSION}", "-DincludeScope=runtime", f"-DoutputDirectory={partial}"]
        jvm.maven("-f", str(Path(__file__).with_name("zookeeper.pom.xml")), "dependency:copy-dependencies", *options)
        partial.rename(folder)
    return folder


def java(main_class: str, config: Path) -> list[str]:
    return ["java", "-Xmx512M", *jvm.SMALL, "-cp", f"{jars()}/*", main_class, str(config)]


class OldKafkaNode(KafkaNode):
    """The only broker of the ZooKeeper that `zookeeper.connect` names."""

    STARTED = "[KafkaServer id=1] started"

    def command(self) -> list[str]:
        self.settings["listeners"] = f"PLAINTEXT://{self.address}"
        self.settings["broker.id"] = 1
        for name in ("cluster.id", "controller.quorum.voters", "node.id"):
            self.settings.pop(name, None)
        return java("kafka.Kafka", self.write_config())


@pytest.fixture
def kafka(folder: Path) -> Iterator[Cluster]:
    port = reserve_port()
    settings = {
        "dataDir": folder / "zookeeper/data",
        "clientPort": port,
        "clientPortAddress": "127.0.0.1",
        "admin.enableServer": "false",
    }
    config = write_properties(folder / "zookeeper.properties", settings)
    connect = {"zookeeper.connect": f"127.0.0.1:{port}"}
    with (
        Process(java("org.apache.zookeeper.server.ZooKeeperServerMain", config), folder / "zookeeper.log"),
        Cluster(folder, KAFKA | connect, ids=[1], name="kafka", kind=OldKafkaNode) as cluster,
    ):
        yield cluster


@pytest.fixture
def copy(folder: Path) -> Iterator[Cluster]:
    with Cluster(folder, GOATQ) as cluster:
        yield cluster


def client(cluster: Cluster) -> dict[str, Any]:
    return {"bootstrap.servers": cluster.bootstrap, "log_level": 0}


def create(cluster: Cluster, topic: str, *configs: str) -> None:
    admin = AdminClient(client(cluster))
    new = NewTopic(topic, PARTITIONS, 1, config=dict(config.split("=") for config in configs))
    admin.create_topics([new])[topic].result(TIMEOUT_S)


def topics(cluster: Cluster) -> set[str]:
    return {topic["name"] for topic in cluster.goatq("topic", "list")}


def keep(records: Records, message: Message) -> None:
    assert message.error() is None, message.error()
    place = (message.partition(), message.offset())
    assert place not in records, f"{place} came twice"
    records[place] = (message.key(), message.value())


def send(producer: Producer, topic: str, keys: list[str], timestamp: int = 0) -> Records:
    """Returns the records once all are acknowledged."""
    reports: list[Message] = []
    for key in keys:
        value = f"{key} at {time.time_ns()}"
        producer.produce(topic, value, key, timestamp=timestamp, on_delivery=lambda _, report: reports.append(report))
    assert producer.flush(TIMEOUT_S) == 0
    records: Records = {}
    for report in reports:
        keep(records, report)
    assert len(records) == len(keys)
    return records


def write(cluster: Cluster, topic: str) -> Records:
    return send(Producer(client(cluster)), topic, [str(number) for number in range(20)])


def drain(consumer: Consumer) -> Records:
    """Reads to the end of every partition."""
    records: Records = {}
    ended: set[int | None] = set()
    while len(ended) < PARTITIONS:
        message = consumer.poll(TIMEOUT_S)
        assert message is not None
        error = message.error()
        if error is not None and error.code() == KafkaError._PARTITION_EOF:
            ended.add(message.partition())
        else:
            keep(records, message)
    return records


def reader(cluster: Cluster, group: str) -> Consumer:
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    return Consumer(client(cluster) | settings | {"enable.partition.eof": True, "isolation.level": "read_committed"})


def read(cluster: Cluster, topic: str) -> Records:
    with reader(cluster, "unused") as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
        return drain(consumer)


class Load:
    """Three producers and a consumer group, each with the topic or the group of its method's name."""

    def __init__(self, kafka: Cluster) -> None:
        self.kafka = kafka
        self.acknowledged: dict[str, Records] = {"plain": {}, "compacted": {}, "transactional": {}}
        self.consumed: Records = {}
        self.stop_writing = Event()
        self.stop_reading = Event()
        self.tasks: list[Future[None]] = []

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(4) as pool:
            self.tasks = [pool.submit(task) for task in (self.plain, self.compacted, self.transactional, self.readers)]
            try:
                self.advance()
                yield
                # The group must have a backlog to resume with.
                self.stop_reading.set()
                self.tasks.pop().result()
                self.advance()
            finally:
                self.stop_reading.set()
                self.stop_writing.set()
        for task in self.tasks:
            task.result()

    def advance(self) -> None:
        """Waits until each running client has handled another 200 records."""
        counted = [*self.acknowledged.values()]
        if not self.stop_reading.is_set():
            counted.append(self.consumed)
        goals = [len(records) + 200 for records in counted]

        def has_advanced() -> bool:
            for task in self.tasks:
                if task.done():
                    task.result()
            return all(len(records) >= goal for records, goal in zip(counted, goals, strict=True))

        until("the load advances", has_advanced)

    def rounds(self) -> Iterator[int]:
        for number in count():
            if self.stop_writing.wait(0.05):
                return
            yield number

    def plain(self) -> None:
        producer = Producer(client(self.kafka) | {"enable.idempotence": True, "compression.type": "gzip"})
        for number in self.rounds():
            self.acknowledged["plain"] |= send(producer, "plain", [f"{number}-{key}" for key in range(20)])

    def compacted(self) -> None:
        producer = Producer(client(self.kafka))
        for number in self.rounds():
            keys = [f"once-{number}", *(f"again-{key}" for key in range(10))]
            self.acknowledged["compacted"] |= send(producer, "compacted", keys)

    def transactional(self) -> None:
        producer = Producer(client(self.kafka) | {"transactional.id": "payments"})
        producer.init_transactions(TIMEOUT_S)
        for number in self.rounds():
            producer.begin_transaction()
            records = send(producer, "transactional", [f"{number}-{key}" for key in range(20)])
            if number % 3 == 2:
                producer.abort_transaction(TIMEOUT_S)
            else:
                producer.commit_transaction(TIMEOUT_S)
                self.acknowledged["transactional"] |= records

    def readers(self) -> None:
        settings = {"group.id": "readers", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        with Consumer(client(self.kafka) | settings) as consumer:
            consumer.subscribe(["plain"])
            while not self.stop_reading.is_set():
                if messages := consumer.consume(100, 0.2):
                    for message in messages:
                        keep(self.consumed, message)
                    consumer.commit(asynchronous=False)


def newest(records: Records) -> Records:
    """Returns what compaction must keep."""
    places = {key: place for place, (key, _) in sorted(records.items())}
    return {place: records[place] for place in places.values()}


def configs(cluster: Cluster, topic: str) -> dict[str, str]:
    admin = AdminClient(client(cluster))
    (described,) = admin.describe_configs([ConfigResource(ResourceType.TOPIC, topic)]).values()
    return {name: entry.value for name, entry in described.result(TIMEOUT_S).items()}


def add_acl(kafka: Cluster, permission: AclPermissionType, principal: str, topic: str) -> None:
    literal = ResourcePatternType.LITERAL
    acl = AclBinding(ResourceType.TOPIC, topic, literal, principal, "*", AclOperation.READ, permission)
    admin = AdminClient(client(kafka))
    admin.create_acls([acl])[acl].result(TIMEOUT_S)


def acls(cluster: Cluster) -> set[tuple[str, str, str]]:
    listed = cluster.goatq("acl", "list")
    return {(acl["permission"].upper(), acl["principal"], acl["resource_name"]) for acl in listed}


def mirror(kafka: Cluster, *options: str) -> list[str]:
    return ["mirror", "create", "m", "--source", kafka.bootstrap, *options]


def promote(copy: Cluster) -> None:
    assert copy.goatq("mirror", "promote", "m", f"--timeout={TIMEOUT_S}")["promoted"]


def differences(copy: Cluster, kafka: Cluster) -> list[dict[str, str]]:
    """A comparison gives a running mirror all of its wait to remove a difference, so the wait is short."""
    compared = attempt(copy.bootstrap, "cluster", "compare", f"--with-cluster={kafka.bootstrap}", "--wait=10")
    assert compared.returncode in (0, 7), compared.stderr
    found = list(json.loads(compared.stdout)["differences"])
    assert (compared.returncode == 7) == bool(found)
    return found


def wait_copied(copy: Cluster, topic: str, records: Records) -> None:
    until(f"the mirror has {topic}", lambda: topic in topics(copy) and read(copy, topic) == records)


def assert_blocks_promotion(copy: Cluster, principal: str) -> None:
    refused = attempt(copy.bootstrap, "mirror", "promote", "m", "--timeout=3")
    assert refused.returncode != 0, refused.stdout
    assert f"--accept-deny {principal}" in refused.stdout + refused.stderr


def test_a_cluster_moves_under_load(kafka: Cluster, copy: Cluster) -> None:
    create(kafka, "plain")
    create(kafka, "transactional")
    create(kafka, "compacted", "cleanup.policy=compact", "segment.ms=500", "min.cleanable.dirty.ratio=0.01")
    create(kafka, "strict", "message.timestamp.difference.max.ms=60000")
    load = Load(kafka)
    with load.running():
        until("Kafka has compacted", lambda: not {(0, 0), (1, 0), (2, 0)} <= read(kafka, "compacted").keys())
        survey = copy.goatq(*mirror(kafka, "--dry-run"))
        assert survey["blockers"] == []
        for text in ("uses ZooKeeper", "clients from before Kafka 2.1"):
            assert any(text in warning for warning in survey["warnings"]), survey["warnings"]
        copy.goatq(*mirror(kafka))
        for _ in range(3):
            load.advance()
            report = compare(copy, f"--with-cluster={kafka.bootstrap}")
            assert report["differences"] == []
            assert report["compared"]["records"] == 4 * PARTITIONS
    promote(copy)
    assert differences(copy, kafka) == []

    for topic in ("plain", "transactional"):
        assert read(copy, topic) == load.acknowledged[topic]
    written = load.acknowledged["compacted"]
    assert newest(written).items() <= read(copy, "compacted").items() <= written.items()

    with reader(copy, "readers") as consumer:
        consumer.subscribe(["plain"])
        resumed = drain(consumer)
    assert resumed
    assert resumed == {place: it for place, it in load.acknowledged["plain"].items() if place not in load.consumed}

    ahead = int(time.time() * 1000) + 2 * HOUR_MS
    for cluster in (kafka, copy):
        producer = Producer(client(cluster))
        assert len(send(producer, "plain", ["ahead"], ahead)) == 1
        with pytest.raises(AssertionError, match="INVALID_TIMESTAMP"):
            send(producer, "strict", ["ahead"], ahead)
    strict = configs(copy, "strict")
    assert [strict[f"message.timestamp.{side}.max.ms"] for side in ("before", "after")] == ["60000", "60000"]


def test_a_foreign_deny_withholds_its_topic_until_it_is_mapped(kafka: Cluster, copy: Cluster) -> None:
    for topic in ("orders", "salaries"):
        create(kafka, topic)
    orders = write(kafka, "orders")
    salaries = write(kafka, "salaries")
    add_acl(kafka, AclPermissionType.DENY, CONTRACTORS, "salaries")

    dry_run = attempt(copy.bootstrap, *mirror(kafka, "--dry-run"))
    assert dry_run.returncode == 1, dry_run.stdout + dry_run.stderr
    (blocker,) = json.loads(dry_run.stdout)["blockers"]
    assert CONTRACTORS in blocker and "salaries" in blocker

    copy.goatq(*mirror(kafka))
    wait_copied(copy, "orders", orders)
    assert_blocks_promotion(copy, CONTRACTORS)
    assert any(CONTRACTORS in found["item"] for found in differences(copy, kafka))
    assert topics(copy) == {"orders"}

    # A role without members would lose the DENY just the same.
    mapped = mirror(kafka, "--replace", f"--map-principal={CONTRACTORS}=Role:contractors")
    dry_run = attempt(copy.bootstrap, *mapped, "--dry-run")
    assert dry_run.returncode == 1, dry_run.stdout + dry_run.stderr
    assert "Role:contractors" in json.loads(dry_run.stdout)["blockers"][0]

    copy.goatq("role", "add", "contractors", "eve")
    copy.goatq(*mapped)
    wait_copied(copy, "salaries", salaries)
    expected = {("DENY", "Role:contractors", "salaries")}
    assert acls(copy) == expected
    assert differences(copy, kafka) == []
    promote(copy)
    assert acls(copy) == expected
    assert differences(copy, kafka) == []


def test_a_later_foreign_deny_stops_its_topic_until_it_is_accepted(kafka: Cluster, copy: Cluster) -> None:
    interns = "LdapGroup:interns"
    for topic in ("orders", "salaries"):
        create(kafka, topic)
    before = write(kafka, "salaries")
    copy.goatq(*mirror(kafka))
    wait_copied(copy, "salaries", before)

    def is_stopped() -> bool:
        (status,) = json.loads(attempt(copy.bootstrap, "mirror", "status").stdout)
        stopped = Counter(it["topic"] for it in status["partitions"] if interns in (it["message"] or ""))
        return stopped == {"salaries": PARTITIONS}

    add_acl(kafka, AclPermissionType.DENY, interns, "salaries")
    until("the mirror stops at the topic", is_stopped)
    after = write(kafka, "salaries")
    wait_copied(copy, "orders", write(kafka, "orders"))
    assert_blocks_promotion(copy, interns)
    assert read(copy, "salaries") == before

    copy.goatq(*mirror(kafka, "--replace", f"--accept-deny={interns}"))
    wait_copied(copy, "salaries", before | after)
    assert differences(copy, kafka) == []
    promote(copy)
    assert differences(copy, kafka) == []


def test_a_foreign_allow_only_warns(kafka: Cluster, copy: Cluster) -> None:
    create(kafka, "orders")
    orders = write(kafka, "orders")
    add_acl(kafka, AclPermissionType.ALLOW, CONTRACTORS, "orders")
    survey = copy.goatq(*mirror(kafka, "--dry-run"))
    assert survey["blockers"] == []
    assert any(f"ALLOWs for {CONTRACTORS} apply to nobody" in warning for warning in survey["warnings"])
    copy.goatq(*mirror(kafka))
    promote(copy)
    assert read(copy, "orders") == orders
    assert differences(copy, kafka) == []
