import { useContext } from "preact/hooks";
import { Fragment } from "preact";
import { url, useQuery } from "../api";
import { Configs } from "../components/configs";
import { Action, Field, type Fields, PlannedForm, Shown } from "../components/forms";
import { Badge, Card, IsCurrent, Loaded, Page } from "../components/layout";
import { MirrorNotes, useMirrorNotes } from "../components/mirrored";
import { actions, number, Table, text } from "../components/table";
import { bytes, ids, plural, sum } from "../format";
import { right } from "../rights";
import type { Partition, Topic } from "../types";
import { GroupTable } from "./groups";
import { Messages } from "./messages";
import { Produce } from "./produce";
import { Reassign } from "./reassignments";

const TABS = { messages: "Messages", partitions: "Partitions", groups: "Consumers", configs: "Configs" };

function TopicActions({ topic: { name, partitions } }: { topic: Topic }) {
  const isMirrored = !!useMirrorNotes("topic", name)?.length;
  const grow = (field: Fields) => ({
    method: "PATCH",
    path: url("topic", { name }),
    body: { partitions: Number(field("total")) },
    done: `Added partitions to ${name}.`,
  });
  const deletion = { method: "DELETE", path: url("topic", { name }) };
  const remove = (field: Fields) => {
    if (field("name").trim() !== name) throw new Error(`Type ${name} to confirm.`);
    return { ...deletion, done: `Deleted topic ${name}.`, after: () => (location.hash = "#/topics") };
  };
  return (
    <>
      <Action label="Delete topic" kind="danger" needs={[right("delete", "topic", name)]}>
        <PlannedForm button="Delete" destructive known={deletion} request={remove}>
          <Field label="Type the topic's name to confirm">
            <input name="name" required autocomplete="off" />
          </Field>
        </PlannedForm>
      </Action>
      {!isMirrored && (
        <Action label="Add partitions" needs={[right("alter", "topic", name)]}>
          <PlannedForm button="Add" request={grow}>
            <p>
              The topic has {plural(partitions.length, "partition")}. Adding more changes which partition a key maps to,
              and cannot be undone.
            </p>
            <Field label="New total">
              <input name="total" type="number" min={partitions.length + 1} required />
            </Field>
          </PlannedForm>
        </Action>
      )}
      {!isMirrored && <Produce topic={name} partitions={partitions.length} />}
    </>
  );
}

function State({ leader, isr, replicas }: Partition) {
  if (!useContext(IsCurrent)) return <Badge>Unknown</Badge>;
  if (leader === null) return <Badge tone="bad">Offline</Badge>;
  return isr.length < replicas.length ? (
    <Badge tone="warn">Under-replicated</Badge>
  ) : (
    <Badge tone="good">In sync</Badge>
  );
}

function Partitions({ topic }: { topic: Topic }) {
  const isTiered = topic.partitions.some((partition) => partition.remote_bytes !== null);
  return (
    <Card>
      <Table<Partition>
        rows={topic.partitions}
        id={(row) => row.partition}
        columns={[
          text("Partition", (row) => row.partition),
          text(
            "State",
            (row) => (row.leader === null ? 0 : row.isr.length / row.replicas.length),
            (row) => <State {...row} />,
          ),
          text("Leader", (row) => row.leader),
          text("Replicas", (row) => ids(row.replicas)),
          text("ISR", (row) => ids(row.isr)),
          number("Start offset", (row) => row.start_offset),
          number("End offset", (row) => row.end_offset),
          number("Size", (row) => row.bytes, bytes),
          ...(isTiered ? [number<Partition>("Remote size", (row) => row.remote_bytes, bytes)] : []),
          actions((row) => <Reassign topic={topic.name} partition={row} />),
        ]}
      />
    </Card>
  );
}

function summary({ partitions }: Topic) {
  const size = sum(partitions.map((partition) => partition.bytes));
  const remote = sum(partitions.map((partition) => partition.remote_bytes));
  const factors = [...new Set(partitions.map(({ replicas }) => replicas.length))].sort((a, b) => a - b);
  return [
    plural(partitions.length, "partition"),
    `replication factor ${factors[0]}${factors.length > 1 ? ` to ${factors.at(-1)}` : ""}`,
    size !== null && bytes(size),
    remote !== null && `${bytes(remote)} remote`,
  ]
    .filter(Boolean)
    .join(" · ");
}

export function TopicPage({
  name,
  tab = "messages",
  query: address,
}: {
  name: string;
  tab?: string;
  query: URLSearchParams;
}) {
  const query = useQuery<Topic>(url("topic", { name }));
  return (
    <Shown kind="topic" of={query.data}>
      <Page
        title={name}
        parent="Topics"
        note={query.data && summary(query.data)}
        actions={query.data && !query.data.internal && <TopicActions topic={query.data} />}
      >
        <Loaded query={query}>
          {(topic) => (
            <>
              <MirrorNotes of="topic" name={name} />
              {topic.min_isr_note && <p class="muted">{topic.min_isr_note}</p>}
              <nav class="tabs" aria-label="Topic">
                {Object.entries(TABS).map(([key, label]) => (
                  <a
                    key={key}
                    href={url("#/topic", { name, tab: key })}
                    aria-current={key === tab ? "page" : undefined}
                  >
                    {label}
                  </a>
                ))}
              </nav>
              {tab === "messages" && (
                <Fragment key={topic.id}>
                  <Messages key={address} address={address} topic={name} partitions={topic.partitions.length} />
                </Fragment>
              )}
              {tab === "partitions" && <Partitions topic={topic} />}
              {tab === "groups" && <GroupTable topic={name} />}
              {tab === "configs" && <Configs kind="topic" name={name} />}
            </>
          )}
        </Loaded>
      </Page>
    </Shown>
  );
}
