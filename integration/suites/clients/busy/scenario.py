"""A healthy cluster meets overload with back-pressure alone. README.md describes the loads and the checks."""

import itertools
import re
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from subprocess import TimeoutExpired

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from clients.busy import checks
from clients.busy.loads import (
    AppReader,
    AppWriter,
    Committer,
    LaggingReader,
    LibrdkafkaWriter,
    Load,
    Offer,
    Reader,
    TransactionReader,
    Transactions,
    Writer,
)
from clients.busy.operations import Creator, Operator, Watch
from clients.busy.testbed import BANDWIDTH, CAPACITY, MB, Testbed
from clients.scenarios.apps import LANGUAGES, App, build
from clients.scenarios.testbed import create_topic
from expect import report, until
from launcher import TIMEOUT_S, check

CLIENTS = ["java", "librdkafka", "sarama", "franz-go"]
COLUMNS = ["errors", "lost", "reordered", "duplicates", "aborted", "evicted"]
# Longer than replica.lag.time.max.ms, so that a follower has time to leave the ISR.
LEAST_STEADY_S = 40
# The default request timeout of Java and Sarama.
LONGEST_PAUSE_S = 30
BULK_BYTES = 100_000


def create_topics(testbed: Testbed) -> None:
    rolling = {"segment.bytes": str(8 * MB)}
    tiered = {} if testbed.is_kafka else {"remote.storage.enable": "true", "local.retention.bytes": "1"}
    topics = dict.fromkeys([*CLIENTS, "no-acks", "jobs"], rolling) | {
        "franz-go": {"segment.bytes": str(4 * MB), **tiered},
        "transactions": {"segment.ms": "10000"},
        "compacted": {"segment.ms": "10000", "cleanup.policy": "compact"},
    }
    for name, config in topics.items():
        create_topic(testbed.cluster, name, config, [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    expiring = {"segment.ms": "10000", "retention.bytes": "300000", "min.insync.replicas": "1"}
    # Two replicas leave a broker to reassign to.
    create_topic(testbed.cluster, "expiring", expiring, [[1, 2], [2, 3], [3, 1]])
    earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    group = ConfigResource(ResourceType.GROUP, "jobs", incremental_configs=[earliest])
    testbed.admin.incremental_alter_configs([group])[group].result()


def writers(testbed: Testbed, apps: dict[str, App]) -> list[Writer]:
    """The first four offer twice the capacity. Followers cannot hold back Sarama's `acks=1`, so its share must fit."""
    share = 2 * CAPACITY[testbed.limit] / 32
    return [
        AppWriter(Offer("java", 6 * share, BULK_BYTES, 40), apps["java"]),
        LibrdkafkaWriter(Offer("librdkafka", 19 * share, BULK_BYTES, 800, is_idempotent=False), testbed),
        AppWriter(Offer("sarama", share, BULK_BYTES, 40, acks="1", is_idempotent=False), apps["sarama"]),
        AppWriter(Offer("franz-go", 6 * share, BULK_BYTES, 200), apps["franz-go"]),
        LibrdkafkaWriter(Offer("no-acks", 20_000, 10_000, 100, acks="0", is_idempotent=False), testbed),
        LibrdkafkaWriter(Offer("expiring", 50_000, 10_000, 100), testbed),
        LibrdkafkaWriter(Offer("compacted", 10_000, 2000, 100), testbed),
        LibrdkafkaWriter(Offer("jobs", 10_000, 1000, 200), testbed),
    ]


class Scenario:
    def __init__(self, testbed: Testbed, programs: Path, running: ExitStack) -> None:
        def start(client: str, folder: Path) -> App:
            folder.mkdir(exist_ok=True)
            return running.enter_context(closing(App(client, build(LANGUAGES[client], programs), servers, folder)))

        servers = testbed.cluster.bootstrap
        apps = {client: start(client, testbed.folder) for client in CLIENTS}
        self.testbed = testbed
        # The limits start with different brokers, so that a short run has both ways to stop one.
        self.brokers = [1, 2, 3] if testbed.limit == "disks" else [2, 3, 1]
        self.watch = Watch(start("franz-go", testbed.folder / "watch"), list(testbed.cluster.nodes))
        self.creator = Creator(testbed)
        self.writers = {writer.offer.topic: writer for writer in writers(testbed, apps)}
        self.operator = Operator(testbed, self.watch, list(self.writers.values()))
        self.transactions = Transactions(testbed)
        self.consumers = [TransactionReader(app, self.transactions) for app in apps.values()]
        self.worker = AppReader("queue worker", apps["franz-go"], "jobs")
        self.committer = Committer("jobs", testbed)
        self.readers = [LaggingReader("librdkafka", testbed), LaggingReader("franz-go", testbed), self.committer]
        self.producers: list[Load] = [*self.writers.values(), self.transactions]
        self.loads = [*self.producers, *self.consumers, *self.readers, self.worker, self.creator, self.watch]
        self.rows: dict[Load, checks.Row] = defaultdict(checks.Row)
        self.failures: list[str] = []
        for client, app in apps.items():
            app.ask("consume", servers, client, "transactions")
        apps["franz-go"].ask("work", servers, "jobs")
        for load in self.loads:
            load.start()
        running.callback(self.stop, self.loads)

    @staticmethod
    def stop(loads: list[Load]) -> None:
        for load in loads:
            load.stopping.set()
        for load in loads:
            load.join(2 * TIMEOUT_S)
            check(not load.is_alive(), f"the {load.name} hangs")

    @contextmanager
    def noting_failure(self) -> Iterator[None]:
        """Lets the run go on to its table."""
        try:
            yield
        except (AssertionError, KafkaException, TimeoutExpired) as failure:
            report(str(failure))
            self.failures.append(str(failure))

    def members(self) -> dict[Load, set[str]]:
        groups: list[AppReader | Reader] = [*self.consumers, *self.readers]
        return {load: self.testbed.members(load.group) for load in groups}

    def warm_up(self) -> None:
        for load in self.loads:
            until(f"the {load.name} works", load.progress.__len__)
        self.watch.wait_in_sync()
        self.first_members = self.members()
        check(all(self.first_members.values()), f"a group has no member: {self.first_members}")

    def produce_errors(self) -> Counter[str]:
        """Returns the errors that goatQ has sent to producers. Their retries would hide them."""
        errors: Counter[str] = Counter()
        if not self.testbed.is_kafka:
            for node in self.testbed.cluster.nodes.values():
                for name, count in re.findall(r'request="Produce",error="(\w+)"} (\d+)', node.get("/metrics")):
                    errors[name] += int(count)
            check(errors.pop("NONE", 0), "the metrics count no Produce request")
        return errors

    def run_steadily(self, seconds: float) -> None:
        """No leader changes, so nothing excuses an error."""
        report(f"the {self.testbed.limit} are the limit")
        errors = self.produce_errors()
        transferred = self.testbed.transferred_bytes()
        self.started = time.monotonic()
        self.operator.set_full_rate(True)
        self.take_turns(self.operator.rearrange, self.started + seconds, 1)
        self.steady_until = time.monotonic()
        seconds = self.steady_until - self.started
        self.utilization = (self.testbed.transferred_bytes() - transferred) / (
            3 * seconds * BANDWIDTH[self.testbed.limit]
        )
        self.stop([self.creator])
        self.steady_ends = {topic: self.testbed.offsets(topic) for topic in self.writers}
        errors = self.produce_errors() - errors
        errors.update(self.committer.failed)
        errors.update(each.error for writer in self.writers.values() for each in writer.failed)
        if errors:
            self.failures.append(f"errors before the operator changed a leader: {dict(errors)}")

    def take_turns(self, task: Callable[[int], None], deadline: float, least: int) -> None:
        """Gives one broker after another to the task, until the deadline has passed and `least` had their turn."""
        with self.noting_failure():
            for done, broker in enumerate(itertools.cycle(self.brokers), 1):
                task(broker)
                if done >= least and time.monotonic() > deadline:
                    break

    def restart_nodes(self, deadline: float, least: int) -> None:
        if self.testbed.is_upgrade:
            with self.noting_failure():
                self.operator.upgrade(self.brokers)
        self.take_turns(self.operator.service, deadline, least)
        with self.noting_failure():
            self.wait_cleaned()
        self.ended = time.monotonic()

    def wait_cleaned(self) -> None:
        testbed = self.testbed
        until("records have expired", lambda: all(testbed.offsets("expiring", earliest=True)))
        until("a log is compacted", lambda: next(checks.records(testbed, "compacted")).offset())
        if not testbed.is_kafka:
            first = f"node-?/data/*/franz-go-?/{0:020}.log"
            until("the first segments are only in the store", lambda: not any(testbed.folder.glob(first)))

    def missing_jobs(self) -> int:
        done = {int(record.key) for record in self.worker.records}
        return len({each.number for each in self.writers["jobs"].acknowledged} - done)

    def check_consumers(self) -> bool:
        """Returns whether they have all records."""
        for consumer in self.consumers:
            self.rows[consumer] = checks.check_transactions(self.transactions.committed, checks.consumed(consumer))
        self.rows[self.worker].found["lost"] = self.missing_jobs()
        return not any(self.rows[load].found["lost"] for load in [*self.consumers, self.worker])

    def verify(self) -> None:
        report("the limit is lifted")
        self.stop(self.producers)
        for node in self.testbed.cluster.nodes.values():
            node.check_running()
        self.watch.wait_in_sync()
        with self.noting_failure():
            until("the consumers have all records", self.check_consumers)
        members = self.members()
        self.stop(self.loads)
        logs = {topic: checks.read(self.testbed, topic) for topic in [*self.writers, "transactions"]}
        for topic, writer in self.writers.items():
            starts = self.testbed.offsets(topic, earliest=True)
            row = checks.check_writer(
                writer, logs[topic], starts, self.steady_ends[topic], self.watch.leader_changes(topic)
            )
            row.found["errors"] = len(writer.failed)
            if topic == "sarama":  # It retries for only 300 ms, which a change of leader can outlast.
                row.allowed["errors"] = len(writer.failed)
            elif writer.failed:
                self.failures.append(f"{writer.name}: {writer.failed[0].error}")
            self.rows[writer] = row
        self.rows[self.transactions] = checks.check_transactions(self.transactions.committed, logs["transactions"])
        for reader in self.readers:
            self.rows[reader] = checks.check_reader(reader, logs[reader.topic])
        for load, first in self.first_members.items():
            self.rows[load].found["evicted"] = len(first - members[load])

    def judge(self, load: Load) -> list[str]:
        """Notes a client's failures, and returns its cells of the table."""
        row = self.rows[load]
        row.found["errors"] += len(load.errors)
        excess = row.found - row.allowed
        steady_pause = load.longest_pause(self.started, self.steady_until)
        pause = steady_pause if load is self.creator else load.longest_pause(self.started, self.ended)
        failures = [
            *load.errors,
            *(f"{row.found[name]} {name}, of which {row.allowed[name]} are allowed" for name in excess),
        ]
        if pause > LONGEST_PAUSE_S:
            failures.append(f"paused for {pause:.0f} s")
        self.failures += [f"{load.name}: {failure}" for failure in failures]
        rate = len(load.times(self.started, self.steady_until)) / (self.steady_until - self.started)
        counts = [f"{row.found.get(name, '')}{'!' if name in excess else ''}" for name in COLUMNS]
        return [load.name, f"{rate:.1f}", f"{steady_pause:.1f}", f"{pause:.1f}", *counts]

    def conclude(self) -> None:
        limit = self.testbed.limit
        bulk = sum(len(self.writers[client].times(self.started, self.steady_until)) for client in CLIENTS)
        rate = bulk * BULK_BYTES / (self.steady_until - self.started)
        print(f"\n{'Kafka' if self.testbed.is_kafka else 'goatQ'}, {self.ended - self.started:.0f} s under load")
        print(
            f"Took {rate / MB:.1f} of {2 * CAPACITY[limit] / MB:.0f} MB/s, with the {limit} {self.utilization:.0%} busy"
        )
        print(f"Replicas that left the ISR of a running broker: {len(self.watch.dropped)}")
        print("Longest:", ", ".join(f"{task} {seconds:.1f} s" for task, seconds in self.operator.longest_s.items()))
        header = ["client", "steady per s", "steady pause", "longest pause", *COLUMNS]
        for name, *cells in [header, *map(self.judge, self.loads)]:
            print(
                f"{name:25}", *(cell.rjust(len(title)) for cell, title in zip(cells, header[1:], strict=True)), sep="  "
            )
        if rate > CAPACITY[limit]:
            self.failures.append(f"the {limit} did not hold the producers back")
        if self.watch.dropped:
            self.failures.append(f"replicas left the ISR: {', '.join(sorted(self.watch.dropped)):.500}")
        check(not self.failures, "\n".join(self.failures))


@pytest.mark.parametrize("limit", BANDWIDTH)
def test_overload_only_slows_clients_down(
    limit: str, folder: Path, session_folder: Path, pytestconfig: pytest.Config
) -> None:
    seconds = 60 * pytestconfig.getoption("minutes") / len(BANDWIDTH)
    for client in CLIENTS:
        build(LANGUAGES[client], session_folder)
    with ExitStack() as running:
        testbed = Testbed(folder, limit, running, pytestconfig)
        until("all brokers are listed", lambda: len(testbed.admin.list_topics(timeout=TIMEOUT_S).brokers) == 3)
        create_topics(testbed)
        scenario = Scenario(testbed, session_folder, running)
        scenario.warm_up()
        with testbed.limited():
            scenario.run_steadily(max(LEAST_STEADY_S, seconds / 2))
            scenario.restart_nodes(scenario.started + seconds, 3 if seconds > 60 else 1)
        with scenario.noting_failure():
            scenario.verify()
        scenario.conclude()
