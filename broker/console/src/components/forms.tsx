// Forms and dialogs. The browser's <dialog> traps the focus, closes on Escape and returns the focus afterwards.
import { type ComponentChildren as Children, createContext } from "preact";
import { useContext, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { call, change, refresh, toFailure, url } from "../api";
import { words } from "../format";
import { type Need, useAllowed } from "../rights";
import type { Failure, Plan } from "../types";
import { Alert, Warning } from "./layout";
import { announce, announceFailure } from "./toast";

/** Returns the text of a form field. */
export type Fields = (name: string) => string;

export function fieldsOf(form: HTMLFormElement): Fields {
  const data = new FormData(form);
  return (name) => String(data.get(name) ?? "");
}

export const optionalNumber = (text: string) => (text === "" ? null : Number(text));

/** Returns the lines that have text, without the spaces around it. */
export const lines = (text: string) => text.split("\n").flatMap((line) => line.trim() || []);

/** Parses lines of name=value. The spaces around a value are part of it, as in `topic produce -H`. */
export function headerPairs(text: string): [string, string][] {
  return text
    .split("\n")
    .filter((line) => line.trim())
    .map((line) => {
      const at = line.indexOf("=");
      if (at < 0 || !line.slice(0, at).trim()) throw new Error(`“${line}” is not of the form name=value.`);
      return [line.slice(0, at).trim(), line.slice(at + 1)];
    });
}

/** Like `headerPairs`, for settings. It drops those spaces, and refuses a name that comes twice or is `taken`. */
export function pairs(text: string, taken: string[] = []): [string, string][] {
  const names = new Set(taken);
  return headerPairs(text).map(([name, value]) => {
    if (names.has(name)) throw new Error(`${name} is set twice. Keep one of its values.`);
    names.add(name);
    return [name, value.trim()];
  });
}

export function Field({ label, children }: { label: string; children: Children }) {
  return (
    <label class="field">
      <span>{label}</span>
      {children}
    </label>
  );
}

export function Choice({
  label,
  name,
  options,
  initial,
}: {
  label: string;
  name: string;
  options: string[];
  initial?: string;
}) {
  const select = useRef<HTMLSelectElement>(null);
  useLayoutEffect(() => {
    if (select.current && initial && options.includes(initial)) select.current.value = initial;
  }, []);
  return (
    <Field label={label}>
      <select ref={select} name={name}>
        {options.map((option) => (
          <option key={option} value={option}>
            {words(option)}
          </option>
        ))}
      </select>
    </Field>
  );
}

export function Toggle({ label, checked, set }: { label: string; checked: boolean; set: (checked: boolean) => void }) {
  return (
    <label class="row">
      <input type="checkbox" checked={checked} onChange={(event) => set(event.currentTarget.checked)} />
      {label}
    </label>
  );
}

const closeDialog = (inside: Element) => inside.closest("dialog")?.close();

export function Dialog({
  title,
  wide,
  onClose,
  children,
}: {
  title: string;
  wide?: boolean;
  onClose: () => void;
  children: Children;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} class={wide ? "wide" : ""} aria-labelledby={id} onClose={onClose}>
      <h2 id={id}>{title}</h2>
      {children}
      <button class="close" aria-label="Close" onClick={(event) => closeDialog(event.currentTarget)}>
        ×
      </button>
    </dialog>
  );
}

/** Shows its children only to a user who meets all needs. */
export function Allowed({ needs, children }: { needs: Need[]; children: Children }) {
  const isAllowed = useAllowed(needs);
  return isAllowed === undefined ? <span hidden aria-busy="true" /> : <>{isAllowed && children}</>;
}

/**
 * A button that opens a dialog, for the users who have the rights. The page keeps refreshing, but the dialog keeps the
 * data with which it opened, so that its meaning cannot change under the user's hands.
 */
export function Action({
  label,
  title = label,
  kind,
  needs,
  isLive,
  children,
}: {
  label: string;
  title?: string;
  kind?: "primary" | "danger";
  needs: Need[];
  /** Lets the dialog follow the page. It must then say what has changed, or apply only its own preview. */
  isLive?: boolean;
  children: Children;
}) {
  const [opened, setOpened] = useState<{ children: Children }>();
  return (
    <>
      <Allowed needs={needs}>
        <button class={kind} onClick={() => setOpened({ children })}>
          {label}
        </button>
      </Allowed>
      {opened && (
        <Dialog title={title} onClose={() => setOpened(undefined)}>
          {isLive ? children : opened.children}
        </Dialog>
      )}
    </>
  );
}

const Identity = createContext("");

/** Binds the forms inside to a resource. One that is open cannot change a later resource of the same name. */
export function Shown(props: {
  kind: "topic" | "queue" | "user" | "group";
  of?: { id: string; name: string };
  children: Children;
}) {
  const { kind, of, children } = props;
  return <Identity.Provider value={of ? `${kind}/${of.id}/${of.name}` : ""}>{children}</Identity.Provider>;
}

/** Returns a function that adds to a path what the page has shown when the form opened. */
function useBinding() {
  const [shown] = useState(useContext(Identity));
  return (path: string) => (shown ? url(path, { shown }) : path);
}

/** Makes a form's change. */
export type Send = typeof change;

interface FormProps {
  button: string;
  destructive?: boolean;
  /** Outside a dialog there is nothing to cancel. */
  standalone?: boolean;
  /** Returns the confirmation to show, or null if the form has a further step. */
  submit: (field: Fields, send: Send) => Promise<string | null>;
  /** Why the node would refuse the form as it is. */
  refusal?: Failure;
  /** Whether what the user must see first is still on its way. */
  isLoading?: boolean;
  children: Children;
}

