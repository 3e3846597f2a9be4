import { url, useQuery } from "../api";
import { ActivityCharts } from "../components/activity";
import { Configs } from "../components/configs";
import { Badge, Card, Empty, Loaded, Page } from "../components/layout";
import { number, Table, text } from "../components/table";
import { bytes, count } from "../format";
import type { Broker, BrokerActivity, Cluster, LogDir, Quorum, QuorumReplica } from "../types";

export function BrokerTable({ brokers, activity }: { brokers: Broker[]; activity?: BrokerActivity[] }) {
  const rate = (title: string, key: "bytes_in" | "bytes_out") =>
    number<Broker>(
      title,
      ({ id }) => activity?.find(({ broker }) => broker === id)?.samples.at(-1)?.[key] ?? null,
      (n) => (n === null ? "–" : `${bytes(n)}/s`),
    );
  return (
    <Table<Broker>
      rows={brokers}
      id={({ id }) => id}
      empty={<Empty title="No brokers">Start a node with the broker role.</Empty>}
      columns={[
        text(
          "Broker",
          ({ id }) => id,
          ({ id }) => <a href={url("#/broker", { name: String(id) })}>Broker {id}</a>,
        ),
        text(
          "State",
          ({ responds }) => Number(!responds),
          ({ fenced, responds }) =>
            responds ? (
              <Badge tone="good">Online</Badge>
            ) : (
              <Badge tone="bad">{fenced ? "Fenced" : "Not responding"}</Badge>
            ),
        ),
        text("Address", ({ host, port }) => `${host.includes(":") ? `[${host}]` : host}:${port}`),
        text("Rack", ({ rack }) => rack),
        number("Leaders", ({ leaders }) => leaders),
        number("Replicas", ({ replicas }) => replicas),
        ...(activity ? [rate("In", "bytes_in"), rate("Out", "bytes_out")] : []),
      ]}
    />
  );
}

function QuorumCard() {
  const query = useQuery<Quorum>("quorum");
  return (
    <Card
      title="Metadata quorum"
      aside={query.data && `Epoch ${query.data.epoch} · high watermark ${count(query.data.high_watermark)}`}
    >
      <Loaded query={query}>
        {({ leader, voters, observers, has_majority }) => (
          <>
            {!has_majority && (
              <p role="alert" class="notice bad">
                The quorum has no majority, so metadata cannot change. Start the missing voters.
              </p>
            )}
            <Table<QuorumReplica>
              rows={[...voters, ...observers]}
              id={({ id }) => id}
              columns={[
                text("Node", ({ id }) => id),
                text("Role", (node) =>
                  node.id === leader ? "Active controller" : voters.includes(node) ? "Voter" : "Observer",
                ),
                text(
                  "State",
                  (node) => Number(node.responsive),
                  (node) =>
                    node.responsive ? <Badge tone="good">Responding</Badge> : <Badge tone="bad">Not responding</Badge>,
                ),
                number("Lag", ({ lag }) => lag),
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}

function DiskUsage({ dir }: { dir: LogDir }) {
  if (dir.offline) return <Badge tone="bad">Offline</Badge>;
  if (!dir.total_bytes || dir.free_bytes === null) return <>–</>;
  const percent = Math.round(100 - (100 * dir.free_bytes) / dir.total_bytes);
  return (
    <>
      <span class={percent < 85 ? "meter good" : "meter bad"}>
        <i style={{ width: `${percent}%` }} />
      </span>
      {percent}%
    </>
  );
}

export function Brokers() {
  const cluster = useQuery<Cluster>("cluster");
  const dirs = useQuery<LogDir[]>("log-dirs");
  return (
    <Page title="Brokers">
      <Card>
        <Loaded query={cluster}>{({ brokers }) => <BrokerTable brokers={brokers} />}</Loaded>
      </Card>
      <QuorumCard />
      <Card title="Log directories">
        <Loaded query={dirs}>
          {(rows) => (
            <Table<LogDir>
              rows={rows}
              id={(dir) => `${dir.broker} ${dir.path}`}
              empty={<Empty title="No broker reported its directories" />}
              columns={[
                text("Broker", (dir) => dir.broker),
                text("Path", (dir) => dir.path),
                { title: "Disk used", cell: (dir) => <DiskUsage dir={dir} /> },
                number("Free", (dir) => dir.free_bytes, bytes),
                number("Total", (dir) => dir.total_bytes, bytes),
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

export function BrokerPage({ name }: { name: string }) {
  const activity = useQuery<BrokerActivity[]>("activity", 2000);
  return (
    <Page title={`Broker ${name}`} parent="Brokers">
      <Loaded query={activity}>
        {(all) => <ActivityCharts brokers={all.filter(({ broker }) => String(broker) === name)} />}
      </Loaded>
      <Configs kind="broker" name={name} />
    </Page>
  );
}
