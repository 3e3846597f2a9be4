// The building blocks of a page, and its loading, empty and error states.
import { type ComponentChildren as Children, createContext } from "preact";
import { useEffect } from "preact/hooks";
import { type Query, refresh } from "../api";
import { checkOf } from "../denials";
import { sentence } from "../format";
import { escapeOverrides } from "../overrides";
import type { Failure } from "../types";

export type Tone = "good" | "warn" | "bad" | "plain";

/** Whether this node's metadata is current. Without a quorum, it shows the cluster as it was. */
export const IsCurrent = createContext(true);

/** Shows the parts of a message that are in backticks as code. */
export const withCode = (text: string) =>
  text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? <code>{part}</code> : part));

export const Warning = ({ text }: { text: string }) => <p class="notice warn">{withCode(text)}</p>;

export function Page(props: {
  title: string;
  parent?: string;
  note?: Children;
  actions?: Children;
  children: Children;
}) {
  useEffect(() => {
    document.title = `${escapeOverrides(props.title)} · goatQ`;
  }, [props.title]);
  return (
    <>
      <header class="page-header">
        <div>
          {props.parent && <a href={`#/${props.parent.toLowerCase()}`}>‹ {props.parent}</a>}
          <h1>{props.title}</h1>
          {props.note && <p class="muted">{props.note}</p>}
        </div>
        <div class="row">{props.actions}</div>
      </header>
      {props.children}
    </>
  );
}

export function Card({ title, aside, children }: { title?: string; aside?: Children; children: Children }) {
  return (
    <section class="card" aria-label={title}>
      {title && (
        <header>
          <h2>{title}</h2>
          <div class="muted">{aside}</div>
        </header>
      )}
      {children}
    </section>
  );
}

export function Stats({ values }: { values: Record<string, Children> }) {
  return (
    <dl class="stats">
      {Object.entries(values).map(([name, value]) => (
        <div class="card" key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Badge({ tone = "plain", children }: { tone?: Tone; children: Children }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Empty({ title, children }: { title: string; children?: Children }) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      <p>{children}</p>
    </div>
  );
}

export function Alert({ error }: { error?: Failure | null }) {
  return error ? (
    <p role="alert" class="notice bad">
      {withCode(error.message)}
    </p>
  ) : null;
}

const ERROR_TITLES: Record<string, string> = {
  denied: "Permission denied",
  not_found: "Not found",
  unreachable: "No response",
  throttled: "Too many requests",
};

export function ErrorState({ error, retry = refresh }: { error: Failure; retry?: () => void }) {
  return (
    <div class="empty" role="alert">
      <strong>{ERROR_TITLES[error.kind] ?? "The request failed"}</strong>
      <p>{withCode(sentence(error.message.replace(/permission denied; /i, "")))}</p>
      <button onClick={retry}>Try again</button>
      {error.kind === "denied" && <a href={checkOf(error, location.hash)}>Why is this denied?</a>}
    </div>
  );
}

export function Loading() {
  return (
    <div class="empty loading" role="status" aria-busy="true">
      Loading…
    </div>
  );
}

export function Loaded<T>({ query: { data, error }, children }: { query: Query<T>; children: (data: T) => Children }) {
  if (data === undefined) return error ? <ErrorState error={error} /> : <Loading />;
  return (
    <>
      {error && (
        <p role="alert" class="notice warn">
          Showing earlier data. {withCode(error.message)}
        </p>
      )}
      {children(data)}
    </>
  );
}
