// Reads a topic page by page, or follows its end.
import { useEffect, useState } from "preact/hooks";
import { call, toFailure, url } from "./api";
import type { Failure, KafkaRecord, Payload, Position, RecordPage } from "./types";

export const PAGE_RECORDS = 500;
const MAX_KEPT_RECORDS = 2000;
const MAX_KEPT_CHARACTERS = 32 << 20;
/** Large records or many matches spread the latest records over several pages. */
const MAX_LOOKBACK_PAGES = 10;
const TAIL_INTERVAL_MS = 500;

export interface Search {
  partitions: number[];
  position: Position;
  filter: string;
  read_committed: boolean;
}

/** A read that starts anew, or continues after `earlier`. */
export interface Read {
  search: Search;
  earlier?: RecordPage;
  mode: "page" | "tail" | "paused";
}

/** Returns how far before the end of each partition a search starts, or 0 if it starts elsewhere. */
export const lookback = ({ position }: Search) =>
  typeof position === "object" && "shift" in position ? -position.shift : 0;

const length = (payload: Payload) => (typeof payload === "string" ? payload : (payload?.base64 ?? "")).length;

function size({ key, value, headers, decoded_key, decoded_value }: KafkaRecord) {
  const payloads = [key, value, decoded_key?.json, decoded_value?.json, ...headers.map((header) => header.value)];
  return payloads.reduce((total, payload) => total + length(payload ?? null), 0);
}

/** Joins two pages, dropping the earliest records beyond the limits. */
function append(earlier: RecordPage | undefined, page: RecordPage): RecordPage {
  if (!earlier) return page;
  const records = [...earlier.records, ...page.records].slice(-MAX_KEPT_RECORDS);
  let kept = 0;
  const lastDropped = records.findLastIndex((record) => (kept += size(record)) > MAX_KEPT_CHARACTERS);
  return { ...page, records: records.slice(lastDropped + 1), scanned: earlier.scanned + page.scanned };
}

export function useRecords(topic: string, read: Read) {
  const [state, setState] = useState<{ page?: RecordPage; error?: Failure; busy?: boolean }>({});
  useEffect(() => {
    let page = read.earlier;
    let timer: number | undefined;
    const request = new AbortController();
    let pagesLeft = read.mode === "page" ? MAX_LOOKBACK_PAGES : 0;
    const next = async (): Promise<void> => {
      try {
        // A tail that cannot keep up skips to the end.
        const start = read.mode === "tail" && !page?.at_end ? { position: "end" } : { cursor: page?.cursor };
        const body = { ...read.search, ...start, limit: PAGE_RECORDS, decode: true };
        page = append(page, await call<RecordPage>("POST", url("records/read", { topic }), body, request.signal));
        const wanted = lookback(read.search) * Object.keys(page.cursor.next).length;
        const busy = --pagesLeft > 0 && !page.at_end && page.scanned < wanted;
        setState({ page, busy });
        if (busy) return next();
      } catch (thrown) {
        if (request.signal.aborted) return;
        const error = toFailure(thrown);
        setState({ page, error });
        if (error.kind !== "unreachable" && error.kind !== "throttled") return;
      }
      if (read.mode === "tail") timer = setTimeout(next, TAIL_INTERVAL_MS);
    };
    setState({ page, busy: read.mode === "page" });
    if (read.mode !== "paused") void next();
    return () => {
      clearTimeout(timer);
      request.abort();
    };
  }, [topic, read]);
  return state;
}
