import { url, useQuery } from "../api";
import { Filters } from "../components/filters";
import { Choice, Field } from "../components/forms";
import { Card, Empty, Loaded, Page, Warning } from "../components/layout";
import { type Column, Table, number, text } from "../components/table";
import { age, bytes, compact, plural } from "../format";
import type { Connection, Dimension, OpenConnections, Rates, Top, TrafficRow } from "../types";

const TABS = { traffic: "Traffic", connections: "Connections" };
const DIMENSIONS = { principal: "Principal", client_id: "Client id", address: "Address", topic: "Topic" };
const GROUPINGS = ["client", ...Object.keys(DIMENSIONS), "client, topic"];
const ORDERS = ["bytes", "requests", "errors", "throttled"];
const MAX_ROWS = 200;

const rate = (title: string, key: keyof Rates, format = compact): Column<TrafficRow> =>
  number(
    title,
    (row) => row[key],
    (value) => format(value ?? 0),
  );

const RATES = [
  rate("In/s", "bytes_in", bytes),
  rate("Out/s", "bytes_out", bytes),
  rate("Requests/s", "requests"),
  rate("Errors/s", "errors"),
  rate("Throttled ms/s", "throttled_ms"),
];

const nameColumn = (dimension: Dimension) =>
  text<TrafficRow>(
    DIMENSIONS[dimension],
    (row) => row[dimension] ?? null,
    (row) => row[dimension] ?? <em class="muted">other</em>,
  );

const Warnings = ({ warnings }: { warnings: string[] }) => (
  <>
    {warnings.map((warning) => (
      <Warning key={warning} text={warning} />
    ))}
  </>
);

function Traffic({ search }: { search: Record<string, string> }) {
  const query = useQuery<Top>(url("clients/traffic", { ...search, limit: String(MAX_ROWS) }), 2000);
  return (
    <Loaded query={query}>
      {({ by, rows, other, warnings }) => (
        <>
          <Warnings warnings={warnings} />
          <Card title="The heaviest" aside="Measured over three seconds">
            <Table<TrafficRow>
              rows={other ? [...rows, other] : rows}
              id={(row) => JSON.stringify([row === other, ...by.map((dimension) => row[dimension])])}
              columns={[...by.map(nameColumn), ...RATES]}
              empty={<Empty title="No such traffic">No matching request arrived within three seconds.</Empty>}
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}

function Connections({ search }: { search: Record<string, string> }) {
  const query = useQuery<OpenConnections>(url("clients/connections", search), 10_000);
  return (
    <Loaded query={query}>
      {({ connections, warnings }) => (
        <>
          <Warnings warnings={warnings} />
          <Card title="Open connections" aside={plural(connections.length, "connection")}>
            <Table<Connection>
              rows={connections}
              id={({ broker, listener, address }) => `${broker} ${listener} ${address}`}
              search="Search connections"
              empty={<Empty title="No such connection" />}
              columns={[
                text("Principal", (it) => it.principal || null),
                text("Client id", (it) => it.client_id || null),
                text("Address", (it) => it.address),
                text("Software", (it) => it.software),
                text("Version", (it) => it.software_version),
                text("Listener", (it) => it.listener),
                number("Broker", (it) => it.broker, String),
                number("Age", (it) => it.age_ms, age),
                number("Throttled ms", (it) => it.throttled_ms || null),
              ]}
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}

export function Clients({ tab = "traffic", query }: { tab?: string; query: URLSearchParams }) {
  const isTraffic = tab !== "connections";
  const names = ["principal", "client_id", "address", ...(isTraffic ? ["topic", "by", "sort"] : [])];
  const valuesOf = (value: (name: string) => string) => Object.fromEntries(names.map((name) => [name, value(name)]));
  const search = valuesOf((name) => query.get(name) ?? "");
  const input = (name: Dimension) => (
    <Field label={DIMENSIONS[name]}>
      <input name={name} defaultValue={search[name]} placeholder="All" />
    </Field>
  );
  const View = isTraffic ? Traffic : Connections;
  return (
    <Page
      title="Clients"
      note="Who is doing what on all brokers. Of the traffic between nodes, only their logins count."
    >
      <nav class="tabs" aria-label="Clients">
        {Object.entries(TABS).map(([key, label]) => (
          <a key={key} href={url("#/clients", { tab: key })} aria-current={key === tab ? "page" : undefined}>
            {label}
          </a>
        ))}
      </nav>
      <div key={String(query)} class="stack">
        <Filters page="clients" query={(field) => ({ tab, ...valuesOf(field) })}>
          {input("principal")}
          {input("client_id")}
          {input("address")}
          {isTraffic && input("topic")}
          {isTraffic && <Choice label="One row per" name="by" options={GROUPINGS} initial={search.by} />}
          {isTraffic && <Choice label="Heaviest by" name="sort" options={ORDERS} initial={search.sort} />}
        </Filters>
        <View search={search} />
      </div>
    </Page>
  );
}
