import { useState } from "preact/hooks";
import { url } from "../api";
import { TypeOptions } from "../components/data-types";
import { Action, Field, type Fields, Form, headerPairs, optionalNumber, type Send } from "../components/forms";
import { fromHex } from "../payload";
import { right } from "../rights";
import type { Part } from "../types";

const ENCODINGS = {
  key: { text: "text", hex: "hex", schema: "JSON with a schema", tombstone: "null" },
  value: { text: "text", hex: "hex", schema: "JSON with a schema", tombstone: "tombstone" },
};

export function payload(field: Fields, part: Part, text = field(part)) {
  const encoding = field(`${part}-encoding`);
  if (encoding === "tombstone") return null;
  if (encoding === "text") return text;
  if (encoding === "hex") return fromHex(text);
  if (encoding !== "schema") return { text, type: encoding };
  return {
    json: text,
    subject: field(`${part}-subject`) || field(`${part}-schema`) || null,
    version: optionalNumber(field(`${part}-version`)),
    message: field(`${part}-message`).trim() || null,
  };
}

interface EncodingProps {
  topic: string;
  part: Part;
  encoding: string;
  setEncoding: (encoding: string) => void;
  /** Whether there is an original, whose schema applies unless the user selects another. */
  hasSchema?: boolean;
}

/** Asks how to encode the key or the value, and with which schema. */
export function EncodingFields({ topic, part, encoding, setEncoding, hasSchema }: EncodingProps) {
  const [keepsSchema, setKeepsSchema] = useState(hasSchema ?? false);
  const select = ({ value, form }: HTMLSelectElement) => {
    // A null has no text, so the form must show none.
    const text = form?.elements.namedItem(part) as HTMLInputElement | HTMLTextAreaElement | null;
    if (text && value === "tombstone") text.value = "";
    setEncoding(value);
  };
  return (
    <div class="columns">
      <Field label={`Send the ${part} as`}>
        <select name={`${part}-encoding`} value={encoding} onChange={(event) => select(event.currentTarget)}>
          {Object.entries(ENCODINGS[part]).map(([name, label]) => (
            <option key={name} value={name}>
              {label}
            </option>
          ))}
          <TypeOptions part={part} />
        </select>
      </Field>
      {encoding === "schema" && hasSchema && (
        <Field label="Schema">
          <select name={`${part}-schema`} onChange={(event) => setKeepsSchema(!event.currentTarget.value)}>
            <option value="">The record's</option>
            <option value={`${topic}-${part}`}>Another</option>
          </select>
        </Field>
      )}
      {encoding === "schema" && !keepsSchema && (
        <>
          <Field label="Subject">
            <input name={`${part}-subject`} placeholder={`${topic}-${part}`} autocomplete="off" />
          </Field>
          <Field label="Version">
            <input name={`${part}-version`} type="number" min={1} placeholder="Latest" />
          </Field>
          <Field label="Protobuf message">
            <input name={`${part}-message`} placeholder="The first" autocomplete="off" />
          </Field>
        </>
      )}
    </div>
  );
}

function NewPart({ topic, part }: { topic: string; part: Part }) {
  const [encoding, setEncoding] = useState("text");
  const onInput = () => encoding === "tombstone" && setEncoding("text");
  return (
    <>
      {part === "key" ? (
        <Field label="Key">
          <input name="key" placeholder="None" autocomplete="off" onInput={onInput} />
        </Field>
      ) : (
        <Field label="Value">
          <textarea name="value" rows={5} placeholder={encoding === "tombstone" ? "null" : ""} onInput={onInput} />
        </Field>
      )}
      <EncodingFields {...{ topic, part, encoding, setEncoding }} />
    </>
  );
}

export function Produce({ topic, partitions }: { topic: string; partitions: number }) {
  const submit = async (field: Fields, send: Send) => {
    const record = {
      partition: optionalNumber(field("partition")),
      key: field("key") ? payload(field, "key") : null,
      value: payload(field, "value"),
      headers: headerPairs(field("headers")).map(([key, value]) => ({ key, value })),
    };
    const [written] = await send<[{ partition: number; offset: number }]>("POST", url("records", { topic }), [record]);
    dispatchEvent(new Event("produced"));
    return `Produced to partition ${written.partition} at offset ${written.offset}.`;
  };
  return (
    <Action label="Produce" title="Produce a record" kind="primary" needs={[right("write", "topic", topic)]}>
      <Form button="Produce" submit={submit}>
        <NewPart topic={topic} part="key" />
        <NewPart topic={topic} part="value" />
        <div class="columns">
          <Field label="Headers, one per line">
            <textarea name="headers" rows={2} placeholder="name=value" />
          </Field>
          <Field label="Partition">
            <input name="partition" type="number" min={0} max={partitions - 1} placeholder="By key" />
          </Field>
        </div>
      </Form>
    </Action>
  );
}
