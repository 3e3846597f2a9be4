"""The README's table: at most eight figures that each read without the manual, wins and losses alike."""

from dataclasses import dataclass

from catalogue import TABLES
from markdown import cell_text, describe, facts, grid, wrap
from results import Cell, Results


@dataclass(frozen=True)
class Pair:
    """The names of two columns of the report."""

    who_syncs: str
    goatq: str
    kafka: str


@dataclass(frozen=True)
class Figure:
    text: str
    # The figure is from the first row of this section.
    section: str
    # Ends with its unit.
    measure: str
    pair: Pair


BOTH = Pair("Both", "goatQ, fsync", "Kafka, fsync")
NEITHER = Pair("Neither", "goatQ, no fsync", "Kafka, no fsync")
DEFAULTS = Pair("goatQ", "goatQ, fsync", "Kafka, no fsync")
FIGURES = [
    Figure("Throughput of 16 producers in a burst of 1 GB", "burst", "MB/s", BOTH),
    Figure("The same burst, without syncs", "burst", "MB/s", NEITHER),
    Figure("Throughput of one Java producer to 100 partitions, on a volume of 50 MB/s", "java-1", "MB/s", DEFAULTS),
    Figure("Median latency from producer to consumer, at 200 records/s", "latency", "p50 ms", DEFAULTS),
    Figure("Median write latency while consumers of old records saturate the disk", "replay", "p50 ms", DEFAULTS),
    Figure("Median latency of one producer at 500 records/s, in three zones 2 ms apart", "zones", "p50 ms", DEFAULTS),
    Figure("p99 latency at 100 records/s, while one of three disks takes 200 ms", "slow-disk", "p99 ms", DEFAULTS),
    Figure("Time to replace a frozen leader, with default timeouts", "fail-over", "s", DEFAULTS),
]


def median_text(cell: Cell | None, measure: str) -> str:
    text = cell_text(cell, measure).partition(" (")[0]
    return f"{text} {measure.split()[-1]}" if text[0].isdigit() else text


def number_in(text: str) -> float:
    return float(text.split()[0].replace(",", ""))


def is_behind(goatq: str, kafka: str) -> bool:
    """Compares two figures as they are printed."""
    if not (goatq[0].isdigit() and kafka[0].isdigit()):
        return False
    ours, theirs = number_in(goatq), number_in(kafka)
    return ours < theirs if goatq.endswith("/s") else ours > theirs


def loses_by_sync(synced: str, unsynced: str, kafka: str) -> bool:
    """Whether goatQ makes up at least half of its gap to Kafka when it does not sync."""
    if not unsynced[0].isdigit():
        return False
    return (number_in(unsynced) - number_in(synced)) / (number_in(kafka) - number_in(synced)) >= 0.5


def line(figure: Figure, cells: dict[str, Cell]) -> list[str]:
    def shown(column: str) -> str:
        return median_text(cells.get(column), figure.measure)

    goatq, kafka = shown(figure.pair.goatq), shown(figure.pair.kafka)
    if is_behind(goatq, kafka):
        if figure.pair == DEFAULTS and loses_by_sync(goatq, shown(NEITHER.goatq), kafka):
            goatq += " (**behind**, because it syncs)"
            kafka += f"; {shown(BOTH.kafka)} if it syncs"
        else:
            goatq += " (**behind**)"
    return [figure.text, figure.pair.who_syncs, goatq, kafka]


def table(results: Results) -> list[str]:
    """Returns paragraphs: the table, and a note on each run."""
    measured = {row.section: results[row.title] for each in TABLES for row in each.rows[::-1] if row.title in results}
    shown = {figure: measured[figure.section] for figure in FIGURES if figure.section in measured}
    lines = [line(figure, result["cells"]) for figure, result in shown.items()]
    notes = dict.fromkeys(describe(facts(result)) for result in shown.values())
    return [grid([["Measure", "Who syncs", "goatQ", "Kafka"], *lines]), *map(wrap, notes)]
