import { url, useQuery } from "../api";
import { Action, Field, type Fields, PlannedForm } from "../components/forms";
import { Badge, Card, Empty, Loaded, Page } from "../components/layout";
import { TopicLink } from "../components/links";
import { actions, Table, text } from "../components/table";
import { bytes, ids } from "../format";
import { right } from "../rights";
import type { Partition, Reassignment } from "../types";

function ReassignForm({ topic, partition: { partition, replicas } }: { topic: string; partition: Partition }) {
  const query = useQuery<Reassignment[]>("reassignments", Infinity);
  const request = (field: Fields) => ({
    method: "POST",
    path: url("reassignments", { topic }),
    body: { partition, replicas: (field("replicas").match(/\d+/g) ?? []).map(Number) },
    done: `${topic}-${partition} is being reassigned.`,
  });
  // During a move, the partition lists its old and its new replicas.
  const target = (moves: Reassignment[]) => {
    const move = moves.find((it) => it.topic === topic && it.partition === partition);
    return move?.replicas.filter((id) => !move.removing.includes(id)) ?? replicas;
  };
  return (
    <Loaded query={query}>
      {(moves) => (
        <PlannedForm button="Reassign" request={request}>
          <Field label="Broker ids, preferred leader first">
            <input name="replicas" defaultValue={ids(target(moves))} pattern="[0-9, ]+" required autofocus />
          </Field>
        </PlannedForm>
      )}
    </Loaded>
  );
}

export function Reassign({ topic, partition }: { topic: string; partition: Partition }) {
  return (
    <Action label="Reassign" title={`Reassign ${topic}-${partition.partition}`} needs={[right("alter", "cluster")]}>
      <ReassignForm topic={topic} partition={partition} />
    </Action>
  );
}

function Cancel({ topic, partition }: Reassignment) {
  const revert = { method: "DELETE", path: url("reassignments", { topic }), body: { partition } };
  const done = `Cancelled the reassignment of ${topic}-${partition}.`;
  return (
    <Action label="Revert" title="Revert reassignment" kind="danger" needs={[right("alter", "cluster")]}>
      <PlannedForm button="Revert" destructive known={revert} request={() => ({ ...revert, done })} />
    </Action>
  );
}

const progress = (row: Reassignment) =>
  row.stuck ? <Badge tone="bad">Stuck: {row.stuck}</Badge> : `${bytes(row.copied_bytes)} of ${bytes(row.bytes)}`;

export function Reassignments() {
  const query = useQuery<Reassignment[]>("reassignments", 2000);
  return (
    <Page title="Reassignments" note="Partitions that are moving between brokers">
      <Card>
        <Loaded query={query}>
          {(rows) => (
            <Table<Reassignment>
              rows={rows}
              id={(row) => `${row.topic} ${row.partition}`}
              search="Search reassignments"
              empty={
                <Empty title="No reassignments in progress">
                  Move a partition from its topic's Partitions tab, or run <code>goatq cluster balance</code>.
                </Empty>
              }
              columns={[
                text(
                  "Topic",
                  (row) => row.topic,
                  (row) => <TopicLink name={row.topic} />,
                ),
                text("Partition", (row) => row.partition),
                text("Replicas", (row) => ids(row.replicas)),
                text("Adding", (row) => ids(row.adding)),
                text("Removing", (row) => ids(row.removing)),
                { title: "Copied", cell: progress },
                actions((row) => <Cancel {...row} />),
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
