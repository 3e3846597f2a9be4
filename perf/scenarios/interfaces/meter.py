"""Measures what one operation costs."""

import resource
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path
from statistics import median
from typing import Any

from interfaces.bed import Bed
from interfaces.rows import Row

# A node is quiet if it uses at most this share of a core more than when it is idle.
QUIET_SHARE = 0.05
PAUSE_S = 0.03
IDLE_SAMPLES = 9
# How long a node may go on working after it was filled, and after a row.
SETTLE_BED_S, SETTLE_ROW_S = 45, 2
# Rows take turns at only this many names, so that both sizes find them equally warm.
NAMES_IN_USE = 5
JVM_WARM_UP_ROUNDS = 10
# The idle cost is an estimate. Subtracting it leaves at least this share of the measured CPU time.
LEAST_SHARE = 0.25


@dataclass(frozen=True)
class Cost:
    """The milliseconds of one operation."""

    node_cpu: float
    command_cpu: float
    wall: float


def median_cost(costs: list[Cost]) -> Cost:
    return Cost(
        node_cpu=median(cost.node_cpu for cost in costs),
        command_cpu=median(cost.command_cpu for cost in costs),
        wall=median(cost.wall for cost in costs),
    )


def command_seconds() -> float:
    """Returns the CPU time of the child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def compiler_seconds(pid: int) -> float:
    """Returns the CPU time of a JVM's compiler threads. The report's `jit_seconds` is too coarse for one row."""
    nanoseconds = 0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # The thread has ended.
            if "CompilerThre" in (thread / "comm").read_text():
                nanoseconds += int((thread / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9


class Meter:
    def __init__(self, bed: Bed, seconds: float) -> None:
        """Waits until the bed is quiet, and measures its idle cost. A row will repeat for `seconds`."""
        self.bed = bed
        self.seconds = seconds
        # The share of a core that the node used in the latest pauses between rounds.
        self.idle_samples = deque([0.0], maxlen=IDLE_SAMPLES)
        self.settle(1, SETTLE_BED_S)
        self.idle_samples.extend(self.busy_share(PAUSE_S) for _ in range(IDLE_SAMPLES))

    @property
    def idle_share(self) -> float:
        """The median leaves out periodic tasks, which most rounds do not meet."""
        return median(self.idle_samples)

    def node_seconds(self) -> float:
        for node in self.bed.nodes:
            node.check_running()
        pids = [node.process.pid for node in self.bed.nodes if node.process]
        # Linux's clock for the CPU time of another process. /proc counts only in hundredths of a second.
        seconds = sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)
        return seconds if self.bed.binary else seconds - sum(map(compiler_seconds, pids))

    def busy_share(self, window_s: float) -> float:
        before = self.node_seconds()
        time.sleep(window_s)
        return (self.node_seconds() - before) / window_s

    def settle(self, window_s: float, timeout_s: float) -> None:
        deadline = time.monotonic() + timeout_s
        while time.monotonic() < deadline:
            share = self.busy_share(window_s)
            if share <= self.idle_share + QUIET_SHARE:
                self.idle_samples.append(share)
                return

    def repeat(self, row: Row[Any], seconds: float) -> int:
        """Runs the operation at least once, and returns how often."""
        deadline = time.monotonic() + seconds
        names = cycle(self.bed.names[:NAMES_IN_USE])
        count = 0
        while count == 0 or time.monotonic() < deadline:
            row.operation(self.bed, next(names))
            count += 1
        return count

    def warm_up(self, row: Row[Any]) -> None:
        if not self.bed.binary:
            for _ in range(JVM_WARM_UP_ROUNDS):
                self.measure(row)
        elif not row.new_names:
            self.repeat(row, self.seconds / 5)

    def measure(self, row: Row[Any]) -> Cost:
        """The node's time includes the work that goes on after its responses."""
        names = self.bed.new_names(row.new_names)
        if row.before:
            for name in names:
                row.before(self.bed, name)
        self.settle(PAUSE_S, SETTLE_ROW_S)

        node_before = self.node_seconds()
        command_before = command_seconds()
        started = time.monotonic()
        for name in names:
            row.operation(self.bed, name)
        count = len(names) or self.repeat(row, self.seconds)
        wall = time.monotonic() - started
        command = command_seconds() - command_before
        self.settle(PAUSE_S, SETTLE_ROW_S)
        node = self.node_seconds() - node_before
        idle = self.idle_share * (time.monotonic() - started)

        if row.after:
            for name in names:
                row.after(self.bed, name)
        to_ms = 1000 / count
        return Cost(max(node - idle, node * LEAST_SHARE) * to_ms, command * to_ms, wall * to_ms)
