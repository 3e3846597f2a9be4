"""The operator's tasks, and a watch on the ISR."""

import json
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from confluent_kafka.admin import NewTopic

from clients.busy.loads import Load, Writer
from clients.busy.testbed import Testbed
from clients.scenarios.apps import App, ClientError
from expect import report, until
from launcher import goatq_binary


class Partition(NamedTuple):
    leader: int
    replicas: set[int]
    isr: set[int]


class Watch(Load):
    """Compares each broker's metadata with its own earlier metadata, because one broker may lag behind another."""

    def __init__(self, app: App, brokers: list[int]) -> None:
        super().__init__("metadata client")
        self.app = app
        self.views: dict[int, dict[str, Partition]] = {broker: {} for broker in brokers}
        self.asked_at = dict.fromkeys(brokers, 0.0)
        self.elections: dict[int, Counter[str]] = {broker: Counter() for broker in brokers}
        # The one broker that may leave each ISR, once. A busy broker may report that only after the restart.
        self.restarting: int | None = None
        # Those exits so far, by the broker that has reported them and the partition.
        self.restart_exits: set[tuple[int, str]] = set()
        self.dropped: set[str] = set()

    def work(self) -> None:
        while not self.stopping.wait(0.5):
            for broker in self.views:
                with suppress(ClientError):
                    self.refresh(broker)
                    self.advance()

    def refresh(self, broker: int) -> None:
        asked_at = time.monotonic()
        rows = map(json.loads, filter(None, self.app.ask("replicas", str(broker))))
        view = {name: Partition(leader, set(replicas), set(isr or [])) for name, leader, replicas, isr in rows}
        dropped: set[str] = set()
        for name, now in view.items():
            before = self.views[broker].get(name, now)
            self.elections[broker][name.split(":")[0]] += now.leader not in (before.leader, -1)
            for node in (before.isr & now.replicas) - now.isr:
                if node == self.restarting and (broker, name) not in self.restart_exits:
                    self.restart_exits.add((broker, name))
                else:
                    dropped.add(f"{name} on {node}")
        if dropped - self.dropped:
            report(f"left the ISR: {', '.join(sorted(dropped - self.dropped)):.200}")
        self.dropped |= dropped
        self.views[broker] = view
        self.asked_at[broker] = asked_at

    def leader_changes(self, topic: str) -> int:
        return max(elections[topic] for elections in self.elections.values())

    def wait_fresh(self) -> None:
        now = time.monotonic()
        until("all brokers have sent metadata", lambda: min(self.asked_at.values()) > now)

    def wait_in_sync(self) -> None:
        def behind() -> set[str]:
            return {name for view in self.views.values() for name, now in view.items() if now.isr != now.replicas}

        self.wait_fresh()
        try:
            until("all replicas are in sync", lambda: not behind())
        except AssertionError:
            raise AssertionError(f"replicas stay out of sync: {sorted(behind())}") from None


class Creator(Load):
    """Creates a topic every two seconds, and keeps the last five."""

    def __init__(self, testbed: Testbed) -> None:
        super().__init__("topic creator")
        self.admin = testbed.admin

    def work(self) -> None:
        while not self.stopping.wait(2):
            number = len(self.progress)
            self.admin.create_topics([NewTopic(f"new-{number}", 3, 3)])[f"new-{number}"].result()
            if number >= 5:
                self.admin.delete_topics([f"new-{number - 5}"])[f"new-{number - 5}"].result()
            self.advance()


class Operator:
    """`longest_s` has the longest time that each task took."""

    def __init__(self, testbed: Testbed, watch: Watch, writers: list[Writer]) -> None:
        self.writers = writers
        self.testbed = testbed
        self.cluster = testbed.cluster
        self.watch = watch
        self.longest_s: dict[str, float] = defaultdict(float)

    @contextmanager
    def task(self, name: str, broker: int) -> Iterator[None]:
        report(f"broker {broker}: {name}")
        started = time.monotonic()
        try:
            yield
        finally:
            self.longest_s[name] = max(self.longest_s[name], time.monotonic() - started)

    def rearrange(self, broker: int) -> None:
        """Changes no leader."""
        with self.task("reassign", broker):
            partition = f"expiring:{broker - 1}"
            [spare] = self.cluster.nodes.keys() - self.watch.views[broker][partition].replicas
            self.cluster.goatq("cluster", "move", partition, "--to", f"{broker},{spare}", "--no-wait")
            until(f"{partition} has moved", lambda: self.watch.views[broker][partition].replicas == {broker, spare})
        with self.task("move a log", broker):
            # Broker 1 leads this partition, and the others follow.
            target = next(path for path in self.testbed.log_dirs(broker) if not (path / "transactions-0").exists())
            self.cluster.goatq("cluster", "move", "transactions:0", f"--broker={broker}", f"--log-dir={target}")
            until(f"the log is in {target}", (target / "transactions-0").exists)

    def upgrade(self, brokers: list[int]) -> None:
        """Upgrades the nodes in this order, rolls them back, upgrades them again and raises any new format level."""
        for phase, variable in [("upgrading", "GOATQ"), ("rolling back", "GOATQ_OLD"), ("upgrading again", "GOATQ")]:
            report(phase)
            for broker in brokers:
                self.cluster.nodes[broker].binary = goatq_binary(variable)
                self.service(broker)
        levels = self.cluster.goatq("cluster", "upgrade")
        until("all nodes have the newest format level", lambda: self.testbed.format_levels() == {levels["to"]})
        report(f"the format level was {levels['from']}, and is {levels['to']}")

    def service(self, broker: int) -> None:
        # Broker 2 gets no warning, so its shutdown has to hand over. On Kafka, that is the only way.
        is_drained = broker != 2 and not self.testbed.is_kafka
        if is_drained:
            with self.task("drain", broker):
                self.cluster.goatq("cluster", "maintenance", str(broker))
        self.restart(broker)
        with self.task("return leaders", broker):
            if is_drained:
                self.cluster.goatq("cluster", "maintenance", str(broker), "--end")
            else:
                self.cluster.goatq("cluster", "elect-leaders")

    def restart(self, broker: int) -> None:
        self.watch.restart_exits.clear()
        self.watch.restarting = broker
        with self.task("stop", broker):
            self.cluster.nodes[broker].stop()
        with self.task("start", broker):
            self.cluster.nodes[broker].start()
            self.watch.wait_fresh()
        with self.task("rejoin", broker):
            # A follower gains only with capacity to spare.
            self.set_full_rate(False)
            self.watch.wait_in_sync()
            self.set_full_rate(True)
        self.watch.restarting = None

    def set_full_rate(self, is_full: bool) -> None:
        for writer in self.writers:
            writer.is_at_full_rate = is_full
