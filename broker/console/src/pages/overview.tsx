import { useContext, useEffect, useMemo, useState } from "preact/hooks";
import { refresh, useQuery } from "../api";
import { ActivityCharts } from "../components/activity";
import { Allowed } from "../components/forms";
import { Badge, Card, Empty, ErrorState, IsCurrent, Loaded, Page, Stats, withCode } from "../components/layout";
import { count, dateTime, plural, sentence } from "../format";
import { right } from "../rights";
import type { BrokerActivity, Cluster, Finding } from "../types";
import { BrokerTable } from "./brokers";

function problemsOf(cluster: Cluster, isCurrent: boolean, activity?: BrokerActivity[]): string[] {
  const isSilent = (id: number) => cluster.brokers.some((it) => it.id === id && !it.responds);
  return [
    ...cluster.brokers.map(
      ({ id, fenced }) => isSilent(id) && `Broker ${id} ${fenced ? "is fenced" : "does not respond"}.`,
    ),
    !isCurrent && "There is no metadata quorum.",
    cluster.offline > 0 && `${plural(cluster.offline, "partition")} without a leader.`,
    cluster.under_replicated > 0 && `${plural(cluster.under_replicated, "under-replicated partition")}.`,
    ...(activity ?? [])
      .filter(({ broker }) => !isSilent(broker))
      .flatMap(({ broker, problems, error }) =>
        error ? sentence(error.message) : problems.map((problem) => `Broker ${broker}: ${problem}`),
      ),
  ].filter((problem) => problem !== false);
}

function Health({ problems, isBad, seesAll }: { problems: string[]; isBad: boolean; seesAll: boolean }) {
  if (problems.length === 0 && !seesAll) {
    return (
      <p class="notice">
        Every broker is online, and every partition that you may describe is fully replicated. Other faults, such as a
        full disk, show only with Describe on the cluster.
      </p>
    );
  }
  if (problems.length === 0) {
    return (
      <p class="notice good">
        <strong>Healthy.</strong> Every broker is online, and every partition is fully replicated.
      </p>
    );
  }
  return (
    <div class={isBad ? "notice bad" : "notice warn"} role="alert">
      <strong>Needs attention</strong>
      <ul>
        {problems.map((problem) => (
          <li>{withCode(problem)}</li>
        ))}
      </ul>
    </div>
  );
}

function Risks({ onCritical }: { onCritical: (count: number) => void }) {
  const query = useQuery<Finding[]>("doctor", Infinity);
  const time = useMemo(() => query.data && dateTime(Date.now()).slice(11, 19), [query.data]);
  useEffect(() => onCritical(query.data?.filter(({ severity }) => severity === "critical").length ?? 0), [query.data]);
  const tones = { critical: "bad", warning: "warn", skipped: "plain" } as const;
  return (
    <Card title="Risks" aside={time && `Checked at ${time}`}>
      <Loaded query={query}>
        {(findings) =>
          findings.length === 0 ? (
            <Empty title="No risks found">Every check passed.</Empty>
          ) : (
            findings.map(({ severity, summary, remedy }) => (
              <div class="finding">
                <Badge tone={tones[severity]}>{severity}</Badge>
                <div>
                  <p>{withCode(sentence(summary))}</p>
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
  const [critical, setCritical] = useState(0);
  const isCurrent = useContext(IsCurrent);
  const problems = query.data ? problemsOf(query.data, isCurrent, activity.data) : [];
  const risks = critical > 0 ? [`The last check has found ${plural(critical, "critical risk")}.`] : [];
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
            {!query.error && (
              <Health
                problems={[...problems, ...risks]}
                isBad={cluster.offline > 0 || !isCurrent}
                seesAll={!!activity.data && !activity.error}
              />
            )}
            {/* Its findings are out of date once a broker has come or gone. */}
            {showsRisks && (
              <Risks key={cluster.brokers.map(({ responds }) => responds).join()} onCritical={setCritical} />
            )}
            <Stats
              values={{
                "Brokers online": `${cluster.brokers.filter(({ responds }) => responds).length} of ${cluster.brokers.length}`,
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
