// A queue's dead letters with their causes, and the redrive of chosen ones.
import { useEffect, useState } from "preact/hooks";
import { call, toFailure, url, useQuery } from "../api";
import { Action, type Fields, Form, fieldsOf, type Send } from "../components/forms";
import { Badge, Card, Empty, Loaded, Loading } from "../components/layout";
import { number, Table, text } from "../components/table";
import { announceFailure } from "../components/toast";
import { COPY_CAUTION, UncommittedBadge } from "../components/uncommitted";
import { dateTime, plural } from "../format";
import { preview, readable } from "../payload";
import { right, useAllowed } from "../rights";
import type { DeadLetter, DeadLetterPage, KafkaRecord, Payload, Queue, RecordPage, RedriveTotals } from "../types";
import { RecordDialog } from "./record";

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

/** A page has only the start of each letter. */
async function readWhole(topic: string, { partition, offset }: DeadLetter) {
  const body = { partitions: [partition], position: { offset }, limit: 1, decode: true, guess_types: true };
  const [record] = (await call<RecordPage>("POST", url("records/read", { topic }), body)).records;
  if (record?.offset !== offset) throw new Error("The topic no longer has this dead letter.");
  return record;
}

function Letters({
  queue,
  page,
  isSearch,
  isWhole,
}: {
  queue: Queue;
  page: DeadLetterPage;
  isSearch: boolean;
  isWhole: boolean;
}) {
  const topic = queue.dead_letter_topic ?? "";
  const [opened, setOpened] = useState<KafkaRecord>();
  const open = (letter: DeadLetter) =>
    readWhole(topic, letter).then(setOpened, (error) => announceFailure(toFailure(error).message));
  const needs = redriveNeeds(queue);
  const mayRedrive = useAllowed(needs);
  const [chosenIds, setChosenIds] = useState<string[]>([]);
  const pending = page.letters.filter((letter) => !letter.redriven);
  const chosen = pending.filter((letter) => chosenIds.includes(id(letter)));
  const unlisted = chosenIds.filter((it) => !page.letters.some((letter) => id(letter) === it)).length;
  const uncommitted = chosen.filter((letter) => letter.transaction).length;
  const redrive = async (_: Fields, send: Send) => {
    // The oldest goes first, which keeps the order of a key.
    const places = chosen.map(({ partition, offset }) => ({ partition, offset })).reverse();
    let [sent, unavailable] = [0, 0];
    for (let at = 0; at < places.length; at += MAX_PER_CALL) {
      const path = url("queue/redrive", { name: queue.name });
      const totals = await send<RedriveTotals>("POST", path, places.slice(at, at + MAX_PER_CALL)).catch((error) => {
        throw sent > 0 ? new Error(`Sent ${plural(sent, "job")} back. Then: ${toFailure(error).message}`) : error;
      });
      sent += totals.sent;
      unavailable += totals.unavailable;
    }
    setChosenIds([]);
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
      {pending.length > 0 && <button onClick={() => setChosenIds(pending.map(id))}>Choose all {pending.length}</button>}
      <Action label="Redrive" needs={needs} isLive>
        <Form
          button="Redrive"
          submit={chosen.length > 0 ? redrive : () => Promise.reject(new Error("Choose some first."))}
        >
          <p>
            This sends {plural(chosen.length, "dead letter")} back to the queue as new jobs. Other consumers of its
            topic get them too.
          </p>
          {unlisted > 0 && (
            <p class="notice warn">It leaves out {plural(unlisted, "chosen letter")} that the list no longer shows.</p>
          )}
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
    <>
      {page.letters.length > 0 && mayRedrive && <div class="toolbar">{tools}</div>}
      {opened && (
        <RecordDialog topic={topic} record={opened} initialFormat="Auto" onClose={() => setOpened(undefined)} />
      )}
      <Table<DeadLetter>
        rows={page.letters}
        id={id}
        empty={<Empty title={`No ${isSearch ? "matches" : "dead letters"}${isWhole ? "" : " on this page"}`} />}
        columns={[
          { title: mayRedrive ? "Choose" : "State", cell: choice },
          text(
            "Failed at",
            (letter) => letter.timestamp,
            (letter) => (
              <button class="link" title="Open the dead letter" onClick={() => open(letter)}>
                {dateTime(letter.timestamp)}
              </button>
            ),
          ),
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
    </>
  );
}

/** The letters that contain `filter`, below the offset `before`. */
interface Place {
  filter: string;
  before?: number;
  /** Whether the user has left newer letters behind. A search skips its empty pages by itself. */
  hasNewer?: boolean;
}

function LetterPage({ queue, place, go }: { queue: Queue; place: Place; go: (place: Place) => void }) {
  const { filter, before, hasNewer } = place;
  const parameters = {
    name: queue.name,
    ...(filter && { filter }),
    ...(before !== undefined && { before: String(before) }),
  };
  const query = useQuery<DeadLetterPage>(url("queue/dead-letters", parameters), 10_000);
  const older = query.data?.older ?? undefined;
  const goesOn = filter !== "" && older !== undefined && query.data?.letters.length === 0;
  useEffect(() => {
    if (goesOn) go({ ...place, before: older });
  }, [goesOn]);
  if (goesOn) return <Loading />;
  return (
    <>
      <Loaded query={query}>
        {(page) => (
          <Letters queue={queue} page={page} isSearch={filter !== ""} isWhole={!hasNewer && older === undefined} />
        )}
      </Loaded>
      {(hasNewer || older !== undefined) && (
        <footer>
          {filter && older !== undefined && <span class="muted">Older dead letters may match too.</span>}
          {hasNewer && <button onClick={() => go({ filter })}>Newest</button>}
          {older !== undefined && <button onClick={() => go({ filter, before: older, hasNewer: true })}>Older</button>}
        </footer>
      )}
    </>
  );
}

export function DeadLetters({ queue }: { queue: Queue }) {
  const [place, setPlace] = useState<Place>({ filter: "" });
  return (
    <Card title="Dead letters">
      <form
        class="toolbar"
        onSubmit={(event) => {
          event.preventDefault();
          setPlace({ filter: fieldsOf(event.currentTarget)("filter").trim() });
        }}
      >
        <input
          name="filter"
          type="search"
          aria-label="Search dead letters"
          placeholder="Text in the key, value or reason"
          onInput={({ currentTarget }) => currentTarget.value || setPlace({ filter: "" })}
        />
        <button>Search</button>
      </form>
      <LetterPage key={JSON.stringify(place)} queue={queue} place={place} go={setPlace} />
    </Card>
  );
}
