"""Checking a condition, and waiting for one."""

import time
from collections.abc import Callable

TIMEOUT_S = 120


def check(condition: object, failure: str) -> None:
    if not condition:
        raise AssertionError(failure)


def until(
    what: str,
    holds: Callable[[], object],
    transient: tuple[type[Exception], ...] = (OSError,),
    timeout_s: float = TIMEOUT_S,
) -> None:
    """Polls until `holds` is true. The `transient` errors count as not yet."""
    deadline, pause_s, last_error = time.monotonic() + timeout_s, 0.02, None
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except transient as error:
            last_error = error
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, 0.2)
    raise AssertionError(f"timed out waiting until {what}; last error: {last_error}")
