import { call, url, useQuery } from "../api";
import { Action, Field, type Fields, Form } from "../components/forms";
import { Card, Empty, Loaded, Page } from "../components/layout";
import { TopicLink } from "../components/links";
import { actions, Table, text } from "../components/table";
import { ids } from "../format";
import { right } from "../rights";
import type { Partition, Reassignment } from "../types";

export function Reassign({ topic, partition: { partition, replicas } }: { topic: string; partition: Partition }) {
  const submit = async (field: Fields) => {
    await call("POST", url("reassignments", { topic }), {
      partition,
      replicas: (field("replicas").match(/\d+/g) ?? []).map(Number),
    });
    return `Started to reassign ${topic}-${partition}.`;
  };
  return (
    <Action label="Reassign" title={`Reassign ${topic}-${partition}`} needs={[right("alter", "cluster")]}>
      <Form button="Reassign" submit={submit}>
        <Field label="Broker ids, preferred leader first">
          <input name="replicas" defaultValue={ids(replicas)} pattern="[0-9, ]+" required />
        </Field>
      </Form>
    </Action>
  );
}

function Cancel({ topic, partition }: Reassignment) {
  const submit = async () => {
    await call("DELETE", url("reassignments", { topic }), { partition });
    return `Cancelled the reassignment of ${topic}-${partition}.`;
  };
  return (
    <Action label="Revert" title="Revert reassignment" kind="danger" needs={[right("alter", "cluster")]}>
      <Form button="Revert" destructive submit={submit}>
        <p>
          Partition {partition} of <strong>{topic}</strong> returns to its original replicas.
        </p>
      </Form>
    </Action>
  );
}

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
                actions((row) => <Cancel {...row} />),
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
