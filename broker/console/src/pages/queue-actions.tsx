// Creates, changes, pauses and purges queues.
import type { ComponentChildren as Children } from "preact";
import { useState } from "preact/hooks";
import { url } from "../api";
import {
  Action,
  Field,
  type Fields,
  Form,
  gist,
  GrowingCounts,
  optionalNumber,
  pairs,
  PlannedForm,
  type Send,
} from "../components/forms";
import { plural } from "../format";
import { right } from "../rights";
import type { Queue, QueueOutcome } from "../types";

const SETTINGS = [
  { label: "Most deliveries", key: "share.delivery.count.limit", hint: "Cluster default" },
  { label: "Lock duration (ms)", key: "share.record.lock.duration.ms", hint: "Cluster default" },
  { label: "Backoff (ms)", key: "queue.retry.backoff.ms", hint: "0", hintIfNew: "1000" },
  { label: "Time to live (ms)", key: "queue.ttl.ms", hint: "The topic's, or none" },
];

type Configs = Record<string, string | null>;

function SettingsFields({ current, isNew }: { current: Configs; isNew?: boolean }) {
  const others = Object.entries(current).filter(([name]) => SETTINGS.every(({ key }) => key !== name));
  return (
    <>
      {[SETTINGS.slice(0, 2), SETTINGS.slice(2)].map((row) => (
        <div class="columns">
          {row.map(({ label, key, hint, hintIfNew = hint }) => (
            <Field label={label}>
              <input name={key} placeholder={isNew ? hintIfNew : hint} defaultValue={current[key] ?? ""} />
            </Field>
          ))}
        </div>
      ))}
      <Field label="Other configs, one per line">
        <textarea
          name="configs"
          rows={others.length + 2}
          placeholder="queue.ordering=key"
          defaultValue={others.map(([name, value]) => `${name}=${value ?? ""}`).join("\n")}
        />
      </Field>
    </>
  );
}

/** Returns the configs that differ from `current`. A config that was removed becomes null. */
function changes(field: Fields, current: Configs): Configs {
  const filled = SETTINGS.filter(({ key }) => field(key) !== "").map(({ key }) => [key, field(key)] as const);
  const wanted = new Map<string, string>([
    ...pairs(
      field("configs"),
      filled.map(([key]) => key),
    ),
    ...filled,
  ]);
  const names = [...new Set([...Object.keys(current), ...wanted.keys()])];
  const changed = names.filter((name) => (wanted.get(name) ?? null) !== (current[name] ?? null));
  return Object.fromEntries(changed.map((name) => [name, wanted.get(name) ?? null]));
}

/** Sends a change. If the node asks first, the form shows the question, and only the same question counts as confirmed. */
function ConfirmingForm(props: {
  button: string;
  method: string;
  path: string;
  body: (field: Fields) => object;
  done: (field: Fields) => string;
  children: Children;
}) {
  const [asked, setAsked] = useState<{ text: string; body: string }>();
  const submit = async (field: Fields, send: Send) => {
    const body = props.body(field);
    const attempt = (confirmed: boolean) => send<QueueOutcome>(props.method, props.path, { ...body, confirmed });
    // What the change does may differ by now, so the node asks again.
    const { question, notes } = await attempt(false);
    if (question === null) return [props.done(field), ...notes].join(" ");
    const text = [...notes, question].join(" ");
    if (asked?.body !== JSON.stringify(body) || gist([asked.text]) !== gist([text])) {
      setAsked({ text, body: JSON.stringify(body) });
      return null;
    }
    const further = (await attempt(true)).notes.filter((note) => !notes.includes(note));
    return [props.done(field), ...further].join(" ");
  };
  return (
    <Form button={asked ? "Confirm" : props.button} destructive={asked !== undefined} submit={submit}>
      <div class="stack" onInput={() => setAsked(undefined)}>
        {props.children}
      </div>
      {asked && (
        <p role="alert" class="notice warn">
          {asked.text}
        </p>
      )}
      {asked && <GrowingCounts />}
    </Form>
  );
}

export const CREATE_NEEDS = [
  right("alter_configs", "group"),
  right("read", "group"),
  right("read", "topic"),
  [right("create", "topic"), right("alter_configs", "topic")],
];

export function CreateQueue() {
  const body = (field: Fields) => ({
    name: field("name").trim(),
    topic: field("topic").trim() || null,
    partitions: optionalNumber(field("partitions")),
    configs: changes(field, {}),
  });
  const done = (field: Fields) => `Created queue ${field("name").trim()}.`;
  return (
    <Action label="Create queue" kind="primary" needs={CREATE_NEEDS}>
      <ConfirmingForm button="Create" method="POST" path="queues" body={body} done={done}>
        <Field label="Name">
          <input name="name" required autocomplete="off" />
        </Field>
        <div class="columns">
          <Field label="Topic">
            <input name="topic" autocomplete="off" placeholder="The same as the queue" />
          </Field>
          <Field label="Partitions">
            <input name="partitions" type="number" min={1} placeholder="Cluster default" />
          </Field>
        </div>
        <SettingsFields current={{}} isNew />
        <p class="muted">
          This also sets up a topic for dead letters. If the queue's topic exists, its records become jobs.
        </p>
      </ConfirmingForm>
    </Action>
  );
}

function SettingsForm({ queue: { name, configs } }: { queue: Queue }) {
  // The page keeps refreshing. Only what the user edits may be sent, whatever others change meanwhile.
  const [current] = useState<Configs>(() =>
    Object.fromEntries(configs.filter(({ topic }) => topic === null).map((config) => [config.name, config.value])),
  );
  const body = (field: Fields) => {
    const configs = changes(field, current);
    if (Object.keys(configs).length === 0) throw new Error("No setting was changed.");
    return { configs };
  };
  return (
    <ConfirmingForm
      button="Save"
      method="PATCH"
      path={url("queue", { name })}
      body={body}
      done={() => `Updated queue ${name}.`}
    >
      <SettingsFields current={current} />
    </ConfirmingForm>
  );
}

function Switch({ name, label, done }: { name: string; label: "Pause" | "Resume"; done: string }) {
  const call = { method: "POST", path: url(`queue/${label.toLowerCase()}`, { name }) };
  return (
    <Action label={label} title={`${label} ${name}`} needs={[right("alter_configs", "group", name)]}>
      <PlannedForm button={label} known={call} request={() => ({ ...call, done: `${done} queue ${name}.` })} />
    </Action>
  );
}

export function QueueActions({ queue }: { queue: Queue }) {
  const purge = { method: "POST", path: url("queue/purge", { name: queue.name }), body: { confirmed: true } };
  const done = ({ purged, notes }: QueueOutcome) => [`Purged ${plural(purged ?? 0, "job")}.`, ...notes].join(" ");
  return (
    <>
      {queue.paused !== true && <Switch name={queue.name} label="Pause" done="Paused" />}
      {queue.paused !== false && <Switch name={queue.name} label="Resume" done="Resumed" />}
      <Action label="Change settings" needs={[right("alter_configs", "group", queue.name)]}>
        <SettingsForm queue={queue} />
      </Action>
      <Action
        label="Purge"
        title={`Purge ${queue.name}`}
        kind="danger"
        needs={[right("read", "group", queue.name), ...queue.topics.map((topic) => right("read", "topic", topic))]}
      >
        <PlannedForm button="Purge" destructive known={purge} request={() => ({ ...purge, done })}>
          <p>Workers keep the jobs that they hold.</p>
        </PlannedForm>
      </Action>
    </>
  );
}
