// Converts record keys, values and headers to and from text.
import type { Decoded, Payload, Typed } from "./types";

export const FORMATS = ["Auto", "JSON", "Text", "Hex"] as const;
export type Format = (typeof FORMATS)[number];

const PREVIEW_BYTES = 300;
const MAX_INDENT = 32;
/** About as many characters fit in a cell. */
const VISIBLE_CHARACTERS = 60;
const CHARACTERS_BEFORE_MATCH = 20;

/** Returns the first `limit` bytes. */
export function toBytes(payload: NonNullable<Payload>, limit = Infinity): Uint8Array<ArrayBuffer> {
  if (typeof payload === "string") return new TextEncoder().encode(payload.slice(0, limit)).subarray(0, limit);
  return Uint8Array.from(atob(payload.base64.slice(0, limit * 4)).slice(0, limit), (c) => c.charCodeAt(0));
}

export const hex = (data: Uint8Array) => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

export function fromHex(text: string): Payload {
  const digits = text.replace(/\s|0x/gi, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) throw new Error("Hex needs two digits per byte, such as 00 ff.");
  return { base64: btoa(digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)))) };
}

export function hexDump(data: Uint8Array): string {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const row = data.subarray(at, at + 16);
    const text = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex(row).padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}

export const isText = (text: string) => !/(?![\t\r\n])\p{Cc}/u.test(text);

export function showsAsHex(payload: Payload, format: Format): boolean {
  if (format !== "Auto") return format === "Hex";
  return typeof payload !== "string" || !isText(payload.slice(0, 200));
}

/** The formats Text and Hex show the original bytes. */
export const decodes = (format: Format) => format === "Auto" || format === "JSON";

const ESCAPES = /\\u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}|\\u[\da-fA-F]{4}|\\\\/g;
/** The node's search has the same rule, in `shown.rs`. */
const STAYS_ESCAPED = /["\\/\p{Cc}\p{Cs}\u00a0\u200b-\u200f\u2028-\u202f\u2060-\u206f\ufeff]/u;

/** Replaces an escape such as \u00fc in JSON, unless JSON needs it or its character is invisible. */
export function readableJson(text: string) {
  if (!/^\ufeff?[ \t\r\n]*[{["]/.test(text)) return text;
  return text.replace(ESCAPES, (escape) => {
    const character: string = JSON.parse(`"${escape}"`);
    return STAYS_ESCAPED.test(character) ? escape : character;
  });
}

/** Returns what a reader sees in place of a payload. */
export function readable(payload: Payload, format: Format, decoded?: Decoded, typed?: Typed): Payload {
  if (!decodes(format)) return payload;
  if (decoded?.json) return readableJson(decoded.json);
  const text = typed?.text ?? payload;
  // Hex always shows the original bytes.
  return typeof text === "string" && !showsAsHex(text, format) ? readableJson(text) : payload;
}

/** Returns where a table cell begins, so that it shows the first match. */
export function previewStart(text: string, format: Format, pattern?: RegExp) {
  const at = pattern && !showsAsHex(text, format) ? text.search(pattern) : 0;
  if (at <= VISIBLE_CHARACTERS) return 0;
  const start = at - CHARACTERS_BEFORE_MATCH;
  return /[\udc00-\udfff]/.test(text.charAt(start)) ? start - 1 : start;
}

/** Decodes the start of a payload, without a last character that is incomplete. */
export const leadingText = (data: Uint8Array, limit: number) =>
  new TextDecoder().decode(data.subarray(0, limit), { stream: data.length > limit });

/** Returns the start of a payload, for a table cell. */
export function preview(payload: NonNullable<Payload>, format: Format): string {
  const data = toBytes(payload, PREVIEW_BYTES + 1);
  return showsAsHex(payload, format) ? hex(data) : leadingText(data, PREVIEW_BYTES);
}

export interface Token {
  text: string;
  kind?: "name" | "string" | "literal";
}

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Indents JSON, or returns null for other text. Works on tokens, because parsing would round 64-bit numbers. */
export function indentJson(json: string): Token[] | null {
  if (!isJson(json)) return null;
  const tokens = json.match(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g) ?? [];
  let depth = 0;
  const newline = (change: number) => "\n" + "  ".repeat(Math.min((depth += change), MAX_INDENT));
  return tokens.map((text, index): Token => {
    if (text === "{" || text === "[") return { text: text + newline(1) };
    if (text === "}" || text === "]") return { text: newline(-1) + text };
    if (text === ",") return { text: text + newline(0) };
    if (text === ":") return { text: ": " };
    if (!text.startsWith('"')) return { text, kind: "literal" };
    return { text, kind: tokens[index + 1] === ":" ? "name" : "string" };
  });
}
