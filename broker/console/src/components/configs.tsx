// The configs of a topic or a broker.
import { call, url, useQuery } from "../api";
import { words } from "../format";
import { right } from "../rights";
import type { ConfigEntry } from "../types";
import { Action, Field, Form } from "./forms";
import { Badge, Card, Loaded } from "./layout";
import { actions, Table, text } from "./table";

export function Configs({ kind, name }: { kind: "topic" | "broker"; name: string }) {
  const path = url("configs", { [kind]: name });
  const query = useQuery<ConfigEntry[]>(path);
  const rank = ({ source }: ConfigEntry) => (source === kind ? 0 : source === "default" ? 2 : 1);
  const set = async (key: string, value: string | null) => {
    await call("PATCH", path, { [key]: value });
    return `Updated ${key}.`;
  };
  const needs = [kind === "topic" ? right("alter_configs", "topic", name) : right("alter_configs", "cluster")];
  const buttons = (entry: ConfigEntry) => (
    <>
      {entry.source === kind && (
        <Action label="Reset" title={`Reset ${entry.name}`} needs={needs}>
          <Form button="Reset" submit={() => set(entry.name, null)}>
            <p>The {kind} will use the default instead.</p>
          </Form>
        </Action>
      )}
      <Action label="Edit" title={`Edit ${entry.name}`} needs={needs}>
        <Form button="Save" submit={(field) => set(entry.name, field("value"))}>
          <Field label="Value">
            {entry.sensitive ? (
              <input name="value" type="password" required />
            ) : (
              <input name="value" defaultValue={entry.value ?? ""} />
            )}
          </Field>
        </Form>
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
                (entry) =>
                  entry.sensitive ? <span class="muted">hidden</span> : <code class="wrap">{entry.value}</code>,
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
