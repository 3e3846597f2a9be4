import { useState } from "preact/hooks";
import { call, url } from "../api";
import { Action, Field, type Fields, Form, optionalNumber, pairs } from "../components/forms";
import { fromHex } from "../payload";
import { right } from "../rights";

type Part = "key" | "value";

const ENCODINGS = {
  key: { text: "text", hex: "hex", schema: "JSON with a schema" },
  value: { text: "text", hex: "hex", schema: "JSON with a schema", tombstone: "tombstone" },
};

function payload(field: Fields, part: Part) {
  const [text, encoding] = [field(part), field(`${part}-encoding`)];
  if (encoding === "tombstone" || (part === "key" && !text)) return null;
  if (encoding !== "schema") return encoding === "hex" ? fromHex(text) : text;
  return {
    json: text,
    subject: field(`${part}-subject`) || null,
    version: optionalNumber(field(`${part}-version`)),
    message: field(`${part}-message`).trim() || null,
  };
}

/** Asks how to encode the key or the value, and with which schema. */
function EncodingFields({ topic, part }: { topic: string; part: Part }) {
  const [encoding, setEncoding] = useState("text");
  return (
    <div class="columns">
      <Field label={`Send the ${part} as`}>
        <select name={`${part}-encoding`} onChange={(event) => setEncoding(event.currentTarget.value)}>
          {Object.entries(ENCODINGS[part]).map(([name, label]) => (
            <option key={name} value={name}>
              {label}
            </option>
          ))}
        </select>
      </Field>
      {encoding === "schema" && (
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

export function Produce({ topic, partitions }: { topic: string; partitions: number }) {
  const submit = async (field: Fields) => {
    const record = {
      partition: optionalNumber(field("partition")),
      key: payload(field, "key"),
      value: payload(field, "value"),
      headers: pairs(field("headers")).map(([key, value]) => ({ key, value })),
    };
    const [written] = await call<[{ partition: number; offset: number }]>("POST", url("records", { topic }), [record]);
    dispatchEvent(new Event("produced"));
    return `Produced to partition ${written.partition} at offset ${written.offset}.`;
  };
  return (
    <Action label="Produce" title="Produce a record" kind="primary" needs={[right("write", "topic", topic)]}>
      <Form button="Produce" submit={submit}>
        <Field label="Key">
          <input name="key" placeholder="None" autocomplete="off" />
        </Field>
        <EncodingFields topic={topic} part="key" />
        <Field label="Value">
          <textarea name="value" rows={5} />
        </Field>
        <EncodingFields topic={topic} part="value" />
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
