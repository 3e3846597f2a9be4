import { url, useQuery } from "../api";
import { Warning } from "./layout";

/** Asks whether a mirror copies a topic, or a group's offsets. It does not poll, because a limited user causes denials. */
export const useMirrorNotes = (of: "topic" | "group", name: string) =>
  useQuery<string[]>(url(`${of}/mirror`, { name }), Infinity).data;

export function MirrorNotes({ of, name }: { of: "topic" | "group"; name: string }) {
  return (
    <>
      {useMirrorNotes(of, name)?.map((text) => (
        <Warning text={text} />
      ))}
    </>
  );
}
