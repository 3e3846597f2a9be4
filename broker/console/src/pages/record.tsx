// Shows one record.
import { useContext, useMemo, useState } from "preact/hooks";
import { Code } from "../components/code";
import { Allowed, Dialog } from "../components/forms";
import { Highlight, Marked } from "../components/highlight";
import { Badge } from "../components/layout";
import { SchemaLink } from "../components/links";
import { UncommittedNotice } from "../components/uncommitted";
import { download } from "../download";
import { bytes, dateTime, sentence } from "../format";
import {
  decodes,
  type Format,
  FORMATS,
  hexDump,
  isJson,
  leadingText,
  preview,
  previewStart,
  readable,
  showsAsHex,
  toBytes,
} from "../payload";
import { right } from "../rights";
import type { Decoded, KafkaRecord, Payload, Typed } from "../types";
import { ResendForm } from "./resend";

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
  typed?: Typed;
  format: Format;
}

export function Preview({ payload, decoded, typed, format }: PayloadProps) {
  const shown = useMemo(() => readable(payload, format, decoded, typed), [payload, format, decoded, typed]);
  const pattern = useContext(Highlight);
  if (!shown) return <em class="muted">{shown === null ? "null" : "empty"}</em>;
  const start = typeof shown === "string" ? previewStart(shown, format, pattern) : 0;
  const text = typeof shown === "string" && start > 0 ? preview(shown.slice(start), "Text") : preview(shown, format);
  return (
    <>
      {(decoded ?? typed)?.error && (
        <>
          <Badge tone="warn">Not decoded</Badge>{" "}
        </>
      )}
      <code
        class={start > 0 ? "continued" : undefined}
        data-type={typed?.text && decodes(format) ? typed.type : undefined}
      >
        <Marked tokens={[{ text }]} />
      </code>
    </>
  );
}

/** Returns the text to show, and what the reader should know about it. */
function excerpt(payload: Payload, format: Format) {
  const data = toBytes(payload ?? "", MAX_SHOWN_BYTES + 1);
  const shown = data.subarray(0, MAX_SHOWN_BYTES);
  const text = showsAsHex(payload, format) ? hexDump(shown) : leadingText(data, MAX_SHOWN_BYTES);
  if (shown.length < data.length) return { text, remark: `, first ${bytes(shown.length)} shown` };
  return { text, remark: format === "JSON" && !isJson(text) ? ", not JSON" : "" };
}

function PayloadView({
  title,
  payload,
  decoded,
  typed,
  subject = "",
  format,
}: PayloadProps & { title: string; subject?: string }) {
  const data = useMemo(() => toBytes(payload ?? ""), [payload]);
  const shown = useMemo(() => readable(payload, format, decoded, typed), [payload, format, decoded, typed]);
  const error = (decoded ?? typed)?.error;
  const { text, remark } = excerpt(shown, format);
  return (
    <section aria-label={title}>
      <div class="row">
        <h3>{title}</h3>
        {decoded && <SchemaLink id={decoded.schema_id} subject={subject} />}
        {typed?.text && <Badge>{typed.type}</Badge>}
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
      {error && <p class="notice warn">Not decoded. {sentence(error.message)}</p>}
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
  const [isSending, setSending] = useState(false);
  if (isSending)
    return (
      <Dialog
        key="resend"
        title={`Send offset ${record.offset} of ${topic}-${record.partition} again`}
        wide
        onClose={onClose}
      >
        <ResendForm topic={topic} record={record} />
      </Dialog>
    );
  return (
    <Dialog title={`Partition ${record.partition}, offset ${record.offset}`} wide onClose={onClose}>
      <div class="stack">
        <div class="row spread">
          <span class="muted">{dateTime(record.timestamp)}</span>
          <div class="row">
            <Allowed needs={[right("write", "topic")]}>
              <button onClick={() => setSending(true)}>Send again</button>
            </Allowed>
            <FormatPicker format={format} set={setFormat} />
          </div>
        </div>
        <UncommittedNotice transaction={record.transaction} />
        <PayloadView
          title="Key"
          payload={record.key}
          decoded={record.decoded_key}
          typed={record.typed_key}
          subject={`${topic}-key`}
          format={format}
        />
        <PayloadView
          title="Value"
          payload={record.value}
          decoded={record.decoded_value}
          typed={record.typed_value}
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
