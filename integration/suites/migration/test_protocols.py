"""Rolls consumer groups between the classic and the consumer protocol, on goatQ and on a real Kafka side by side."""

import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from threading import Event, Lock
from typing import Any

import pytest
from confluent_kafka import Consumer, TopicPartition

from launcher import TIMEOUT_S, Cluster, KafkaNode, until

TOPIC = "orders"
MEMBERS = 3
PARTITIONS = 6
BUSY_S = 20
TOLERANCE_S = 6
# A short interval keeps the heartbeats' phases out of the figures.
HEARTBEAT_MS = 1000
SETTINGS = {
    "group.consumer.heartbeat.interval.ms": HEARTBEAT_MS,
    "group.consumer.min.heartbeat.interval.ms": HEARTBEAT_MS,
    "offsets.topic.num.partitions": 3,
}


@dataclass(frozen=True)
class Scenario:
    kind: str
    assignor: str
    old: str
    new: str

    def __str__(self) -> str:
        return f"{self.kind}-{self.assignor}-to-{self.new}"


SCENARIOS = [
    Scenario(kind, assignor, *direction)
    for kind, assignor, direction in product(
        ["plain", "busy", "twice", "static"],
        ["range", "cooperative-sticky"],
        [("classic", "consumer"), ("consumer", "classic")],
    )
]


class RefusedError(Exception):
    """The coordinator will not convert the group."""


class Owners:
    """Who owns each partition of a group, according to the members' callbacks."""

    def __init__(self) -> None:
        self.lock = Lock()
        self.owned: set[tuple[Member, int]] = set()
        self.overlaps: list[str] = []

    def assign(self, member: Member, partitions: list[TopicPartition]) -> None:
        numbers = {it.partition for it in partitions}
        with self.lock:
            for owner, number in self.owned:
                if number in numbers and owner is not member:
                    self.overlaps.append(f"{member.name} got partition {number}, which {owner.name} had")
            self.owned |= {(member, number) for number in numbers}

    def revoke(self, member: Member, partitions: list[TopicPartition]) -> None:
        with self.lock:
            self.owned -= {(member, it.partition) for it in partitions}

    def shares(self) -> Counter[Member]:
        with self.lock:
            return Counter(member for member, _ in self.owned)


