"""Keeps each step's result in its folder, and prints the summary."""

import hashlib
import json
import os
import re
import shutil
import subprocess
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from xml.etree import ElementTree

from checks.table import Check

PASSED = "passed"
FAILED = "FAILED"
NOT_RUN = "NOT RUN"
SLOWEST_TESTS = 20
# These change what a suite tests, although no command names them.
SUITE_VARIABLES = ("GOATQ", "KAFKA_VERSION", "PYTEST_ADDOPTS", "REAL_TIME")
# CI may keep only the end of the output, so the summary repeats this much of the failed steps' output.
REPEATED_CHARACTERS = 12_000


@dataclass(frozen=True)
class Result:
    outcome: str
    wall_seconds: float = 0
    cpu_seconds: float = 0
    remark: str = ""

    def line(self, name: str) -> str:
        remark = f" ({self.remark})" if self.remark else ""
        return f"{name:<22} {self.wall_seconds:6.0f} s {self.cpu_seconds:6.0f} s CPU  {self.outcome}{remark}"


def source_digest() -> str:
    """Hashes the files that git does not ignore, committed or not. Outside a git checkout, no two calls agree."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, capture_output=True, check=False)
    digest = hashlib.sha256(os.urandom(16) if listed.returncode else b"")
    for name in sorted(filter(os.path.isfile, listed.stdout.split(b"\0"))):
        digest.update(name + b"\0" + Path(os.fsdecode(name)).read_bytes())
    return digest.hexdigest()


class Results:
    def __init__(self, root: Path, source: str) -> None:
        self.root = root
        self.source = source

    def folder(self, step: Check) -> Path:
        return self.root / step.name

    def log(self, step: Check) -> Path:
        return self.folder(step) / "output.log"

    def inputs(self, step: Check) -> list[str]:
        """What a result holds for: the source, the node, and the variables in the step's command."""
        inputs = [self.source, step.node]
        for name in [*SUITE_VARIABLES, *re.findall(r"\$\{([A-Z0-9_]+)", step.command)]:
            value = os.environ.get(name, "")
            inputs.append(f"{name}={value} {os.path.getmtime(value)}" if os.path.isfile(value) else f"{name}={value}")
        return inputs

    def clear(self, step: Check) -> None:
        shutil.rmtree(self.folder(step), ignore_errors=True)
        self.folder(step).mkdir(parents=True, exist_ok=True)

    def save(self, step: Check, result: Result) -> None:
        (self.folder(step) / "result.json").write_text(json.dumps(asdict(result) | {"inputs": self.inputs(step)}))

    def earlier_pass(self, step: Check) -> Result | None:
        with suppress(FileNotFoundError, json.JSONDecodeError):
            saved = json.loads((self.folder(step) / "result.json").read_text())
            if saved["outcome"] == PASSED and saved["inputs"] == self.inputs(step):
                return Result(PASSED, saved["wall_seconds"], saved["cpu_seconds"], "in an earlier run")
        return None

    def test_times(self, step: Check) -> list[tuple[float, str]]:
        times = []
        for report in self.folder(step).glob("*.xml"):
            # A step that was killed may leave half a report.
            with suppress(ElementTree.ParseError):
                for test in ElementTree.parse(report).iter("testcase"):
                    name = f"{step.name}: {test.get('classname')} {test.get('name')}"
                    times.append((float(test.get("time", 0)), name))
        return times

    def print_summary(self, results: list[tuple[Check, Result]], seconds: float) -> None:
        started = [(step, result) for step, result in results if result.wall_seconds]
        if times := sorted((test for step, _ in started for test in self.test_times(step)), reverse=True):
            print("\n== slowest tests")
            for time, name in times[:SLOWEST_TESTS]:
                print(f"{time:6.0f} s  {name}")
        print(f"\n== summary ({seconds:.0f} s; each step's output is in {self.root})")
        for step, result in results:
            print(result.line(step.name))
        failed = [step for step, result in started if result.outcome != PASSED]
        for step in failed:
            print(f"\n== end of the output of {step.name}")
            print(self.log(step).read_text(errors="replace")[-(REPEATED_CHARACTERS // len(failed)) :])
