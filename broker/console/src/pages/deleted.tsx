// The recoverable topics, below the list of topics.
import { change, url, useQuery } from "../api";
import { Action, Field, type Fields, Form, PlannedForm } from "../components/forms";
import { Alert, Badge, Card } from "../components/layout";
import { actions, number, Table, text } from "../components/table";
import { bytes, count, dateTime } from "../format";
import { right } from "../rights";
import type { DeletedTopic } from "../types";

function problem({ incomplete_partitions: incomplete, offline_partitions: offline }: DeletedTopic) {
  if (incomplete.length) return `${count(incomplete.length)} incomplete`;
  return offline.length ? `${count(offline.length)} offline` : "";
}

const time = (ms: number) => dateTime(ms).replace(/\.\d+$/, "");

/** A user who may read the topic can also undelete it under another name. */
const undeleteNeeds = (name: string) => [
  right("delete", "topic", name),
  ...(["create", "write"] as const).flatMap((operation) => [
    right(operation, "topic"),
    [right(operation, "topic", name), right("read", "topic", name)],
  ]),
];

function Actions({ topic }: { topic: DeletedTopic }) {
  const { id } = topic;
  const path = url("deleted-topic/undelete", { id });
  const undelete = (field: Fields) => {
    const name = field("name").trim();
    return { method: "POST", path, body: { name, force: field("force") === "on" }, done: `Undeleted topic ${name}.` };
  };
  const purge = async () => {
    await change("DELETE", url("deleted-topic", { id }));
    return `Purged topic ${topic.name}.`;
  };
  return (
    <>
      <Action label="Undelete" title={`Undelete ${topic.name}`} needs={undeleteNeeds(topic.name)}>
        <PlannedForm button="Undelete" known={{ method: "POST", path, body: { name: topic.name } }} request={undelete}>
          <p>The topic returns with its records, configs and group offsets. If its name is taken, choose another.</p>
          <Field label="Name">
            <input name="name" defaultValue={topic.name} required autocomplete="off" />
          </Field>
          {problem(topic) && (
            <label class="row">
              <input type="checkbox" name="force" required />
              Undelete although records may be missing
            </label>
          )}
        </PlannedForm>
      </Action>
      <Action label="Purge" title={`Purge ${topic.name}`} kind="danger" needs={[right("delete", "topic", topic.name)]}>
        <Form button="Purge" destructive submit={purge}>
          <p>
            This removes all records of the deleted topic <strong>{topic.name}</strong>, with the id {id}.{" "}
            {topic.bytes === null
              ? "Their size is unknown"
              : `One copy of them has ${bytes(topic.bytes)} on the brokers`}
            . It also removes any tiered records, and cannot be undone.
          </p>
        </Form>
      </Action>
    </>
  );
}

export function DeletedTopics() {
  const { data, error } = useQuery<DeletedTopic[]>("deleted-topics");
  if (!data?.length) return null;
  return (
    <Card title="Deleted topics" aside="Recoverable until they expire or a disk needs the space">
      <Alert error={error} />
      <Table<DeletedTopic>
        rows={data}
        id={(topic) => topic.id}
        columns={[
          text("Name", (topic) => topic.name),
          text("State", problem, (topic) => (
            <Badge tone={problem(topic) ? "bad" : "good"}>{problem(topic) || "Complete"}</Badge>
          )),
          number("Partitions", (topic) => topic.partitions),
          number("Size", (topic) => topic.bytes, bytes),
          text("Deleted", (topic) => time(topic.deleted_ms)),
          text("Expires", (topic) => time(topic.expires_ms)),
          actions((topic) => <Actions topic={topic} />),
        ]}
      />
    </Card>
  );
}
