"""The results file: every run of every row."""

import json
from pathlib import Path
from typing import TypedDict

# One run's values by measure, such as "MB/s".
Sample = dict[str, float]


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
