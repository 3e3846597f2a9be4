"""Kills nodes while they open an archive."""

import re
import time
from dataclasses import dataclass
from random import Random

from archives.sites import Site
from launcher import TIMEOUT_S, Node, check

START = "starting goatQ"
# Patterns of the log lines after which a kill comes, each with its longest delay in seconds. The first start on an
# archive must log the line on some node.
LINES = {START: 0.3, "replayed journal": 1.0}
# The same for data below format level 5, which releases up to 0.6 wrote.
MIGRATION_LINES = {"this node's data is at format level": 2.0, "raised its format level": 0.1}
LAST_MIGRATED_RELEASE = 6


@dataclass(frozen=True)
class Kill:
    line: str
    delay_s: float
    # Otherwise one of the nodes that have logged the line.
    kills_all: bool


def plan(random: Random, release: int, line: str | None) -> list[Kill]:
    """Returns a kill in the first start, and one in the start that recovers from it."""
    lines = MIGRATION_LINES if release <= LAST_MIGRATED_RELEASE else LINES
    first = line or random.choice(list(lines))
    return [
        Kill(first, random.uniform(0, lines.get(first, 0)), random.random() < 0.5),
        Kill(START, random.uniform(0, 1), random.random() < 0.5),
    ]


def carry_out(site: Site, kill: Kill, random: Random) -> None:
    """Starts the nodes that do not run, and returns after the kill."""
    everyone = list(site.nodes.values())
    known = {node: len(node.output()) if node.log.exists() else 0 for node in everyone}
    site.start()

    def witnesses() -> list[Node]:
        for node in everyone:
            node.check_running()
        return [node for node in everyone if re.search(kill.line, node.output()[known[node] :])]

    # `until` polls too rarely to hit a short step.
    deadline = time.monotonic() + TIMEOUT_S
    while not witnesses():
        check(time.monotonic() < deadline, f"no node has logged '{kill.line}'")
        time.sleep(0.002)
    time.sleep(kill.delay_s)
    victim = random.choice(witnesses())
    site.kill(everyone if kill.kills_all else [victim])
