// Shows one record.
import { useContext, useMemo, useState } from "preact/hooks";
import { Code } from "../components/code";
import { Dialog } from "../components/forms";
import { Highlight, Marked } from "../components/highlight";
import { Badge } from "../components/layout";
import { SchemaLink } from "../components/links";
import { download } from "../download";
import { bytes, dateTime, sentence } from "../format";
import { decodedJson, type Format, FORMATS, hexDump, isJson, preview, showsAsHex, toBytes } from "../payload";
import type { Decoded, KafkaRecord, Payload } from "../types";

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

interface PayloadProps {
  payload: Payload;
  decoded?: Decoded;
  format: Format;
}

export function Preview({ payload, decoded, format }: PayloadProps) {
  const shown = decodedJson(decoded, format) ?? payload;
  const pattern = useContext(Highlight);
  if (!shown) return <em class="muted">{shown === null ? "null" : "empty"}</em>;
  return (
    <>
      {decoded?.error && (
        <>
          <Badge tone="warn">Not decoded</Badge>{" "}
        </>
      )}
      <code>
        <Marked tokens={[{ text: preview(shown, format, pattern) }]} />
      </code>
    </>
  );
}

/** Returns the text to show, and what the reader should know about it. */
function excerpt(payload: Payload, format: Format) {
  const data = toBytes(payload ?? "", MAX_SHOWN_BYTES + 1);
  const shown = data.subarray(0, MAX_SHOWN_BYTES);
  const text = showsAsHex(payload, format) ? hexDump(shown) : new TextDecoder().decode(shown);
  if (shown.length < data.length) return { text, remark: `, first ${bytes(shown.length)} shown` };
  return { text, remark: format === "JSON" && !isJson(text) ? ", not JSON" : "" };
}

function PayloadView({
  title,
  payload,
  decoded,
  subject = "",
  format,
}: PayloadProps & { title: string; subject?: string }) {
  const data = useMemo(() => toBytes(payload ?? ""), [payload]);
  const shown = decodedJson(decoded, format) ?? payload;
  const { text, remark } = excerpt(shown, format);
  return (
    <section aria-label={title}>
      <div class="row">
        <h3>{title}</h3>
        {decoded && <SchemaLink id={decoded.schema_id} subject={subject} />}
        {shown ? (
          <>
            <span class="muted">
              {bytes(data.length)}
              {remark}
            </span>
            <button class="link" onClick={() => download([data], "record.bin")}>
              Download
            </button>
          </>
        ) : (
          <Preview payload={payload} format={format} />
        )}
      </div>
      {decoded?.error && <p class="notice warn">Not decoded. {sentence(decoded.error.message)}</p>}
      {shown && <Code text={text} plain={format === "Text"} />}
    </section>
  );
}

export function RecordDialog({
  topic,
  record,
  initialFormat,
  onClose,
}: {
  topic: string;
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
        <PayloadView
          title="Key"
          payload={record.key}
          decoded={record.decoded_key}
          subject={`${topic}-key`}
          format={format}
        />
        <PayloadView
          title="Value"
          payload={record.value}
          decoded={record.decoded_value}
          subject={`${topic}-value`}
          format={format}
        />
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
