"""Measures the memory that one node needs for a producer, a group, a transactional id and a connection.

It adds items in equal steps, and fits a line to the node's memory. It does not fill the node.
"""

import argparse
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import linear_regression

from clients.month.testbed import build_load, charged_bytes, running, used_bytes
from launcher import Node, Process, check

# The items of one step. A wide producer or group has 100 partitions, and the others one. A transaction has a new id.
KINDS = {
    "transactional-ids": 6_000,
    "producers": 6_000,
    "wide-producers": 120,
    "groups": 1_000,
    "wide-groups": 100,
    "transactions": 2_000,
    "connections": 1_000,
}
STEPS = 5
# Records that fill a cache would count as the memory of their producers.
SMALL_CACHE = {"log.tail.cache.bytes": 1 << 20}
# Lets the node write out its buffers and return free memory.
SETTLE_S = 3


def measure(node: Node, load: Path, kind: str, step: int) -> str:
    counts, used = range(step, (STEPS + 1) * step, step), []
    # Two kinds must not share an id.
    first = list(KINDS).index(kind) * 10_000_000
    with ExitStack() as loads:
        for count in counts:
            command, env = [load, "fill", kind, first + count, step], {"BOOTSTRAP": node.address}
            process = loads.enter_context(Process(command, node.folder / "load.log", env, stdout=subprocess.PIPE))
            assert process.stdout
            if (line := process.stdout.readline()) != b"filled\n":
                raise AssertionError(f"the node did not take {count} {kind}: {(line + process.stdout.read()).decode()}")
            time.sleep(SETTLE_S)
            used.append(used_bytes(node))
        # A scrape takes memory too, so it comes last.
        charged = sum(charged_bytes(node).values()) / counts[-1]
    each = f"{linear_regression(counts, used).slope:10.0f}{charged:10.0f}"
    return f"{kind:18}{counts[-1]:8}{each}  " + " ".join(f"{size / 2**20:.1f}" for size in used)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kinds", nargs="*", default=list(KINDS), metavar="KIND", help=", ".join(KINDS))
    parser.add_argument("--system", choices=["goatq", "kafka"], default="goatq")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the number of items")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the node")
    options = parser.parse_args()
    check(set(options.kinds) <= set(KINDS), f"the kinds are: {', '.join(KINDS)}")
    is_kafka = options.system == "kafka"
    settings = ({} if is_kafka else SMALL_CACHE) | dict(pair.split("=", 1) for pair in options.set)
    with tempfile.TemporaryDirectory(prefix="goatq-") as folder:
        load = build_load(Path(folder))
        print(f"{'bytes for each of':18}{'items':>8}{'measured':>10}{'charged':>10}  MiB after each step", flush=True)
        # Resident memory that one kind has freed would hide the growth of the next. A live heap has no such memory.
        for kinds in [options.kinds] if is_kafka else [[kind] for kind in options.kinds]:
            with running(Path(folder, kinds[0]), 1, settings, is_kafka=is_kafka) as cluster:
                for kind in kinds:
                    print(measure(cluster.nodes[1], load, kind, round(KINDS[kind] * options.scale)), flush=True)


if __name__ == "__main__":
    main()
