"""Runs the programs in docs/examples/sqs as the manual does, with only the environment pointing at goatQ."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from launcher import ROOT, TIMEOUT_S, Cluster, Process, until
from sqs.testbed import REGION, Key, Queue, endpoint

EXAMPLES = ROOT / "docs/examples/sqs"


@pytest.fixture
def env(secured: Cluster, admin: Key) -> dict[str, str]:
    tested = (ROOT / "integration/pyproject.toml").read_text()
    for pin in (EXAMPLES / "requirements.txt").read_text().split():
        assert pin in tested.replace('"', " ").split(), "the examples name an untested client"
    goatq = {"AWS_ENDPOINT_URL_SQS": endpoint(secured.nodes[1]), "AWS_DEFAULT_REGION": REGION}
    return os.environ | goatq | admin.variables()


def run(script: str, env: dict[str, str]) -> list[str]:
    return subprocess.check_output(
        [sys.executable, EXAMPLES / script], env=env, text=True, timeout=TIMEOUT_S
    ).splitlines()


def test_boto3_script(secured: Cluster, admin: Key, env: dict[str, str]) -> None:
    assert sorted(run("orders.py", env)) == [f"shipped order {number}" for number in range(3)]
    Queue("orders", secured.nodes[1], admin).expect()


def test_celery_application(secured: Cluster, admin: Key, env: dict[str, str], folder: Path) -> None:
    env |= {"PYTHONPATH": f"{sys.prefix}/old-celery"}
    log = folder / "worker.log"
    with Process([sys.executable, "-m", "celery", "-A", "tasks", "worker", "--concurrency=1"], log, env, EXAMPLES):
        run("tasks.py", env)
        expected = ["sent the welcome mail", "sent the reminder mail"]
        until("the worker has run both tasks", lambda: all(line in log.read_text() for line in expected))
        Queue("celery", secured.nodes[1], admin).expect()
