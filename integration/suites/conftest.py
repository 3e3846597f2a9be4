"""The options and the fixture that all suites share."""

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--megabytes", type=int, help="backup, migration, tiering: how much to write")
    parser.addoption("--outage-seconds", type=float, default=3, help="tiering: how long the store is down")
    parser.addoption("--only", default="", help="queues, kafka-upstream: a pattern of tests; clients, tls: of clients")
    parser.addoption("--system", choices=["goatq", "kafka"], default="goatq", help="busy, clients, month: the brokers")
    parser.addoption("--jvms", type=int, default=4, help="kafka-upstream: how many tests run at once")
    parser.addoption("--results", type=Path, help="kafka-upstream: a folder that keeps the results, to resume a run")
    parser.addoption("--registry", help="schemas: the URL of an empty Confluent registry to mirror")
    parser.addoption("--kafka", help="schemas: the bootstrap servers of the cluster that holds its topic")
    parser.addoption("--minutes", type=float, default=2, help="busy: the least time under load, for both limits")
    parser.addoption("--upgrade", action="store_true", help="busy: upgrade from GOATQ_OLD, with a rollback")
    durabilities = ["default", "fsync", "fsync-majority"]
    parser.addoption("--durability", choices=durabilities, default="default", help="busy: of all topics")
    parser.addoption("--seed", type=int, default=0, help="archives: chooses the moments of the kills")
    parser.addoption("--kill-at", help="archives: a pattern of the log line after which the first kill comes")
    parser.addoption("--days", type=int, default=30, help="month: how many days of use")


def workspace(request: pytest.FixtureRequest) -> Iterator[Path]:
    """Yields a new folder. After a failure, the logs stay and only the `data` folders are deleted."""
    folder, failures = Path(tempfile.mkdtemp(prefix="goatq-")), request.session.testsfailed
    print(f"the logs are in {folder}")
    yield folder
    for path in [folder] if request.session.testsfailed == failures else [*folder.glob("**/data")]:
        if path.exists():
            shutil.rmtree(path)


folder = pytest.fixture(workspace, name="folder")
module_folder = pytest.fixture(workspace, name="module_folder", scope="module")
session_folder = pytest.fixture(workspace, name="session_folder", scope="session")
