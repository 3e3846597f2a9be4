"""Runs Kafka's tests, and compares their failures with expected_failures.toml."""

import re
import socket
from pathlib import Path

import pytest

from upstream.expected import Expected
from upstream.runner import Runner

# The tests of the full tier. They are short, and wait for conditions instead of racing against timers.
QUICK = r"""
    \.(?:
        AuthorizerIntegrationTest\.test(?:AuthorizationWith|ProduceWith)\w*
        | AlterUserScramCredentialsRequestTest\.testAlter(?:EmptyUser|TooFewIterations|UnknownMechanism)
        | BootstrapControllersIntegrationTest\.testPut\w+
        | DescribeStreamsGroupTest\.testDescribeNonExistingStreamsGroup
        | DescribeUserScramCredentialsRequestTest\.test(?:DescribeSameUserTwice|UnknownUser)
        | MetadataRequestTest\.testReplicaDownResponse
        | OffsetCommitRequestTest\.\w+
    )$
"""


@pytest.mark.timeout(4 * 3600)
def test_kafka(folder: Path, pytestconfig: pytest.Config) -> None:
    interfaces = [name for _, name in socket.if_nameindex()]
    assert interfaces == ["lo"], "some of these tests name other hosts; run `integration/run kafka-upstream`"
    runner, expected = Runner(folder, pytestconfig.getoption("jvms")), Expected()
    tests = runner.tests()
    assert not expected.unknown(tests), "Kafka has no such tests"

    only = pytestconfig.getoption("only")
    tests = [test for test in tests if re.search(QUICK if only == "quick" else only, test, re.VERBOSE)]
    results = pytestconfig.getoption("results") or folder
    runs = runner.run([test for test in tests if expected.is_run(test)], results / "first")
    assert any(run.outcome != "skipped" for run in runs), f"no test ran for the pattern '{only}'"

    # Some of Kafka's tests fail now and then on Kafka too, so a test that is not listed may fail once.
    failed = [run for run in runs if run.outcome == "failed" and expected.is_surprise(run)]
    repeated = sorted({run.test for run in failed} - {run.test for run in runs if run.outcome == "panicked"})
    for run in failed:
        print(f"repeating {run.name}: {run.error:.300}")
    runs = [run for run in runs if run.test not in repeated] + runner.run(repeated, results / "second")

    print(expected.summary(tests, runs))
    surprises = [f"{run.name} {run.outcome}: {run.error:.500}" for run in runs if expected.is_surprise(run)]
    assert not surprises, "\n".join(["these runs contradict expected_failures.toml:", *surprises])
