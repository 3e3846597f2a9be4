import { useState } from "preact/hooks";
import { refresh, useQuery } from "../api";
import { ActivityCharts } from "../components/activity";
import { Allowed } from "../components/forms";
import { Badge, Card, Empty, ErrorState, Loaded, Page, Stats } from "../components/layout";
import { count, plural, sentence } from "../format";
import { right } from "../rights";
import type { BrokerActivity, Cluster, Finding } from "../types";
import { BrokerTable } from "./brokers";

function Health({ cluster, activity }: { cluster: Cluster; activity?: BrokerActivity[] }) {
  const problems = [
    cluster.offline > 0 && `${plural(cluster.offline, "partition")} without a leader.`,
    cluster.under_replicated > 0 && `${plural(cluster.under_replicated, "under-replicated partition")}.`,
    ...cluster.brokers.map(({ id, fenced }) => fenced && `Broker ${id} is fenced.`),
    ...(activity ?? []).flatMap(({ broker, problems, error }) =>
      error ? sentence(error.message) : problems.map((problem) => `Broker ${broker}: ${problem}`),
    ),
  ].filter(Boolean);
  if (problems.length === 0) {
    return (
      <p class="notice good">
        <strong>Healthy.</strong> Every broker is online, and every partition {!activity && "that you may describe "}is
        fully replicated.
      </p>
    );
  }
  return (
    <div class={cluster.offline ? "notice bad" : "notice warn"} role="alert">
      <strong>Needs attention</strong>
      <ul>
        {problems.map((problem) => (
          <li>{problem}</li>
        ))}
      </ul>
    </div>
  );
}

const withCode = (text: string) => text.split("`").map((part, index) => (index % 2 ? <code>{part}</code> : part));

function Risks() {
  const query = useQuery<Finding[]>("doctor", Infinity);
  const tones = { critical: "bad", warning: "warn", skipped: "plain" } as const;
  return (
    <Card title="Risks">
      <Loaded query={query}>
        {(findings) =>
          findings.length === 0 ? (
            <Empty title="No risks found">Every check passed.</Empty>
          ) : (
            findings.map(({ severity, summary, remedy }) => (
              <div class="finding">
                <Badge tone={tones[severity]}>{severity}</Badge>
                <div>
                  <p>{sentence(summary)}</p>
                  <p class="muted">{withCode(sentence(remedy))}</p>
                </div>
              </div>
            ))
          )
        }
      </Loaded>
    </Card>
  );
}

export function Overview() {
  const query = useQuery<Cluster>("cluster");
  const activity = useQuery<BrokerActivity[]>("activity", 2000);
  const [showsRisks, setShowsRisks] = useState(false);
  return (
    <Page
      title="Overview"
      note={`Cluster ${query.data?.id ?? ""}`}
      actions={
        <Allowed needs={[right("describe", "cluster")]}>
          <button onClick={() => (showsRisks ? refresh() : setShowsRisks(true))}>Check for risks</button>
        </Allowed>
      }
    >
      <Loaded query={query}>
        {(cluster) => (
          <>
            {!query.error && <Health cluster={cluster} activity={activity.data} />}
            {showsRisks && <Risks />}
            <Stats
              values={{
                "Brokers online": `${cluster.brokers.filter(({ fenced }) => !fenced).length} of ${cluster.brokers.length}`,
                Topics: count(cluster.topics),
                Partitions: count(cluster.partitions),
                "Under-replicated": count(cluster.under_replicated),
                Offline: count(cluster.offline),
              }}
            />
            {activity.error && !activity.data ? (
              <Card title="Throughput and latency">
                <ErrorState error={activity.error} />
              </Card>
            ) : activity.data && query.error ? (
              <ActivityCharts brokers={activity.data} />
            ) : (
              <Loaded query={activity}>{(brokers) => <ActivityCharts brokers={brokers} />}</Loaded>
            )}
            <Card title="Brokers">
              <BrokerTable brokers={cluster.brokers} activity={activity.data} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
