"""Fails if a suite, a fault or a kind of simulation has no row, or if the manual's copy of the table is out of date.

REWRITE=1 updates the manual.
"""

import os
import re
import sys

from checks.table import ROOT, TIERS, Table

PAGE = ROOT / "docs/internals/testing.md"
GENERATED = re.compile(r"(?<=<!-- .ci/run table writes from here -->\n).*?(?=<!-- to here -->)", re.DOTALL)
# These commands of integration/run and helm/tests/check are no tests.
TOOLS = {"lint", "python", "isolated", "fixture", "with-s3", "shell"}


def find(pattern: str, file: str) -> list[str]:
    found = re.findall(pattern, (ROOT / file).read_text(), re.MULTILINE)
    if not found:
        sys.exit(f"The check is broken: {file} has no match of {pattern}")
    return found


def suites(script: str) -> set[str]:
    """Returns the labels of the script's `case`."""
    return {name for label in find(r"^ *(\w[\w| -]*)\)(?: |$)", script) for name in label.split(" | ")} - TOOLS


def required_commands() -> list[str]:
    rows = find(r"\brow\(\s*(\d+),", "integration/rust/nodes/src/faults/rows.rs")
    kinds = find(r'=> Some\("--([\w-]+)"\)', "integration/sim/src/main.rs")
    return [
        *(f"{script} {suite}" for script in ("integration/run", "helm/tests/check") for suite in suites(script)),
        *(f"goatq_faults run --rows {row}" for row in rows),
        # Without names, this runs every lasting fault.
        "goatq_faults lasting --jobs",
        *(f"simulate {kind}" for kind in ["plain", *kinds]),
    ]


def problems(table: Table) -> list[str]:
    commands = "".join(f"{step.command} \n" for step in table.steps.values())
    missing = [command for command in required_commands() if f"{command} " not in commands]
    folders = {file.relative_to(ROOT).parts[2] for file in ROOT.glob("integration/suites/*/*.py")}
    unknown = folders - suites("integration/run") - set(find(r'run_tests "?(\w+)', "integration/run"))
    return [
        *(f"no row of .ci/checks.toml runs `{command}`" for command in sorted(missing)),
        *(f"integration/run has no command for integration/suites/{folder}" for folder in sorted(unknown)),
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
