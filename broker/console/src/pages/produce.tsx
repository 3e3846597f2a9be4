import { call, url } from "../api";
import { Action, Choice, Field, type Fields, Form, optionalNumber, pairs } from "../components/forms";
import { fromHex } from "../payload";

export function Produce({ topic, partitions }: { topic: string; partitions: number }) {
  const submit = async (field: Fields) => {
    const encoding = field("encoding");
    const record = {
      partition: optionalNumber(field("partition")),
      key: field("key") || null,
      value: encoding === "tombstone" ? null : encoding === "hex" ? fromHex(field("value")) : field("value"),
      headers: pairs(field("headers")).map(([key, value]) => ({ key, value })),
    };
    const [written] = await call<[{ partition: number; offset: number }]>("POST", url("records", { topic }), [record]);
    dispatchEvent(new Event("produced"));
    return `Produced to partition ${written.partition} at offset ${written.offset}.`;
  };
  return (
    <Action label="Produce" title="Produce a record" kind="primary">
      <Form button="Produce" submit={submit}>
        <Field label="Key">
          <input name="key" placeholder="None" autocomplete="off" />
        </Field>
        <Field label="Value">
          <textarea name="value" rows={6} />
        </Field>
        <div class="columns">
          <Choice label="Send the value as" name="encoding" options={["text", "hex", "tombstone"]} />
          <Field label="Partition">
            <input name="partition" type="number" min={0} max={partitions - 1} placeholder="By key" />
          </Field>
        </div>
        <Field label="Headers, one per line">
          <textarea name="headers" rows={2} placeholder="name=value" />
        </Field>
      </Form>
    </Action>
  );
}
