// Sends a shown record again. The request has only the edits: the node copies the rest from the log.
import { useMemo, useState } from "preact/hooks";
import { url } from "../api";
import { Field, type Fields, Form, headerPairs, optionalNumber, type Send } from "../components/forms";
import { useMirrorNotes } from "../components/mirrored";
import { UncommittedNotice } from "../components/uncommitted";
import { fromHex, hex, isJson, isText, readableJson, toBytes } from "../payload";
import type { KafkaRecord, Part, Payload, Resent } from "../types";
import { EncodingFields, payload } from "./produce";

/** A text box with more would stall the page. */
const MAX_EDITED_CHARACTERS = 1 << 20;
const MAX_LISTED_HEADERS = 200;

/** A key or value as the form first has it. */
interface Draft {
  text: string;
  encoding: string;
  /** A text box turns each line end into a line feed. */
  hasCrLf?: boolean;
  isTooLarge?: boolean;
}

function wholeDraft(record: KafkaRecord, part: Part): Draft {
  const original = record[part];
  const json = record[`decoded_${part}`]?.json;
  const typed = record[`typed_${part}`];
  if (original === null) return { text: "", encoding: "tombstone" };
  if (json) return { text: json, encoding: "schema" };
  const text = typed?.text ?? original;
  if (typeof text === "string" && isText(text)) {
    const encoding = typed?.text && typed.type !== "string" ? typed.type : "text";
    if (!text.includes("\r")) return { text, encoding };
    if (!/\r(?!\n)|(?<!\r)\n/.test(text)) return { text: text.replaceAll("\r", ""), encoding, hasCrLf: true };
  }
  return { text: hex(toBytes(original, MAX_EDITED_CHARACTERS / 2)), encoding: "hex" };
}

function draftOf(record: KafkaRecord, part: Part): Draft {
  const draft = wholeDraft(record, part);
  if (draft.text.length > MAX_EDITED_CHARACTERS) return { ...draft, text: "", isTooLarge: true };
  // A key keeps its escapes, because partitioning and compaction go by its bytes.
  return part === "value" && isJson(draft.text) ? { ...draft, text: readableJson(draft.text) } : draft;
}

/** Returns undefined if the user has not changed the part. */
function edit(field: Fields, part: Part, draft: Draft) {
  const text = field(part).replaceAll("\r\n", "\n");
  const encoding = field(`${part}-encoding`);
  if (text === draft.text && encoding === draft.encoding && !field(`${part}-schema`)) return undefined;
  if (draft.isTooLarge && !text && encoding !== "tombstone")
    throw new Error(`The ${part} is too large to convert here. Type a new one, or undo the change.`);
  return payload(field, part, draft.hasCrLf ? text.replaceAll("\n", "\r\n") : text);
}

function PartFields({ topic, part, draft }: { topic: string; part: Part; draft: Draft }) {
  const [encoding, setEncoding] = useState(draft.encoding);
  const empty = draft.isTooLarge ? "Too large to edit. It is sent whole, unless you type a new one." : "empty";
  return (
    <>
      <Field label={part === "key" ? "Key" : "Value"}>
        <textarea
          name={part}
          rows={part === "key" ? 1 : 4}
          spellcheck={false}
          defaultValue={draft.text}
          placeholder={encoding === "tombstone" ? "null" : empty}
          onInput={() => encoding === "tombstone" && setEncoding("text")}
        />
      </Field>
      <EncodingFields {...{ topic, part, encoding, setEncoding }} hasSchema={draft.encoding === "schema"} />
    </>
  );
}

/** A header as the form first has it. A line of the form cannot hold a line break. */
function headerDraft(value: Payload) {
  const isHex = value !== null && (typeof value !== "string" || /\p{Cc}/u.test(value));
  return { text: isHex ? hex(toBytes(value)) : ((value as string | null) ?? ""), isHex };
}

