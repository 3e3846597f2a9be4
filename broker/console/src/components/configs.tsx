// The configs of a topic or a broker.
import { url, useQuery } from "../api";
import { withUnit, words } from "../format";
import { right } from "../rights";
import type { ConfigEntry } from "../types";
import { Action, Field, type Planned, PlannedForm } from "./forms";
import { Badge, Card, Loaded } from "./layout";
import { actions, Table, text } from "./table";

const CLUSTER = "configs?cluster=true";

export function ConfigValue({ name, value }: { name: string; value: string | null }) {
  const readable = withUnit(name, value);
  return (
    <>
      <code class="wrap">{value}</code>
      {readable && <span class="muted"> ({readable})</span>}
    </>
  );
}

const set = (path: string, key: string, value: string | null): Planned => ({
  method: "PATCH",
  path,
  body: { [key]: value },
  done: `Updated ${key}${path === CLUSTER ? " for the cluster" : ""}.`,
});

function fallback(kind: "topic" | "broker", { source }: ConfigEntry) {
  if (kind === "topic") return "The topic will use the brokers' default instead.";
  if (source === "broker") return "The broker will use the cluster's value, its file's or the default instead.";
  return "This removes the cluster's value. Each broker without a dynamic value of its own will use its file's or the default.";
}

function EntryValue(entry: ConfigEntry) {
  if (entry.sensitive) return <span class="muted">hidden</span>;
  return (
    <>
      <ConfigValue {...entry} />
      {entry.configured !== undefined && (
        <>
          <span class="muted"> is in effect instead of </span>
          <ConfigValue name={entry.name} value={entry.configured} />
        </>
      )}
    </>
  );
}

export function Configs({ kind, name }: { kind: "topic" | "broker"; name: string }) {
  const path = url("configs", { [kind]: name });
  const query = useQuery<ConfigEntry[]>(path);
  const rank = ({ source }: ConfigEntry) => (source === kind ? 0 : source === "default" ? 2 : 1);
  const needs = [kind === "topic" ? right("alter_configs", "topic", name) : right("alter_configs", "cluster")];
  const buttons = (entry: ConfigEntry) => (
    <>
      {(entry.source === kind || (kind === "broker" && entry.source === "cluster")) && (
        <Action label="Reset" title={`Reset ${entry.name}`} needs={needs}>
          <PlannedForm button="Reset" request={() => set(entry.source === kind ? path : CLUSTER, entry.name, null)}>
            <p>{fallback(kind, entry)}</p>
          </PlannedForm>
        </Action>
      )}
      <Action label="Edit" title={`Edit ${entry.name}`} needs={needs}>
        <PlannedForm
          button="Save"
          request={(field) => set(field("scope") === "cluster" ? CLUSTER : path, entry.name, field("value"))}
        >
          <Field label="Value">
            {entry.sensitive ? (
              <input name="value" type="password" required />
            ) : (
              <input name="value" defaultValue={entry.configured ?? entry.value ?? ""} />
            )}
          </Field>
          {kind === "broker" && (
            <Field label="Applies to">
              <select name="scope">
                <option value="cluster">The cluster: overrides the brokers' files</option>
                <option value="broker" {...(entry.source === kind && { defaultSelected: true })}>
                  Only broker {name}
                </option>
              </select>
            </Field>
          )}
        </PlannedForm>
      </Action>
    </>
  );
  return (
    <Card>
      <Loaded query={query}>
        {(entries) => (
          <Table<ConfigEntry>
            rows={entries.toSorted((a, b) => rank(a) - rank(b))}
            id={(entry) => entry.name}
            search="Search configs"
            columns={[
              text("Name", (entry) => entry.name),
              text(
                "Value",
                (entry) => entry.value,
                (entry) => <EntryValue {...entry} />,
              ),
              text(
                "Source",
                (entry) => entry.source,
                (entry) => <Badge tone={entry.source === "default" ? "plain" : "good"}>{words(entry.source)}</Badge>,
              ),
              actions((entry) => !entry.read_only && buttons(entry)),
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
