"""Measures remote reads, tail latency and the cost of more remote data: targets.py GOATQ GOATQ_PERF MB."""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Any

from confluent_kafka.admin import AdminClient

from expect import report, until
from launcher import TIMEOUT_S, Cluster, check
from tiering.store import Store
from tiering.topic import MB, PARTITIONS, SETTINGS, Topic

RECORD_BYTES = 1000
ROUNDS = 3


class Benchmark:
    def __init__(self, cluster: Cluster, store: Store, perf: str, size: int) -> None:
        self.cluster, self.store, self.perf_binary, self.size = cluster, store, perf, size
        self.history = Topic(cluster, "history", size // 30, replicas=2)

    def perf(self, command: str, topic: Topic, *options: str) -> Any:
        target = [f"--bootstrap={self.cluster.bootstrap.split(',')[0]}", f"--topic={topic.name}"]
        common = [f"--record-size={RECORD_BYTES}", "--quiet", "--json=-"]
        return json.loads(subprocess.check_output([self.perf_binary, command, *target, *common, *options]))

    def remote_bytes(self) -> int:
        return sum(self.store.sizes().values())

    def grow(self, tenths: int) -> None:
        records = self.size // 10 // RECORD_BYTES
        for _ in range(tenths):
            self.perf("produce", self.history, f"--records={records}", "--batch-bytes=256k", "--warm-up=0")
            self.history.wait_tiered()

    def memory(self) -> int:
        """Returns the largest resident set among the nodes, in bytes."""
        pids = [node.process.pid for node in self.cluster.nodes.values() if node.process]
        return max(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids) * os.sysconf("SC_PAGESIZE")

    def add_replica(self) -> float:
        """Returns the seconds until a third replica of every partition is in sync, and removes one again."""
        name = self.history.name
        admin = AdminClient({"bootstrap.servers": self.cluster.bootstrap, "log_level": 0})
        started = time.monotonic()
        self.cluster.goatq("topic", "alter", name, "-r3", "--no-wait")
        while any(len(p.isrs) < 3 for p in admin.list_topics(name, TIMEOUT_S).topics[name].partitions.values()):
            check(time.monotonic() - started < TIMEOUT_S, "the new replicas did not catch up")
            time.sleep(0.01)
        elapsed = time.monotonic() - started
        self.cluster.goatq("topic", "alter", name, "-r2")
        nodes = self.cluster.nodes.values()
        until(
            "the removed replicas are deleted",
            lambda: sum(len(list(node.data.glob(f"{name}-?"))) for node in nodes) == 2 * PARTITIONS,
        )
        return elapsed

    def growth(self) -> None:
        for tenths in (1, 9):
            self.grow(tenths)
            seconds = median(self.add_replica() for _ in range(ROUNDS))
            report(
                f"{self.remote_bytes() / MB:.0f} MB remote: a new replica is in sync after {seconds:.2f} s, "
                f"and the largest node uses {self.memory() / MB:.0f} MB (target: both flat)"
            )

    def raw_rate(self) -> float:
        """Returns the MB/s at which curl downloads all objects, with one connection per partition."""
        sizes = self.store.sizes()
        config = "".join(f'url = "{self.store.signed_url(key)}"\noutput = "{os.devnull}"\n' for key in sizes)
        curl = f"curl --no-progress-meter --fail --fail-early --parallel --parallel-max {PARTITIONS} --config -"
        started = time.monotonic()
        subprocess.run([*curl.split(), "--parallel-immediate"], input=config, text=True, check=True)
        return sum(sizes.values()) / MB / (time.monotonic() - started)

    def remote_reads(self) -> None:
        """Reads once, so that no cache in a node helps, and stops before the local tail."""
        records = (self.size - self.history.local_limit) // RECORD_BYTES
        before = self.raw_rate()
        rate = self.perf("consume", self.history, f"--records={records}", "--warm-up=0")["mb_per_s"]
        memory, raw = self.memory(), max(before, self.raw_rate())
        report(f"remote reads: {rate:.0f} MB/s, {rate / raw:.0%} of the store's {raw:.0f} MB/s (target: 70%)")
        report(f"the largest node uses {memory / MB:.0f} MB after the reads")

    def tail_latency(self) -> None:
        """Alternates the same load between two topics that differ only in tiering."""
        plain = Topic(self.cluster, "plain", self.size // 30, tiered=False)
        tiered = Topic(self.cluster, "tiered", self.size // 30)
        load = [f"--rate={min(10_000, self.size // 100_000)}", "--duration=10", "--warm-up=1"]
        before = self.remote_bytes()
        p99: dict[Topic, list[float]] = {plain: [], tiered: []}
        for topic in [plain, tiered] * ROUNDS:
            p99[topic].append(self.perf("end-to-end", topic, *load)["end_to_end"]["p99_us"] / 1000)
            # An upload that has just begun must not count against the next round.
            time.sleep(1)
        uploaded = self.remote_bytes() - before
        check(uploaded > 0, "nothing was uploaded during the measurement; use a larger size")
        report(
            f"tail p99: {p99[tiered]} ms while {uploaded / MB:.0f} MB were uploaded, {p99[plain]} ms without; "
            f"the medians' ratio is {median(p99[tiered]) / median(p99[plain]):.2f} (target: 1.5)"
        )


def main(perf: str, megabytes: str = "3000") -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        Store(Path(folder)) as store,
        Cluster(Path(folder), SETTINGS) as cluster,
    ):
        benchmark = Benchmark(cluster, store, perf, int(megabytes) * MB)
        benchmark.growth()
        # The store does not sync its files, and their write-back would disturb the measurements.
        os.sync()
        benchmark.remote_reads()
        benchmark.tail_latency()


if __name__ == "__main__":
    main(*sys.argv[1:])
