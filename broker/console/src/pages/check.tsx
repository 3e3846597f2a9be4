import { useState } from "preact/hooks";
import { call } from "../api";
import { ACL_COLUMNS, aclId, ResourceFields, resourceOf } from "../components/acls";
import { Allowed, Field, type Fields, Form, lines } from "../components/forms";
import { Card, Page, withCode } from "../components/layout";
import { Table } from "../components/table";
import { right } from "../rights";
import type { AccessDecision, Acl } from "../types";

function Decision({ allowed, explanation, acl }: AccessDecision) {
  return (
    <>
      <p role="status" class={allowed ? "notice good" : "notice bad"}>
        <strong>{allowed ? "Allowed." : "Denied."}</strong> {withCode(explanation)}
      </p>
      {acl && (
        <Card title="The deciding ACL">
          <Table<Acl> rows={[acl]} id={aclId} columns={ACL_COLUMNS} />
        </Card>
      )}
    </>
  );
}

export function CheckAccess({ query }: { query: URLSearchParams }) {
  // An answer is shown only below its own question.
  const [edits, setEdits] = useState(0);
  const [answer, setAnswer] = useState<{ decision: AccessDecision; edits: number }>();
  const submit = async (field: Fields) => {
    setAnswer(undefined);
    const decision = await call<AccessDecision>("POST", "access/check", {
      principal: field("principal").trim() || null,
      groups: lines(field("groups")),
      host: field("host").trim() || null,
      operation: field("operation"),
      ...resourceOf(field),
    });
    setAnswer({ decision, edits });
    return null;
  };
  return (
    <Page title="Why is this denied?" note="Whether an operation is allowed, and which ACL decides that">
      <div class="card padded" onInput={() => setEdits((count) => count + 1)}>
        <Form button="Check" standalone submit={submit}>
          <div class="columns">
            <ResourceFields initial={(key) => query.get(key) ?? ""} />
            <Allowed needs={[right("describe", "cluster")]}>
              <Field label="Principal">
                <input name="principal" placeholder="You, or User:, Role: or Group:name" />
              </Field>
              <Field label="Client's address">
                <input name="host" placeholder="Matters only if an ACL names a host" />
              </Field>
              <Field label="Groups of the client's token, one per line">
                <textarea name="groups" rows={1} />
              </Field>
            </Allowed>
          </div>
        </Form>
      </div>
      {answer?.edits === edits && <Decision {...answer.decision} />}
    </Page>
  );
}
