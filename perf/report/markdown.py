"""The generated parts of performance.md and benchmarking.md."""

import textwrap
from statistics import median

from catalogue import Row, Table
from results import Cell, Results, RowResult, is_starved, values

BEGIN = "<!-- perf/report/run writes from here -->"
END = "<!-- to here -->"
NO_FIGURE = "–"


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def cell_text(cell: Cell | None, measure: str) -> str:
    if cell and cell["failures"]:
        return "**failed**"
    if cell and is_starved(cell, measure):
        return "**starved**"
    runs = values(cell, measure) if cell else []
    if not runs:
        return NO_FIGURE
    return number(median(runs)) + (f" ({number(min(runs))}–{number(max(runs))})" if len(runs) > 1 else "")


def wrap(paragraph: str) -> str:
    return textwrap.fill(paragraph, 120, break_on_hyphens=False)


def grid(lines: list[list[str]]) -> str:
    header, *body = lines
    return "\n".join(f"| {' | '.join(line)} |" for line in [header, ["---"] * len(header), *body])


def describe_run(result: RowResult) -> str:
    cells = result["cells"]
    versions = dict.fromkeys(
        f"{name.split(',')[0]} {cell['version']}" for name, cell in cells.items() if cell["version"]
    )
    rounds = max(len(cell["samples"]) for cell in cells.values())
    return "; ".join([*versions, result["setup"], f"medians of {rounds} rounds." if rounds > 1 else "one round."])


def attribute(rows: list[Row], results: Results) -> tuple[dict[Row, str], list[str]]:
    """Returns the rows' titles and a note on each run. Footnote marks link the two if there are several runs."""
    runs = {row: describe_run(results[row.title]) for row in rows}
    distinct = list(dict.fromkeys(runs.values()))
    marks = {run: f"<sup>{index}</sup>" if len(distinct) > 1 else "" for index, run in enumerate(distinct, 1)}
    titles = {row: f"{row.title} {marks[run]}".strip() for row, run in runs.items()}
    return titles, [f"{mark} {run}".strip() for run, mark in marks.items()]


def table(rows: list[Row], results: Results) -> list[str]:
    """Returns paragraphs: the table, its setup, the measures that it lacks and its failures."""
    cells = [(row, name, cell) for row in rows for name, cell in results[row.title]["cells"].items()]
    names = list(dict.fromkeys(name for _, name, _ in cells))
    jit: dict[Row, float] = {}
    for row, _, cell in cells:
        if runs := values(cell, "JIT %"):
            jit[row] = max(jit.get(row, 0), median(runs))
    header = ["Work", "Measure", *names, *(["JIT"] if jit else [])]
    lines = [header]
    titles, notes = attribute(rows, results)
    for row in rows:
        title, share = titles[row], f"{jit[row]:.0f} %" if row in jit else ""
        for measure in row.measures:
            texts = [cell_text(results[row.title]["cells"].get(name), measure) for name in names]
            if all(text == NO_FIGURE for text in texts):
                notes.append(f'The run of "{row.title}" did not measure *{measure}*.')
                continue
            lines.append([title, measure, *texts, share][: len(header)])
            title = share = ""
    for row, name, cell in cells:
        notes += [f'{name} failed "{row.title}": `{failure.replace("`", "")}`' for failure in cell["failures"]]
    return [grid(lines), *map(wrap, notes)]


def tables(chosen: list[Table], results: Results, images: dict[str, list[str]]) -> list[str]:
    """Returns paragraphs. `images` holds Markdown by table title."""
    paragraphs = []
    for each in chosen:
        if rows := [row for row in each.rows if row.title in results]:
            paragraphs += [f"### {each.title}", *table(rows, results), *images.get(each.title, [])]
    return paragraphs


def replace(page: str, paragraphs: list[str]) -> str:
    """Replaces the text between the page's markers."""
    return "\n\n".join([page[: page.index(BEGIN)] + BEGIN, *paragraphs, page[page.index(END) :]])
