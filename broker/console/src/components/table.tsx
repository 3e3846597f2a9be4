// A table with search, sorting and paging. It renders one page, however many rows there are.
import type { ComponentChildren as Children } from "preact";
import { useState } from "preact/hooks";
import { count } from "../format";
import { Empty } from "./layout";

const PAGE_ROWS = 50;
const collator = new Intl.Collator("en", { numeric: true });

type Value = string | number | null;

export interface Column<T> {
  title: string;
  /** What the column is sorted and searched by. */
  value?: (row: T) => Value;
  cell?: (row: T) => Children;
  class?: string;
}

export function text<T>(title: string, value: (row: T) => Value, cell?: (row: T) => Children): Column<T> {
  return { title, value, cell };
}

export function number<T>(title: string, value: (row: T) => number | null, format = count): Column<T> {
  return { title, value, cell: (row) => format(value(row)), class: "number" };
}

export function actions<T>(cell: (row: T) => Children): Column<T> {
  return { title: "Actions", cell, class: "actions" };
}

function compare(a: Value, b: Value): number {
  if (typeof a === "string" || typeof b === "string") return collator.compare(String(a ?? ""), String(b ?? ""));
  return (a ?? -1) - (b ?? -1);
}

interface Props<T> {
  rows: T[];
  /** Identifies a row, so that an open dialog stays with it when the data changes. */
  id: (row: T) => string | number;
  columns: Column<T>[];
  empty?: Children;
  /** The label of the search box, if there is one. */
  search?: string;
  tools?: Children;
}

export function Table<T>({ rows, id, columns, empty, search, tools }: Props<T>) {
  const [filter, setFilter] = useState("");
  const [sort, setSort] = useState({ title: "", sign: 1 });
  const [requestedPage, setPage] = useState(0);

  const needle = filter.trim().toLowerCase();
  const searched = columns.filter((column) => column.class !== "number");
  const matches = rows.filter(
    (row) =>
      !needle ||
      searched.some(({ value }) =>
        String(value?.(row) ?? "")
          .toLowerCase()
          .includes(needle),
      ),
  );
  const key = columns.find(({ title }) => title === sort.title)?.value;
  if (key) matches.sort((a, b) => sort.sign * compare(key(a), key(b)));
  const lastPage = Math.max(0, Math.ceil(matches.length / PAGE_ROWS) - 1);
  const page = Math.min(requestedPage, lastPage);
  const first = page * PAGE_ROWS;
  const shown = matches.slice(first, first + PAGE_ROWS);

  const heading = ({ title, value, class: style }: Column<T>) => {
    const isSorted = title === sort.title;
    const sign = isSorted ? -sort.sign : style === "number" ? -1 : 1;
    return (
      <th
        key={title}
        scope="col"
        class={style}
        aria-sort={isSorted ? (sort.sign > 0 ? "ascending" : "descending") : undefined}
      >
        {value ? (
          <button
            type="button"
            onClick={() => {
              setSort({ title, sign });
              setPage(0);
            }}
          >
            {title}
          </button>
        ) : (
          <span>{title}</span>
        )}
      </th>
    );
  };

  return (
    <>
      {search && (rows.length > 0 || tools) && (
        <div class="toolbar">
          <input
            type="search"
            aria-label={search}
            placeholder={search}
            aria-keyshortcuts="/"
            value={filter}
            onInput={(event) => {
              setFilter(event.currentTarget.value);
              setPage(0);
            }}
          />
          {tools}
        </div>
      )}
      {rows.length === 0 && empty}
      {rows.length > 0 && shown.length === 0 && <Empty title="No matches">Nothing contains “{filter}”.</Empty>}
      {shown.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>{columns.map(heading)}</tr>
            </thead>
            <tbody>
              {shown.map((row) => (
                <tr key={id(row)}>
                  {columns.map(({ title, cell, value, class: style }) => (
                    <td key={title} class={style}>
                      {cell ? cell(row) : (value?.(row) ?? "–")}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      {lastPage > 0 && (
        <footer>
          <span class="muted">
            {count(first + 1)}–{count(first + shown.length)} of {count(matches.length)}
          </span>
          <button type="button" disabled={page === 0} onClick={() => setPage(page - 1)}>
            Previous
          </button>
          <button type="button" disabled={page === lastPage} onClick={() => setPage(page + 1)}>
            Next
          </button>
        </footer>
      )}
    </>
  );
}
