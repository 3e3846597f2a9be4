"""The growth of each row's cost, the verdict on it, and the tables."""

from dataclasses import dataclass
from statistics import median
from typing import Any

from interfaces.meter import Cost
from interfaces.rows import Row
from markdown import NO_FIGURE, grid, wrap

# A cost may grow this many times as fast as its job needs. Smaller factors are noise, or come from the CPU's caches.
TOLERANCE = 2


@dataclass
class Result:
    row: Row[Any]
    # Such as "1,000 topics", at the usual size.
    bed: str
    usual: Cost
    tenfold: Cost
    # Kafka's costs at both sizes.
    kafka: tuple[Cost, Cost] | None = None

    @property
    def node_growth(self) -> float:
        return self.tenfold.node_cpu / self.usual.node_cpu

    @property
    def command_growth(self) -> float:
        return self.tenfold.command_cpu / self.usual.command_cpu if self.row.interface == "command" else 0

    @property
    def excess(self) -> float:
        """How many times as fast as needed the CPU time grows, of the node or else of the command."""
        return max(self.node_growth, self.command_growth) / self.row.needed_growth

    @property
    def grows_too_fast(self) -> bool:
        return self.excess > TOLERANCE

    @property
    def kafka_ratios(self) -> tuple[float, float] | None:
        if not self.kafka:
            return None
        usual, tenfold = self.kafka
        return self.usual.node_cpu / usual.node_cpu, self.tenfold.node_cpu / tenfold.node_cpu


def figure(value: float) -> str:
    return f"{value:,.0f}" if value >= 10 else f"{value:.2g}"


def pair(usual: float, tenfold: float) -> str:
    return f"{figure(usual)}; {figure(tenfold)}"


def table(results: list[Result]) -> str:
    """Returns all rows, the worst first. A cell with two figures has those of both sizes."""
    header = ["Interface", "Operation", "Usual size", "Node's CPU ms", "Growth", "Needed", "Wall ms"]
    lines = [[*header, "Command's CPU ms", "CPU / Kafka's", "Verdict"]]
    for result in sorted(results, key=lambda result: -result.excess):
        row, usual, tenfold = result.row, result.usual, result.tenfold
        lines.append(
            [
                row.interface,
                row.title,
                result.bed,
                pair(usual.node_cpu, tenfold.node_cpu),
                f"{result.node_growth:.1f}",
                str(row.needed_growth),
                pair(usual.wall, tenfold.wall),
                pair(usual.command_cpu, tenfold.command_cpu) if result.command_growth else NO_FIGURE,
                pair(*result.kafka_ratios) if result.kafka_ratios else NO_FIGURE,
                "**too fast**" if result.grows_too_fast else "",
            ]
        )
    return grid(lines)


def verdict(results: list[Result]) -> str:
    count = sum(result.grows_too_fast for result in results)
    return f"In {count} of {len(results)} rows, the CPU time grows over {TOLERANCE} times as fast as the job needs."


def summary(results: list[Result]) -> str:
    """Returns one line for each interface, and the comparison with Kafka."""
    lines = [["Interface", "Rows", "Median CPU ms: usual size; tenfold", "Fastest growth", "Growth", "Needed"]]
    for interface in dict.fromkeys(result.row.interface for result in results):
        own = [result for result in results if result.row.interface == interface]
        worst = max(own, key=lambda result: result.excess)
        usual = median(result.usual.node_cpu for result in own)
        tenfold = median(result.tenfold.node_cpu for result in own)
        needed = worst.row.needed_growth
        growth = [f"`{worst.row.title}`, with {worst.bed}", f"{worst.excess * needed:.1f}", str(needed)]
        lines.append([interface, str(len(own)), pair(usual, tenfold), *growth])
    return "\n\n".join([grid(lines), wrap(" ".join([verdict(results), *beside_kafka(results)]))])


def beside_kafka(results: list[Result]) -> list[str]:
    ratios = [(result.kafka_ratios[1], result) for result in results if result.kafka_ratios]
    if not ratios:
        return []
    highest, worst = max(ratios, key=lambda entry: entry[0])
    middle = median(ratio for ratio, _ in ratios)
    return [
        f"At the tenfold size, the median of {len(ratios)} rows takes {figure(middle)} times Kafka's CPU time.",
        f"The highest ratio is {figure(highest)}, for `{worst.row.title}` with ten times {worst.bed}.",
    ]
