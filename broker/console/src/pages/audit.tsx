import { url, useQuery } from "../api";
import { Filters } from "../components/filters";
import { Field, type Fields } from "../components/forms";
import { Badge, Card, Empty, Loaded, Page, Warning } from "../components/layout";
import { Table, text } from "../components/table";
import { dateTime, instant, localTime, plural } from "../format";
import type { AuditEvent, AuditPage } from "../types";

const PAGE_EVENTS = 200;

const actionOf = ({ kind, action }: AuditEvent) => (kind === "change" ? action : <Badge tone="warn">{action}</Badge>);

function Events({ search }: { search: Record<string, string> }) {
  const query = useQuery<AuditPage>(url("audit", { ...search, limit: String(PAGE_EVENTS) }), Infinity);
  return (
    <Loaded query={query}>
      {({ events, older, begins_ms, warnings }) => (
        <>
          {warnings.map((warning) => (
            <Warning key={warning} text={warning} />
          ))}
          <Card title={search.before ? "Older events" : "Newest events"} aside={plural(events.length, "event")}>
            <Table<AuditEvent>
              rows={events}
              id={(event) => event.id}
              empty={<Empty title={older === null ? "No such event" : "No such event so far"} />}
              columns={[
                text("Time", (event) => dateTime(event.time_ms).slice(0, 19)),
                text("Principal", (event) => event.principal || null),
                text("Address", (event) => event.address ?? null),
                text("Node", (event) => event.node),
                text("Action", (event) => event.action, actionOf),
                { title: "Resource", class: "wrap", value: (event) => event.resource },
                { title: "Details", class: "wrap", value: (event) => event.details },
              ]}
            />
          </Card>
          {older !== null && <a href={url("#/audit", { ...search, before: String(older) })}>Search older events</a>}
          {begins_ms !== null && <p class="muted">The trail begins at {dateTime(begins_ms).slice(0, 19)}.</p>}
        </>
      )}
    </Loaded>
  );
}

export function Audit({ query }: { query: URLSearchParams }) {
  const search = Object.fromEntries(query);
  const time = (label: string, name: string) => (
    <Field label={label}>
      <input
        name={name}
        type="datetime-local"
        step={1}
        defaultValue={search[name] && localTime(Number(search[name]))}
      />
    </Field>
  );
  const typed = (field: Fields) => ({
    principal: field("principal"),
    resource: field("resource"),
    since_ms: field("since_ms") && String(instant(field("since_ms"))),
    // The field names a whole second.
    until_ms: field("until_ms") && String(Math.floor(instant(field("until_ms")) / 1000) * 1000 + 999),
  });
  return (
    <Page title="Audit" note="Who changed what, and when. Times are local.">
      <div key={String(query)} class="stack">
        <Filters page="audit" query={typed}>
          <Field label="Principal">
            <input name="principal" defaultValue={search.principal} placeholder="All" />
          </Field>
          <Field label="Resource or details contain">
            <input name="resource" defaultValue={search.resource} />
          </Field>
          {time("Since", "since_ms")}
          {time("Until", "until_ms")}
        </Filters>
        <Events search={search} />
      </div>
    </Page>
  );
}
