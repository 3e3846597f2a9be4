// The message browser.
import { useEffect, useMemo, useState } from "preact/hooks";
import { savedSearch, saveSearch } from "../address";
import { toFailure } from "../api";
import { TypeOptions } from "../components/data-types";
import { Field, type Fields, fieldsOf } from "../components/forms";
import { Highlight, highlightOf } from "../components/highlight";
import { Alert, Badge, Card, Empty, ErrorState, Loading } from "../components/layout";
import { PositionFields, positionOf, timePosition } from "../components/position";
import { Table, text } from "../components/table";
import { announce, announceFailure } from "../components/toast";
import { UncommittedBadge } from "../components/uncommitted";
import { download, jsonLine } from "../download";
import { count, dateTime, plural } from "../format";
import { MAX_FILTER_BYTES, searchText } from "../pasted";
import type { Format } from "../payload";
import {
  hasFilter,
  lookback,
  PAGE_RECORDS,
  type Read,
  readAll,
  type Results,
  type Search,
  useRecords,
} from "../reader";
import { right, useAllowed } from "../rights";
import type { KafkaRecord, Part, Position } from "../types";
import { FormatPicker, Preview, RecordDialog } from "./record";

function searchOf(field: Fields, partitionCount: number): Search {
  const partitions = field("partition") ? [Number(field("partition"))] : [];
  const position = positionOf(field);
  const where = field("where").trim();
  const { filter, isShortened } = searchText(field("filter"));
  const search = {
    partitions,
    position,
    filter,
    isShortened,
    where,
    read_committed: field("isolation") === "committed",
    key_type: field("key_type") || undefined,
    value_type: field("value_type") || undefined,
  };
  // Only a read with an end leaves out the earlier records that follow the first one of that time.
  if (filter || where || field("until") || field("position") === "timestamp") {
    const until = field("until") ? timePosition(field("until")) : "end";
    return position === "end" ? { ...search, position: "start", until, backward: true } : { ...search, until };
  }
  const each = Math.max(1, Math.floor(PAGE_RECORDS / (partitions.length || partitionCount)));
  return position === "end" ? { ...search, position: { shift: -each } } : search;
}

const timeOf = (position?: Position) =>
  typeof position === "object" && "timestamp" in position ? position.timestamp : NaN;

function summary({ search, mode }: Read, { records, found, scanned, at_end, progress }: Results): string {
  const shown = progress || hasFilter(search) ? found : records.length;
  const result = plural(shown, "record") + (scanned > shown ? ` of ${count(scanned)} read` : "");
  const dropped = found > records.length ? ` The list has the last ${count(records.length)} found.` : "";
  if (progress) return `${result}.${at_end ? " The search is complete." : ""}${dropped}`;
  if (hasFilter(search)) return `${result}.${at_end ? "" : " Newer records follow."}${dropped}`;
  if (mode !== "page") return `${result}. The tail skips ahead when it cannot keep up.`;
  if (!at_end) return `${result}. Newer records follow.`;
  return lookback(search) ? `${result} from the last ${plural(lookback(search), "offset")} of each partition` : result;
}

function Progress({ page, busy }: { page?: Results; busy?: boolean }) {
  const { remaining, total } = page?.progress ?? { remaining: 1, total: 1 };
  const percent = Math.floor((100 * (total - remaining)) / total);
  return (
    <span>
      <span class="meter" role="progressbar" aria-label="Searched" aria-valuenow={percent}>
        <i style={{ width: `${percent}%` }} />
      </span>
      {busy ? "Searching:" : "Stopped at"} {percent}%.
    </span>
  );
}

function Unchecked({ page: { unchecked, first_unchecked } }: { page: Results }) {
  return (
    <details class="notice warn">
      <summary>The filter could not check {plural(unchecked, "record")}, which may match.</summary>
      <ul>
        {first_unchecked.map(({ partition, offset, reason }) => (
          <li key={`${partition} ${offset}`}>
            Partition {partition}, offset {offset}: {reason}
          </li>
        ))}
        {unchecked > first_unchecked.length && <li>and {count(unchecked - first_unchecked.length)} more</li>}
      </ul>
    </details>
  );
}

function MissingFields({ page: { missing_fields, at_end } }: { page: Results }) {
  return missing_fields?.map((field) => (
    <p key={field} role="status" class="notice warn">
      No record {!at_end && "so far "}had the field <code>{field}</code>. Check its spelling.
    </p>
  ));
}

function Download({ topic, records }: { topic: string; records: KafkaRecord[] }) {
  // The log's order lets a user produce the file again.
  const lines = () => records.toSorted((a, b) => a.partition - b.partition || a.offset - b.offset).map(jsonLine);
  return <button onClick={() => download(lines(), `${topic}.jsonl`)}>Download {count(records.length)}</button>;
}

