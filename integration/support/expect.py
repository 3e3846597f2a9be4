"""What the suites that use librdkafka share: checks, waits and progress lines."""

import time
from collections.abc import Callable

from confluent_kafka import KafkaException

import launcher

STARTED = time.monotonic()


def equal(found: object, expected: object) -> None:
    launcher.check(found == expected, f"found {found}; expected {expected}")


def until(what: str, holds: Callable[[], object]) -> None:
    """Polls until `holds` is true. Connection errors and Kafka errors count as not yet."""
    launcher.until(what, holds, (OSError, KafkaException))


def report(text: str) -> None:
    print(f"[{time.monotonic() - STARTED:4.0f} s] {text}", flush=True)
