// Shows a schema, its references and its differences from another version.
import { useState } from "preact/hooks";
import { url, useQuery } from "../api";
import type { DiffLine, Schema, SchemaReference } from "../types";
import { Code } from "./code";
import { Badge, Card, Empty, Loaded } from "./layout";
import { SubjectLink } from "./links";
import { Table, text } from "./table";

export const TYPE_NAMES = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };
const SIGNS = { unchanged: " ", removed: "-", added: "+" };
/** A longer schema is shown without colors, which take an element for each token. */
const MAX_COLORED_CHARACTERS = 100_000;

export function VersionPicker(props: {
  label: string;
  versions: number[];
  version: number;
  set: (version: number) => void;
}) {
  const versions = [...new Set([...props.versions, props.version])].sort((a, b) => b - a);
  return (
    <label class="row">
      {props.label}
      <select value={props.version} onChange={(event) => props.set(Number(event.currentTarget.value))}>
        {versions.map((version) => (
          <option key={version} value={version}>
            {version}
          </option>
        ))}
      </select>
    </label>
  );
}

export function SchemaText({ schema }: { schema: Schema }) {
  const extras = Object.entries({ Metadata: schema.metadata, Rules: schema.rule_set }).filter(([, value]) => value);
  return (
    <div class="card-body">
      <div class="row muted">
        <Badge>{TYPE_NAMES[schema.schema_type]}</Badge>
        {schema.deleted && <Badge tone="warn">Deleted</Badge>}
        {schema.guid && `GUID ${schema.guid}`}
      </div>
      <Code text={schema.text} plain={schema.text.length > MAX_COLORED_CHARACTERS} />
      {extras.map(([title, value]) => (
        <section key={title}>
          <h3>{title}</h3>
          <Code text={JSON.stringify(value)} />
        </section>
      ))}
    </div>
  );
}

export function References({ schema: { references } }: { schema: Schema }) {
  if (references.length === 0) return null;
  return (
    <Card title="References">
      <Table<SchemaReference>
        rows={references}
        id={(row) => row.name}
        columns={[
          text("Name", (row) => row.name),
          text(
            "Subject",
            (row) => row.subject,
            (row) => <SubjectLink name={row.subject} version={row.version} />,
          ),
          text("Version", (row) => row.version),
        ]}
      />
    </Card>
  );
}

function Hunks({ path }: { path: string }) {
  const query = useQuery<DiffLine[][]>(path, Infinity);
  return (
    <Loaded query={query}>
      {(hunks) =>
        hunks.length === 0 ? (
          <Empty title="No differences" />
        ) : (
          <div class="card-body">
            {hunks.map((lines) => (
              <pre tabIndex={0}>
                {lines.map(({ change, text }) => (
                  <div class={`line-${change}`}>{`${SIGNS[change]} ${text}`}</div>
                ))}
              </pre>
            ))}
          </div>
        )
      }
    </Loaded>
  );
}

/** Compares a version with one of the `others`, at first with the one before it. */
export function Differences({ subject, version, others }: { subject: string; version: number; others: number[] }) {
  const [chosen, choose] = useState<number>();
  const other = chosen ?? others.findLast((candidate) => candidate < version) ?? others[0];
  if (other === undefined) return null;
  const [from, to] = [Math.min(other, version), Math.max(other, version)];
  const path = url("subject/diff", { name: subject, from: String(from), to: String(to) });
  return (
    <Card
      title={`Changes from version ${from} to ${to}`}
      aside={<VersionPicker label="Compare with" versions={others} version={other} set={choose} />}
    >
      <Hunks key={path} path={path} />
    </Card>
  );
}