export function Form({ button, destructive, standalone, submit, refusal, isLoading, children }: FormProps) {
  const bind = useBinding();
  const send: Send = (method, path, body) => change(method, bind(path), body);
  const [state, setState] = useState<{ busy?: boolean; error?: Failure }>({});
  const run = async (form: HTMLFormElement) => {
    const title = form.closest("dialog")?.querySelector("h2")?.textContent ?? button;
    setState({ busy: true });
    try {
      const confirmation = await submit(fieldsOf(form), send);
      setState({});
      if (confirmation === null) return;
      closeDialog(form);
      announce(confirmation);
      refresh();
    } catch (error) {
      const failure = toFailure(error);
      setState({ error: failure });
      // The user has closed the dialog meanwhile.
      if (!form.isConnected) announceFailure(`${title} failed. ${failure.message}`);
    }
  };
  return (
    <form
      class="stack"
      onKeyDown={(event) => {
        // A key that is held down would confirm a preview before anyone could read it.
        if (event.key === "Enter" && event.repeat && !(event.target instanceof HTMLTextAreaElement))
          event.preventDefault();
      }}
      onSubmit={(event) => {
        event.preventDefault();
        if (!state.busy) void run(event.currentTarget);
      }}
    >
      {children}
      <Alert error={refusal ?? state.error} />
      <div class="row end">
        {!standalone && (
          <button type="button" onClick={(event) => closeDialog(event.currentTarget)}>
            {state.busy ? "Close" : "Cancel"}
          </button>
        )}
        <button
          class={destructive ? "primary danger" : "primary"}
          aria-disabled={state.busy}
          disabled={isLoading || !!refusal}
        >
          {button}
        </button>
      </div>
    </form>
  );
}

/** A call whose route has a plan, and the confirmation to show after it. */
export interface Planned {
  method: string;
  path: string;
  body?: unknown;
  done: string | ((result: never) => string);
  after?: () => void;
}

const planOf = ({ method, path, body }: Omit<Planned, "done">) =>
  call<Plan>(method, url(path, { dry_run: "true" }), body);

/** The figures in a warning that change while records arrive. */
const GROWING = /(\d+ and )?(\d+ of the )?\d+ (record|(unfinished |waiting )?job)s?|[\d.]+ \w*B goes now/g;

/** Returns what a user must see again if it differs. */
export const gist = (texts: string[]) => JSON.stringify(texts.map((text) => text.replace(GROWING, "")));

const gistOf = ({ changes, warnings }: Plan) => gist([...changes, ...warnings]);

export const GrowingCounts = () => <p class="muted">The change also affects what arrives until you confirm.</p>;

function PlanView({ plan: { changes, warnings } }: { plan: Plan }) {
  return (
    <div class="stack" role="alert">
      {changes.map((text) => (
        <p>{text}</p>
      ))}
      {warnings.map((text) => (
        <Warning text={text} />
      ))}
      {warnings.some((text) => text.search(GROWING) >= 0) && <GrowingCounts />}
    </div>
  );
}

interface PlannedProps extends Omit<FormProps, "submit" | "refusal" | "isLoading" | "children"> {
  request: (field: Fields) => Planned;
  /** A call that the fields do not change. Its plan is shown from the start. */
  known?: Omit<Planned, "done">;
  /** Whether to show a plan that has no warnings, too. */
  alwaysAsks?: boolean;
  children?: Children;
}

/** Asks the node for its plan first. A plan with warnings is applied only once the user has seen it. */
export function PlannedForm({ button, destructive, request, known, alwaysAsks, children }: PlannedProps) {
  const [shown, setShown] = useState<Plan>();
  const [refusal, setRefusal] = useState<Failure>();
  const [isLoading, setLoading] = useState(!!known);
  const box = useRef<HTMLDivElement>(null);
  const isEdited = useRef(false);
  const bind = useBinding();
  useLayoutEffect(() => {
    // After a failure that may pass, the submission tries again.
    const refuse = (failure: Failure) =>
      isEdited.current || ["unreachable", "failed", "throttled"].includes(failure.kind) || setRefusal(failure);
    if (known)
      void planOf(known)
        .then(setShown, (error) => refuse(toFailure(error)))
        .finally(() => setLoading(false));
  }, []);
  const edit = () => {
    isEdited.current = true;
    setRefusal(undefined);
    if (!known) setShown(undefined);
  };
  const submit = async (field: Fields, send: Send) => {
    const planned = request(field);
    const plan = await planOf({ ...planned, path: bind(planned.path) });
    if (!box.current?.closest("dialog")?.open) {
      announce("Nothing was changed, because you closed the dialog.");
      return null;
    }
    if (plan.changes.length === 0) return "Nothing has changed, because it is so already.";
    const needsLook = alwaysAsks || known || plan.warnings.length > 0 || shown !== undefined;
    if (needsLook && (!shown || gistOf(plan) !== gistOf(shown))) {
      setShown(plan);
      return null;
    }
    const result = await send<never>(planned.method, planned.path, planned.body).catch(async (error: unknown) => {
      // A part may have been applied.
      if (known) setShown(await planOf({ ...known, path: bind(known.path) }).catch(() => undefined));
      throw error;
    });
    planned.after?.();
    return typeof planned.done === "string" ? planned.done : planned.done(result);
  };
  const isAsking = !known && shown !== undefined;
  const isRisky = destructive || (isAsking && shown.warnings.length > 0);
  return (
    <div ref={box} onInput={edit}>
      <Form button={isAsking ? "Confirm" : button} destructive={isRisky} {...{ refusal, isLoading }} submit={submit}>
        {known && shown && <PlanView plan={shown} />}
        {children}
        {isAsking && <PlanView plan={shown} />}
      </Form>
    </div>
  );
}
