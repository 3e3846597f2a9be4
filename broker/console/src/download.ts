// Saves records as files.
import type { KafkaRecord } from "./types";

export function download(parts: BlobPart[], name: string) {
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/** Returns the line that `goatq topic consume --json --decode` prints with the same types, and any mark. */
export function jsonLine({ decoded_key: key, decoded_value: value, typed_key, typed_value, ...record }: KafkaRecord) {
  let line = JSON.stringify(record).slice(0, -1);
  for (const [part, decoded] of Object.entries({ key, value })) {
    if (!decoded) continue;
    line += `,"${part}_schema_id":${JSON.stringify(decoded.schema_id)}`;
    // The JSON goes in as text, because parsing would round 64-bit numbers.
    line += decoded.error ? `,"${part}_error":${JSON.stringify(decoded.error)}` : `,"${part}_json":${decoded.json}`;
  }
  for (const [part, typed] of Object.entries({ key: typed_key, value: typed_value }))
    for (const [name, field] of Object.entries(typed ?? {}))
      if (field !== null) line += `,"${part}_${name}":${JSON.stringify(field)}`;
  return `${line}}\n`;
}
