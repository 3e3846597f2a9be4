"""Runs the `goatq` commands whose failure a test expects."""

import subprocess

from launcher import environment, goatq_binary


def attempt(bootstrap: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs a command once, with JSON output."""
    command = [goatq_binary(), *arguments, "-b", bootstrap, "--json", "--yes"]
    return subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
