// Marks what a search looked for. The node decides which records match; this only guides the eye.
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Token } from "../payload";

/** The pattern of the current search. */
export const Highlight = createContext<RegExp | undefined>(undefined);

const MAX_MARKS = 1000;
const STRING = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'/.source;
/** In a filter: the last name of a path, or a string with its `==`. */
const TERMS = new RegExp(
  String.raw`(?:\[(${STRING})\]|\.([\p{L}_][\p{L}\d_]*))(?![\p{L}\d_.[])|(==\s*)?(${STRING})`,
  "gu",
);

const literal = (text: string) => text.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&");
const unquote = (text: string) => text.slice(1, -1).replace(/\\(['"\\])/g, "$1");
const escaped = (text: string) =>
  text.replace(/[^]/g, (unit) => String.raw`\\{1,4}u` + unit.charCodeAt(0).toString(16).padStart(4, "0"));

/** Matches the text also behind JSON's escapes, and in indented JSON. */
function textPattern(text: string) {
  return (text.trim() || text).replace(/ +/g, " ").replace(/\\+|[,:{[] *| *[}\]]|[^]/gu, (part) => {
    if (part.startsWith("\\")) return String.raw`\\{1,16}`;
    if (/^[,:{[]/.test(part)) return String.raw`${literal(part.trim())}\s*`;
    if (/[}\]]$/.test(part)) return String.raw`\s{0,80}${literal(part.trim())}`;
    if (part === " ") return String.raw`\s{1,80}`;
    const escapes = [...new Set([part.toLowerCase(), part.toUpperCase()])].map(escaped);
    return `(?:${`"/`.includes(part) ? String.raw`\\{0,7}` : ""}${[literal(part), ...escapes].join("|")})`;
  });
}

/** Matches a member of an object, with its value if that is plain. Protobuf prints `paid_cents` as `paidCents`. */
const fieldPattern = (name: string) =>
  String.raw`"${literal(name).replace(/_+/g, "_*")}"\s*:\s*(?:${STRING}|[\w.+-]+)?`;

/** Matches the text of "Contains", the fields that "Where" tests, and a whole key or header that it asks for. */
export function highlightOf({ filter, where }: { filter: string; where: string }): RegExp | undefined {
  const patterns = filter ? [textPattern(filter)] : [];
  for (const [, quotedName, name, equals, text] of where.matchAll(TERMS)) {
    if (name) patterns.push(fieldPattern(name));
    if (quotedName) patterns.push(fieldPattern(unquote(quotedName)));
    if (equals && text) patterns.push(`^${textPattern(unquote(text))}$`);
  }
  return patterns.length > 0 ? new RegExp(patterns.join("|"), "giu") : undefined;
}

/** Returns the positions where marks start and end, in turn. */
function edgesIn(text: string, pattern: RegExp | undefined) {
  const edges: number[] = [];
  for (const match of pattern ? text.matchAll(pattern) : [])
    if (edges.push(match.index, match.index + match[0].length) >= 2 * MAX_MARKS) break;
  return edges;
}

/** Shows tokens. A match may span several. */
export function Marked({ tokens }: { tokens: Token[] }) {
  const edges = edgesIn(tokens.map(({ text }) => text).join(""), useContext(Highlight));
  let position = 0;
  let passed = 0;
  const show = ({ text, kind }: Token) => {
    const parts = [];
    for (let rest = text; rest;) {
      while (edges[passed] === position) passed++;
      const part = rest.slice(0, (edges[passed] ?? Infinity) - position);
      parts.push(passed % 2 ? <mark>{part}</mark> : part);
      position += part.length;
      rest = rest.slice(part.length);
    }
    return kind ? <span class={`json-${kind}`}>{parts}</span> : parts;
  };
  return <>{tokens.map(show)}</>;
}
