// Forms and dialogs. The browser's <dialog> traps the focus, closes on Escape and returns the focus afterwards.
import type { ComponentChildren as Children } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { refresh, toFailure } from "../api";
import { words } from "../format";
import { type Need, useAllowed } from "../rights";
import type { Failure } from "../types";
import { Alert } from "./layout";
import { announce } from "./toast";

/** Returns the text of a form field. */
export type Fields = (name: string) => string;

export function fieldsOf(form: HTMLFormElement): Fields {
  const data = new FormData(form);
  return (name) => String(data.get(name) ?? "");
}

export const optionalNumber = (text: string) => (text === "" ? null : Number(text));

/** Parses lines of name=value. */
export function pairs(text: string): [string, string][] {
  return text
    .split("\n")
    .filter((line) => line.trim())
    .map((line) => {
      const at = line.indexOf("=");
      if (at < 1) throw new Error(`“${line}” is not of the form name=value.`);
      return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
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

export function Choice({ label, name, options }: { label: string; name: string; options: string[] }) {
  return (
    <Field label={label}>
      <select name={name}>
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

/** A button that opens a dialog, for the users who have the rights. */
export function Action({
  label,
  title = label,
  kind,
  needs,
  children,
}: {
  label: string;
  title?: string;
  kind?: "primary" | "danger";
  needs: Need[];
  children: Children;
}) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Allowed needs={needs}>
        <button class={kind} onClick={() => setOpen(true)}>
          {label}
        </button>
      </Allowed>
      {isOpen && (
        <Dialog title={title} onClose={() => setOpen(false)}>
          {children}
        </Dialog>
      )}
    </>
  );
}

interface FormProps {
  button: string;
  destructive?: boolean;
  /** Outside a dialog there is nothing to cancel. */
  standalone?: boolean;
  /** Returns the confirmation to show, or null if the form has a further step. */
  submit: (field: Fields) => Promise<string | null>;
  children: Children;
}

export function Form({ button, destructive, standalone, submit, children }: FormProps) {
  const [state, setState] = useState<{ busy?: boolean; error?: Failure }>({});
  const run = async (form: HTMLFormElement) => {
    setState({ busy: true });
    try {
      const confirmation = await submit(fieldsOf(form));
      setState({});
      if (confirmation === null) return;
      closeDialog(form);
      announce(confirmation);
      refresh();
    } catch (error) {
      setState({ error: toFailure(error) });
    }
  };
  return (
    <form
      class="stack"
      onSubmit={(event) => {
        event.preventDefault();
        if (!state.busy) void run(event.currentTarget);
      }}
    >
      {children}
      <Alert error={state.error} />
      <div class="row end">
        {!standalone && (
          <button type="button" onClick={(event) => closeDialog(event.currentTarget)}>
            Cancel
          </button>
        )}
        <button class={destructive ? "primary danger" : "primary"} aria-disabled={state.busy}>
          {button}
        </button>
      </div>
    </form>
  );
}
