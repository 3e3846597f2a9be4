"""Runs rows: starts the servers, warms them up, rotates them through the rounds and records failures."""

import os
import sys
import time
from collections.abc import Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from catalogue import Row
from loads import Loads, settle
from processes import cpu_seconds, jit_seconds
from results import Cell, Sample
from servers import Disk, Server

# A JVM is warm when its JIT compiler takes less than this share of its CPU time.
WARM_JIT_PERCENT = 5
# No run starts while the servers hold more than this. Each goatQ node may keep a journal of 2 GiB.
MAX_LEFTOVER_BYTES = 15e9
STARTED = time.monotonic()


def log(text: str) -> None:
    print(f"{time.monotonic() - STARTED:4.0f} s  {text}", file=sys.stderr)


@contextmanager
def recording(failures: list[str], what: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # noqa: BLE001 - no failure of one server may end the report
        failures.append(" ".join(str(error).split()))
        log(f"{what}: FAILED: {error!r}")


def disk_usage(directory: Path) -> int:
    size = 0
    for parent, _, files in os.walk(directory):
        for name in files:
            with suppress(FileNotFoundError):
                size += os.stat(f"{parent}/{name}").st_blocks * 512
    return size


@dataclass
class Bench:
    loads: Loads
    directory: Path
    rounds: int
    warm_up: float
    # No row starts later than this after the program.
    time_limit_s: float
    # The servers that failed their last row, which may have ended them.
    failed: set[Server] = field(default_factory=set)

    def has_time(self) -> bool:
        return time.monotonic() - STARTED < self.time_limit_s

    def run(self, servers: list[Server], rows: list[Row]) -> Generator[tuple[Row, dict[str, Cell]]]:
        """Yields a row's cells after each of its rounds."""
        with TemporaryDirectory(prefix="goatq-report-", dir=self.directory) as data, ExitStack() as running:
            running.callback(self.loads.java.stop)
            versions: dict[Server, str] = {}
            failures: dict[Server, list[str]] = {server: [] for server in servers}
            for index, server in enumerate(servers):
                running.callback(server.stop)
                with recording(failures[server], server.name):
                    versions[server] = server.start(Path(data, str(index)))
                    log(f"started {server.name} ({versions[server]})")
            for row in rows:
                if not self.has_time():
                    return
                columns = [server for server in servers if row.disk_load or not isinstance(server, Disk)]
                cells = {s: Cell(version=versions.get(s, ""), samples=[], failures=[*failures[s]]) for s in columns}
                for number in range(max(1, round(self.rounds * row.rounds_factor))):
                    self.run_round(row, number, cells)
                    yield row, {server.name: cell for server, cell in cells.items()}

    def run_round(self, row: Row, number: int, cells: dict[Server, Cell]) -> None:
        def run_one(server: Server) -> None:
            with recording(cells[server]["failures"], f"{row.title}: {server.name}"):
                if number == 0:
                    if server in self.failed:
                        self.failed.remove(server)
                        server.revive()
                    self.warm(row, server)
                cells[server]["samples"].append(self.sample(row, server))
            if cells[server]["failures"]:
                self.failed.add(server)

        # A server that failed a row skips its other rounds, each of which could take a whole timeout.
        servers = [server for server, cell in cells.items() if not cell["failures"]]
        with ThreadPoolExecutor() as pool:
            for index in range(len(servers)):
                server = servers[(index + number) % len(servers)]
                if row.concurrent:
                    pool.submit(run_one, server)
                    time.sleep(0.3)  # Keeps the servers' requests apart.
                else:
                    run_one(server)

    def warm(self, row: Row, server: Server) -> None:
        deadline = time.monotonic() + (row.warm_up_s if server.is_jvm else row.others_warm_up_s) * self.warm_up
        if row.jvm_warm_up_load and server.is_jvm:
            row = replace(row, load=row.jvm_warm_up_load)
        while time.monotonic() < deadline:
            # A cold JVM may fall behind an offered rate. A lasting fault fails the measured run too.
            with recording([], f"{row.title}: {server.name}, warm-up"):
                sample = self.sample(row, server, ", warm-up")
                if server.is_jvm and sample["JIT %"] < WARM_JIT_PERCENT:
                    return
            server.check_running()

    def sample(self, row: Row, server: Server, note: str = "") -> Sample:
        server.check_running()
        if (leftover := disk_usage(server.directory.parent)) > MAX_LEFTOVER_BYTES:
            raise RuntimeError(f"earlier runs left {leftover / 1e9:.1f} GB; the limit is {MAX_LEFTOVER_BYTES / 1e9} GB")
        cpu, jit = cpu_seconds(server.pids), jit_seconds(server.pids)
        load = row.disk_load if row.disk_load and isinstance(server, Disk) else row.load
        try:
            sample = load(self.loads, server)
            if server.is_jvm and "JIT %" not in sample:
                sample["JIT %"] = 100 * (jit_seconds(server.pids) - jit) / max(0.01, cpu_seconds(server.pids) - cpu)
        finally:
            settle(server)
        shown = (f"{sample[measure]:.2f} {measure}" for measure in (*row.measures, "JIT %") if measure in sample)
        log(f"{row.title}: {server.name}{note}: {', '.join(shown)}")
        return {measure: round(value, 3) for measure, value in sample.items()}
