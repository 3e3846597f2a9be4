// The dialog that resets a group's offsets: a preview, the reset, and the members that have rejoined.
import { useRef, useState } from "preact/hooks";
import { call, url } from "../api";
import { Field, type Fields, Form, type Send, Toggle } from "../components/forms";
import { Card, Empty, Warning } from "../components/layout";
import { partitionId } from "../components/partitions";
import { PositionFields, positionOf } from "../components/position";
import { number, Table, text } from "../components/table";
import { count, plural } from "../format";
import type { Group, OffsetChange, Rejoin, RejoinedMember, ResetPlan } from "../types";

/** Returns one side of the changes, by topic and partition. */
const offsetsOf = ({ changes }: ResetPlan, side: "from" | "to") =>
  Object.fromEntries(
    [...Map.groupBy(changes, (it) => it.topic)].map(([topic, rows]) => [
      topic,
      Object.fromEntries(rows.map((row) => [row.partition, row[side]])),
    ]),
  );

const positions = ({ assignment, offsets }: RejoinedMember) =>
  Object.entries(assignment)
    .flatMap(([topic, partitions]) =>
      partitions.map((it) => `${topic}-${it} at ${count(offsets[topic]?.[it] ?? null)}`),
    )
    .join("; ");

const rejoined = ({ removed, members, missing }: Rejoin) =>
  members
    ? `${removed - missing.length} of ${plural(removed, "member")} rejoined.`
    : `Removed ${plural(removed, "member")}.`;

function Rejoined({ summary, rejoin }: { summary: string; rejoin: Rejoin }) {
  return (
    <div class="stack" role="status">
      <p>{summary}</p>
      {rejoin.warning && <Warning text={rejoin.warning} />}
      {rejoin.members && (
        <Card>
          <Table<RejoinedMember>
            rows={rejoin.members}
            id={(member) => member.id}
            empty={<Empty title="No members" />}
            columns={[
              text("Client id", (member) => member.client_id),
              text("Host", (member) => member.host),
              { title: "Offsets", class: "wrap", value: positions },
            ]}
          />
        </Card>
      )}
    </div>
  );
}

export function ResetForm({ group: { name, type, offsets, members } }: { group: Group }) {
  const [plan, setPlan] = useState<ResetPlan>();
  const [removes, setRemoves] = useState(false);
  const [result, setResult] = useState<{ summary: string; rejoin: Rejoin }>();
  const fields = useRef<HTMLDivElement>(null);
  if (result) return <Rejoined {...result} />;
  const submit = async (field: Fields, send: Send) => {
    const [topic, partition] = [field("topic"), field("partition")];
    if (partition && !topic) throw new Error("Choose the topic that the partition belongs to.");
    const topics = topic ? [{ topic, partitions: partition ? [Number(partition)] : [] }] : [];
    const path = url("group/reset", { name });
    if (!plan) {
      const preview = { topics, position: positionOf(field), remove_members: removes, dry_run: true };
      setPlan(await call<ResetPlan>("POST", path, preview));
      return null;
    }
    // The same position could lead to other offsets by now.
    const { changes, rejoin } = await send<ResetPlan>("POST", path, {
      offsets: offsetsOf(plan, "to"),
      topic_ids: plan.topic_ids,
      shifted_from: field("position") === "shift" ? offsetsOf(plan, "from") : {},
      remove_members: removes,
    });
    const moved = changes.filter(({ to }, index) => to !== plan.changes[index]?.to).length;
    const remark = moved > 0 ? ` ${count(moved)} had left the log, and went to its nearest offset.` : "";
    const done = `Reset ${plural(changes.length, "offset")}.${remark}`;
    if (!rejoin) return done;
    const summary = `${done} ${rejoined(rejoin)}`;
    // The user has closed the dialog meanwhile.
    if (!fields.current?.isConnected) return `${summary} ${rejoin.warning ?? ""}`;
    setResult({ summary, rejoin });
    return null;
  };
  const canRemove = type === "classic" || type === "consumer";
  return (
    <Form button={plan ? "Reset" : "Preview"} destructive={!!plan} submit={submit}>
      {members.length > 0 && !removes && (
        <p class="notice warn">
          Stop the group's {plural(members.length, "member")} before you reset its offsets
          {canRemove && ", or let the reset remove them"}.
        </p>
      )}
      <div class="columns" ref={fields} onInput={() => setPlan(undefined)}>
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
      {canRemove && (members.length > 0 || removes) && (
        <Toggle
          label="Remove the members, and wait up to 20 seconds for them to rejoin"
          checked={removes}
          set={(checked) => {
            setRemoves(checked);
            setPlan(undefined);
          }}
        />
      )}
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
