import { url, useQuery } from "../api";
import { ConfigValue } from "../components/configs";
import { Allowed, Shown } from "../components/forms";
import { Badge, Card, Empty, Loaded, Page, Stats, Warning } from "../components/layout";
import { GroupLink, TopicLink } from "../components/links";
import { MirrorNotes } from "../components/mirrored";
import { PARTITION_COLUMNS, partitionId } from "../components/partitions";
import { type Column, number, Table, text } from "../components/table";
import { age, count, plural, sentence } from "../format";
import type { Queue, QueueConfig, QueueFigures, QueuePartition, QueueSummary } from "../types";
import { DeadLetters } from "./dead-letters";
import { CREATE_NEEDS, CreateQueue, QueueActions } from "./queue-actions";

type Figures = QueueFigures & Partial<Pick<QueueSummary, "counted">>;

function total(title: string, figure: (row: Figures) => number): Column<Figures> {
  const column = number<Figures>(title, (row) => (row.counted === "nothing" ? null : figure(row)));
  return { ...column, cell: (row) => (row.counted === "part" ? `≥ ${count(figure(row))}` : column.cell?.(row)) };
}

const FIGURES: Column<Figures>[] = [
  total("Depth", (row) => row.depth),
  total("In flight", (row) => row.in_flight),
  total("Delayed", (row) => row.delayed),
  total("Dead-lettered since reset", (row) => row.dead_lettered),
  number("Oldest age", (row) => row.oldest_age_ms, age),
];

const warnings = ({ name, problems }: QueueSummary) =>
  problems.map((problem) => <Warning text={sentence(`Queue ${name}: ${problem}`)} />);

export function Queues() {
  const query = useQuery<QueueSummary[]>("queues", 3000);
  return (
    <Page title="Queues" note="Share groups and their unfinished records" actions={<CreateQueue />}>
      {query.data?.flatMap(warnings).slice(0, 5)}
      <Card>
        <Loaded query={query}>
          {(queues) => (
            <Table<QueueSummary>
              rows={queues}
              id={(queue) => queue.name}
              search="Search queues"
              empty={
                <Empty title="No queues">
                  <Allowed needs={CREATE_NEEDS}>Create one to get started. </Allowed>The list shows only queues that you
                  may describe.
                </Empty>
              }
              columns={[
                {
                  title: "Name",
                  value: ({ name }) => name,
                  cell: ({ name, paused }) => (
                    <>
                      <GroupLink name={name} page="queue" />
                      {paused && (
                        <>
                          {" "}
                          <Badge tone="warn">Paused</Badge>
                        </>
                      )}
                    </>
                  ),
                },
                text("Topics", ({ topics }) => topics.join(", ") || null),
                number("Consumers", ({ consumers }) => consumers),
                ...FIGURES,
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

const links = ({ name, consumers, counted, dead_letter_topic: topic }: Queue) => (
  <>
    <a href={url("#/group", { name })}>{plural(consumers, "consumer")}</a>
    {topic ? (
      <>
        {" "}
        · dead letters go to <TopicLink name={topic} />
      </>
    ) : (
      counted !== "nothing" && " · no dead-letter topic"
    )}
  </>
);

export function QueuePage({ name }: { name: string }) {
  const query = useQuery<Queue>(url("queue", { name }), 2000);
  return (
    <Shown kind="queue" of={query.data}>
      <Page
        title={name}
        parent="Queues"
        note={query.data && links(query.data)}
        actions={query.data && <QueueActions queue={query.data} />}
      >
        <Loaded query={query}>
          {(queue) => (
            <>
              {queue.paused && (
                <Warning text="This queue is paused. Its workers get no new jobs until you resume it." />
              )}
              {warnings(queue)}
              {queue.topics.map((topic) => (
                <MirrorNotes key={topic} of="topic" name={topic} />
              ))}
              <Stats values={Object.fromEntries(FIGURES.map(({ title, cell }) => [title, cell?.(queue)]))} />
              <Card title="Partitions">
                <Table<QueuePartition>
                  rows={queue.partitions}
                  id={partitionId}
                  empty={<Empty title="No partitions" />}
                  columns={[...PARTITION_COLUMNS, ...FIGURES]}
                />
              </Card>
              {queue.dead_letter_topic && <DeadLetters key={queue.id} queue={queue} />}
              <Card title="Settings">
                {queue.hidden_configs?.map((text) => (
                  <Warning text={text} />
                ))}
                <Table<QueueConfig>
                  rows={queue.configs}
                  id={(config) => `${config.topic ?? ""} ${config.name}`}
                  empty={!queue.hidden_configs && <Empty title="No config is set" />}
                  columns={[
                    text("Name", (config) => config.name),
                    {
                      title: "Value",
                      class: "wrap",
                      value: (config) => config.value,
                      cell: (config) => <ConfigValue {...config} />,
                    },
                    text("Set on", ({ topic }) => (topic ? `Topic ${topic}` : "Group")),
                  ]}
                />
              </Card>
            </>
          )}
        </Loaded>
      </Page>
    </Shown>
  );
}
