// Prepares text that a user has copied from a record for the node's search.

/** The node's limit. */
export const MAX_FILTER_BYTES = 1000;

/** In a hex dump whose lines were joined: one line's characters, and the next one's position. */
const DUMP_MARGINS = /(?:^ *| {2,}.{16} )[0-9a-f]{7}0 {2}/g;
const DUMP_BYTES = /^ *((?:[0-9a-f]{2} )*[0-9a-f]{2})(?: {2,}(.{1,16}))? *$/;

/** Returns the bytes of lines from a hex dump, or undefined for other text. */
function dumpedBytes(text: string) {
  const joined = text.replace(DUMP_MARGINS, " ");
  const [, bytes, characters] = DUMP_BYTES.exec(joined) ?? [];
  // Without a position, only a whole line shows that this is a dump.
  return joined !== text || (bytes?.length === 47 && characters) ? bytes : undefined;
}

export function searchText(text: string): { filter: string; isShortened: boolean } {
  const whole = (dumpedBytes(text) ?? text).replace(/(\S)[ \t]+/g, "$1 ");
  const { read } = new TextEncoder().encodeInto(whole, new Uint8Array(MAX_FILTER_BYTES));
  if (read === whole.length) return { filter: whole, isShortened: false };
  // Hex must end with a whole byte.
  return { filter: whole.slice(0, read).replace(/ \w?$/, ""), isShortened: true };
}
