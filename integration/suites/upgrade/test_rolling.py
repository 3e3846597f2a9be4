"""Upgrades three nodes under load, rolls back, upgrades again and raises the format level."""

import re
import subprocess
from collections import Counter
from concurrent.futures import wait
from pathlib import Path

import pytest
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)

import launcher
from expect import until
from launcher import TIMEOUT_S, Node, check, environment, goatq_binary, reserve_address
from upgrade.load import PARTITIONS, SINK, SOURCE, Load

# Metadata entries between two snapshots.
SNAPSHOT_INTERVAL = 5_000
# A stopping controller chooses its successor, so a move to the other release can take several restarts.
MAX_HANDOVERS = 10


def snapshots(node: Node) -> set[Path]:
    return set(node.data.glob("__cluster_metadata-0/*.checkpoint"))


def gauge(node: Node, name: str) -> int:
    return int(re.findall(rf"^{name} (-?\d+)", node.get("/metrics"), re.MULTILINE)[0])


class Cluster:
    """Three combined nodes, and a controller-only node that joins without a vote before the level is raised."""

    def __init__(self, folder: Path, old: str, new: str) -> None:
        self.old, self.new = old, new
        self.retention_ms = 10**9
        shared = {
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 3,
            "transaction.state.log.num.partitions": 3,
        }
        voters = launcher.Cluster(folder, shared)
        self.nodes = list(voters.nodes.values())
        self.brokers = [node.address for node in self.nodes]
        observer = {
            "node.id": 4,
            "cluster.id": self.nodes[0].settings["cluster.id"],
            "process.roles": "controller",
            "listeners": f"CONTROLLER://{reserve_address()}",
            "controller.quorum.bootstrap.servers": ",".join(voters.controllers.values()),
            "controller.quorum.auto.join.enable": "false",
        }
        self.observer = Node(folder / "node-4", shared | observer)
        self.admin = AdminClient({"bootstrap.servers": ",".join(self.brokers), "log_level": 0})

    def start(self) -> None:
        for node in self.nodes:
            node.start(self.old)
        for node in self.nodes:
            node.wait_ready()
        for result in self.admin.create_topics(
            [NewTopic(t, PARTITIONS, 3) for t in (SOURCE, SINK, "deleted")]
        ).values():
            result.result()
        # Most entries up to the first snapshot are written now, which is faster than under load.
        for _ in range(SNAPSHOT_INTERVAL - 200):
            self.append_metadata_entry()

    def append_metadata_entry(self) -> None:
        """Makes one change and waits for it, because the controller batches concurrent changes into one entry."""
        self.retention_ms += 1
        value = ConfigEntry("retention.ms", str(self.retention_ms), incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(ResourceType.TOPIC, SINK, incremental_configs=[value])
        # A change that fails during an election is simply followed by the next one.
        wait(self.admin.incremental_alter_configs([resource]).values())

    def is_in_sync(self) -> bool:
        topics = self.admin.list_topics(timeout=10).topics.values()
        return all(len(partition.isrs) == 3 for topic in topics for partition in topic.partitions.values())

    def replace(self, index: int, binary: str, load: Load) -> None:
        """Restarts a node with `binary`. The second node is killed, so that each release recovers the other's logs."""
        node = self.nodes[index]
        if index == 1:
            node.kill()
        else:
            node.stop()
        load.wait_for_progress()
        node.start(binary)
        node.wait_ready()
        until("all replicas are in sync", self.is_in_sync)
        load.wait_for_progress()
        print(f"  node {index + 1} runs {binary}: {len(load.acknowledged)} records, {load.commits} commits", flush=True)

    def controller(self) -> Node:
        """Returns the active controller, once all nodes agree on it."""
        leaders: list[int] = []

        def agree() -> bool:
            leaders[:] = {gauge(node, "kafka_server_raftmetrics_current_leader") for node in self.nodes}
            return len(leaders) == 1 and leaders[0] > 0

        until("the nodes agree on the active controller", agree)
        return self.nodes[leaders[0] - 1]

    def failovers(self) -> int:
        """Counts the elections that replaced a controller which had not handed over."""
        return sum(node.output().count("starting an election") for node in self.nodes)

    def move_controller(self, source: str, target: str, load: Load) -> None:
        """Restarts the active controller until one that runs `source` has handed over to one that runs `target`."""
        for _ in range(MAX_HANDOVERS):
            former = self.controller()
            failovers = self.failovers()
            epoch = gauge(former, "kafka_server_raftmetrics_current_epoch")
            former.stop()
            former.start()
            former.wait_ready()
            until("all replicas are in sync", self.is_in_sync)
            load.wait_for_progress()
            successor = self.controller()
            elections = gauge(successor, "kafka_server_raftmetrics_current_epoch") - epoch
            print(f"  the controller moved from {former.binary} to {successor.binary}", flush=True)
            is_handover = elections == 1 and self.failovers() == failovers
            if is_handover and (former.binary, successor.binary) == (source, target):
                return
        raise AssertionError(f"no controller that runs {source} handed over to one that runs {target}")

    def raise_level(self, succeeds: bool, expected: str) -> None:
        command = [self.new, "cluster", "upgrade", "--bootstrap-server", self.brokers[0]]
        if not succeeds:
            # Without a level, the command takes the newest one of the broker that it asks, which may be an old one.
            command.append(f"--level={gauge(self.nodes[0], 'goatq_format_level') + 1}")
        result = subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
        output = (result.stdout + result.stderr).strip()
        print(f"  {output}", flush=True)
        check((result.returncode == 0) == succeeds and expected in output, f"expected {expected!r}")

    def write_snapshots(self) -> None:
        """Deletes a topic and a user, which the new release remembers, and has every node write a snapshot."""
        self.admin.delete_topics(["deleted"])["deleted"].result()
        mechanism = ScramMechanism.SCRAM_SHA_256
        created = UserScramCredentialUpsertion("ada", ScramCredentialInfo(mechanism, 4096), b"test")
        for change in created, UserScramCredentialDeletion("ada", mechanism):
            self.admin.alter_user_scram_credentials([change])["ada"].result()
        earlier = [snapshots(node) for node in self.nodes]
        for _ in range(2 * SNAPSHOT_INTERVAL):
            if all(snapshots(node) - known for node, known in zip(self.nodes, earlier)):
                return
            self.append_metadata_entry()
        raise AssertionError("the nodes wrote no snapshot")


def upgrade_and_roll_back(cluster: Cluster, load: Load) -> None:
    print("upgrading", flush=True)
    unknown = cluster.nodes[0].data / "restored-0"
    unknown.mkdir()
    (unknown / "partition.metadata").write_text("version: 0\ntopic_id: topic-topic-topic-topw")
    for index in range(3):
        cluster.raise_level(False, "support")
        cluster.replace(index, cluster.new, load)
        if index == 1:
            # Among equal logs, a controller chooses the highest id: node 3, which is still old, or else node 2.
            cluster.move_controller(cluster.old, cluster.new, load)
            cluster.move_controller(cluster.new, cluster.old, load)
    cluster.write_snapshots()
    print("rolling back", flush=True)
    for index in range(3):
        cluster.replace(index, cluster.old, load)
        check("snapshot cannot be read" not in cluster.nodes[index].log.read_text(), "a snapshot was not readable")
    quarantined = [path.name.split(".")[0] for node in cluster.nodes for path in node.data.glob("*-stray")]
    check(quarantined == [unknown.name], f"unexpected quarantined logs: {quarantined}")


def upgrade_and_raise(cluster: Cluster, load: Load) -> None:
    print("upgrading again", flush=True)
    for index in range(3):
        cluster.replace(index, cluster.new, load)
    level, newest = (gauge(cluster.nodes[0], f"goatq_format_level{suffix}") for suffix in ("", "_supported"))
    if level == newest:
        cluster.raise_level(True, "nothing to do")
        return
    print("raising the format level", flush=True)
    observer = cluster.observer
    observer.start(cluster.old)
    until("node 4 has joined", lambda: any(file.stat().st_size for file in observer.data.glob("__cluster*/*.log")))
    cluster.raise_level(False, "Node 4")
    observer.stop()
    cluster.raise_level(False, "Node 4")
    observer.start(cluster.new)
    observer.wait_ready()
    load.wait_for_progress()
    cluster.raise_level(True, f"from {level} to {newest}")
    everyone = [*cluster.nodes, observer]
    until("all nodes have the level", lambda: all(gauge(node, "goatq_format_level") == newest for node in everyone))
    for node in observer, cluster.nodes[2]:
        node.stop()
        check(node.start(cluster.old).wait(TIMEOUT_S) != 0, f"the old release ran at level {newest}")
        cause = f"written by a newer release|a release that supports level {newest}"
        check(re.search(cause, node.log.read_text()), "the old release named no cause")
        node.start(cluster.new)
        node.wait_ready()
    until("all replicas are in sync", cluster.is_in_sync)
    load.wait_for_progress()


@pytest.mark.timeout(3600)
def test_rolling_upgrade(folder: Path) -> None:
    cluster, load = Cluster(folder, goatq_binary("GOATQ_OLD"), goatq_binary()), None
    try:
        cluster.start()
        load = Load(",".join(cluster.brokers))
        load.wait_for_progress()
        upgrade_and_roll_back(cluster, load)
        upgrade_and_raise(cluster, load)
        load.verify()
    finally:
        if load:
            load.stop()
        for node in *cluster.nodes, cluster.observer:
            node.kill()
    print(f"passed: {len(load.acknowledged)} records, each copied once in {load.commits} transactions")
    print(f"errors that restarted the copier: {dict(Counter(load.failed_transactions))}")
