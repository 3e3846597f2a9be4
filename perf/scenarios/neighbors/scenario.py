"""Measures a well-behaved producer and consumer beside noisy neighbors, on three nodes with 3,000 partitions.

Exits with 1 if goatQ fails a gate, or if a neighbor or the scenario itself does not work. See perf/README.md.
"""

import argparse
import json
import os
import resource
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

import brokers
from launcher import ROOT, Process, until
from noise import NEIGHBORS
from observer import Observations, Observer
from victim import RATE, History

HERE = Path(__file__).resolve().parent
METADATA_INTERVAL_S, METRICS_INTERVAL_S, PROGRESS_INTERVAL_S = 3, 15, 60
# Memory has levelled off if it grows by at most 2 % of a node's limit. In a short phase the pools are still filling.
LEVEL_MIB, LEVEL_MIN_S = 20, 600
# How long a neighbor may outlast its phase, while the scenario waits for the victim's last records.
GRACE_S = 300


def say(line: str) -> None:
    print(line, flush=True)


def listed(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {count:,}" for name, count in counts.items())


@dataclass
class Outcome:
    # By phase: until the acknowledgement, and until the consumer had the record.
    p99_ms: dict[str, tuple[float, float]] = field(default_factory=dict)
    failed_gates: list[str] = field(default_factory=list)
    # Reasons why the run does not show what it should.
    defects: list[str] = field(default_factory=list)


class Run:
    """The phases on one cluster."""

    def __init__(self, folder: Path, observer: Observer, outcome: Outcome) -> None:
        self.folder, self.observer, self.outcome = folder, observer, outcome
        self.history = History(folder / "victim.out")
        # The first record that no phase has checked.
        self.unchecked = 0

    def spawn(self, name: str, program: str, *arguments: object) -> Process:
        command = [sys.executable, HERE / program, self.observer.layout_path, *arguments]
        with (self.folder / f"{name}.out").open("wb") as output:
            return Process(command, self.folder / f"{name}.log", stdout=output.fileno())

    def warm_up(self, seconds: float) -> None:
        def has_caught_up() -> bool:
            self.history.update()
            return max(self.history.read, default=-RATE) > self.history.due() - RATE

        until("the victim reads its records", has_caught_up)
        time.sleep(seconds)
        until("the cluster is healthy", self.observer.is_healthy)
        self.unchecked = self.history.due()

    def counts(self, neighbor: str) -> dict[str, int]:
        lines = (self.folder / f"{neighbor}.out").read_text().split("\n")[:-1]
        return dict(json.loads(lines[-1])) if lines else {}

    def phase(self, name: str, neighbors: list[str], seconds: float) -> Observations:
        say(f"{self.folder.name}: {name}, {seconds:.0f} s")
        seen = Observations()
        with ExitStack() as stack:
            processes = {n: stack.enter_context(self.spawn(n, "noise.py", n, seconds + GRACE_S)) for n in neighbors}
            outputs = [(process, self.folder / f"{neighbor}.out") for neighbor, process in processes.items()]
            until("the neighbors run", lambda: all(process.poll() or path.stat().st_size for process, path in outputs))
            first = self.history.due()
            self.watch(seen, seconds)
            records = range(first, self.history.due())
            self.history.wait_for(range(self.unchecked, records.stop))
            self.observer.sample_all(seen)
            self.report(name, records, seen)
            for neighbor, process in processes.items():
                counts, achievement = self.counts(neighbor), NEIGHBORS[neighbor].achievement
                say(f"  {neighbor:12}{listed(counts)}")
                if process.poll() is not None:
                    self.outcome.defects.append(f"{name}: the neighbor {neighbor} has crashed; see {neighbor}.log")
                elif not counts.get(achievement):
                    self.outcome.defects.append(f"{name}: the neighbor {neighbor} got no {achievement}")
        return seen

    def watch(self, seen: Observations, seconds: float) -> None:
        start, before = time.monotonic(), 0.0
        while (elapsed := time.monotonic() - start) < seconds and not seen.killed:
            self.observer.sample_processes(seen)
            self.history.update()
            if elapsed // METADATA_INTERVAL_S > before // METADATA_INTERVAL_S:
                self.observer.sample_metadata(seen)
            if elapsed // METRICS_INTERVAL_S > before // METRICS_INTERVAL_S:
                self.observer.sample_metrics(seen)
            if elapsed // PROGRESS_INTERVAL_S > before // PROGRESS_INTERVAL_S:
                now = self.history.due()
                acked, _ = self.history.latencies(range(now - PROGRESS_INTERVAL_S * RATE, now))
                failed = sum(number >= self.unchecked for number in self.history.errors)
                incidents = listed({"failed writes": failed} | seen.incidents())
                say(f"  minute {elapsed // 60:<5.0f}{acked}; RSS {seen.memory()}; {incidents}; pools {seen.pools()}")
            before = elapsed
            time.sleep(1)

    def report(self, name: str, records: range, seen: Observations) -> None:
        # The gates also cover the records since the previous phase.
        checked = range(self.unchecked, records.stop)
        self.unchecked = records.stop
        acked, read = self.history.latencies(records)
        failures = self.history.failures(checked)
        gates = {"failed writes": len(failures), "missing records": self.history.missing(checked)} | seen.incidents()
        self.outcome.p99_ms[name] = acked.quantile(0.99), read.quantile(0.99)
        self.outcome.failed_gates += [f"{name}: {gate} {count}" for gate, count in gates.items() if count]
        if seen.failed_samples:
            self.outcome.failed_gates.append(f"{name}: no response to {listed(seen.failed_samples)}")
        lines = {
            "victim": f"{len(records):,} records; acknowledged {acked}; read {read}",
            "gates": listed(gates),
            "errors": listed(Counter(failures) + seen.failed_samples),
            "nodes": f"RSS {seen.memory()}; {seen.cpu_s:.0f} CPU s in all",
            "pools, MiB": seen.pools(),
            "shortages": listed(+seen.shortages),
            "turns": seen.turns(),
        }
        say("\n".join(f"  {label:12}{text}" for label, text in lines.items() if text))

    def judge_memory(self, seen: Observations, seconds: float) -> None:
        if seconds < LEVEL_MIN_S or seen.killed:
            say(f"  memory      no verdict: that takes {LEVEL_MIN_S} s with all nodes")
            return
        growth = seen.growth_mib()
        verdict = "levels off" if growth <= LEVEL_MIB else "still grows"
        say(f"  memory      {verdict}: {growth:+.0f} MiB from the third quarter to the fourth; {LEVEL_MIB} are allowed")
        if growth > LEVEL_MIB:
            self.outcome.failed_gates.append(f"together: memory still grows, by {growth:.0f} MiB")


def measure(folder: Path, options: argparse.Namespace, outcome: Outcome) -> None:
    is_goatq, start = folder.name == "goatq", time.monotonic()
    settings = dict(item.split("=", 1) for item in options.set if is_goatq)
    together_s = options.together_seconds if is_goatq else min(options.together_seconds, 2 * options.seconds)
    folder.mkdir()
    with brokers.running(folder, options.binary if is_goatq else None, settings, options.scale) as (cluster, layout):
        admin = AdminClient(layout.client("observer") | {"log_level": 0})
        brokers.populate(admin, layout, {"durability": options.durability} if is_goatq else {})
        observer = Observer(cluster, admin, layout, folder / "layout.json")
        until("the cluster is healthy", observer.is_healthy, timeout_s=brokers.SETUP_TIMEOUT_S)
        say(f"{folder.name}: {sum(layout.topics().values()):,} partitions after {time.monotonic() - start:.0f} s")
        run = Run(folder, observer, outcome)
        with run.spawn("victim", "victim.py", run.history.start):
            # The JVM compiles during the warm-up.
            run.warm_up(2 if is_goatq else options.seconds)
            phases: dict[str, list[str]] = {"alone": [], **{name: [name] for name in options.neighbors}}
            for name, neighbors in phases.items():
                if options.seconds and run.phase(name, neighbors, options.seconds).killed:
                    return
            if together_s:
                run.judge_memory(run.phase("together", options.neighbors, together_s), together_s)


def compare(goatq: Outcome, kafka: Outcome) -> None:
    say(
        "\n| Victim's p99, ms | Acknowledged: goatQ | Kafka | Ratio | Read: goatQ | Kafka | Ratio |\n"
        + "|---" * 7
        + "|"
    )
    for phase in goatq.p99_ms:
        if phase in kafka.p99_ms:
            pairs = zip(goatq.p99_ms[phase], kafka.p99_ms[phase], strict=True)
            cells = (f"{ours:.1f} | {theirs:.1f} | {ours / theirs:.2f}" for ours, theirs in pairs)
            say(f"| {phase} | {' | '.join(cells)} |")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "neighbors.sh", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add = parser.add_argument
    add("--binary", default=os.environ.get("GOATQ", str(ROOT / "target/release/goatq")), help="goatQ's binary")
    add("--brokers", nargs="+", choices=["goatq", "kafka"], default=["goatq"], help="run in this order")
    add("--neighbors", nargs="+", choices=list(NEIGHBORS), default=list(NEIGHBORS), metavar="NAME", help="which to run")
    add("--seconds", type=float, default=40, help="for each neighbor; 0 skips these phases")
    add("--together-seconds", type=float, default=1800, help="for all at once; Kafka gets at most twice --seconds")
    add("--scale", type=float, default=1, help="multiplies the partitions and the neighbors' clients")
    durabilities = ["fsync", "fsync-majority", "page-cache"]
    add("--durability", choices=durabilities, default="fsync", help="of goatQ's topics; Kafka does not sync")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of goatQ's nodes")
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("memory cgroups need root")
    if "goatq" in options.brokers and not os.access(options.binary, os.X_OK):
        parser.error(f"cannot run {options.binary}; build it, or name another with --binary")
    return options


def main() -> int:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    folder = Path(tempfile.mkdtemp(prefix="goatq-neighbors-"))
    say(f"Logs are in {folder}")
    outcomes = {broker: Outcome() for broker in options.brokers}
    for broker, outcome in outcomes.items():
        try:
            measure(folder / broker, options, outcome)
        except (AssertionError, KafkaException, OSError) as error:
            traceback.print_exc()
            outcome.defects.append(f"the run ended early: {error}")
        finally:
            for data in folder.glob(f"{broker}/node-*/data"):
                shutil.rmtree(data)
    if len(outcomes) == 2:
        compare(outcomes["goatq"], outcomes["kafka"])
    for broker, outcome in outcomes.items():
        say("\n".join(f"{broker}: {line}" for line in outcome.failed_gates + outcome.defects or ["no gate failed"]))
    has_failed = any(it.defects or (it.failed_gates and broker == "goatq") for broker, it in outcomes.items())
    say("FAILED" if has_failed else "PASSED")
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
