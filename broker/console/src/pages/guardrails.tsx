import { useQuery } from "../api";
import { Allowed } from "../components/forms";
import { Badge, Card, Empty, Loaded, Page, Warning } from "../components/layout";
import { TopicLink } from "../components/links";
import { Table, text } from "../components/table";
import { count, plural } from "../format";
import { right } from "../rights";
import type { Breach, Rule, Rules } from "../types";

const topicsOf = ({ prefix }: Rule) => (prefix ? `${prefix}*` : "All other topics");

function partitionsOf({ partitions, max_total_partitions: most }: Rule) {
  if (partitions === null) return "Unknown";
  const total = most === null ? count(partitions) : `${count(partitions)} of ${count(most)}`;
  return most !== null && partitions > most ? <Badge tone="warn">{total}</Badge> : total;
}

export const RuleTable = ({ rules }: Rules) => (
  <Table<Rule>
    rows={rules}
    id={(rule) => rule.prefix}
    empty={
      <Empty title="No guardrails">
        No rule bounds your topics.
        <Allowed needs={[right("alter", "cluster")]}>
          {" "}
          Add one with <code>goatq guardrail set</code>.
        </Allowed>
      </Empty>
    }
    columns={[
      text("Topics", topicsOf),
      { title: "Rule", class: "wrap", value: (rule) => rule.summary },
      { title: "Partitions", class: "number", value: (rule) => rule.partitions, cell: partitionsOf },
    ]}
  />
);

function Breaches({ rules }: Rules) {
  const breaches = rules.flatMap((rule) => rule.breaches);
  const total = rules.reduce((sum, rule) => sum + rule.breaking_topics, 0);
  if (total === 0) return null;
  const shown = total > breaches.length ? `${count(breaches.length)} of ` : "";
  return (
    <Card title="Topics that break their rule" aside={shown + plural(total, "topic")}>
      <Table<Breach>
        rows={breaches}
        id={({ topic }) => topic}
        columns={[
          text(
            "Topic",
            ({ topic }) => topic,
            ({ topic }) => <TopicLink name={topic} />,
          ),
          { title: "Values", class: "wrap", value: ({ faults }) => faults.join(", ") },
        ]}
      />
    </Card>
  );
}

const defaultsWarning = (rule: Rule) =>
  rule.default_faults.length > 0 && (
    <Warning
      text={`${topicsOf(rule)}: the cluster's defaults break the rule, with ${rule.default_faults.join(", ")}.`}
    />
  );

export function Guardrails() {
  const query = useQuery<Rules>("guardrails");
  const note = query.data?.is_exempt ? "They do not bind you, because you have Alter on the cluster." : "";
  return (
    <Page title="Guardrails" note={`Rules for new and changed topics. The longest prefix decides. ${note}`}>
      <Loaded query={query}>
        {(all) => (
          <>
            {all.binds_nobody && all.rules.length > 0 && (
              <Warning text="These rules bind nobody, because authorization is off. Set `authorizer.class.name`." />
            )}
            {all.rules.map(defaultsWarning).filter(Boolean).slice(0, 5)}
            <Card>
              <RuleTable {...all} />
            </Card>
            <Breaches {...all} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
