// A queue's dead letters with their causes, and the redrive of chosen ones.
import { useState } from "preact/hooks";
import { call, url, useQuery } from "../api";
import { Action, Form } from "../components/forms";
import { Badge, Card, Empty, Loaded } from "../components/layout";
import { number, Table, text } from "../components/table";
import { COPY_CAUTION, UncommittedBadge } from "../components/uncommitted";
import { dateTime, plural } from "../format";
import { preview, readable } from "../payload";
import { right, useAllowed } from "../rights";
import type { DeadLetter, DeadLetterPage, Payload, Queue, RedriveTotals } from "../types";

/** The most dead letters that the node takes in one call. */
const MAX_PER_CALL = 50;

const id = ({ partition, offset }: DeadLetter) => `${partition}/${offset}`;
const shown = (payload: Payload) => (payload === null ? null : preview(readable(payload, "Auto") ?? "", "Auto"));

/** A redrive reads and writes a topic of the queue, and the topic that holds its progress. */
const redriveNeeds = ({ topics, dead_letter_topic }: Queue) =>
  (["read", "write"] as const).flatMap((operation) => [
    topics.map((topic) => right(operation, "topic", topic)),
    right(operation, "topic", `${dead_letter_topic}.redrives`),
  ]);

function Letters({ queue, page }: { queue: Queue; page: DeadLetterPage }) {
  const needs = redriveNeeds(queue);
  const mayRedrive = useAllowed(needs);
  const [chosenIds, setChosenIds] = useState<string[]>([]);
  const pending = page.letters.filter((letter) => !letter.redriven);
  const chosen = pending.filter((letter) => chosenIds.includes(id(letter)));
  const uncommitted = chosen.filter((letter) => letter.transaction).length;
  const redrive = async () => {
    // The oldest goes first, which keeps the order of a key.
    const places = chosen.map(({ partition, offset }) => ({ partition, offset })).reverse();
    let [sent, unavailable] = [0, 0];
    for (let at = 0; at < places.length; at += MAX_PER_CALL) {
      const path = url("queue/redrive", { name: queue.name });
      const totals = await call<RedriveTotals>("POST", path, places.slice(at, at + MAX_PER_CALL));
      sent += totals.sent;
      unavailable += totals.unavailable;
    }
    const done = `Sent ${plural(sent, "job")} back to the queue.`;
    if (unavailable > 0) throw new Error(`${done} The topic no longer has the records of ${unavailable} more.`);
    return done;
  };
  const choice = (letter: DeadLetter) =>
    letter.redriven ? (
      <Badge>Redriven</Badge>
    ) : (
      mayRedrive && (
        <input
          type="checkbox"
          aria-label={`Choose ${id(letter)}`}
          checked={chosenIds.includes(id(letter))}
          onChange={({ currentTarget: { checked } }) =>
            setChosenIds((ids) => (checked ? [...ids, id(letter)] : ids.filter((other) => other !== id(letter))))
          }
        />
      )
    );
  const tools = (
    <div class="row">
      {pending.length > 0 && <button onClick={() => setChosenIds(pending.map(id))}>Choose all</button>}
      <Action label="Redrive" needs={needs}>
        <Form
          button="Redrive"
          submit={chosen.length > 0 ? redrive : () => Promise.reject(new Error("Choose some first."))}
        >
          <p>This sends {plural(chosen.length, "dead letter")} back to the queue as new jobs.</p>
          {uncommitted > 0 && (
            <p class="notice bad">
              Your choice has {plural(uncommitted, "job")} from an aborted or open transaction. {COPY_CAUTION}
            </p>
          )}
        </Form>
      </Action>
    </div>
  );
  return (
    <Table<DeadLetter>
      rows={page.letters}
      id={id}
      search="Search dead letters"
      tools={page.letters.length > 0 && mayRedrive && tools}
      empty={<Empty title={page.older === null ? "No dead letters" : "No dead letters on this page"} />}
      columns={[
        { title: mayRedrive ? "Choose" : "State", cell: choice },
        text("Failed at", (letter) => dateTime(letter.timestamp)),
        {
          title: "Reason",
          class: "wrap",
          value: (letter) => letter.reason,
          cell: (letter) => (
            <>
              {letter.reason ?? "–"}
              <UncommittedBadge transaction={letter.transaction} />
            </>
          ),
        },
        number("Deliveries", (letter) => letter.deliveries),
        text("Key", (letter) => shown(letter.key)),
        { title: "Value", class: "wrap", value: (letter) => shown(letter.value) },
      ]}
    />
  );
}

function LetterPage({ queue, before, go }: { queue: Queue; before?: number; go: (before?: number) => void }) {
  const query = useQuery<DeadLetterPage>(
    url(
      "queue/dead-letters",
      before === undefined ? { name: queue.name } : { name: queue.name, before: String(before) },
    ),
    10_000,
  );
  const older = query.data?.older ?? undefined;
  const paging = (
    <div class="row">
      {before !== undefined && <button onClick={() => go()}>Newest</button>}
      {older !== undefined && <button onClick={() => go(older)}>Older</button>}
    </div>
  );
  return (
    <Card title="Dead letters" aside={paging}>
      <Loaded query={query}>{(page) => <Letters queue={queue} page={page} />}</Loaded>
    </Card>
  );
}

export function DeadLetters({ queue }: { queue: Queue }) {
  const [before, setBefore] = useState<number>();
  return <LetterPage key={before} queue={queue} before={before} go={setBefore} />;
}