/** The browser holds the file until it is complete. */
const MAX_DOWNLOAD_BYTES = 1e9;

function DownloadAll({ topic, search }: { topic: string; search: Search }) {
  const [running, setRunning] = useState<{ request: AbortController; found: number }>();
  useEffect(() => () => running?.request.abort(), [running?.request]);
  const run = async () => {
    const request = new AbortController();
    const parts: Blob[] = [];
    let [found, unchecked, size] = [0, 0, 0];
    setRunning({ request, found });
    try {
      for await (const page of readAll(topic, search, request.signal)) {
        const part = new Blob(page.records.map(jsonLine));
        if ((size += part.size) > MAX_DOWNLOAD_BYTES) throw new Error("It exceeds 1 GB; use `goatq topic consume`.");
        parts.push(part);
        unchecked += page.unchecked;
        setRunning({ request, found: (found += page.records.length) });
      }
      download(parts, `${topic}.jsonl`);
      const remark = unchecked > 0 ? ` The filter could not check ${count(unchecked)} more.` : "";
      announce(`Downloaded ${plural(found, "record")}.${remark}`);
    } catch (error) {
      if (!request.signal.aborted) announceFailure(`The download failed. ${toFailure(error).message}`);
    }
    setRunning(undefined);
  };
  if (!running) return <button onClick={run}>Download all</button>;
  return <button onClick={() => running.request.abort()}>Cancel the download at {count(running.found)}</button>;
}

function TypeField({ label, part, initial }: { label: string; part: Part; initial: Fields }) {
  const [type, setType] = useState(initial(`${part}_type`));
  return (
    <Field label={label}>
      <select
        name={`${part}_type`}
        value={type}
        onChange={({ currentTarget }) => {
          setType(currentTarget.value);
          currentTarget.form?.requestSubmit();
        }}
      >
        <option value="">Detect</option>
        <option>string</option>
        <option>hex</option>
        <TypeOptions part={part} />
      </select>
    </Field>
  );
}

function RecordTable({
  records,
  format,
  newestFirst,
  open,
}: {
  records: KafkaRecord[];
  format: Format;
  newestFirst: boolean;
  open: (record: KafkaRecord) => void;
}) {
  const isOnePartition = records.every(({ partition }) => partition === records[0]?.partition);
  const rows = records.toSorted((a, b) => (isOnePartition ? 0 : a.timestamp - b.timestamp) || a.offset - b.offset);
  return (
    <Table<KafkaRecord>
      rows={newestFirst ? rows.reverse() : rows}
      id={(row) => `${row.partition} ${row.offset}`}
      empty={<Empty title="No records">Start earlier, change the filter, or produce a record.</Empty>}
      columns={[
        text(
          "Time",
          (row) => row.timestamp,
          // A narrow screen shows only the first columns.
          (row) => (
            <button class="link" title="Open" tabIndex={-1} onClick={() => open(row)}>
              {dateTime(row.timestamp)}
            </button>
          ),
        ),
        text("Partition", (row) => row.partition),
        text(
          "Offset",
          (row) => row.offset,
          (row) => (
            <>
              {row.offset}
              <UncommittedBadge transaction={row.transaction} />
            </>
          ),
        ),
        {
          title: "Key",
          class: "key",
          cell: (row) => <Preview payload={row.key} decoded={row.decoded_key} typed={row.typed_key} format={format} />,
        },
        {
          title: "Value",
          class: "fill",
          cell: (row) => (
            <button title="Show the record" onClick={() => open(row)}>
              <Preview payload={row.value} decoded={row.decoded_value} typed={row.typed_value} format={format} />
            </button>
          ),
        },
      ]}
    />
  );
}

