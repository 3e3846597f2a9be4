"""Reads expected_failures.toml, and compares the runs with it."""

import re
import tomllib
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from upstream.runner import Run

# The tests of these categories look into the broker's JVM, or put code there.
INTERNAL = ("internals", "plugin")
CATEGORIES = (*INTERNAL, "difference", "wording", "timing", "fault")


@dataclass(frozen=True)
class Entry:
    name: str
    category: str
    is_run: bool
    # The pattern of the one failure that a test may have by chance.
    error: str | None

    def covers(self, name: str) -> bool:
        """An entry names a class, a test or one run."""
        return name == self.name or name.startswith((f"{self.name}.", f"{self.name}["))


class Expected:
    def __init__(self) -> None:
        groups = tomllib.loads(Path(__file__).with_name("expected_failures.toml").read_text())
        assert set(groups) <= set(CATEGORIES), f"the categories are {CATEGORIES}"
        assert all(group["reason"] for category in groups.values() for group in category)
        self.entries = [
            Entry(name, category, group.get("run", True), group.get("error"))
            for category in groups
            for group in groups[category]
            for name in group["tests"]
        ]

    def entry(self, name: str) -> Entry | None:
        return next((entry for entry in self.entries if entry.covers(name)), None)

    def is_run(self, test: str) -> bool:
        entry = self.entry(test)
        return entry is None or entry.is_run

    def unknown(self, tests: list[str]) -> list[str]:
        """Returns the entries that name none of these tests."""
        return [
            entry.name
            for entry in self.entries
            if entry.name.partition("[")[0] not in tests and not any(map(entry.covers, tests))
        ]

    def is_surprise(self, run: Run) -> bool:
        if entry := self.entry(run.name):
            if entry.error:
                return run.outcome != "passed" and not re.search(entry.error, run.error)
            # JUnit starts all runs of a test, also one that the list leaves out.
            return entry.is_run and run.outcome != "failed"
        return run.outcome not in ("passed", "skipped")

    def summary(self, tests: list[str], runs: list[Run]) -> str:
        """Counts tests, not runs. A test passes only if none of its runs fails."""
        results = {test: entry.category if (entry := self.entry(test)) else "skipped" for test in tests}
        results |= {run.test: "passed" for run in runs if run.outcome == "passed"}
        for run in runs:
            if self.entry(run.name) or run.outcome not in ("passed", "skipped"):
                results[run.test] = entry.category if (entry := self.entry(run.name)) else "not listed"
        counts = Counter(results.values())
        external = len(tests) - sum(counts[name] for name in (*INTERNAL, "skipped"))
        return (
            f"{len(tests)} tests in {len(runs)} runs: {', '.join(f'{n} {name}' for name, n in counts.most_common())}\n"
            f"{counts['passed']} of the {external} tests that need no internals or plugin passed"
        )
