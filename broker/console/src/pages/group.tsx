import { useMemo } from "preact/hooks";
import { url, useQuery } from "../api";
import { Chart } from "../components/chart";
import { Action, PlannedForm, Shown } from "../components/forms";
import { Alert, Card, Empty, Loaded, Page, Stats } from "../components/layout";
import { MirrorNotes } from "../components/mirrored";
import { PARTITION_COLUMNS, partitionId } from "../components/partitions";
import { number, Table, text } from "../components/table";
import { compact, count, ids } from "../format";
import { lagHistory, recordLag } from "../lag";
import { right } from "../rights";
import type { Group, GroupOffset, Member } from "../types";
import { ResetForm } from "./group-reset";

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
        isLive
        needs={[right("read", "group", group.name), topics.map((topic) => right("read", "topic", topic))]}
      >
        <Shown kind="group" of={{ id: "-", name: group.name }}>
          <ResetForm group={group} />
        </Shown>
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
