// Keeps the search form in the URL. Its times are in UTC there, so that a link means the same in every zone.
import { url } from "./api";
import type { Fields } from "./components/forms";
import { instant, localTime } from "./format";

const FIELDS = ["position", "at", "until", "partition", "isolation", "filter", "where", "key_type", "value_type"];

const isTime = (name: string, position: string | null) =>
  name === "until" || (name === "at" && position === "timestamp");

export function saveSearch(topic: string, field: Fields) {
  const query: Record<string, string> = { name: topic };
  for (const name of FIELDS.filter(field))
    query[name] = isTime(name, field("position")) ? new Date(instant(field(name))).toJSON() : field(name);
  const hash = url("#/topic", query);
  // Unlike a change of `location`, this leaves the page and its focus alone.
  if (hash !== location.hash) history.pushState(null, "", hash);
}

export function savedSearch(address: URLSearchParams): Fields {
  return (name) => {
    const value = address.get(name) ?? "";
    if (!value || !isTime(name, address.get("position"))) return value;
    return localTime(Math.max(0, Date.parse(value)));
  };
}
