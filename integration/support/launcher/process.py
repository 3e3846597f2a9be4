"""Short commands, and processes that cannot outlive the program that started them."""

import os
import signal
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path

# Kills its own process group when its input closes, which the kernel does however the parent ends.
GUARD = "trap '' HUP; read -r _; kill -s KILL 0"


def environment() -> dict[str, str]:
    """Returns this process's variables, without those from which goatQ would read settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("GOATQ_", "KAFKA_"))}


def output(*command: object, timeout: float = 300) -> str:
    """Returns a command's standard output. A failure raises the end of its standard error."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, capture_output=True, text=True, timeout=timeout, check=False)
    except subprocess.TimeoutExpired:
        raise TimeoutError(f"{Path(words[0]).name} did not finish within {timeout:.0f} s") from None
    if done.returncode != 0:
        raise RuntimeError(done.stderr.strip()[-300:] or f"exit status {done.returncode}")
    return done.stdout.strip()


class Process(subprocess.Popen[bytes]):
    """A program in a process group of its own. Leaving a `with` block ends it."""

    def __init__(
        self,
        command: Iterable[object],
        log: Path,
        env: Mapping[str, str] | None = None,
        cwd: Path | None = None,
        stdout: int | None = None,
        stdin: int = subprocess.DEVNULL,
    ) -> None:
        """Appends the program's output to `log`, unless `stdout` names another place for its standard output."""
        null = subprocess.DEVNULL
        self.guard = subprocess.Popen(
            ["sh", "-c", GUARD], stdin=subprocess.PIPE, stdout=null, stderr=null, process_group=0
        )
        with log.open("ab") as file:
            super().__init__(
                [str(word) for word in command],
                env=env,
                cwd=cwd,
                stdin=stdin,
                stdout=file if stdout is None else stdout,
                stderr=file,
                process_group=self.guard.pid,
            )

    def __exit__(self, *_: object) -> None:
        self.end()

    def end(self) -> None:
        """Kills the program and everything that it started."""
        # The group's id cannot be reused before the guard is waited for.
        if self.guard.returncode is None:
            os.killpg(self.guard.pid, signal.SIGKILL)
            self.guard.communicate()
        self.wait()