/** The node replaces all headers of a name together, so an edit of one sends the others of its name too. */
function headerEdits(field: Fields, all: KafkaRecord["headers"]) {
  const edited = all.map(({ key, value }, index) => {
    if (index >= MAX_LISTED_HEADERS) return { key, value };
    if (!field(`keep-${index}`)) return { key, value: undefined, isChanged: true };
    const { text, isHex } = headerDraft(value);
    const typed = field(`header-${index}`);
    return typed === text ? { key, value } : { key, value: isHex ? fromHex(typed) : typed, isChanged: true };
  });
  const added = headerPairs(field("headers")).map(([key, value]) => ({ key, value }));
  const binary = all.find(({ key, value }) => headerDraft(value).isHex && added.some((it) => it.key === key));
  if (binary) throw new Error(`Header ${binary.key} is binary. Edit its hex above, instead of adding it as text.`);
  const names = new Set(edited.filter(({ isChanged }) => isChanged).map(({ key }) => key));
  const kept = edited.filter(
    (it) => it.value !== undefined && names.has(it.key) && added.every(({ key }) => key !== it.key),
  );
  return { headers: [...kept.map(({ key, value }) => ({ key, value })), ...added], remove_headers: [...names] };
}

export function ResendForm({ topic, record }: { topic: string; record: KafkaRecord }) {
  const [target, setTarget] = useState(topic);
  const drafts = useMemo(() => ({ key: draftOf(record, "key"), value: draftOf(record, "value") }), [record]);
  const headers = record.headers.slice(0, MAX_LISTED_HEADERS);
  const [note] = useMirrorNotes("topic", topic) ?? [];
  const refusal = note && target === topic ? { kind: "conflict", code: null, message: note } : undefined;
  const submit = async (field: Fields, send: Send) => {
    const body = {
      from: { topic, partition: record.partition, offset: record.offset, timestamp: record.timestamp },
      key: edit(field, "key", drafts.key),
      value: edit(field, "value", drafts.value),
      ...headerEdits(field, record.headers),
      partition: optionalNumber(field("partition")),
      keep_timestamp: field("timestamp") === "keep",
    };
    const sent = await send<Resent>("POST", url("records/resend", { topic: target }), body);
    if (target === topic) dispatchEvent(new Event("produced"));
    const warning = sent.warning ? ` But ${sent.warning}.` : "";
    return `Sent to ${target}, partition ${sent.partition}, offset ${sent.offset}.${warning}`;
  };
  return (
    <Form button="Send" destructive={!!record.transaction} refusal={refusal} submit={submit}>
      <UncommittedNotice transaction={record.transaction} isCopied />
      <div class="columns three">
        <Field label="To topic">
          <input
            required
            defaultValue={topic}
            autocomplete="off"
            onInput={(event) => setTarget(event.currentTarget.value.trim())}
          />
        </Field>
        <Field label="Partition">
          <input
            name="partition"
            type="number"
            min={0}
            placeholder={target === topic ? `${record.partition}, or by a new key` : "By key"}
          />
        </Field>
        <Field label="Timestamp">
          <select name="timestamp">
            <option value="">Now</option>
            <option value="keep">The record's</option>
          </select>
        </Field>
      </div>
      <PartFields topic={target} part="key" draft={drafts.key} />
      <PartFields topic={target} part="value" draft={drafts.value} />
      {headers.length > 0 && (
        <div class="field kept" role="group" aria-label="Headers to keep">
          <span>Headers to keep</span>
          {headers.map(({ key, value }, index) => {
            const { text, isHex } = headerDraft(value);
            return (
              <div class="row" key={index}>
                <label>
                  <input type="checkbox" name={`keep-${index}`} defaultChecked /> <code>{key}</code>
                  {isHex && <span class="muted"> in hex</span>}
                </label>
                <input
                  name={`header-${index}`}
                  aria-label={`Header ${index + 1}`}
                  defaultValue={text}
                  placeholder={value === null ? "null" : "empty"}
                  autocomplete="off"
                />
              </div>
            );
          })}
          {record.headers.length > headers.length && (
            <p class="muted">{record.headers.length - headers.length} more are kept too.</p>
          )}
        </div>
      )}
      <Field label="Headers to add or replace, one per line">
        <textarea name="headers" rows={1} placeholder="name=value" />
      </Field>
    </Form>
  );
}
