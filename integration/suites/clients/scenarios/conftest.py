"""One cluster for all scenarios."""

import os
import re
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from clients.scenarios.apps import LANGUAGES
from clients.scenarios.testbed import Testbed


@pytest.fixture(scope="package")
def testbed(session_folder: Path, pytestconfig: pytest.Config) -> Iterator[Testbed]:
    if os.environ.get("BOOTSTRAP"):
        pytest.skip("it needs brokers of its own")
    clients = [client for client in LANGUAGES if re.search(pytestconfig.getoption("only"), client)]
    assert clients, f"--only matches none of {list(LANGUAGES)}"
    with ExitStack() as running:
        yield Testbed(session_folder, pytestconfig.getoption("system") == "kafka", clients, running)
