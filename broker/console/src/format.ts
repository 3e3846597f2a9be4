// Formats numbers and times.

const UNKNOWN = "–";
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const abbreviated = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

export const count = (n: number | null) => (n === null ? UNKNOWN : whole.format(n));
export const compact = (n: number) => abbreviated.format(n);
export const millis = (n: number) => (n < 1000 ? `${short.format(n)} ms` : `${short.format(n / 1000)} s`);
export const plural = (n: number, noun: string) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
export const words = (name: string) => name.replaceAll("_", " ").toLowerCase();
/** Capitalizes a message, unless it starts with a name such as a config key, and ends it with a period. */
export const sentence = (text: string) =>
  text.replace(/^[a-z](?=[a-z]* )/, (c) => c.toUpperCase()).replace(/\.?$/, ".");
export const ids = (list: number[]) => list.join(", ") || UNKNOWN;

export function bytes(n: number | null): string {
  if (n === null) return UNKNOWN;
  const exponent = Math.min(5, Math.floor(Math.log10(Math.max(n, 1)) / 3));
  return `${short.format(n / 1000 ** exponent)} ${["B", "kB", "MB", "GB", "TB", "PB"][exponent]}`;
}

/** Formats a duration in the largest unit of which it has two. */
export function age(ms: number | null): string {
  if (ms === null) return UNKNOWN;
  const units = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000 });
  const [unit, length] = units.find(([, length]) => ms >= 2 * length) ?? ["s", 1000];
  return `${count(Math.floor(ms / length))} ${unit}`;
}

/** Formats a config that holds a duration or a size, or returns null. */
export function withUnit(key: string, value: string | null): string | null {
  const n = Number(value);
  if (!Number.isSafeInteger(n) || n < 1000) return null;
  if (/(^|\.)bytes($|\.)/.test(key)) return bytes(n);
  const units = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000 });
  const [unit, length] = units.find(([, length]) => n >= length) ?? ["s", 1000];
  return key.endsWith(".ms") ? `${short.format(n / length)} ${unit}` : null;
}

/** Formats a timestamp in local time. Producers may set any 64-bit number. */
export function dateTime(ms: number): string {
  if (ms < 0) return UNKNOWN;
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? String(ms) : local.toISOString().replace("T", " ").slice(0, -1);
}

/** The instant behind each local time that came from a URL. An hour repeats on the night when clocks go back. */
const instants = new Map<string, number>();

/** Returns the value of a field for a local time. */
export function localTime(ms: number): string {
  const local = dateTime(ms).slice(0, 19).replace(" ", "T");
  instants.set(local, ms);
  return local;
}

/** The reverse of `localTime`. A field leaves out seconds that are 0. */
export const instant = (local: string) => instants.get(local.padEnd(19, ":00")) ?? new Date(local).getTime();

/** Adds the known values; null if there are none. */
export function sum(values: (number | null)[]): number | null {
  return values.reduce((total, value) => (value === null ? total : (total ?? 0) + value), null);
}
