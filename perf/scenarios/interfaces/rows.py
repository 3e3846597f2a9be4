"""What a row is, and short ways to write one for each interface."""

import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Self

from interfaces.bed import Bed

# The growth that a job needs when the bed is ten times as large.
CONSTANT, LINEAR = 1, 10
# In a command line, a route or a body, this stands for the name that the operation is given.
NAME = "NAME"

type Operation[B] = Callable[[B, str], object]


@dataclass(frozen=True)
class Row[B: Bed]:
    """An operation, which repeats for a while on names that exist."""

    interface: str
    title: str
    needed_growth: int
    operation: Operation[B]
    # If set, the operation instead runs this often, each time on a new name.
    new_names: int = 0
    # These run for each new name, outside the measurement.
    before: Operation[B] | None = None
    after: Operation[B] | None = None

    def on_new_names(
        self, count: int = 10, *, before: Operation[B] | None = None, after: Operation[B] | None = None
    ) -> Self:
        """For an operation that creates or deletes. `before` and `after` keep the bed at its size."""
        return replace(self, new_names=count, before=before, after=after)

    @property
    def runs_on_kafka(self) -> bool:
        return self.interface == "Kafka"


def kafka[B: Bed](title: str, needed_growth: int, operation: Operation[B]) -> Row[B]:
    return Row("Kafka", title, needed_growth, operation)


def request(title: str, needed_growth: int, kind: Any, version: int, /, **fields: object) -> Row[Any]:
    return kafka(title, needed_growth, lambda bed, name: bed.call(kind, version, **with_name(fields, name)))


def command(line: str, needed_growth: int) -> Row[Any]:
    return Row("command", line, needed_growth, lambda bed, name: bed.goatq(*line.replace(NAME, name).split()))


def console(route: str, needed_growth: int, body: object = None) -> Row[Any]:
    def call(bed: Bed, name: str) -> object:
        method, path = route.replace(NAME, name).split()
        return bed.console(method, path, with_name(body, name))

    return Row("console", route, needed_growth, call)


def registry(route: str, needed_growth: int, body: object = None) -> Row[Any]:
    def call(bed: Bed, name: str) -> object:
        method, path = route.replace(NAME, name).split()
        return bed.registry(method, path, with_name(body, name))

    return Row("registry", route, needed_growth, call)


def sqs(action: str, needed_growth: int, **parameters: object) -> Row[Any]:
    """For an action on one queue."""
    return Row("SQS", action, needed_growth, lambda bed, queue: bed.sqs(action, queue, **parameters))


def metrics(needed_growth: int) -> Row[Any]:
    return Row("metrics", "GET /metrics", needed_growth, lambda bed, _: bed.scrape())


def with_name(value: object, name: str) -> Any:
    return json.loads(json.dumps(value).replace(NAME, name))


# A finding fails the command, and a single node has one replica of everything.
DOCTOR = command("cluster doctor --ignore replication-factor", LINEAR)
