"""The generated part of performance.md."""

import textwrap
from statistics import median

from catalogue import TABLES, Row
from results import Cell, Results, values

BEGIN = "<!-- perf/report/run writes from here -->"
END = "<!-- to here -->"


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def cell_text(cell: Cell | None, measure: str) -> str:
    if cell and cell["failures"]:
        return "**failed**"
    runs = values(cell, measure) if cell else []
    if not runs:
        return "–"
    return number(median(runs)) + (f" ({number(min(runs))}–{number(max(runs))})" if len(runs) > 1 else "")


def table(rows: list[Row], results: Results) -> list[str]:
    """Returns paragraphs: the table, its setup and its failures."""
    cells = [(row, name, cell) for row in rows for name, cell in results[row.title]["cells"].items()]
    names = list(dict.fromkeys(name for _, name, _ in cells))
    jit = {row: median(runs) for row, _, cell in cells if (runs := values(cell, "JIT %"))}
    header = ["Work", "Measure", *names, *(["JIT"] if jit else [])]
    lines = [header, ["---"] * len(header)]
    for row in rows:
        title, share = row.title, f"{jit[row]:.0f} %" if row in jit else ""
        for measure in row.measures:
            texts = (cell_text(results[row.title]["cells"].get(name), measure) for name in names)
            lines.append([title, measure, *texts, share][: len(header)])
            title = share = ""
    versions = dict.fromkeys(f"{name.split(',')[0]} {cell['version']}" for _, name, cell in cells if cell["version"])
    setups = dict.fromkeys(results[row.title]["setup"] for row in rows)
    notes = [f"{'; '.join([*versions, *setups])}."]
    for row, name, cell in cells:
        notes += [f'{name} failed "{row.title}": `{failure.replace("`", "")}`' for failure in cell["failures"]]
    return ["\n".join(f"| {' | '.join(line)} |" for line in lines), *(textwrap.fill(note, 120) for note in notes)]


def render(page: str, results: Results, images: dict[str, list[str]]) -> str:
    """Replaces the text between the page's markers. `images` holds Markdown by table title."""
    paragraphs = []
    for each in TABLES:
        if rows := [row for row in each.rows if row.title in results]:
            paragraphs += [f"### {each.title}", *table(rows, results), *images.get(each.title, [])]
    return "\n\n".join([page[: page.index(BEGIN)] + BEGIN, *paragraphs, page[page.index(END) :]])
