"""The report's SVG plots. Marks are medians, and whiskers span the rounds."""

from pathlib import Path
from statistics import median

import matplotlib
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import LogFormatter

from catalogue import FULL_SPEED, OFFERED_RATES, QUEUE, QUEUES, THROUGHPUT, Row
from results import Cell, Results, is_starved, values

# From the Okabe-Ito palette, which readers with color blindness can tell apart.
COLORS = {
    "goatQ before": "#999999",
    "goatQ, no fsync": "#56b4e9",
    "goatQ": "#0072b2",
    "Kafka, no fsync": "#e69f00",
    "Kafka": "#d55e00",
    "RabbitMQ": "#000000",
    "NATS, fsync": "#009e73",
    "NATS": "#cc79a7",
}
# Each server's complete cells, by the index of their row.
Series = dict[str, dict[int, Cell]]


def color(name: str) -> str:
    return next(code for prefix, code in COLORS.items() if name.startswith(prefix))


def spread(cells: dict[int, Cell], measure: str) -> tuple[list[float], list[list[float]]]:
    """Returns the medians, and their distances to the minima and maxima."""
    runs = [values(cell, measure) for cell in cells.values()]
    return [median(run) for run in runs], [[abs(end(run) - median(run)) for run in runs] for end in (min, max)]


def draw_curves(axes: Axes, _: list[Row], series: Series, measure: str) -> None:
    for name, cells in series.items():
        medians, whiskers = spread(cells, measure)
        axes.errorbar(spread(cells, "MB/s")[0], medians, whiskers, label=name, color=color(name), marker="o", capsize=3)
    axes.set(xlabel="achieved MB/s", title=f"End-to-end latency, {measure}", yscale="log")
    axes.yaxis.set_major_formatter("{x:g}")
    axes.yaxis.set_minor_formatter(LogFormatter(minor_thresholds=(2, 0.5)))
    axes.grid(alpha=0.3, which="both")


def draw_bars(axes: Axes, rows: list[Row], series: Series, measure: str) -> None:
    height = 0.8 / len(series)
    for slot, (name, cells) in enumerate(series.items()):
        medians, whiskers = spread(cells, measure)
        positions = [index - 0.4 + (slot + 0.5) * height for index in cells]
        axes.barh(positions, medians, height, xerr=whiskers, label=name, color=color(name), error_kw={"lw": 0.8})
    axes.set_yticks(range(len(rows)), [row.title for row in rows])
    axes.set(title=f"{measure} ({'less' if 'CPU' in measure else 'more'} is better)", ylim=(len(rows) - 0.5, -0.5))
    axes.locator_params(axis="x", nbins=5)


def draw(directory: Path, results: Results) -> dict[str, list[str]]:
    """Writes the plots that have data, and returns their Markdown by the title of the table that they follow."""
    matplotlib.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "goatq", "font.size": 9})
    images: dict[str, list[str]] = {}
    for table, file, caption, draw_panel, candidates, measures in [
        ("Latency by rate", "latency", "Latency against throughput", draw_curves, OFFERED_RATES, ("p50 ms", "p99 ms")),
        ("Writes at full speed", "throughput", "Write throughput and CPU time", draw_bars, FULL_SPEED, THROUGHPUT),
        ("Work queues", "queues", "Queue throughput and CPU time", draw_bars, QUEUES, QUEUE[:2]),
    ]:
        rows = [row for row in candidates if row.title in results and measures[0] in row.measures]
        series: Series = {}
        for index, row in enumerate(rows):
            for name, cell in results[row.title]["cells"].items():
                if name != "Disk" and cell["samples"] and not cell["failures"] and not is_starved(cell, measures[0]):
                    series.setdefault(name, {})[index] = cell
        if series:
            figure = Figure(figsize=(9, 4), layout="constrained")
            for axes, measure in zip(figure.subplots(1, 2, sharey=True), measures, strict=True):
                draw_panel(axes, rows, series, measure)
            figure.legend(*axes.get_legend_handles_labels(), loc="outside lower center", ncols=4, frameon=False)
            figure.savefig(directory / f"{file}.svg", metadata=dict.fromkeys(["Date", "Creator", "Format", "Type"]))
            images.setdefault(table, []).append(f"![{caption}]({directory.name}/{file}.svg)")
    return images
