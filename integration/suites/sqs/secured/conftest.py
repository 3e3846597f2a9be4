"""The cluster that these tests share. It ends with them, because idle nodes of a debug build use much CPU time."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from launcher import REPLICATED, Cluster
from sqs.secured.logins import ADMIN, SCRAM_ADMIN, create_key, secured_cluster
from sqs.testbed import Key


@pytest.fixture(scope="package")
def secured(shared_folder: Path) -> Iterator[Cluster]:
    """Three nodes that check signatures and ACLs."""
    with secured_cluster(shared_folder / "secured", REPLICATED | SCRAM_ADMIN, 3) as cluster:
        yield cluster


@pytest.fixture(scope="package")
def admin(secured: Cluster) -> Key:
    return create_key(secured, ADMIN)
