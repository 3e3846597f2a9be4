"""Runs each project's tests, and compares their failures with expected_failures.toml."""

import os
import socket
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from launcher import Node, Process
from sqs.testbed import ANY_KEY
from sqs.upstream.install import PACKAGES, source
from sqs.upstream.moto_plugin import ACCOUNT_ID

# Some of moto's tests expect it in queue URLs. Every port is free in the network namespace.
PORT = 5000

pytestmark = [pytest.mark.timeout(1800), pytest.mark.usefixtures("node")]


@pytest.fixture
def node(folder: Path) -> Iterator[Node]:
    interfaces = [name for _, name in socket.if_nameindex()]
    assert interfaces == ["lo"], "these tests must not reach AWS; run `integration/run sqs-upstream`"
    with Node(folder / "node", {"sqs.listener": f"127.0.0.1:{PORT}", "sqs.account.id": ACCOUNT_ID}) as running:
        yield running


def run(project: str, arguments: list[str], variables: dict[str, str], folder: Path) -> None:
    report, log = folder / "report.xml", folder / "pytest.log"
    path = {"PYTHONPATH": f"{os.environ['PYTHONPATH']}:{PACKAGES}"}
    options = ["--quiet", "--tb=short", "--disable-warnings", "-p", "no:cacheprovider", f"--junit-xml={report}"]
    command = [sys.executable, "-m", "pytest", *options, *arguments]
    env = os.environ | ANY_KEY.variables() | path | variables
    with Process(command, log, env, source(project)) as tests:
        status = tests.wait()
    print(log.read_text())
    assert status in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)

    cases = ElementTree.parse(report).iter("testcase")
    failed = {case.attrib["name"] for case in cases if {"failure", "error"} & {child.tag for child in case}}
    groups = tomllib.loads(Path(__file__).with_name("expected_failures.toml").read_text())[project]
    expected = {test for group in groups for test in group["tests"]}
    assert failed == expected, f"not listed: {sorted(failed - expected)}; did not fail: {sorted(expected - failed)}"


def test_moto(folder: Path) -> None:
    # The folder's other files test moto's server object, IAM, STS, CloudFormation, Lambda and an SDK for Python 3.12.
    files = ["tests/test_sqs/test_sqs.py", "tests/test_sqs/test_sqs_message_attributes.py"]
    variables = {
        "TEST_SERVER_MODE": "true",
        "TEST_SERVER_MODE_ENDPOINT": f"http://localhost:{PORT}",
        "MOTO_CALL_RESET_API": "false",
    }
    run("moto", ["--noconftest", "-p", "sqs.upstream.moto_plugin", *files], variables, folder)


def test_kombu(folder: Path) -> None:
    run("kombu", ["t/integration/test_sqs.py"], {"SQS_HOST": "localhost", "SQS_PORT": str(PORT)}, folder)
