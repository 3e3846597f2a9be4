"""Runs steps in order, some of them side by side."""

import os
import shlex
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path
from typing import IO

from checks.results import FAILED, NOT_RUN, PASSED, Result, Results
from checks.table import Check, Table

# `cannot_run` in prerequisites.sh exits with this.
CANNOT_RUN = 77


class Runner:
    def __init__(self, table: Table, results: Results, target: Path) -> None:
        self.table = table
        self.results = results
        self.target = target
        self.futures: dict[str, Future[Result]] = {}
        # Guards the two fields below, so that no step starts after a stop.
        self.lock = threading.RLock()
        self.process_groups: set[int] = set()
        self.is_stopped = False

    def run(self, steps: list[Check], side_by_side: bool) -> dict[str, Result]:
        with ThreadPoolExecutor(2) as foreground, ThreadPoolExecutor(2) as background:
            busy: list[Future[Result]] = []
            for step in steps:
                runs = step.runs if side_by_side else "alone"
                is_live = runs in ("alone", "serial")
                if is_live:
                    wait(self.futures.values() if runs == "alone" else busy)
                pool = background if runs == "idle" else foreground
                future = self.futures[step.name] = pool.submit(self.run_step, step, is_live, runs == "idle")
                if is_live:
                    wait([future])
                elif runs == "paired":
                    busy.append(future)
        return {name: future.result() for name, future in self.futures.items()}

    def stop(self) -> None:
        """Ends the running steps, and starts no more. A second call kills them."""
        with self.lock:
            for group in self.process_groups:
                with suppress(ProcessLookupError):
                    os.killpg(group, signal.SIGKILL if self.is_stopped else signal.SIGTERM)
            self.is_stopped = True

    def run_step(self, step: Check, is_live: bool, is_idle: bool) -> Result:
        for name in step.prerequisites():
            if self.futures[name].result().outcome != PASSED:
                return Result(NOT_RUN, remark=f"it needs {name}")
        command = ["bash", "-euo", "pipefail", "-c", f"source .ci/steps.sh\n{step.command}", ".ci/run"]
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
            with self.lock:
                if self.is_stopped:
                    return Result(NOT_RUN, remark="interrupted")
                self.results.clear(step)
                show(f"\n== {step.name}\n" if is_live else f"-- {step.name} has started\n")
                process = subprocess.Popen(
                    ["nice", "-n", "19", *command] if is_idle else command,
                    env=self.environment(step) | {"scratch": scratch},
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.STDOUT,
                    process_group=0,
                )
                self.process_groups.add(process.pid)
            result = self.await_exit(process, self.results.log(step), is_live)
        self.results.save(step, result)
        output = "" if is_live else f"\n== {step.name}\n{self.results.log(step).read_text(errors='replace')}"
        show(f"{output}{result.line(step.name)}\n")
        return result

    def environment(self, step: Check) -> dict[str, str]:
        folder = self.results.folder(step)
        pytest_options = f"{os.environ.get('PYTEST_ADDOPTS', '')} --junitxml={shlex.quote(f'{folder}/pytest.xml')}"
        # With CI=true, a test that cannot run fails.
        added = {"CI": "true", "target": str(self.target), "results": str(folder), "PYTEST_ADDOPTS": pytest_options}
        if step.node:
            added["GOATQ"] = str(self.target / self.table.steps[step.node].binary)
        return os.environ | added

    def await_exit(self, process: subprocess.Popen[bytes], log: Path, is_live: bool) -> Result:
        started = time.monotonic()
        copier = threading.Thread(target=copy_output, args=(process.stdout, log, is_live), daemon=True)
        copier.start()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        seconds = time.monotonic() - started
        # The output ends only when no process has it open.
        copier.join(timeout=5)
        with self.lock:
            self.process_groups.remove(process.pid)
        cpu_seconds = usage.ru_utime + usage.ru_stime
        if self.is_stopped:
            return Result(NOT_RUN, seconds, cpu_seconds, "interrupted")
        outcome = {0: PASSED, CANNOT_RUN: NOT_RUN}.get(process.returncode, FAILED)
        return Result(outcome, seconds, cpu_seconds, "it has left a process running" if copier.is_alive() else "")


def copy_output(output: IO[bytes], log: Path, is_live: bool) -> None:
    with output, log.open("wb", buffering=0) as file:
        while chunk := os.read(output.fileno(), 65_536):
            file.write(chunk)
            if is_live:
                show(chunk.decode(errors="replace"))


def show(text: str) -> None:
    # The step's log has the output too, so a closed terminal or pipe must not fail the step.
    with suppress(OSError):
        sys.stdout.write(text)
        sys.stdout.flush()
