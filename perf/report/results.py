"""The results file: every run of every row."""

import json
from pathlib import Path
from statistics import median
from typing import TypedDict

# One run's values by measure, such as "MB/s".
Sample = dict[str, float]
IDLE = "idle CPU %"
# With less idle CPU time, a latency mostly shows how long threads wait for a core.
MIN_IDLE_PERCENT = 25


class Cell(TypedDict):
    """The runs of one row against one server."""

    version: str
    samples: list[Sample]
    failures: list[str]


class RowResult(TypedDict):
    setup: str
    cells: dict[str, Cell]


# By the row's title.
Results = dict[str, RowResult]


def load(path: Path) -> Results:
    results: Results = json.loads(path.read_text()) if path.exists() else {}
    return results


def save(path: Path, results: Results) -> None:
    """Writes one row per line, and replaces the file in one step."""
    rows = (json.dumps({title: row}, ensure_ascii=False)[1:-1] for title, row in results.items())
    partial = path.with_suffix(".partial")
    partial.write_text("{\n" + ",\n".join(rows) + "\n}\n")
    partial.replace(path)


def values(cell: Cell, measure: str) -> list[float]:
    return [sample[measure] for sample in cell["samples"] if measure in sample]


def is_starved(cell: Cell, measure: str) -> bool:
    """Whether the measure is a latency from a machine that was short of CPU time."""
    idle = values(cell, IDLE)
    return measure.startswith(("p50 ", "p99")) and bool(idle) and median(idle) < MIN_IDLE_PERCENT
