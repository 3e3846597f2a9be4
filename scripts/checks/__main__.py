"""Runs the checks of .ci/checks.toml. A failed step stops only the steps that need it.

A step that is left out still runs if another needs it.
The exit status is 0 only if every selected step has passed. GOATQ names a binary to test instead of this tree's builds.
"""

import argparse
import os
import signal
import sys
import time
from pathlib import Path

from checks.results import PASSED, Result, Results, source_digest
from checks.runner import Runner
from checks.table import TIERS, Check, Table


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="ci (the default), full, release, nightly, or a step")
    parser.add_argument("--resume", action="store_true", help="leave out what has passed on the same source and sizes")
    parser.add_argument("--from", dest="first", metavar="STEP", help="leave out the steps before this one")
    parser.add_argument("--skip", action="append", default=[], metavar="NAME", help="leave out a step or a tier")
    parser.add_argument("--list", action="store_true", help="print the steps and their commands, and run none")
    # For scripts/release, where `busy` means `release_busy`, and no name means the tier.
    parser.add_argument("--release-names", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_intermixed_args()


def selected_names(table: Table, options: argparse.Namespace) -> list[str]:
    if not options.release_names:
        return options.names or (["ci", "fuzz"] if os.environ.get("FUZZ_SECONDS") else ["ci"])
    return [f"release_{name}" if f"release_{name}" in table.rows else name for name in options.names] or ["release"]


def left_out(table: Table, steps: list[Check], options: argparse.Namespace) -> set[str]:
    skipped = {step.name for name in options.skip for step in table.named(name)}
    if options.first:
        names = [step.name for step in steps]
        first = table.named(options.first)[0].name
        if first not in names:
            raise ValueError(f"this run has no step '{first}'; name the tier {table.steps[first].tier} too")
        skipped.update(names[: names.index(first)])
    if all(step.name in skipped for step in steps):
        raise ValueError("every step is left out")
    return skipped


def main() -> int:
    options = parse_arguments()
    try:
        table = Table(is_node_given=bool(os.environ.get("GOATQ")))
        names = selected_names(table, options)
        steps = table.select(names)
        skipped = left_out(table, steps, options)
    except ValueError as error:
        sys.exit(f".ci/run: {error}")
    target = Path(os.environ.get("CARGO_TARGET_DIR") or "target").resolve()
    results = Results(target / "checks", source_digest())
    outcomes = {step.name: Result("left out") for step in steps if step.name in skipped}
    if options.resume:
        outcomes |= {step.name: result for step in steps if (result := results.earlier_pass(step))}
    plan = table.with_prerequisites([step for step in steps if step.name not in outcomes])
    if options.list:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        for step in plan:
            print(f"{step.name:<22} {step.tier:<8}", "; ".join(step.command.splitlines()))
        return 0

    runner = Runner(table, results, target)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # As under nohup.
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, lambda *_: runner.stop())
    started = time.monotonic()
    finished = runner.run(plan, side_by_side=names[0] in TIERS)
    outcomes |= finished
    summary = [(step, outcomes[step.name]) for step in table.with_prerequisites(steps) if step.name in outcomes]
    results.print_summary(summary, time.monotonic() - started)
    return 0 if all(result.outcome == PASSED for result in finished.values()) else 1


sys.exit(main())
