"""Every client produces, consumes, commits and lists groups through a fault."""

import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from clients.scenarios.apps import App, ClientError, Steps
from clients.scenarios.testbed import Testbed, consumer, create_topic
from expect import equal, until
from launcher import TIMEOUT_S, check

OFFSETS = "__consumer_offsets"
PARTITIONS = 3
PRODUCE, FETCH, OFFSET_COMMIT, LIST_GROUPS = 0, 1, 8, 16
# These retry a send for longer than a fault lasts, with the same sequence number. The others may fail or repeat it.
EXACTLY_ONCE = {"java", "librdkafka", "franz-go", "kafka-python", "aiokafka"}


class Traffic:
    """One application's records. Its topic and its group are both called `name`."""

    def __init__(self, app: App, name: str) -> None:
        self.app, self.name, self.consumed = app, name, app.records[name]
        self.acknowledged: list[str] = []
        self.failed: dict[str, ClientError] = {}

    def send(self) -> bool:
        value = str(len(self.acknowledged) + len(self.failed))
        try:
            self.app.ask("send", self.name, value)
        except ClientError as error:
            self.failed[value] = error
            raise
        self.acknowledged.append(value)
        return True

    def wait_served(self, may_lose: int = 0) -> None:
        app = self.app
        app.until("ten sends in a row succeed", lambda: all(self.send() for _ in range(10)))
        app.until(
            "it has consumed each acknowledged record",
            lambda: len(set(self.acknowledged) - {record.value for record in self.consumed}) <= may_lose,
        )
        app.until(
            "three listings in a row have its group",
            lambda: all(self.name in app.ask("groups", self.name) for _ in range(3)),
        )

    def check_records(self) -> None:
        # A consumer that joins its group again repeats the records after its last commit.
        records = list(dict.fromkeys(self.consumed))
        for partition in range(PARTITIONS):
            own = [record for record in records if record.partition == partition]
            equal([record.offset for record in own], list(range(len(own))))
            values = [int(record.value) for record in own]
            check(self.app.name not in EXACTLY_ONCE or values == sorted(values), f"records are reordered: {values}")
        counts = Counter(record.value for record in records)
        equal(counts.keys() - {*self.acknowledged, *self.failed}, set())
        if self.app.name in EXACTLY_ONCE:
            equal(self.failed, {})
            equal(counts, Counter(self.acknowledged))


class Scenario:
    """The first broker in `replicas` leads all partitions and coordinates all groups."""

    def __init__(self, testbed: Testbed, name: str, folder: Path, running: ExitStack) -> None:
        self.testbed, self.cluster, self.name, self.folder, self.running = (
            testbed,
            testbed.cluster,
            name,
            folder,
            running,
        )
        self.cluster.wait_in_sync()
        leader = self.cluster.partitions(OFFSETS)[0]["leader"]
        self.replicas = [leader, *(node for node in self.cluster.nodes if node != leader)]

    def start(self, servers: str) -> None:
        apps = [self.testbed.start(client, servers, self.folder) for client in self.testbed.commands]
        self.steps = Steps(self.running.enter_context(closing(app)) for app in apps)
        self.traffic = {app: Traffic(app, f"{self.name}-{app.name}") for app in apps}

        def begin(traffic: Traffic) -> None:
            create_topic(self.cluster, traffic.name, {}, [self.replicas] * PARTITIONS)
            traffic.app.until("a send succeeds", traffic.send)
            traffic.app.ask("consume", servers, traffic.name, traffic.name)
            traffic.wait_served()

        self.each(begin)

    def each(self, step: Callable[[Traffic], object]) -> None:
        self.steps.run(lambda app: step(self.traffic[app]))

    def send_during(self, fault: Callable[[], object]) -> None:
        over = threading.Event()

        def send(traffic: Traffic) -> None:
            while not over.wait(0.1):
                with suppress(ClientError):
                    traffic.send()

        with ThreadPoolExecutor(1) as pool:
            sending = pool.submit(self.each, send)
            try:
                fault()
            finally:
                over.set()
            sending.result()

    def wait_committed(self, traffic: Traffic) -> None:
        ends = {record.partition: record.offset + 1 for record in sorted(traffic.consumed)}
        with consumer(self.cluster, traffic.name) as observer:

            def is_committed() -> bool:
                found = observer.committed([TopicPartition(traffic.name, index) for index in ends], TIMEOUT_S)
                return all(position.offset >= ends[position.partition] for position in found)

            until("it has committed what it has consumed", is_committed)

    def check(self) -> None:
        def finish(traffic: Traffic) -> None:
            # KafkaJS retries on another partition, and reuses the sequence number. Kafka then drops the next record.
            traffic.wait_served(may_lose=int(self.testbed.is_kafka and traffic.app.name == "kafkajs"))
            self.wait_committed(traffic)
            traffic.check_records()

        self.each(finish)
        self.steps.check()


@pytest.fixture
def scenario(testbed: Testbed, folder: Path, request: pytest.FixtureRequest) -> Iterator[Scenario]:
    with ExitStack() as running:
        yield Scenario(testbed, request.node.name, folder, running)


def test_lost_response(scenario: Scenario) -> None:
    to_lose = scenario.testbed.relays.to_lose

    def lose(traffic: Traffic) -> None:
        responses = {(traffic.app.name, key) for key in (PRODUCE, FETCH, OFFSET_COMMIT, LIST_GROUPS)}
        to_lose.update(responses)

        def are_lost() -> bool:
            traffic.send()
            traffic.app.ask("groups", traffic.name)
            return not responses & to_lose

        traffic.app.until("it has lost a response of each kind", are_lost)

    scenario.start(scenario.testbed.relayed)
    scenario.each(lose)
    scenario.check()


def test_leader_change(scenario: Scenario) -> None:
    cluster, replicas = scenario.cluster, scenario.replicas[::-1]
    scenario.start(cluster.bootstrap)
    topics = [OFFSETS, *(traffic.name for traffic in scenario.traffic.values())]

    def have_moved() -> bool:
        cluster.goatq("cluster", "elect-leaders")
        return all(partition["leader"] == replicas[0] for topic in topics for partition in cluster.partitions(topic))

    for topic in topics:
        cluster.goatq("cluster", "move", topic, "--to", ",".join(map(str, replicas)))
    # A new order of the replicas moves no leader before the election.
    equal(cluster.partitions(OFFSETS)[0]["leader"], scenario.replicas[0])
    scenario.send_during(lambda: until("the leaders have moved", have_moved))
    scenario.check()


def test_dead_broker(scenario: Scenario) -> None:
    cluster = scenario.cluster
    scenario.start(cluster.bootstrap)
    # The broker stays down until the checks are over.
    scenario.send_during(lambda: scenario.running.callback(cluster.start, cluster.kill_leader(OFFSETS)))
    scenario.check()
