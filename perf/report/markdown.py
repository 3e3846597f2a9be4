"""The generated parts of performance.md and benchmarking.md."""

import re
import textwrap
from collections import Counter
from statistics import median

from catalogue import Row, Table
from results import Cell, Results, RowResult, is_starved, values

BEGIN = "<!-- perf/report/run writes from here -->"
END = "<!-- to here -->"
NO_FIGURE = "–"
# What a note says about a run: each server's build, the machine, the date with any options, and the rounds.
Facts = tuple[str, ...]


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


def facts(result: RowResult) -> Facts:
    cells = result["cells"]
    versions = dict.fromkeys(
        f"{name.split(',')[0]} {cell['version']}" for name, cell in cells.items() if cell["version"]
    )
    machine_and_date = re.split(r", (?=\d{4}-\d\d-\d\d)", result["setup"], maxsplit=1)
    rounds = max(len(cell["samples"]) for cell in cells.values())
    return (*versions, *machine_and_date, f"medians of {rounds} rounds" if rounds > 1 else "one round")


def describe(run: Facts) -> str:
    return "; ".join(run) + "."


def attribute(rows: list[Row], results: Results, shared: Facts) -> tuple[dict[Row, str], list[str]]:
    """Returns the rows' titles, and notes on the facts that are not `shared`. Marks link the two if the rows differ."""
    own = {row: tuple(fact for fact in facts(results[row.title]) if fact not in shared) for row in rows}
    distinct = [run for run in dict.fromkeys(own.values()) if run]
    if len(set(own.values())) == 1:
        return {row: row.title for row in rows}, [f"This table: {describe(run)}" for run in distinct]
    marks = {run: f"<sup>{index}</sup>" for index, run in enumerate(distinct, 1)}
    titles = {row: f"{row.title} {marks[run]}" if run else row.title for row, run in own.items()}
    return titles, [f"{mark} {describe(run)}" for run, mark in marks.items()]


def table(rows: list[Row], results: Results, shared: Facts) -> list[str]:
    """Returns paragraphs: the table, how its runs differ from `shared`, the measures that it lacks and its failures."""
    cells = [(row, name, cell) for row in rows for name, cell in results[row.title]["cells"].items()]
    names = list(dict.fromkeys(name for _, name, _ in cells))
    jit: dict[Row, float] = {}
    for row, _, cell in cells:
        if runs := values(cell, "JIT %"):
            jit[row] = max(jit.get(row, 0), median(runs))
    header = ["Work", "Measure", *names, *(["JIT"] if jit else [])]
    lines = [header]
    titles, notes = attribute(rows, results, shared)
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
    """Returns paragraphs: a note on the run of most rows, and the tables. `images` holds Markdown by table title."""
    runs = Counter(facts(results[row.title]) for each in chosen for row in each.rows if row.title in results)
    if not runs:
        return []
    [(shared, _)] = runs.most_common(1)
    paragraphs = [wrap(f"Unless a note says otherwise: {describe(shared)}")]
    for each in chosen:
        if rows := [row for row in each.rows if row.title in results]:
            paragraphs += [f"### {each.title}", *table(rows, results, shared), *images.get(each.title, [])]
    return paragraphs


def replace(page: str, paragraphs: list[str]) -> str:
    """Replaces the text between the page's markers."""
    return "\n\n".join([page[: page.index(BEGIN)] + BEGIN, *paragraphs, page[page.index(END) :]])
