"""Runs the programs in docs/examples/queues: examples.py GOATQ GO_BINARY."""

import subprocess
import sys
from pathlib import Path

from cluster import Cluster, report, workspace
from nodes import TIMEOUT_S
from testbed import SETTINGS, equal

EXAMPLES = Path(__file__).parents[2] / "docs/examples/queues"
EXPECTED = ["urgent: done", "flaky: will retry", "invalid: rejected", "flaky: done", "reminder: done"]


def main(goatq: str, go_binary: str) -> None:
    programs = {"java": ["java", "Jobs"], "python": [sys.executable, str(EXAMPLES / "jobs.py")], "go": [go_binary]}
    with workspace() as folder, Cluster(goatq, folder, SETTINGS) as cluster:
        for language, command in programs.items():
            cluster.goatq("queue", "create", language, "--backoff=1s")
            output = subprocess.check_output([*command, cluster.bootstrap, language], text=True, timeout=TIMEOUT_S)
            lines = output.splitlines()
            equal((lines[:1], sorted(lines)), (EXPECTED[:1], sorted(EXPECTED)))
            equal(cluster.goatq("topic", "consume", f"dlq.{language}", "-e")["value"], "invalid")
            equal(cluster.goatq("queue", "describe", language)["depth"], 0)
            report(f"the {language} example passed")


if __name__ == "__main__":
    main(*sys.argv[1:])
