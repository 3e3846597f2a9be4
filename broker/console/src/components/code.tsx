import { indentJson } from "../payload";

/** Shows a block of text. JSON is indented and colored, unless `plain` is set. */
export function Code({ text, plain }: { text: string; plain?: boolean }) {
  const tokens = plain ? null : indentJson(text);
  return (
    <pre tabIndex={0}>
      {tokens?.map(({ text, kind }) => (kind ? <span class={`json-${kind}`}>{text}</span> : text)) ?? text}
    </pre>
  );
}
