// The message browser.
import { useEffect, useState } from "preact/hooks";
import { Field, type Fields, fieldsOf } from "../components/forms";
import { Alert, Badge, Card, Empty, ErrorState, Loading } from "../components/layout";
import { PositionFields, positionOf } from "../components/position";
import { Table, text } from "../components/table";
import { count, dateTime, plural } from "../format";
import type { Format } from "../payload";
import { lookback, PAGE_RECORDS, type Read, type Search, useRecords } from "../reader";
import type { KafkaRecord, RecordPage } from "../types";
import { FormatPicker, Preview, RecordDialog } from "./record";

/** How many of the latest records a filter searches. */
const FILTER_WINDOW = 20_000;

function searchOf(field: Fields, partitionCount: number): Search {
  const partitions = field("partition") ? [Number(field("partition"))] : [];
  const [position, filter] = [positionOf(field), field("filter")];
  const each = Math.max(1, Math.floor((filter ? FILTER_WINDOW : PAGE_RECORDS) / (partitions.length || partitionCount)));
  return {
    partitions,
    filter,
    position: position === "end" ? { shift: -each } : position,
    read_committed: field("isolation") === "committed",
  };
}

function progress({ search, mode }: Read, { records, scanned, at_end }: RecordPage): string {
  const found = plural(records.length, "record") + (scanned > records.length ? ` of ${count(scanned)} read` : "");
  if (mode !== "page") return `${found}. The tail skips ahead when it cannot keep up.`;
  if (!at_end) return `${found}. Newer records follow.`;
  return lookback(search) ? `${found} from the last ${plural(lookback(search), "offset")} of each partition` : found;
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
          (row) => dateTime(row.timestamp),
        ),
        text("Partition", (row) => row.partition),
        text("Offset", (row) => row.offset),
        {
          title: "Key",
          class: "key",
          cell: (row) => <Preview payload={row.key} decoded={row.decoded_key} format={format} />,
        },
        {
          title: "Value",
          class: "fill",
          cell: (row) => (
            <button title="Show the record" onClick={() => open(row)}>
              <Preview payload={row.value} decoded={row.decoded_value} format={format} />
            </button>
          ),
        },
      ]}
    />
  );
}

export function Messages({ topic, partitions }: { topic: string; partitions: number }) {
  const [read, setRead] = useState<Read>({ search: searchOf(() => "", partitions), mode: "page" });
  const [format, setFormat] = useState<Format>("Auto");
  const [selected, select] = useState<KafkaRecord>();
  const { page, error, busy } = useRecords(topic, read);
  const isLive = read.mode === "tail";
  useEffect(() => {
    const reload = () =>
      setRead((current) => (current.mode === "tail" ? current : { search: current.search, mode: "page" }));
    addEventListener("produced", reload);
    return () => removeEventListener("produced", reload);
  }, []);

  const toggleTail = (form: HTMLFormElement | null) => {
    if (isLive || !form) return setRead({ ...read, earlier: page, mode: "paused" });
    const search = searchOf(fieldsOf(form), partitions);
    setRead({
      search,
      earlier: JSON.stringify(search) === JSON.stringify(read.search) ? page : undefined,
      mode: "tail",
    });
  };

  return (
    <Card>
      <form
        class="toolbar fields"
        onSubmit={(event) => {
          event.preventDefault();
          setRead({ search: searchOf(fieldsOf(event.currentTarget), partitions), mode: "page" });
        }}
      >
        <PositionFields label="Start at" kinds={["end", "start", "offset", "timestamp"]} />
        <Field label="Partition">
          <input name="partition" type="number" min={0} max={partitions - 1} placeholder="All" />
        </Field>
        <Field label="Isolation">
          <select name="isolation">
            <option value="">Uncommitted</option>
            <option value="committed">Committed</option>
          </select>
        </Field>
        <Field label="Filter">
          <input name="filter" type="search" placeholder="Text in the key, value or headers" />
        </Field>
        <button>Search</button>
        <button type="button" aria-pressed={isLive} onClick={(event) => toggleTail(event.currentTarget.form)}>
          Live tail
        </button>
      </form>
      {!page && (error ? <ErrorState error={error} retry={() => setRead({ ...read })} /> : <Loading />)}
      {page && (
        <>
          <Alert error={error} />
          <div class="toolbar">
            <div class="row muted">
              {isLive && !error && <Badge tone="good">Live</Badge>}
              {progress(read, page)}
              {!isLive && !page.at_end && (
                <button aria-disabled={busy} onClick={() => setRead({ ...read, earlier: page, mode: "page" })}>
                  Read more
                </button>
              )}
            </div>
            <FormatPicker format={format} set={setFormat} />
          </div>
          <RecordTable
            records={page.records}
            format={format}
            newestFirst={read.mode !== "page" || lookback(read.search) > 0}
            open={select}
          />
        </>
      )}
      {selected && (
        <RecordDialog topic={topic} record={selected} initialFormat={format} onClose={() => select(undefined)} />
      )}
    </Card>
  );
}
