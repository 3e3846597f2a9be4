import { indentJson } from "../payload";
import { Marked } from "./highlight";

/** Shows a block of text. JSON is indented and colored, unless `plain` is set. */
export function Code({ text, plain }: { text: string; plain?: boolean }) {
  const tokens = plain ? null : indentJson(text);
  return (
    <pre tabIndex={0}>
      <Marked tokens={tokens ?? [{ text }]} />
    </pre>
  );
}