class Member:
    """One run of a consumer, which polls in a thread of the pool."""

    def __init__(self, name: str, settings: dict[str, Any], owners: Owners, pool: ThreadPoolExecutor) -> None:
        self.name = name
        self.owners = owners
        self.started = time.monotonic()
        self.waited_s: float | None = None
        self.stopping = Event()
        self.has_work = Event()
        self.is_busy = Event()
        self.task = pool.submit(self.run, settings)

    def run(self, settings: dict[str, Any]) -> None:
        with Consumer(settings) as consumer:
            consumer.subscribe([TOPIC], on_assign=self.on_assign, on_revoke=self.on_revoke, on_lost=self.on_revoke)
            while not self.stopping.is_set():
                # The topic is empty, so a message is an error.
                if (message := consumer.poll(0.2)) is not None:
                    failure = f"{self.name}: {message.error()}"
                    assert "The group id does not exist" in failure, failure
                    raise RefusedError(failure)
                if self.has_work.is_set():
                    self.is_busy.set()
                    self.stopping.wait(BUSY_S)
                    self.has_work.clear()
                    self.is_busy.clear()

    def on_assign(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.owners.assign(self, partitions)
        if partitions and self.waited_s is None:
            self.waited_s = time.monotonic() - self.started

    def on_revoke(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.owners.revoke(self, partitions)

    def begin_work(self) -> None:
        """Returns once the member has stopped polling."""
        self.has_work.set()
        assert self.is_busy.wait(TIMEOUT_S)

    def stop(self) -> None:
        self.stopping.set()
        self.task.result(TIMEOUT_S)


class Roll:
    """One scenario on one cluster, with a group of its own."""

    def __init__(self, cluster: Cluster, scenario: Scenario, attempt: int = 0) -> None:
        self.cluster = cluster
        self.group = f"{scenario}-{attempt}"
        self.scenario = scenario
        self.owners = Owners()
        self.pool = ThreadPoolExecutor(MEMBERS)
        self.members: dict[int, Member] = {}
        # How long each restarted member has waited for its first partition.
        self.waits_s: list[float] = []

    def start(self, number: int, protocol: str) -> None:
        settings: dict[str, Any] = {
            "bootstrap.servers": self.cluster.bootstrap,
            "group.id": self.group,
            "group.protocol": protocol,
            "log_level": 0,
        }
        if protocol == "classic":
            settings["partition.assignment.strategy"] = self.scenario.assignor
            settings["heartbeat.interval.ms"] = HEARTBEAT_MS
        if self.scenario.kind == "static":
            settings["group.instance.id"] = f"instance-{number}"
        self.members[number] = Member(f"{protocol} member {number}", settings, self.owners, self.pool)

    def check_members(self) -> None:
        for member in self.members.values():
            if member.task.done():
                member.task.result()

    def restart(self, number: int) -> None:
        self.members[number].stop()
        self.start(number, self.scenario.new)
        member = self.members[number]

        def has_partitions() -> bool:
            self.check_members()
            return member.waited_s is not None

        until(f"{member.name} has a partition", has_partitions)
        assert member.waited_s is not None
        self.waits_s.append(member.waited_s)

    def settle(self) -> None:
        even = dict.fromkeys(self.members.values(), PARTITIONS // MEMBERS)

        def is_settled() -> bool:
            self.check_members()
            is_idle = not any(member.has_work.is_set() for member in self.members.values())
            return is_idle and self.owners.shares() == even

        until("each member polls and has its share", is_settled)

    def run(self) -> Roll:
        try:
            for number in range(MEMBERS):
                self.start(number, self.scenario.old)
            self.settle()
            for number in range(MEMBERS):
                if self.scenario.kind == "busy":
                    # This one has the old protocol, except in the last step.
                    self.members[(number + 1) % MEMBERS].begin_work()
                self.restart(number)
                if self.scenario.kind == "twice":
                    self.restart(number)
                self.settle()
        finally:
            for member in self.members.values():
                member.stopping.set()
            self.pool.shutdown()
        return self


def roll_on_kafka(kafka: Cluster, scenario: Scenario) -> Roll:
    """Repeats a roll that Kafka refuses. goatQ gets no second attempt.

    From a group's second generation on, librdkafka's cooperative-sticky assignments have user data, and Kafka converts
    no such group. So its roll succeeds only if the new member joins before the others have rebalanced.
    """
    for attempt in range(1, 4):
        with suppress(RefusedError):
            return Roll(kafka, scenario, attempt).run()
    return Roll(kafka, scenario).run()


type Rolls = dict[Scenario, list[Future[Roll]]]


@pytest.fixture(scope="module")
def rolls(module_folder: Path) -> Iterator[Rolls]:
    """Starts all scenarios at once. Each has its roll on goatQ, and then that on Kafka."""
    with (
        Cluster(module_folder, SETTINGS, ids=[1]) as goatq,
        Cluster(module_folder, SETTINGS, ids=[1], name="kafka", kind=KafkaNode) as kafka,
        ThreadPoolExecutor(2 * len(SCENARIOS)) as pool,
    ):
        for cluster in (goatq, kafka):
            cluster.goatq("topic", "create", TOPIC, f"-p{PARTITIONS}")
        yield {it: [pool.submit(Roll(goatq, it).run), pool.submit(roll_on_kafka, kafka, it)] for it in SCENARIOS}


@pytest.mark.parametrize("scenario", SCENARIOS, ids=str)
def test_a_restarted_member_waits_no_longer_than_on_kafka(rolls: Rolls, scenario: Scenario) -> None:
    goatq, kafka = (roll.result() for roll in rolls[scenario])
    steps = list(zip(goatq.waits_s, kafka.waits_s, strict=True))
    figures = ", ".join(f"{ours:.1f} / {theirs:.1f}" for ours, theirs in steps)
    print(f"\n{scenario}: seconds on goatQ / Kafka: {figures}")
    assert (goatq.owners.overlaps, kafka.owners.overlaps) == ([], [])
    assert all(ours <= theirs + TOLERANCE_S for ours, theirs in steps), figures
