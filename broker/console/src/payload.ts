// Converts record keys, values and headers to and from text.
import type { Decoded, Payload } from "./types";

export const FORMATS = ["Auto", "JSON", "Text", "Hex"] as const;
export type Format = (typeof FORMATS)[number];

const MAX_INDENT = 32;
/** About as many characters fit in a cell. */
const VISIBLE_CHARACTERS = 60;
const CHARACTERS_BEFORE_MATCH = 20;

/** Returns the first `limit` bytes. */
export function toBytes(payload: NonNullable<Payload>, limit = Infinity): Uint8Array<ArrayBuffer> {
  if (typeof payload === "string") return new TextEncoder().encode(payload.slice(0, limit)).subarray(0, limit);
  return Uint8Array.from(atob(payload.base64.slice(0, limit * 4)).slice(0, limit), (c) => c.charCodeAt(0));
}

const hex = (data: Uint8Array) => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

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

export function showsAsHex(payload: Payload, format: Format): boolean {
  if (format !== "Auto") return format === "Hex";
  return typeof payload !== "string" || /(?![\t\r\n])\p{Cc}/u.test(payload.slice(0, 200));
}

/** Returns the JSON that replaces a payload. The formats Text and Hex show the original bytes. */
export const decodedJson = (decoded: Decoded | undefined, format: Format) =>
  format === "Auto" || format === "JSON" ? (decoded?.json ?? null) : null;

/** Returns the start of a payload, or the text around a later match, for a table cell. */
export function preview(payload: NonNullable<Payload>, format: Format, pattern?: RegExp): string {
  if (pattern && typeof payload === "string" && !showsAsHex(payload, format)) {
    const at = payload.search(pattern);
    if (at > VISIBLE_CHARACTERS) return `…${preview(payload.slice(at - CHARACTERS_BEFORE_MATCH), "Text")}`;
  }
  const data = toBytes(payload, 300);
  return showsAsHex(payload, format) ? hex(data) : new TextDecoder().decode(data);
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
