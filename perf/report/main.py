"""Measures goatQ beside other brokers, and rewrites the tables and plots of performance.md."""

import argparse
import os
import re
import resource
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import markdown
import plots
import results
from bench import Bench, log
from catalogue import TABLES
from loads import Loads
from processes import ROOT, install
from servers import Disk, Goatq


def absolute(text: str) -> Path:
    return Path(text).absolute()


def executable(text: str) -> Path:
    if not (os.path.isfile(text) and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return absolute(text)


def parse_arguments() -> argparse.Namespace:
    names = dict.fromkeys(name for table in TABLES for row in table.rows for name in (table.group, row.section))
    parser = argparse.ArgumentParser(prog="perf/report/run", description=__doc__)
    add = parser.add_argument
    sections_help = f"what to measure (default: all but plain-share): {', '.join(names)}"
    add("sections", nargs="*", metavar="SECTION", help=sections_help)
    add("--goatq", type=executable, help="the goatq binary (default: build it)")
    add("--before", type=executable, help='an earlier goatq binary, for a "before" column; needs --out')
    add("--perf", type=executable, help="the goatq-perf binary (default: build it); queues needs its peers feature")
    add("--out", type=absolute, default=ROOT / "docs/reference", help="where performance.md and performance/ go")
    add("--dir", type=absolute, default=ROOT / "target", help="a directory on the disk to measure (default: target)")
    add("--rounds", type=int, default=3, help="runs per row and server (default: 3)")
    add("--scale", type=float, default=1, help="multiplies the length of each run; 0.01 to 3 (default: 1)")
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
    if (args.before or "plain-share" in args.sections) and args.out == parser.get_default("out"):
        parser.error("--before and plain-share compare builds, which the manual does not; choose a folder with --out")
    return args


def describe_setup(scale: float) -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    cores = f"{len(os.sched_getaffinity(0))} cores ({model[1] if model else os.uname().machine})"
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    size = "" if scale == 1 else f", **at {scale:g} times the stated sizes**"
    return f"{cores}, {memory:.0f} GiB, Linux {os.uname().release.split('-')[0]}{size}"


def measure_isolated(args: argparse.Namespace, group: str, goatq: Path, perf: Path) -> bool:
    """Measures one table in another run of this program, which has no network and so can fetch nothing."""
    options = {
        "goatq": goatq,
        "perf": perf,
        "out": args.out,
        "dir": args.dir,
        "rounds": args.rounds,
        "scale": args.scale,
    }
    flags = [f"--{name}={value}" for name, value in options.items()]
    return subprocess.call([ROOT / "integration/run", "isolated", __file__, group, "--isolated", *flags]) == 0


def measure(args: argparse.Namespace, path: Path) -> bool:
    """Replaces the chosen rows in the results file. Returns whether every run succeeded."""
    binaries = ({"goatQ before": args.before} if args.before else {}) | {"goatQ": args.goatq or install("goatq")}
    perf = args.perf or install("perf-peers" if "queues" in args.sections else "perf")
    bench = Bench(Loads(perf, args.scale), args.dir, args.rounds, args.warm_up)
    args.dir.mkdir(parents=True, exist_ok=True)
    saved, succeeded = results.load(path), True
    for table in TABLES:
        rows = [row for row in table.rows if {table.group, row.section} & args.sections]
        servers = [s for s in table.servers(binaries) if isinstance(s, Goatq | Disk) or not args.only_goatq]
        if rows and table.isolated and not args.isolated:
            succeeded &= measure_isolated(args, table.group, binaries["goatQ"], perf)
            saved = results.load(path)
        elif rows and not servers:
            log(f"{table.title}: left out, because it needs another broker")
        elif rows:
            with closing(bench.run(servers, rows)) as rounds:
                for row, cells in rounds:
                    saved[row.title] = {"setup": describe_setup(args.scale), "cells": cells}
                    results.save(path, saved)
                    succeeded &= not any(cell["failures"] for cell in cells.values())
    return succeeded


def main() -> int:
    args = parse_arguments()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    path, page = args.out / "performance/results.json", args.out / "performance.md"
    path.parent.mkdir(parents=True, exist_ok=True)
    try:
        return 0 if args.render or measure(args, path) else 1
    finally:
        saved = results.load(path)
        template = (ROOT / "docs/reference/performance.md").read_text()
        page.write_text(markdown.render(template, saved, plots.draw(path.parent, saved)))
        log(f"wrote {page}")


if __name__ == "__main__":
    sys.exit(main())
