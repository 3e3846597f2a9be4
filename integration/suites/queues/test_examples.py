"""Runs the programs in docs/examples/queues."""

import subprocess
import sys
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

import pytest

import jvm
from expect import equal
from launcher import ROOT, TIMEOUT_S, Cluster
from queues.testbed import SETTINGS

EXAMPLES = ROOT / "docs/examples/queues"
EXPECTED = ["urgent: done", "flaky: will retry", "invalid: rejected", "flaky: done", "reminder: done"]


@pytest.fixture(scope="module")
def cluster(module_folder: Path) -> Iterator[Cluster]:
    with Cluster(module_folder, SETTINGS) as running:
        yield running


def build(language: str, folder: Path) -> list[str]:
    """Returns the command that runs an example."""
    if language == "java":
        class_path = jvm.compile_java(folder, [jvm.kafka_jars()], EXAMPLES / "Jobs.java")
        return ["java", "-Xmx512M", *jvm.SMALL, jvm.LOGGING, "-cp", class_path, "Jobs"]
    if language == "go":
        subprocess.run(["go", "-C", EXAMPLES, "build", "-buildvcs=false", "-o", folder / "jobs", "."], check=True)
        return [str(folder / "jobs")]
    package, version = (EXAMPLES / "requirements.txt").read_text().strip().split("==")
    assert metadata.version(package) == version, "the example names an untested client"
    return [sys.executable, str(EXAMPLES / "jobs.py")]


@pytest.mark.parametrize("language", ["java", "python", "go"])
def test_example(cluster: Cluster, folder: Path, language: str) -> None:
    command = build(language, folder)
    cluster.goatq("queue", "create", language, "--backoff=1s")
    lines = subprocess.check_output([*command, cluster.bootstrap, language], text=True, timeout=TIMEOUT_S).splitlines()
    equal((lines[:1], sorted(lines)), (EXPECTED[:1], sorted(EXPECTED)))
    equal(cluster.goatq("topic", "consume", f"dlq.{language}", "-e")["value"], "invalid")
    equal(cluster.goatq("queue", "describe", language)["depth"], 0)