export function Messages({
  topic,
  partitions,
  address,
}: {
  topic: string;
  partitions: number;
  address: URLSearchParams;
}) {
  const initial = savedSearch(address);
  const [read, setRead] = useState<Read>({ search: searchOf(initial, partitions), mode: "page" });
  const [format, setFormat] = useState<Format>("Auto");
  const [selected, select] = useState<KafkaRecord>();
  // Where a search goes on after the live tail.
  const [interrupted, setInterrupted] = useState<Results>();
  const { page, error, busy } = useRecords(topic, read);
  const highlight = useMemo(() => highlightOf(read.search), [read.search]);
  const mayRead = useAllowed([right("read", "topic", topic)]);
  const isInverted = timeOf(read.search.until) <= timeOf(read.search.position);
  const isLive = read.mode === "tail";
  const hasBegun = read.search.until !== undefined && (busy || read.mode === "stopped");
  const isUnfinished = !isLive && (page ? page.progress !== undefined && !page.at_end : hasBegun);
  useEffect(() => {
    const reload = () =>
      setRead((current) => (current.mode === "tail" ? current : { search: current.search, mode: "page" }));
    addEventListener("produced", reload);
    return () => removeEventListener("produced", reload);
  }, []);

  const toggleTail = (form: HTMLFormElement | null) => {
    if (isLive && page && interrupted) {
      const { cursor, progress, at_end } = interrupted;
      return setRead({ ...read, earlier: { ...page, cursor, progress, at_end }, mode: "stopped" });
    }
    if (isLive || !form) return setRead({ ...read, earlier: page, mode: "paused" });
    saveSearch(topic, fieldsOf(form));
    const search = searchOf(fieldsOf(form), partitions);
    const earlier = JSON.stringify(search) === JSON.stringify(read.search) ? page : undefined;
    setInterrupted(isUnfinished ? earlier : undefined);
    setRead({ search, earlier, mode: "tail" });
  };

  if (mayRead === false)
    return (
      <Card>
        <ErrorState
          error={{ kind: "denied", code: null, message: "To see the records, you need Read on the topic." }}
        />
      </Card>
    );
  return (
    <Card>
      <form
        class="toolbar fields"
        onSubmit={(event) => {
          event.preventDefault();
          saveSearch(topic, fieldsOf(event.currentTarget));
          setRead({ search: searchOf(fieldsOf(event.currentTarget), partitions), mode: "page" });
        }}
      >
        <PositionFields label="Start at" kinds={["end", "start", "offset", "timestamp"]} initial={initial} />
        <Field label="End before">
          <input name="until" defaultValue={initial("until")} type="datetime-local" step={1} />
        </Field>
        <Field label="Partition">
          <input
            name="partition"
            defaultValue={initial("partition")}
            type="number"
            min={0}
            max={partitions - 1}
            placeholder="All"
          />
        </Field>
        <Field label="Isolation">
          <select name="isolation">
            <option value="">Uncommitted</option>
            <option value="committed" selected={initial("isolation") === "committed"}>
              Committed
            </option>
          </select>
        </Field>
        <TypeField label="Key type" part="key" initial={initial} />
        <TypeField label="Value type" part="value" initial={initial} />
        <div class="row filters">
          <Field label="Contains">
            <input
              name="filter"
              defaultValue={initial("filter")}
              type="search"
              placeholder="Text in the key, value or headers"
            />
          </Field>
          <Field label="Where (JSONPath)">
            <input
              name="where"
              defaultValue={initial("where")}
              type="search"
              spellcheck={false}
              placeholder="@.key == 'a' && @.headers.source == 'web' && @.value.total > 10"
            />
          </Field>
          <button>Search</button>
          <button type="button" aria-pressed={isLive} onClick={(event) => toggleTail(event.currentTarget.form)}>
            Live tail
          </button>
        </div>
      </form>
      {isInverted && <Alert error={{ kind: "invalid", code: null, message: "The end must be after the start." }} />}
      {!page &&
        !isUnfinished &&
        (error ? <ErrorState error={error} retry={() => setRead({ ...read })} /> : <Loading />)}
      {(page || isUnfinished) && !isInverted && (
        <>
          <Alert error={error} />
          <div class="toolbar">
            <div class="row muted">
              {isLive && !error && <Badge tone="good">Live</Badge>}
              {isUnfinished && (
                <>
                  <button onClick={() => setRead({ ...read, earlier: page, mode: busy ? "stopped" : "page" })}>
                    {busy ? "Stop" : "Continue"}
                  </button>
                  <Progress page={page} busy={busy} />
                </>
              )}
              {page && summary(read, page)}
              {page && !isLive && !isUnfinished && !page.at_end && (
                <button aria-disabled={busy} onClick={() => setRead({ ...read, earlier: page, mode: "page" })}>
                  Read more
                </button>
              )}
            </div>
            <div class="row">
              {page && page.records.length > 0 && <Download topic={topic} records={page.records} />}
              {page && !isLive && (!page.at_end || page.found > page.records.length) && (
                <DownloadAll key={JSON.stringify(read.search)} topic={topic} search={read.search} />
              )}
              <FormatPicker format={format} set={setFormat} />
            </div>
          </div>
        </>
      )}
      {read.search.isShortened && (
        <p role="status" class="notice warn">
          The search uses the first {count(MAX_FILTER_BYTES)} bytes of the text.
        </p>
      )}
      {page && page.unchecked > 0 && <Unchecked page={page} />}
      {page && <MissingFields page={page} />}
      <Highlight.Provider value={highlight}>
        {page && (page.records.length > 0 || !isUnfinished) && (
          <RecordTable
            records={page.records}
            format={format}
            newestFirst={isLive || read.mode === "paused" || !!read.search.backward || lookback(read.search) > 0}
            open={select}
          />
        )}
        {selected && (
          <RecordDialog topic={topic} record={selected} initialFormat={format} onClose={() => select(undefined)} />
        )}
      </Highlight.Provider>
    </Card>
  );
}
