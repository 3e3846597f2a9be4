"""A month of ordinary use on three nodes of 1 GiB. README.md describes the applications."""

import subprocess
from pathlib import Path

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from clients.month.testbed import build_load, charged_bytes, running, used_bytes
from launcher import TIMEOUT_S, Cluster, Process, until


def run_load(cluster: Cluster, load: Path, *arguments: object) -> None:
    """Runs the program to its end, and prints the memory of the nodes, none of which may end meanwhile."""
    nodes = [node for node in cluster.nodes.values() if node.process and node.process.poll() is None]
    log, line = load.with_suffix(".log"), b""
    with Process([load, *arguments], log, {"BOOTSTRAP": cluster.bootstrap}, stdout=subprocess.PIPE) as process:
        assert process.stdout
        for line in process.stdout:
            print(line.decode(), end="", flush=True)
        status = process.wait()
    for node in nodes:
        charges = "".join(f", {name} {size >> 20}" for name, size in charged_bytes(node).items() if size >> 20)
        print(f"{node.folder.name} uses {used_bytes(node) >> 20} MiB{charges}", flush=True)
    assert status == 0, line.decode() + log.read_text()


def is_in_sync(cluster: Cluster) -> bool:
    topics = AdminClient({"bootstrap.servers": cluster.bootstrap}).list_topics(timeout=10).topics.values()
    return {len(part.replicas) - len(part.isrs) for topic in topics for part in topic.partitions.values()} == {0}


@pytest.mark.timeout(3600)
def test_a_month_of_ordinary_use(folder: Path, pytestconfig: pytest.Config) -> None:
    load, acknowledged = build_load(folder), folder / "acknowledged.json"
    settings = {"min.insync.replicas": 2, "group.initial.rebalance.delay.ms": 0}
    with running(folder, 3, settings, is_kafka=pytestconfig.getoption("system") == "kafka") as cluster:
        run_load(cluster, load, "live", pytestconfig.getoption("days"), acknowledged)
        # One node loads the month from its disk. Then two must hold all of it.
        cluster.nodes[1].kill()
        cluster.start(1)
        until("all replicas are in sync", lambda: is_in_sync(cluster), (KafkaException,), 5 * TIMEOUT_S)
        cluster.nodes[2].kill()
        run_load(cluster, load, "verify", acknowledged)
