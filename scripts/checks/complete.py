"""Fails if a suite, a fault or a kind of simulation has no row, or if the manual's copy of the table is out of date.

REWRITE=1 updates the manual.
"""

import os
import re
import sys
from pathlib import Path

from checks.table import ROOT, TIERS, Table

SUITES = ROOT / "integration/suites"
PAGE = ROOT / "docs/internals/testing.md"
GENERATED = re.compile(r"(?<=<!-- .ci/run table writes from here -->\n).*?(?=<!-- to here -->)", re.DOTALL)
# These commands of integration/run are no tests.
TOOLS = {"lint", "python", "isolated", "fixture", "archive", "with-s3"}


def find(pattern: str, file: str) -> list[str]:
    found = re.findall(pattern, (ROOT / file).read_text(), re.MULTILINE)
    if not found:
        sys.exit(f"The check is broken: {file} has no match of {pattern}")
    return found


def suites() -> set[str]:
    """Returns the labels of the `case` in integration/run."""
    return {name for label in find(r"^(\w[\w| -]*)\)", "integration/run") for name in label.split(" | ")} - TOOLS


def required_commands() -> list[str]:
    rows = find(r"\brow\(\s*(\d+),", "integration/rust/nodes/src/faults/rows.rs")
    kinds = find(r'=> Some\("--([\w-]+)"\)', "integration/sim/src/bin/goatq-sim/mode.rs")
    return [
        *(f"integration/run {suite}" for suite in suites()),
        *(f"helm/tests/check {file.stem.removeprefix('test_')}" for file in ROOT.glob("helm/tests/test_*.py")),
        *(f"goatq_faults run --rows {row}" for row in rows),
        # Without names, this runs every lasting fault.
        "goatq_faults lasting --jobs",
        *(f"simulate {kind}" for kind in ["plain", *kinds]),
    ]


def is_run(file: Path, commands: str) -> bool:
    """Whether integration/run or a row names this file of tests, or pytest finds it in a suite's folder."""
    script = (ROOT / "integration/run").read_text()
    folder = file.parts[0]
    if str(file) in script or f"{folder} -o python_files={file.name}" in commands:
        return True
    runs_whole_folder = folder in suites() and f"{folder}/test_" not in script
    return runs_whole_folder and file.name.startswith("test_")


def problems(table: Table) -> list[str]:
    commands = "".join(f"{step.command} \n" for step in table.steps.values())
    missing = [command for command in required_commands() if f"{command} " not in commands]
    files = [file.relative_to(SUITES) for file in SUITES.glob("**/*.py") if "def test_" in file.read_text()]
    return [
        *(f"no row of .ci/checks.toml runs `{command}`" for command in sorted(missing)),
        *(f"no suite of integration/run has {file}" for file in sorted(files) if not is_run(file, commands)),
    ]


def markdown(table: Table) -> str:
    lines = [""]
    for tier in TIERS:
        lines += [f"| Step of `{tier}` | What it checks or does |", "|---|---|"]
        for row in table.rows.values():
            if row.tier == tier:
                lines.append(f"| `{row.name}`{' (nightly)' if row.nightly else ''} | {row.about} |")
        lines.append("")
    return "\n".join([*lines, ""])


def main() -> None:
    table = Table()
    found = problems(table)
    if os.environ.get("REWRITE"):
        PAGE.write_text(GENERATED.sub(lambda _: markdown(table), PAGE.read_text()))
    if GENERATED.findall(PAGE.read_text()) != [markdown(table)]:
        found.append(f"{PAGE.relative_to(ROOT)} is out of date; run: REWRITE=1 .ci/run table")
    if found:
        sys.exit("\n".join(found))


if __name__ == "__main__":
    main()
