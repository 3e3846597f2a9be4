// The subjects of the schema registry, and their versions.
import { url, useQuery } from "../api";
import { Card, Empty, Loaded, Page, Stats } from "../components/layout";
import { SubjectLink } from "../components/links";
import { Differences, References, SchemaText, VersionPicker } from "../components/schema";
import { Table, text } from "../components/table";
import { words } from "../format";
import type { Schema, Subject, SubjectVersion } from "../types";
import { Register } from "./register";

export function Schemas() {
  const query = useQuery<string[]>("subjects");
  if (query.error?.code === "POLICY_VIOLATION") {
    return (
      <Page title="Schemas">
        <Empty title="The schema registry is off">
          Set <code>schema.registry.listener</code> on every broker to use it.
        </Empty>
      </Page>
    );
  }
  return (
    <Page title="Schemas" note="The subjects of the schema registry" actions={<Register />}>
      <Card>
        <Loaded query={query}>
          {(subjects) => (
            <Table<string>
              rows={subjects}
              id={(name) => name}
              search="Search subjects"
              empty={
                <Empty title="No subjects">
                  A serializer registers its schema when it first writes. You can also register one here.
                </Empty>
              }
              columns={[
                text(
                  "Subject",
                  (name) => name,
                  (name) => <SubjectLink name={name} />,
                ),
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

function Version({ subject: { name, versions, compatibility, mode }, version }: { subject: Subject; version: number }) {
  const query = useQuery<Schema>(url("schema", { subject: name, version: String(version) }), Infinity);
  const open = (version: number) => (location.hash = url("#/schema", { name, version: String(version) }));
  return (
    <>
      <Stats
        values={{
          Versions: versions.length,
          "Schema id": query.data?.id ?? "–",
          Compatibility: words(compatibility ?? "–"),
          Mode: words(mode ?? "–"),
        }}
      />
      <Card
        title="Schema"
        aside={
          <div class="row">
            <VersionPicker label="Version" versions={versions} version={version} set={open} />
            {query.data && <Register subject={name} from={query.data} />}
          </div>
        }
      >
        <Loaded query={query}>{(schema) => <SchemaText schema={schema} />}</Loaded>
      </Card>
      {query.data && <References schema={query.data} />}
      <Differences subject={name} version={version} others={versions.filter((other) => other !== version)} />
    </>
  );
}

function SubjectPage({ name, version }: { name: string; version: number }) {
  const query = useQuery<Subject>(url("subject", { name }));
  return (
    <Page title={name} parent="Schemas">
      <Loaded query={query}>
        {(subject) => {
          const shown = version || (subject.versions.at(-1) ?? 1);
          return <Version key={shown} subject={subject} version={shown} />;
        }}
      </Loaded>
    </Page>
  );
}

function UsedBy({ versions }: { versions: SubjectVersion[] }) {
  return (
    <Card title="Subjects">
      <Table<SubjectVersion>
        rows={versions}
        id={(row) => `${row.version} ${row.subject}`}
        columns={[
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

/** `subject` selects the context of a numeric id. */
function SchemaById({ id, subject }: { id: string; subject: string }) {
  const query = useQuery<Schema>(url("schema", subject ? { id, subject } : { id }), Infinity);
  return (
    <Page title={`Schema ${id}`} parent="Schemas">
      <Loaded query={query}>
        {(schema) => (
          <>
            <Card title="Schema">
              <SchemaText schema={schema} />
            </Card>
            <References schema={schema} />
            {schema.used_by.length > 0 && <UsedBy versions={schema.used_by} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

export function SchemaPage({ name, query }: { name: string; query: URLSearchParams }) {
  const id = query.get("id");
  if (id !== null) return <SchemaById key={id} id={id} subject={name} />;
  return <SubjectPage name={name} version={Number(query.get("version"))} />;
}
