// Form fields for a place in a partition's log.
import { useState } from "preact/hooks";
import { dateTime, instant } from "../format";
import type { Position } from "../types";
import { Field, type Fields } from "./forms";

const LABELS = { start: "Earliest", end: "Latest", offset: "Offset", timestamp: "Time", shift: "Relative" };

export function PositionFields({
  label,
  kinds,
  initial,
}: {
  label: string;
  kinds: (keyof typeof LABELS)[];
  initial?: Fields;
}) {
  const [kind, setKind] = useState<string | undefined>(kinds.find((it) => it === initial?.("position")) ?? kinds[0]);
  const at = kind === initial?.("position") ? initial?.("at") : undefined;
  const [hourAgo] = useState(() => dateTime(Date.now() - 3_600_000).slice(0, 19));
  return (
    <>
      <Field label={label}>
        <select name="position" value={kind} onInput={(event) => setKind(event.currentTarget.value)}>
          {kinds.map((value) => (
            <option key={value} value={value}>
              {LABELS[value]}
            </option>
          ))}
        </select>
      </Field>
      {kind === "offset" && (
        <Field label="Offset">
          <input name="at" type="number" min={0} defaultValue={at} required />
        </Field>
      )}
      {kind === "shift" && (
        <Field label="Shift by">
          <input name="at" type="number" placeholder="-100" required />
        </Field>
      )}
      {kind === "timestamp" && (
        <Field label="Local time">
          <input name="at" type="datetime-local" step={1} defaultValue={at ?? hourAgo} required />
        </Field>
      )}
    </>
  );
}

export const timePosition = (local: string): Position => ({ timestamp: Math.max(0, instant(local)) });

export function positionOf(field: Fields): Position {
  switch (field("position")) {
    case "offset":
      return { offset: Number(field("at")) };
    case "shift":
      return { shift: Number(field("at")) };
    case "timestamp":
      return timePosition(field("at"));
    case "start":
      return "start";
    default:
      return "end";
  }
}
