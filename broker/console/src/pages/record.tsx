// Shows one record.
import { useMemo, useState } from "preact/hooks";
import { Dialog } from "../components/forms";
import { bytes, dateTime } from "../format";
import { type Format, FORMATS, hexDump, indentJson, preview, showsAsHex, toBytes } from "../payload";
import type { KafkaRecord, Payload } from "../types";

const MAX_SHOWN_BYTES = 100_000;
const MAX_SHOWN_HEADERS = 200;

export function FormatPicker({ format, set }: { format: Format; set: (format: Format) => void }) {
  return (
    <div class="segments" role="group" aria-label="Format">
      {FORMATS.map((name) => (
        <button key={name} aria-pressed={name === format} onClick={() => set(name)}>
          {name}
        </button>
      ))}
    </div>
  );
}

export function Preview({ payload, format }: { payload: Payload; format: Format }) {
  return payload ? (
    <code>{preview(payload, format)}</code>
  ) : (
    <em class="muted">{payload === null ? "null" : "empty"}</em>
  );
}

function download(data: Uint8Array<ArrayBuffer>, name: string) {
  const href = URL.createObjectURL(new Blob([data], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  URL.revokeObjectURL(href);
}

function PayloadView({ title, payload, format }: { title: string; payload: Payload; format: Format }) {
  const data = useMemo(() => toBytes(payload ?? ""), [payload]);
  const shown = data.subarray(0, MAX_SHOWN_BYTES);
  const text = showsAsHex(payload, format) ? hexDump(shown) : new TextDecoder().decode(shown);
  const tokens = format === "Text" ? null : indentJson(text);
  const remark =
    shown.length < data.length ? `, first ${bytes(shown.length)} shown` : format === "JSON" && !tokens && ", not JSON";
  return (
    <section aria-label={title}>
      <div class="row">
        <h3>{title}</h3>
        {payload ? (
          <>
            <span class="muted">
              {bytes(data.length)}
              {remark}
            </span>
            <button class="link" onClick={() => download(data, "record.bin")}>
              Download
            </button>
          </>
        ) : (
          <Preview payload={payload} format={format} />
        )}
      </div>
      {payload && (
        <pre tabIndex={0}>
          {tokens?.map(({ text, kind }) => (kind ? <span class={`json-${kind}`}>{text}</span> : text)) ?? text}
        </pre>
      )}
    </section>
  );
}

export function RecordDialog({
  record,
  initialFormat,
  onClose,
}: {
  record: KafkaRecord;
  initialFormat: Format;
  onClose: () => void;
}) {
  const [format, setFormat] = useState(initialFormat);
  return (
    <Dialog title={`Partition ${record.partition}, offset ${record.offset}`} wide onClose={onClose}>
      <div class="stack">
        <div class="row spread">
          <span class="muted">{dateTime(record.timestamp)}</span>
          <FormatPicker format={format} set={setFormat} />
        </div>
        <PayloadView title="Key" payload={record.key} format={format} />
        <PayloadView title="Value" payload={record.value} format={format} />
        {record.headers.slice(0, MAX_SHOWN_HEADERS).map(({ key, value }) => (
          <PayloadView title={`Header ${key}`} payload={value} format={format} />
        ))}
        {record.headers.length > MAX_SHOWN_HEADERS && (
          <p class="muted">{record.headers.length - MAX_SHOWN_HEADERS} more headers are not shown.</p>
        )}
      </div>
    </Dialog>
  );
}
