"""Samples the nodes: their processes, the cluster's metadata, and goatQ's metrics and logs."""

import re
from collections import Counter, defaultdict
from contextlib import suppress
from dataclasses import dataclass, field
from http.client import HTTPException
from os import sysconf
from pathlib import Path
from statistics import median

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from launcher import Cluster, KafkaNode, Node
from layout import Layout

USED, LIMIT, SHORTAGES = "goatq_memory_used_bytes", "goatq_memory_limit_bytes", "goatq_memory_shortages_total"
TURN, SHRINKS = "goatq_thread_longest_turn_seconds", "kafka_server_replicamanager_isrshrinks_total"
SERIES = re.compile(rf"\n({USED}|{LIMIT}|{SHORTAGES}|{TURN}|{SHRINKS})(\{{.*\}})? (\S+)")


@dataclass
class Observations:
    """What the samples of one phase have shown."""

    rss_mib: dict[int, list[float]] = field(default_factory=lambda: defaultdict(list))
    cpu_s: float = 0
    killed: set[int] = field(default_factory=set)
    unlisted: set[int] = field(default_factory=set)
    under_replicated: set[tuple[str, int]] = field(default_factory=set)
    counted_shrinks: int = 0
    logged_fencings: int = 0
    failed_samples: Counter[str] = field(default_factory=Counter)
    shortages: Counter[str] = field(default_factory=Counter)
    # Each gauge's highest value on any node, by its labels.
    peaks: dict[str, dict[str, float]] = field(default_factory=lambda: defaultdict(dict))

    def incidents(self) -> dict[str, int]:
        return {
            "ISR shrinks": max(self.counted_shrinks, len(self.under_replicated)),
            "fenced nodes": max(self.logged_fencings, len(self.unlisted)),
            "killed nodes": len(self.killed),
        }

    def memory(self) -> str:
        return ", ".join(f"{samples[-1]:.0f} (peak {max(samples):.0f})" for samples in self.rss_mib.values()) + " MiB"

    def growth_mib(self) -> float:
        """Returns the most that a node's median RSS rose from the third quarter of the phase to the fourth."""
        halves = [samples[len(samples) // 2 :] for samples in self.rss_mib.values()]
        return max(median(half[len(half) // 2 :]) - median(half[: len(half) // 2]) for half in halves)

    def pools(self) -> str:
        used, limits = self.peaks[USED], self.peaks[LIMIT]
        return ", ".join(
            f"{name} {used[name] / 2**20:.1f}/{limits.get(name, 0) / 2**20:.0f}" for name in used if used[name]
        )

    def turns(self) -> str:
        return ", ".join(f"{thread} {seconds * 1000:.0f} ms" for thread, seconds in self.peaks[TURN].items())


class Observer:
    def __init__(self, cluster: Cluster, admin: AdminClient, layout: Layout, layout_path: Path) -> None:
        self.cluster, self.admin, self.layout, self.layout_path = cluster, admin, layout, layout_path
        self.counters: dict[tuple[Node, str], float] = {}

    def increase(self, node: Node, counter: str, value: float) -> float:
        before = self.counters.get((node, counter), 0)
        self.counters[node, counter] = value
        return value - before

    def sample_processes(self, seen: Observations) -> None:
        for number, node in self.cluster.nodes.items():
            if not node.process or node.process.poll() is not None:
                seen.killed.add(number)
                continue
            with suppress(OSError):  # The next sample finds that the node has ended.
                stat = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
                seen.cpu_s += self.increase(node, "cpu", (int(stat[11]) + int(stat[12])) / sysconf("SC_CLK_TCK"))
                seen.rss_mib[number].append(int(stat[21]) * sysconf("SC_PAGE_SIZE") / 2**20)

    def sample_metadata(self, seen: Observations) -> None:
        """Also tells the neighbors which node leads each partition."""
        try:
            metadata = self.admin.list_topics(timeout=10)
        except KafkaException:
            seen.failed_samples["Metadata"] += 1
            return
        seen.unlisted |= self.cluster.nodes.keys() - metadata.brokers.keys()
        self.layout.led_partitions = [{} for _ in self.cluster.nodes]
        for name, topic in metadata.topics.items():
            for index, partition in topic.partitions.items():
                if len(partition.isrs) < len(partition.replicas):
                    seen.under_replicated.add((name, index))
                if partition.leader >= 0:
                    self.layout.led_partitions[partition.leader].setdefault(name, []).append(index)
        self.layout.save(self.layout_path)

    def sample_metrics(self, seen: Observations) -> None:
        for node in self.cluster.nodes.values():
            if isinstance(node, KafkaNode):
                continue
            seen.logged_fencings += int(self.increase(node, "fencings", node.output().count("fencing broker")))
            try:
                page = node.get("/metrics")
            except OSError, HTTPException, AssertionError:
                seen.failed_samples["/metrics"] += 1
                continue
            for name, labels, value in SERIES.findall(page):
                label = " ".join(re.findall(r'"(.*?)"', labels))
                if name == SHRINKS:
                    seen.counted_shrinks += int(self.increase(node, name, float(value)))
                elif name == SHORTAGES:
                    seen.shortages[label] += int(self.increase(node, label, float(value)))
                else:
                    seen.peaks[name][label] = max(seen.peaks[name].get(label, 0), float(value))

    def sample_all(self, seen: Observations) -> None:
        self.sample_processes(seen)
        self.sample_metadata(seen)
        self.sample_metrics(seen)

    def is_healthy(self) -> bool:
        seen = Observations()
        self.sample_all(seen)
        return not seen.failed_samples and not any(seen.incidents().values())
