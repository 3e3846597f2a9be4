"""What a generator of schema pairs yields.

A generator is a module with `COUNT`, the size of the committed recording, and
`cases(rng: random.Random) -> Iterator[Case]`, which may be endless.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Schema:
    text: str
    references: tuple[Reference, ...] = ()


@dataclass(frozen=True)
class Reference:
    name: str
    schema: Schema


@dataclass(frozen=True)
class Case:
    """Two schemas of one type. Either may be invalid."""

    first: Schema
    second: Schema
    label: str = ""
