import { useContext, useState } from "preact/hooks";
import { useQuery } from "../api";
import { Action, Allowed, Field, type Fields, optionalNumber, pairs, PlannedForm, Toggle } from "../components/forms";
import { Badge, Card, Empty, IsCurrent, Loaded, Page } from "../components/layout";
import { TopicLink } from "../components/links";
import { number, Table, text } from "../components/table";
import { bytes, count } from "../format";
import { right } from "../rights";
import type { TopicSummary } from "../types";
import { DeletedTopics } from "./deleted";

function CreateTopic() {
  const request = (field: Fields) => {
    const name = field("name").trim();
    const body = {
      name,
      partitions: optionalNumber(field("partitions")),
      replication_factor: optionalNumber(field("replicas")),
      configs: Object.fromEntries(pairs(field("configs"))),
    };
    return { method: "POST", path: "topics", body, done: `Created topic ${name}.` };
  };
  return (
    <Action label="Create topic" kind="primary" needs={[right("create", "topic")]}>
      <PlannedForm button="Create" request={request}>
        <Field label="Name">
          <input name="name" required autocomplete="off" />
        </Field>
        <div class="columns">
          <Field label="Partitions">
            <input name="partitions" type="number" min={1} placeholder="Cluster default" />
          </Field>
          <Field label="Replication factor">
            <input name="replicas" type="number" min={1} placeholder="Cluster default" />
          </Field>
        </div>
        <Field label="Configs, one per line">
          <textarea name="configs" rows={3} placeholder="cleanup.policy=compact" />
        </Field>
      </PlannedForm>
    </Action>
  );
}

function Health({ offline, under_replicated }: TopicSummary) {
  if (!useContext(IsCurrent)) return <Badge>Unknown</Badge>;
  if (offline) return <Badge tone="bad">{count(offline)} offline</Badge>;
  if (under_replicated) return <Badge tone="warn">{count(under_replicated)} under-replicated</Badge>;
  return <Badge tone="good">In sync</Badge>;
}

export function Topics() {
  const query = useQuery<TopicSummary[]>("topics");
  // The counts need every leader, so the list does not wait for them.
  const counts = new Map(Object.entries(useQuery<Record<string, number | null>>("record-counts").data ?? {}));
  const [showsInternal, setShowsInternal] = useState(false);
  return (
    <Page
      title="Topics"
      note="Records are counted by their offsets, so compacted and transactional topics have fewer than shown."
      actions={<CreateTopic />}
    >
      <Card>
        <Loaded query={query}>
          {(topics) => (
            <Table<TopicSummary>
              rows={topics.filter((topic) => showsInternal || !topic.internal)}
              id={(topic) => topic.name}
              search="Search topics"
              tools={<Toggle label="Show internal topics" checked={showsInternal} set={setShowsInternal} />}
              empty={
                <Empty title="No topics">
                  <Allowed needs={[right("create", "topic")]}>Create one to get started. </Allowed>The list shows only
                  topics that you may describe.
                </Empty>
              }
              columns={[
                text(
                  "Name",
                  (topic) => topic.name,
                  (topic) => <TopicLink name={topic.name} />,
                ),
                text(
                  "Health",
                  (topic) => (topic.offline ? "offline" : topic.under_replicated ? "under-replicated" : ""),
                  (topic) => <Health {...topic} />,
                ),
                number("Partitions", (topic) => topic.partitions),
                number("Replication factor", (topic) => topic.replication_factor),
                number("Records", (topic) => counts.get(topic.name) ?? null),
                number("Size", (topic) => topic.bytes, bytes),
              ]}
            />
          )}
        </Loaded>
      </Card>
      <DeletedTopics />
    </Page>
  );
}
