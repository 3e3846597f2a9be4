// Reads or searches a topic page by page, or follows its end.
import { useEffect, useState } from "preact/hooks";
import { call, toFailure, url } from "./api";
import type { Failure, KafkaRecord, Payload, Position, RecordPage } from "./types";

export const PAGE_RECORDS = 500;
const MAX_KEPT_RECORDS = 2000;
const MAX_KEPT_CHARACTERS = 32 << 20;
/** Large records or many matches spread the latest records over several pages. */
const MAX_LOOKBACK_PAGES = 10;
const MAX_NAMED_UNCHECKED = 10;
const TAIL_INTERVAL_MS = 500;
const MAX_RETRY_MS = 8000;

export interface Search {
  partitions: number[];
  position: Position;
  until?: Position;
  backward?: boolean;
  filter: string;
  where: string;
  /** Whether `filter` has only the start of the user's text. */
  isShortened: boolean;
  key_type?: string;
  value_type?: string;
  read_committed: boolean;
}

/** The pages so far. `found` includes the records that were dropped. */
export type Results = RecordPage & { found: number };

/** A read that starts anew, or continues after `earlier`. */
export interface Read {
  search: Search;
  earlier?: Results;
  /** A tail is paused, and a search is stopped. */
  mode: "page" | "tail" | "paused" | "stopped";
}

/** Returns how far before the end of each partition a search starts, or 0 if it starts elsewhere. */
export const lookback = ({ position }: Search) =>
  typeof position === "object" && "shift" in position ? -position.shift : 0;

export const hasFilter = ({ filter, where }: Search) => Boolean(filter || where);

const length = (payload: Payload) => (typeof payload === "string" ? payload : (payload?.base64 ?? "")).length;

function size({ key, value, headers, decoded_key, decoded_value, typed_key, typed_value }: KafkaRecord) {
  const texts = [decoded_key?.json, decoded_value?.json, typed_key?.text, typed_value?.text];
  const payloads = [key, value, ...texts, ...headers.map((header) => header.value)];
  return payloads.reduce((total, payload) => total + length(payload ?? null), 0);
}

/** Joins two pages, dropping the earliest records beyond the limits. */
function append(earlier: Results | undefined, page: RecordPage): Results {
  if (!earlier) return { ...page, found: page.records.length };
  const records = [...earlier.records, ...page.records].slice(-MAX_KEPT_RECORDS);
  let kept = 0;
  const lastDropped = records.findLastIndex((record) => (kept += size(record)) > MAX_KEPT_CHARACTERS);
  return {
    ...page,
    records: records.slice(lastDropped + 1),
    found: earlier.found + page.records.length,
    scanned: earlier.scanned + page.scanned,
    unchecked: earlier.unchecked + page.unchecked,
    first_unchecked: [...earlier.first_unchecked, ...page.first_unchecked].slice(0, MAX_NAMED_UNCHECKED),
    missing_fields:
      earlier.missing_fields?.filter((field) => page.missing_fields?.includes(field) ?? true) ?? page.missing_fields,
  };
}

/** Returns where a tail continues. One that cannot keep up skips to the end, unless it would miss matches. */
function tailStart(search: Search, page?: Results) {
  if (!page || !(page.at_end || hasFilter(search))) return { position: "end", until: undefined, backward: undefined };
  const { range, ...cursor } = page.cursor;
  return { cursor: { ...cursor, next: range?.end ?? cursor.next } };
}

function fetchPage(topic: string, { search, mode }: Read, earlier: Results | undefined, signal: AbortSignal) {
  const start = mode === "tail" ? tailStart(search, earlier) : { cursor: earlier?.cursor };
  const route = hasFilter(search) ? "records/search" : "records/read";
  const body = { ...search, ...start, isShortened: undefined, limit: PAGE_RECORDS, decode: true, guess_types: true };
  return call<RecordPage>("POST", url(route, { topic }), body, signal);
}

/** Whether a read continues without being asked, after `pages` that end with `last`. */
function continues({ search, mode }: Read, pages: RecordPage[], results: Results) {
  const last = pages.at(-1);
  if (mode !== "page" || !last || last.at_end) return false;
  if (!last.progress) {
    const wanted = lookback(search) * Object.keys(last.cursor.next).length;
    return pages.length < MAX_LOOKBACK_PAGES && results.scanned < wanted;
  }
  // A search pauses before it would drop matches that the user has not seen.
  const records = pages.flatMap((page) => page.records);
  const hasRoom = records.reduce((total, record) => total + size(record), 0) < MAX_KEPT_CHARACTERS / 2;
  // After a full page, a backward search may have later matches in the same window.
  const hasLater = search.backward && last.records.length === PAGE_RECORDS;
  return hasRoom && records.length < (hasLater ? MAX_KEPT_RECORDS - PAGE_RECORDS : PAGE_RECORDS);
}

/** Reads all that a search selects, up to the topic's present end, in the order of the logs. */
export async function* readAll(topic: string, search: Search, signal: AbortSignal) {
  const read: Read = { search: { ...search, until: search.until ?? "end", backward: undefined }, mode: "page" };
  let page: RecordPage | undefined;
  do {
    page = await fetchPage(topic, read, page && { ...page, found: 0 }, signal);
    yield page;
  } while (!page.at_end);
}

export function useRecords(topic: string, read: Read) {
  const [state, setState] = useState<{ page?: Results; error?: Failure; busy?: boolean }>({});
  useEffect(() => {
    let page = read.earlier;
    let pages: RecordPage[] = [];
    let failures = 0;
    let timer: number | undefined;
    const request = new AbortController();
    const next = async (): Promise<void> => {
      try {
        const last = await fetchPage(topic, read, page, request.signal);
        page = append(page, last);
        pages = read.mode === "tail" ? [] : [...pages.filter((it) => it.records.length || !it.progress), last];
        failures = 0;
        const busy = continues(read, pages, page);
        setState({ page, busy });
        const isBehind = read.mode === "tail" && hasFilter(read.search) && !last.at_end && last.scanned > 0;
        if (busy || isBehind) return void next();
      } catch (thrown) {
        if (request.signal.aborted) return;
        const error = toFailure(thrown);
        const mayPass = error.kind === "unreachable" || error.kind === "throttled";
        const busy = mayPass && read.mode === "page" && read.search.until !== undefined;
        setState({ page, error, busy });
        if (busy) timer = setTimeout(next, Math.min(TAIL_INTERVAL_MS * 2 ** failures++, MAX_RETRY_MS));
        if (!mayPass) return;
      }
      if (read.mode === "tail") timer = setTimeout(next, TAIL_INTERVAL_MS);
    };
    setState({ page, busy: read.mode === "page" });
    if (read.mode === "page" || read.mode === "tail") void next();
    return () => {
      clearTimeout(timer);
      request.abort();
    };
  }, [topic, read]);
  return state;
}
