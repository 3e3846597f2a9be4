"""The cluster that most tests share. A test that kills a node starts it again."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from conftest import workspace
from launcher import REPLICATED, Cluster, Node
from sqs.testbed import sqs_cluster

shared_folder = pytest.fixture(workspace, name="shared_folder", scope="session")


@pytest.fixture(scope="session")
def shared_cluster(shared_folder: Path) -> Iterator[Cluster]:
    with sqs_cluster(shared_folder / "open", REPLICATED, 3) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster: Cluster) -> Iterator[Cluster]:
    """Three nodes that accept any credentials."""
    yield shared_cluster
    nodes = shared_cluster.nodes
    if ended := [number for number, node in nodes.items() if node.process and node.process.poll() is not None]:
        shared_cluster.start(*ended)
        pytest.fail(f"the nodes {ended} had ended")


@pytest.fixture
def node(cluster: Cluster) -> Node:
    return cluster.nodes[1]
