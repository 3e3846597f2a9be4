"""Measures goatQ beside other brokers, and rewrites the tables and plots of the manual and the README."""

import argparse
import itertools
import math
import os
import re
import resource
import signal
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import markdown
import plots
import readme
import results
from bench import Bench, log
from catalogue import SELECTIONS, TABLES, Row
from loads import Loads
from processes import ROOT, install
from servers import Disk, Goatq, Kafka

MANUAL = ROOT / "docs/reference"
INTERNALS = ROOT / "docs/internals/benchmarking.md"


def absolute(text: str) -> Path:
    return Path(text).absolute()


def executable(text: str) -> Path:
    if not (os.path.isfile(text) and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return absolute(text)


def positive(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError(f"{text} is not a number above 0")
    return float(text)


def setting(text: str) -> str:
    if "=" not in text:
        raise argparse.ArgumentTypeError(f"{text} is not KEY=VALUE")
    return text


def parse_arguments() -> argparse.Namespace:
    names = dict.fromkeys(name for table in TABLES for row in table.rows for name in (table.group, row.section))
    names |= dict.fromkeys(SELECTIONS)
    parser = argparse.ArgumentParser(prog="perf/report/run", description=__doc__)
    add = parser.add_argument
    sections_help = f"what to measure (default: all but plain-share): {', '.join(names)}"
    add("sections", nargs="*", metavar="SECTION", help=sections_help)
    add("--goatq", type=executable, help="the goatq binary (default: build it)")
    add("--before", type=executable, help='an earlier goatq binary, for a "before" column; needs --out')
    perf_help = "the goatq-perf binary (default: build it); queues and manual need its peers feature"
    add("--perf", type=executable, help=perf_help)
    add("--out", type=absolute, default=MANUAL, help="where performance.md and performance/ go")
    add("--dir", type=absolute, default=ROOT / "target", help="a directory on the disk to measure (default: target)")
    add("--rounds", type=int, default=3, help="runs per row and server (default: 3)")
    add("--scale", type=float, default=1, help="multiplies the length of each run; 0.01 to 3 (default: 1)")
    add("--seconds", type=positive, help="the length of headline and full-speed runs (default: 10 to 30)")
    add("--minutes", type=positive, default=math.inf, help="start no row after this time")
    add("--set", type=setting, action="append", default=[], metavar="KEY=VALUE", help="a broker config for --goatq")
    add("--memory", type=positive, metavar="MIB", help="run goatQ in a cgroup with this much memory per node")
    add("--warm-up", type=float, default=1, help="multiplies the time limits of the warm-up (default: 1)")
    add("--only-goatq", action="store_true", help="leave out the other brokers")
    add("--render", action="store_true", help="only rewrite the page from the saved results")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_intermixed_args()
    if unknown := [name for name in args.sections if name not in names]:
        parser.error(f"unknown section {unknown[0]}; the sections are {', '.join(names)}")
    if not 0.01 <= args.scale <= 3:
        parser.error(f"--scale is {args.scale}; it must be from 0.01 to 3, which bounds disk use")
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")
    args.sections = set(args.sections or names.keys() - {"plain-share"})
    for name in args.sections & SELECTIONS.keys():
        args.sections |= SELECTIONS[name]
    if (args.before or "plain-share" in args.sections) and args.out == MANUAL:
        parser.error("--before and plain-share compare builds, which the manual does not; choose a folder with --out")
    return args


def describe_setup(args: argparse.Namespace) -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    cores = f"{len(os.sched_getaffinity(0))} cores ({model[1] if model else os.uname().machine})"
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    parts = [cores, f"{memory:.0f} GiB", f"Linux {os.uname().release.split('-')[0]}", time.strftime("%Y-%m-%d")]
    if args.scale != 1:
        parts.append(f"**at {args.scale:g} times the stated sizes**")
    if args.memory:
        parts.append(f"**goatQ in {args.memory:g} MiB**")
    if args.seconds:
        parts.append(f"**with timed runs of {args.seconds:g} s**")
    return ", ".join([*parts, *(f"`{each}`" for each in args.set)])


def measure_isolated(args: argparse.Namespace, rows: list[Row]) -> bool:
    """Measures rows in another run of this program, which has no network and so can fetch nothing."""
    names = ("goatq", "before", "perf", "out", "dir", "rounds", "scale", "seconds", "warm_up", "memory")
    flags = [f"--{name.replace('_', '-')}={value}" for name in names if (value := getattr(args, name)) is not None]
    flags += [f"--set={each}" for each in args.set] + (["--only-goatq"] if args.only_goatq else [])
    sections = {row.section for row in rows}
    return subprocess.call([ROOT / "integration/run", "isolated", __file__, *sections, "--isolated", *flags]) == 0


def measure(args: argparse.Namespace, path: Path) -> bool:
    """Replaces the chosen rows in the results file, and prints them. Returns whether every run succeeded."""
    args.goatq = args.goatq or install("goatq")
    args.perf = args.perf or install("perf-peers" if "queues" in args.sections else "perf")
    binaries = ({"goatQ before": args.before} if args.before else {}) | {"goatQ": args.goatq}
    bench = Bench(Loads(args.perf, args.scale, args.seconds), args.dir, args.rounds, args.warm_up, 60 * args.minutes)
    args.dir.mkdir(parents=True, exist_ok=True)
    saved, succeeded = results.load(path), True
    earlier, setup = dict(saved), describe_setup(args)
    for (create, isolated), tables in itertools.groupby(TABLES, lambda table: (table.servers, table.isolated)):
        rows = [row for table in tables for row in table.rows if {table.group, row.section} & args.sections]
        if not rows:
            continue
        servers = [s for s in create(binaries) if isinstance(s, Goatq | Disk) or not args.only_goatq]
        for server in servers:
            if isinstance(server, Goatq) and args.memory:
                server.memory_mib = math.ceil(args.memory)
            if isinstance(server, Goatq) and not server.name.startswith("goatQ before"):
                server.overrides = dict(each.split("=", 1) for each in args.set)
        if isolated and not args.isolated and bench.has_time():
            if any(isinstance(server, Kafka) for server in servers):
                install("kafka")
            succeeded &= measure_isolated(args, rows)
            saved = results.load(path)
        elif not servers:
            log(f"{rows[0].section}: left out, because it needs another broker")
        elif bench.has_time():
            with closing(bench.run(servers, rows)) as rounds:
                for row, cells in rounds:
                    saved[row.title] = {"setup": setup, "cells": cells}
                    results.save(path, saved)
                    succeeded &= not any(cell["failures"] for cell in cells.values())
        skipped = [row.section for row in rows if saved.get(row.title) == earlier.get(row.title)]
        if skipped and not bench.has_time():
            log(f"left out, because --minutes is over: {' '.join(skipped)}")
            succeeded = False
    if not args.isolated:
        measured = {title: result for title, result in saved.items() if result != earlier.get(title)}
        print(*markdown.tables(TABLES, measured, {}), sep="\n\n")
    return succeeded


def write_pages(out: Path, path: Path) -> None:
    saved, page = results.load(path), out / "performance.md"
    # Any other folder gets all tables on its one page.
    internal = [table for table in TABLES if table.internal and out == MANUAL]
    others = [table for table in TABLES if table not in internal]
    paragraphs = markdown.tables(others, saved, plots.draw(path.parent, saved))
    page.write_text(markdown.replace((MANUAL / page.name).read_text(), paragraphs))
    log(f"wrote {page}")
    if out == MANUAL:
        front_page = ROOT / "README.md"
        front_page.write_text(markdown.replace(front_page.read_text(), readme.table(saved)))
        INTERNALS.write_text(markdown.replace(INTERNALS.read_text(), markdown.tables(internal, saved, {})))


def main() -> int:
    args = parse_arguments()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    path = args.out / "performance/results.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    try:
        return 0 if args.render or measure(args, path) else 1
    finally:
        if not args.isolated:
            write_pages(args.out, path)


if __name__ == "__main__":
    sys.exit(main())
