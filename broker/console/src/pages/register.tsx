// Registers a schema version. The form first shows whether the registry would accept it.
import { useState } from "preact/hooks";
import { call, change, url } from "../api";
import { Action, Field, type Fields, Form, pairs } from "../components/forms";
import { TYPE_NAMES } from "../components/schema";
import { words } from "../format";
import { right } from "../rights";
import type { Schema, SchemaCheck, SchemaReference } from "../types";

function references(text: string): SchemaReference[] {
  return pairs(text).map(([name, target]) => {
    const [, subject, version] = /^(.+):(\d+)$/.exec(target) ?? [];
    if (!subject) throw new Error(`“${name}=${target}” is not of the form name=subject:version.`);
    return { name, subject, version: Number(version) };
  });
}

function Verdict({
  check: { is_compatible, is_invalid, reasons, compatibility, latest_version, deleted_version },
}: {
  check: SchemaCheck;
}) {
  const level = compatibility ? ` at the level ${words(compatibility)}` : "";
  if (deleted_version !== null && is_compatible)
    return <p class="notice">The subject is deleted. This schema brings it back, after version {deleted_version}.</p>;
  if (latest_version === null && is_compatible)
    return <p class="notice">This is the first version of a new subject.</p>;
  if (is_compatible)
    return (
      <p class="notice">
        The schema is compatible{level}. The latest version is {latest_version}.
      </p>
    );
  return (
    <div class="notice bad">
      The schema is {is_invalid ? "invalid" : `not compatible${level}`}:
      <ul>
        {reasons.map((reason) => (
          <li>{reason}</li>
        ))}
      </ul>
    </div>
  );
}

function RegisterForm(props: { subject?: string; from?: Schema }) {
  const [{ subject, from }] = useState(props);
  const [check, setCheck] = useState<SchemaCheck & { input: string }>();
  const submit = async (field: Fields) => {
    const name = subject ?? field("subject").trim();
    const body = { schema_type: field("type"), schema: field("schema"), references: references(field("references")) };
    const input = JSON.stringify([name, body]);
    // The subject may have got a version, or have been deleted, since the verdict that the form shows.
    const latest = { ...(await call<SchemaCheck>("POST", url("subject/check", { name }), body)), input };
    if (!latest.is_compatible || JSON.stringify(latest) !== JSON.stringify(check)) {
      setCheck(latest);
      return null;
    }
    const { summary } = await change<{ summary: string }>("POST", url("subject", { name }), body);
    location.hash = url("#/schema", { name });
    return summary;
  };
  return (
    <div onInput={() => setCheck(undefined)}>
      <Form button={check?.is_compatible ? "Register" : "Check compatibility"} submit={submit}>
        {subject === undefined && (
          <Field label="Subject">
            <input name="subject" required autocomplete="off" placeholder="orders-value" />
          </Field>
        )}
        <Field label="Type">
          <select name="type">
            {Object.entries(TYPE_NAMES).map(([type, title]) => (
              <option value={type} {...(type === from?.schema_type && { defaultSelected: true })}>
                {title}
              </option>
            ))}
          </select>
        </Field>
        <Field label="Schema">
          <textarea name="schema" required rows={14} spellcheck={false} defaultValue={from?.text} />
        </Field>
        <Field label="References, one per line">
          <textarea
            name="references"
            rows={2}
            placeholder="Money=money-value:1"
            defaultValue={from?.references.map((it) => `${it.name}=${it.subject}:${it.version}`).join("\n")}
          />
        </Field>
        <div role="status">{check && <Verdict check={check} />}</div>
      </Form>
    </div>
  );
}

/** `from` is the version that the new one starts as. */
export function Register({ subject, from }: { subject?: string; from?: Schema }) {
  return (
    <Action
      label={subject === undefined ? "Register schema" : "Register version"}
      kind="primary"
      needs={[right("write", "subject", subject)]}
    >
      <RegisterForm subject={subject} from={from} />
    </Action>
  );
}
