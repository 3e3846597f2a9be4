import { url, useQuery } from "../api";
import { Warning } from "./layout";

/** Says so if a mirror copies a topic, or a group's offsets. It does not poll, because a limited user causes denials. */
export function MirrorNotes({ of, name }: { of: "topic" | "group"; name: string }) {
  const { data } = useQuery<string[]>(url(`${of}/mirror`, { name }), Infinity);
  return (
    <>
      {data?.map((text) => (
        <Warning text={text} />
      ))}
    </>
  );
}
