"""Reads the table of checks, and turns names into a list of steps. The table's header describes its fields."""

import tomllib
from dataclasses import dataclass, field, replace
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TIERS = ("ci", "full", "release")
DEBUG_BUILD = "build"
OPTIMIZED_BUILD = "optimized"


@dataclass(frozen=True)
class Check:
    name: str
    tier: str
    command: str
    about: str
    runs: str = "serial"
    node: str = ""
    needs: list[str] = field(default_factory=list)
    binary: str = ""
    each: list[str | int] = field(default_factory=list)
    nightly: bool = False

    def __post_init__(self) -> None:
        if self.tier not in TIERS or self.runs not in ("alone", "serial", "paired", "idle"):
            raise ValueError(f"the row '{self.name}' has an unknown value of `tier` or `runs`")

    def steps(self) -> list[Check]:
        if not self.each:
            return [self]
        return [
            replace(self, name=f"{self.name}_{value}", command=self.command.replace("{}", str(value)), each=[])
            for value in self.each
        ]

    def prerequisites(self) -> list[str]:
        return [*self.needs, self.node] if self.node else self.needs


class Table:
    def __init__(self, is_node_given: bool = False) -> None:
        rows = tomllib.loads((ROOT / ".ci/checks.toml").read_text())
        self.rows = {name: Check(name, **row) for name, row in rows.items()}
        if is_node_given:
            self.rows = {name: replace(row, node="") for name, row in self.rows.items()}
        self.steps: dict[str, Check] = {}
        for row in self.rows.values():
            if unknown := set(row.prerequisites()) - self.steps.keys():
                raise ValueError(f"the row '{row.name}' needs {unknown}, which must come before it")
            self.steps |= {step.name: step for step in row.steps()}

    def named(self, name: str) -> list[Check]:
        """Returns the steps of a tier and the tiers below it, of the nightly run, or of a row; or else one step."""
        if name in TIERS:
            return [step for step in self.steps.values() if TIERS.index(step.tier) <= TIERS.index(name)]
        if name == "nightly":
            return [step for step in self.steps.values() if step.nightly]
        if row := self.rows.get(name) or self.steps.get(name):
            return row.steps()
        raise ValueError(f"unknown step '{name}'; name {', '.join(TIERS)}, nightly or one of: {' '.join(self.rows)}")

    def select(self, names: list[str]) -> list[Check]:
        """Returns the named steps, each with the node that it tests in this run."""
        steps = {step.name: step for name in names for step in self.named(name)}
        for name, step in steps.items():
            if step.node == DEBUG_BUILD and step.tier != "ci" and OPTIMIZED_BUILD in steps:
                steps[name] = replace(step, node=OPTIMIZED_BUILD)
        return [*steps.values()]

    def with_prerequisites(self, steps: list[Check]) -> list[Check]:
        plan: dict[str, Check] = {}
        for step in steps:
            for needed in [*self.with_prerequisites([self.steps[name] for name in step.prerequisites()]), step]:
                plan.setdefault(needed.name, needed)
        return [*plan.values()]
