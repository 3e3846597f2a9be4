"""A cluster of an archive, and its manifest: what the generator wrote, and so what the test expects."""

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from kafka.protocol.admin import CreateTopicsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest

from archives.client import Client
from launcher import TIMEOUT_S, Cluster, Node, environment, until

TOPIC, BROKER, CLIENT_METRICS, GROUP = 2, 4, 16, 32
# Stands for the archive's folder in a node's settings.
FOLDER = "{folder}"
CENTURY_MS = 100 * 365 * 86_400_000

Record = list[Any]
"""The offset, timestamp, key, value and headers, as JSON has them."""


@dataclass
class Partition:
    replicas: list[int]
    start: int = 0
    end: int = 0
    # What a read_committed consumer gets, and what only other consumers get too.
    records: list[Record] = field(default_factory=list)
    uncommitted: list[Record] = field(default_factory=list)


@dataclass
class Manifest:
    # The files of the nodes, by their ids.
    settings: dict[str, dict[str, str]]
    topics: dict[str, list[Partition]] = field(default_factory=dict)
    # Topics that goatQ or a stock client fills. Their own kind of state checks them.
    other_topics: list[str] = field(default_factory=list)
    # By "TYPE/NAME".
    configs: dict[str, dict[str, str]] = field(default_factory=dict)
    # By group, and then by "TOPIC/PARTITION": the offset and its metadata.
    offsets: dict[str, dict[str, list[Any]]] = field(default_factory=dict)
    # What else each kind of state needs, such as ids and secrets.
    facts: dict[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        for name, partitions in self.topics.items():
            self.topics[name] = [Partition(**it) if isinstance(it, dict) else it for it in partitions]


class Site:
    """A cluster in the folders NAME-ID. `release` is N for the release 0.N that wrote its data."""

    def __init__(self, folder: Path, name: str, release: int, manifest: Manifest, binary: str) -> None:
        self.folder, self.release, self.manifest, self.binary = folder, release, manifest, binary
        self.facts = manifest.facts
        self.cluster = Cluster(folder, {}, ids=map(int, manifest.settings), name=name, binary=binary)
        self.nodes = self.cluster.nodes
        self.apply_settings()

    def apply_settings(self) -> None:
        for number, node in self.nodes.items():
            settings = self.manifest.settings[str(number)]
            node.settings = {key: value.replace(FOLDER, str(self.folder)) for key, value in settings.items()}

    @cached_property
    def client(self) -> Client:
        return Client(self.cluster.bootstrap)

    @contextmanager
    def closing(self) -> Iterator[None]:
        try:
            yield
        finally:
            if "client" in vars(self):
                self.client.admin.close()
            self.cluster.kill()

    def start(self) -> None:
        """Starts the nodes that do not run, without waiting for them. One that has exited by itself fails."""
        for node in self.nodes.values():
            if node.process is None or node.process.returncode == -signal.SIGKILL:
                node.start()

    def kill(self, nodes: list[Node]) -> None:
        """Kills the nodes at the same moment."""
        for node in nodes:
            node.check_running()
            assert node.process
            node.process.kill()
        for node in nodes:
            node.kill()

    @property
    def first(self) -> Node:
        return self.nodes[1]

    @property
    def sasl_address(self) -> str:
        return str(self.first.settings["listeners"]).split(",")[1].split("://")[1]

    def goatq(self, line: str) -> Any:
        """Runs a command whose arguments have no spaces, and returns its JSON output."""
        return self.cluster.goatq(*line.split())

    def attempt(
        self, line: str, login: dict[str, str] | None = None, wait_s: int = TIMEOUT_S
    ) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail, or that logs in with these client properties."""
        options = ["-b", self.sasl_address if login else self.cluster.bootstrap, f"--wait={wait_s}", "--json", "--yes"]
        options += [f"-X{key}={value}" for key, value in (login or {}).items()]
        command = [self.binary, *line.split(), *options]
        return subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)

    def goatq_as(self, login: dict[str, str], line: str) -> Any:
        done = self.attempt(line, login)
        assert done.returncode == 0, f"goatq {line} failed: {done.stderr}"
        return json.loads(done.stdout)

    def log_dirs(self, node: int) -> list[Path]:
        return [Path(path) for path in str(self.nodes[node].settings["log.dirs"]).split(",")]

    def files(self, node: int, pattern: str) -> list[Path]:
        return sorted(path for folder in self.log_dirs(node) for path in folder.glob(pattern))

    def wait_in_sync(self) -> None:
        def is_in_sync() -> bool:
            partitions = [partition for topic in self.client.topics().values() for partition in topic]
            return all(set(it["isr_nodes"]) == set(it["replica_nodes"]) for it in partitions)

        until("all replicas are in sync", is_in_sync)

    def create_topic(
        self, name: str, configs: dict[str, str] | None = None, partitions: int = 1, nodes: list[int] | None = None
    ) -> None:
        """Creates a topic on these nodes, or on all. Successive partitions have different leaders."""
        ids = nodes or list(self.nodes)
        first = len(self.manifest.topics)
        replicas = [(ids + ids)[(first + index) % len(ids) :][: len(ids)] for index in range(partitions)]
        topic = {
            "name": name,
            "num_partitions": -1,
            "replication_factor": -1,
            "assignments": [{"partition_index": index, "broker_ids": it} for index, it in enumerate(replicas)],
            "configs": [{"name": key, "value": value} for key, value in (configs or {}).items()],
        }
        self.client.call(CreateTopicsRequest, 5, topics=[topic], timeout_ms=60_000)
        self.manifest.topics[name] = [Partition(it) for it in replicas]
        self.manifest.configs[f"{TOPIC}/{name}"] = dict(configs or {})

    def delete_topic(self, name: str) -> None:
        self.client.call(DeleteTopicsRequest, 5, topic_names=[name], timeout_ms=60_000)
        del self.manifest.topics[name], self.manifest.configs[f"{TOPIC}/{name}"]

    def configure(self, kind: int, name: str, changes: dict[str, str] | dict[str, None]) -> None:
        """Sets dynamic configs, or deletes those whose value is None."""
        entries = [{"name": key, "config_operation": int(it is None), "value": it} for key, it in changes.items()]
        resource = {"resource_type": kind, "resource_name": name, "configs": entries}
        node = int(name) if kind == BROKER and name else None
        self.client.call(IncrementalAlterConfigsRequest, 1, node, resources=[resource])
        configs = self.manifest.configs.get(f"{kind}/{name}", {}) | changes
        self.manifest.configs[f"{kind}/{name}"] = {key: it for key, it in configs.items() if it is not None}


@dataclass
class Archive:
    """Three nodes and, from release 0.2, a single node that is the source of their mirrors."""

    main: Site
    source: Site | None

    @property
    def sites(self) -> list[Site]:
        return [self.main, self.source] if self.source else [self.main]
