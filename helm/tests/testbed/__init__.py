"""Runs Helm, Kubernetes and clients for the chart's tests."""

import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

CHART = Path(__file__).resolve().parents[2]
VALUES = CHART / "tests/values"
# The two ends of the link to the Kubernetes guest. The files in tests/guest repeat them.
HOST_IP, GUEST_IP = "10.88.0.1", "10.88.0.2"

Object = dict[str, Any]


class CommandError(Exception):
    """A program exited with a status other than 0."""


def run(*command: object, stdin: str = "", env: dict[str, str] | None = None) -> str:
    words = [str(word) for word in command]
    result = subprocess.run(words, input=stdin, env=env, capture_output=True, text=True, check=False)
    if result.returncode:
        raise CommandError(f"{' '.join(words)}\n{result.stdout}{result.stderr}")
    return result.stdout


def wait_until[T](description: str, probe: Callable[[], T | None], seconds: float = 300, interval: float = 0.5) -> T:
    """Polls until the probe returns a true value. Failed connections and commands count as false."""
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if result := probe():
                return result
        except (OSError, CommandError) as error:
            last = error
        time.sleep(interval)
    raise TimeoutError(f"waited {seconds} s until {description}") from last


def render(*arguments: object, chart: Path = CHART, release: str = "goatq") -> dict[str, Object]:
    """Returns the chart's objects by `Kind/name`."""
    text = run("helm", "template", release, chart, "--namespace=queues", "--kube-version=1.31.0", *arguments)
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in yaml.safe_load_all(text) if item}


def expand(text: str, variables: dict[str, str]) -> str:
    """Replaces `$(NAME)` and `$$` as Kubernetes does."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)
