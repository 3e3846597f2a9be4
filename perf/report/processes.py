"""Running programs, and reading their CPU time and memory from /proc."""

import os
import re
import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent


@cache
def install(program: str) -> Path:
    """Builds or fetches a program and returns its path."""
    return Path(subprocess.check_output([HERE / "install", program], text=True).strip())


def wait_until(condition: Callable[[], bool], what: str, timeout: float = 60) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout:.0f} s for {what}")
        time.sleep(0.05)


def stat_seconds(stat: str) -> float:
    user, system = stat.rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def cpu_seconds(pids: Iterable[int]) -> float:
    return sum(stat_seconds(Path(f"/proc/{pid}/stat").read_text()) for pid in pids)


class IdleMeter:
    """Measures how much CPU time the whole machine has to spare from now on."""

    def __init__(self) -> None:
        self.started = time.monotonic()
        self.idle = idle_seconds()

    def percent(self, load_s: float) -> float:
        """Charges all CPU time to a load of this length, so that waits before and after it do not count as idle."""
        busy = time.monotonic() - self.started - (idle_seconds() - self.idle)
        return min(100, max(0, 100 * (1 - busy / load_s)))


def idle_seconds() -> float:
    """Returns the mean time in which this process's cores ran nothing. That includes waits for a disk."""
    cores = {f"cpu{core}" for core in os.sched_getaffinity(0)}
    lines = map(str.split, Path("/proc/stat").read_text().splitlines())
    ticks = sum(int(line[4]) + int(line[5]) for line in lines if line[0] in cores)
    return ticks / os.sysconf("SC_CLK_TCK") / len(cores)


def resident_mib(pid: int) -> float:
    [kib] = re.findall(r"VmRSS:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(kib) / 1024


def thread_seconds(pids: Iterable[int], name: str) -> float:
    """Returns the CPU time of the threads whose name contains `name`."""
    seconds = 0.0
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):  # The thread has ended.
                stat = (thread / "stat").read_text()
                if name in stat:
                    seconds += stat_seconds(stat)
    return seconds


def jit_seconds(pids: Iterable[int]) -> float:
    """Returns the CPU time of the compiler threads of JVMs."""
    return thread_seconds(pids, "CompilerThre")
