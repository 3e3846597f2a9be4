// The types of Kafka's own serializers. The node converts them.
import type { Part } from "../types";

const SCALARS = ["short", "integer", "long", "float", "double", "uuid", "binary-uuid"];
const WINDOWS = { windowed: "Time windows", session: "Session windows", "window-store": "Changelogs of windows" };

const option = (name: string) => <option key={name}>{name}</option>;

export function TypeOptions({ part }: { part: Part }) {
  return (
    <>
      {SCALARS.map(option)}
      {part === "key" &&
        Object.entries(WINDOWS).map(([name, label]) => (
          <optgroup key={name} label={label}>
            {[name, ...[...SCALARS, "hex"].map((inner) => `${name}:${inner}`)].map(option)}
          </optgroup>
        ))}
    </>
  );
}
