"""Times each API, route and command on one node, at a usual size and at ten times that.

Prints a table with the worst growth first. Exits with 1 if an operation fails. See perf/README.md.
"""

import argparse
import os
import re
import resource
import secrets
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from typing import Any

from interfaces import results
from interfaces.bed import Bed
from interfaces.beds import BEDS
from interfaces.meter import Meter, median_cost
from interfaces.results import Result
from interfaces.rows import Row
from launcher import ROOT
from processes import install, resident_mib

STARTED = time.monotonic()
# A row that seems to grow too fast gets the medians of this many rounds.
ROUNDS_IN_DOUBT = 3


def say(text: str) -> None:
    print(f"[{time.monotonic() - STARTED:4.0f} s] {text}", file=sys.stderr, flush=True)


def label(kind: type[Bed], row: Row[Any]) -> str:
    return f"{kind.things}: {row.interface} {row.title}"


class Run:
    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        self.options = options
        self.folder = folder
        self.results: list[Result] = []
        self.failures: list[str] = []

    @contextmanager
    def noting_failure(self, what: str) -> Iterator[None]:
        """Lets the other rows go on."""
        try:
            yield
        except Exception as error:  # noqa: BLE001 - Each client has errors of its own.
            traceback.print_exc(limit=-3)
            self.failures.append(f"{what}: {error!r:.500}")

    def usual_size(self, kind: type[Bed]) -> int:
        spread = Random(f"{self.options.seed} {kind.things}").uniform(1, 1.1) if self.options.seed else 1
        return max(2, round(kind.usual_size * self.options.scale * spread))

    @contextmanager
    def meters(self, kind: type[Bed], binary: str | None) -> Iterator[tuple[Meter, Meter]]:
        """Runs both sizes at once, so that a row's two figures come from the same moment."""
        size = self.usual_size(kind)
        with ExitStack() as stack:
            beds = [kind(self.folder / str(count), binary, count, self.options.seed) for count in (size, 10 * size)]
            for bed in beds:
                stack.enter_context(bed.running())
            with ThreadPoolExecutor() as pool:
                usual, tenfold = pool.map(lambda bed: Meter(bed, self.options.seconds), beds)
            for meter in (usual, tenfold):
                assert meter.bed.node.process
                memory = f"{resident_mib(meter.bed.node.process.pid):,.0f} MiB"
                say(f"{'goatQ' if binary else 'Kafka'} with {meter.bed.size:,} {kind.things} takes {memory}")
            yield usual, tenfold

    def time_goatq(self, kind: type[Bed], rows: list[Row[Any]]) -> list[Result]:
        found = []
        with self.meters(kind, self.options.binary) as (usual, tenfold):
            for row in rows:
                with self.noting_failure(label(kind, row)):
                    result = time_row(row, usual, tenfold)
                    say(
                        f"  {row.interface} {row.title}: {results.pair(result.usual.node_cpu, result.tenfold.node_cpu)}"
                    )
                    found.append(result)
        return found

    def time_kafka(self, kind: type[Bed], shared: list[Result]) -> None:
        with self.meters(kind, None) as (usual, tenfold):
            for result in shared:
                with self.noting_failure(f"on Kafka, {label(kind, result.row)}"):
                    usual.warm_up(result.row)
                    tenfold.warm_up(result.row)
                    result.kafka = (usual.measure(result.row), tenfold.measure(result.row))

    def time_bed(self, kind: type[Bed], rows: list[Row[Any]]) -> None:
        with self.noting_failure(f"the bed of {kind.things}"):
            found = self.time_goatq(kind, rows)
            self.results += found
            shared = [result for result in found if result.row.runs_on_kafka]
            if self.options.kafka and shared:
                self.time_kafka(kind, shared)


def time_row(row: Row[Any], usual: Meter, tenfold: Meter) -> Result:
    usual.warm_up(row)
    tenfold.warm_up(row)
    result = Result(row, f"{usual.bed.size:,} {usual.bed.things}", usual.measure(row), tenfold.measure(row))
    if result.grows_too_fast:
        more = range(ROUNDS_IN_DOUBT - 1)
        result.usual = median_cost([result.usual, *(usual.measure(row) for _ in more)])
        result.tenfold = median_cost([result.tenfold, *(tenfold.measure(row) for _ in more)])
    return result


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("interfaces.sh", description=__doc__)
    add = parser.add_argument
    add("patterns", nargs="*", type=re.compile, metavar="PATTERN", help="selects the lines of --list that it matches")
    add("--list", action="store_true", help="print the rows, and run none")
    add("--binary", default=os.environ.get("GOATQ", str(ROOT / "target/release/goatq")), help="default: %(default)s")
    add("--kafka", action="store_true", help="also time Kafka's APIs on Kafka")
    add("--seed", type=int, default=1 + secrets.randbelow(10**6), help="for names and sizes; 0 gives round sizes")
    add("--scale", type=float, default=1, help="multiplies the sizes")
    add("--seconds", type=float, default=0.15, help="how long an operation repeats; default: %(default)s")
    add("--data", type=Path, default="/dev/shm", help="where the nodes keep their data; default: %(default)s")
    add("--summary", action="store_true", help="also print a short summary for the manual")
    options = parser.parse_args()
    options.binary = os.path.abspath(options.binary)
    if not options.list and not os.access(options.binary, os.X_OK):
        parser.error(f"cannot run {options.binary}; build it, or name another with --binary")
    return options


def select(patterns: list[re.Pattern[str]]) -> dict[type[Bed], list[Row[Any]]]:
    selected: dict[type[Bed], list[Row[Any]]] = {}
    for kind, rows in BEDS.items():
        for row in rows:
            if not patterns or any(pattern.search(label(kind, row)) for pattern in patterns):
                selected.setdefault(kind, []).append(row)
    return selected


def main() -> int:
    options = parse_options()
    selected = select(options.patterns)
    if not selected:
        sys.exit("No row matches; --list prints them all.")
    if options.list:
        print("\n".join(label(kind, row) for kind, rows in selected.items() for row in rows))
        return 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    if options.kafka:
        install("kafka")
    say(f"Seed {options.seed}")
    with tempfile.TemporaryDirectory(prefix="goatq-interfaces-", dir=options.data) as folder:
        run = Run(options, Path(folder))
        for kind, rows in selected.items():
            run.time_bed(kind, rows)
    print(f"{results.table(run.results)}\n\nSeed {options.seed}. {results.verdict(run.results)}")
    if options.summary:
        print(f"\n{results.summary(run.results)}")
    for failure in run.failures:
        say(f"FAILED: {failure}")
    return int(bool(run.failures))


if __name__ == "__main__":
    sys.exit(main())
