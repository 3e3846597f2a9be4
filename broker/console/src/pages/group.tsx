import { useMemo, useState } from "preact/hooks";
import { call, change, url, useQuery } from "../api";
import { Chart } from "../components/chart";
import { Action, Field, type Fields, Form, PlannedForm } from "../components/forms";
import { Alert, Card, Empty, Loaded, Page, Stats, Warning } from "../components/layout";
import { MirrorNotes } from "../components/mirrored";
import { PARTITION_COLUMNS, partitionId } from "../components/partitions";
import { PositionFields, positionOf } from "../components/position";
import { number, Table, text } from "../components/table";
import { compact, count, ids, plural } from "../format";
import { lagHistory, recordLag } from "../lag";
import { right } from "../rights";
import type { Group, GroupOffset, Member, OffsetChange, ResetPlan } from "../types";

function ResetForm({ group: { name, offsets, members } }: { group: Group }) {
  const [plan, setPlan] = useState<ResetPlan>();
  const submit = async (field: Fields) => {
    const [topic, partition] = [field("topic"), field("partition")];
    if (partition && !topic) throw new Error("Choose the topic that the partition belongs to.");
    const topics = topic ? [{ topic, partitions: partition ? [Number(partition)] : [] }] : [];
    const path = url("group/reset", { name });
    if (!plan) {
      setPlan(await call<ResetPlan>("POST", path, { topics, position: positionOf(field), dry_run: true }));
      return null;
    }
    // The same position could lead to other offsets by now.
    const offsets = [...Map.groupBy(plan.changes, (it) => it.topic)].map(([topic, changes]) => [
      topic,
      Object.fromEntries(changes.map(({ partition, to }) => [partition, to])),
    ]);
    const { changes } = await change<ResetPlan>("POST", path, { offsets: Object.fromEntries(offsets) });
    const moved = changes.filter(({ to }, index) => to !== plan.changes[index]?.to).length;
    const remark = moved > 0 ? ` ${count(moved)} had left the log, and went to its nearest offset.` : "";
    return `Reset ${plural(changes.length, "offset")}.${remark}`;
  };
  return (
    <Form button={plan ? "Reset" : "Preview"} destructive={!!plan} submit={submit}>
      {members.length > 0 && (
        <p class="notice warn">Stop the group's {plural(members.length, "member")} before you reset its offsets.</p>
      )}
      <div class="columns" onInput={() => setPlan(undefined)}>
        <Field label="Topic">
          <select name="topic">
            <option value="">All topics</option>
            {[...new Set(offsets.map(({ topic }) => topic))].map((topic) => (
              <option key={topic}>{topic}</option>
            ))}
          </select>
        </Field>
        <Field label="Partition">
          <input name="partition" type="number" min={0} placeholder="All" />
        </Field>
        <PositionFields label="Reset to" kinds={["start", "end", "timestamp", "offset", "shift"]} />
      </div>
      {plan?.warnings?.map((text) => (
        <Warning text={text} />
      ))}
      {plan && (
        <Card>
          <Table<OffsetChange>
            rows={plan.changes}
            id={partitionId}
            empty={<Empty title="Nothing to reset" />}
            columns={[
              text("Topic", (row) => row.topic),
              text("Partition", (row) => row.partition),
              number("From", (row) => row.from),
              number("To", (row) => row.to),
            ]}
          />
        </Card>
      )}
    </Form>
  );
}

function GroupActions({ group }: { group: Group }) {
  const topics = [...new Set(group.offsets.map(({ topic }) => topic))];
  const deletion = { method: "DELETE", path: url("group", { name: group.name }) };
  const remove = () => ({
    ...deletion,
    done: `Deleted group ${group.name}.`,
    after: () => (location.hash = "#/groups"),
  });
  return (
    <>
      <Action label="Delete group" kind="danger" needs={[right("delete", "group", group.name)]}>
        <PlannedForm button="Delete" destructive known={deletion} request={remove} />
      </Action>
      <Action
        label="Reset offsets"
        kind="primary"
        needs={[right("read", "group", group.name), topics.map((topic) => right("read", "topic", topic))]}
      >
        <ResetForm group={group} />
      </Action>
    </>
  );
}

export function GroupPage({ name }: { name: string }) {
  const query = useQuery<Group>(url("group", { name }), 2000);
  useMemo(() => query.data && recordLag([query.data], false), [query.data]);
  const history = lagHistory(name);
  return (
    <Page title={name} parent="Groups" actions={query.data && <GroupActions group={query.data} />}>
      <Loaded query={query}>
        {(group) => (
          <>
            <Alert error={group.error} />
            <MirrorNotes of="group" name={name} />
            <Stats
              values={{
                State: group.state,
                Type: group.type,
                Members: group.members.length,
                "Total lag": count(group.lag),
                Coordinator: `Broker ${group.coordinator}`,
              }}
            />
            <Chart
              title="Lag over time"
              times={history.map(({ time }) => time)}
              series={{ Records: history.map(({ lag }) => lag) }}
              format={compact}
            />
            <Card title="Offsets">
              <Table<GroupOffset>
                rows={group.offsets}
                id={partitionId}
                empty={<Empty title="No committed offsets" />}
                columns={[
                  ...PARTITION_COLUMNS,
                  text("Member", (row) => row.member),
                  number("Committed", (row) => row.committed),
                  number("End offset", (row) => row.end_offset),
                  number("Lag", (row) => row.lag),
                ]}
              />
            </Card>
            <Card title="Members">
              <Table<Member>
                rows={group.members}
                id={(member) => member.id}
                empty={<Empty title="No members">No consumer is connected.</Empty>}
                columns={[
                  text("Member", (member) => member.id),
                  text("Client id", (member) => member.client_id),
                  text("Host", (member) => member.host),
                  {
                    title: "Assignment",
                    class: "wrap",
                    value: (member) =>
                      Object.entries(member.assignment)
                        .map(([topic, partitions]) => `${topic}: ${ids(partitions)}`)
                        .join("; "),
                  },
                ]}
              />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
