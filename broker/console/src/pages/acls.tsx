import { useState } from "preact/hooks";
import { change, useQuery } from "../api";
import { Action, Choice, Field, type Fields, Form } from "../components/forms";
import { Badge, Card, Empty, Loaded, Page } from "../components/layout";
import { actions, Table, text } from "../components/table";
import { words } from "../format";
import { right } from "../rights";
import type { Acl } from "../types";

/** The operations that apply to each resource type. */
const OPERATIONS: Record<string, string> = {
  topic: "read write create delete alter describe describe_configs alter_configs all",
  subject: "read write delete describe describe_configs alter_configs all",
  group: "read delete describe describe_configs alter_configs all",
  cluster: "describe create alter describe_configs alter_configs idempotent_write cluster_action all",
  transactional_id: "write describe all",
};

/** A subject's ACL is a topic ACL on this prefix and its name. */
const SUBJECT_PREFIX = "/subjects/";

function resourceOf(type: string, field: Fields) {
  const [name, pattern] = [field("name"), field("pattern")];
  if (type === "cluster") return { resource_type: type, resource_name: "kafka-cluster", pattern_type: "literal" };
  if (type !== "subject") return { resource_type: type, resource_name: name, pattern_type: pattern };
  if (name === "*") return { resource_type: "topic", resource_name: SUBJECT_PREFIX, pattern_type: "prefixed" };
  return { resource_type: "topic", resource_name: SUBJECT_PREFIX + name, pattern_type: pattern };
}

function AclForm() {
  const [type, setType] = useState("topic");
  const submit = async (field: Fields) => {
    const acl: Acl = {
      principal: field("principal"),
      host: field("host").trim() || "*",
      ...resourceOf(type, field),
      operation: field("operation"),
      permission: field("permission"),
    };
    await change("POST", "acls", [acl]);
    return "Created the ACL.";
  };
  return (
    <Form button="Create" submit={submit}>
      <div class="columns">
        <Field label="Principal">
          <input name="principal" placeholder="User:name" required />
        </Field>
        <Field label="Host">
          <input name="host" placeholder="Any" />
        </Field>
        <Field label="Resource type">
          <select onChange={(event) => setType(event.currentTarget.value)}>
            {Object.keys(OPERATIONS).map((key) => (
              <option key={key} value={key}>
                {words(key)}
              </option>
            ))}
          </select>
        </Field>
        <Choice label="Operation" name="operation" options={OPERATIONS[type]?.split(" ") ?? []} />
        {type !== "cluster" && (
          <>
            <Field label="Resource name">
              <input name="name" placeholder="* for all" required />
            </Field>
            <Choice label="Pattern" name="pattern" options={["literal", "prefixed"]} />
          </>
        )}
        <Choice label="Permission" name="permission" options={["allow", "deny"]} />
      </div>
    </Form>
  );
}

function DeleteAcl({ acl }: { acl: Acl }) {
  const submit = async () => {
    await change("DELETE", "acls", [acl]);
    return "Deleted the ACL.";
  };
  return (
    <Action label="Delete" title="Delete ACL" kind="danger" needs={[right("alter", "cluster")]}>
      <Form button="Delete" destructive submit={submit}>
        <p>
          This deletes the ACL to {acl.permission} <strong>{acl.principal}</strong> the {words(acl.operation)} operation
          on {words(acl.resource_type)} <strong>{acl.resource_name}</strong>.
        </p>
      </Form>
    </Action>
  );
}

export function Acls() {
  const query = useQuery<Acl[]>("acls");
  if (query.error?.code === "SECURITY_DISABLED") {
    return (
      <Page title="ACLs">
        <Empty title="Authorization is off">
          Every client may do everything. Set <code>authorizer.class.name</code> on every node to use ACLs.
        </Empty>
      </Page>
    );
  }
  return (
    <Page
      title="ACLs"
      actions={
        query.data && (
          <Action label="Create ACL" kind="primary" needs={[right("alter", "cluster")]}>
            <AclForm />
          </Action>
        )
      }
    >
      <Card>
        <Loaded query={query}>
          {(rows) => (
            <Table<Acl>
              rows={rows}
              id={(acl) => JSON.stringify(acl)}
              search="Search ACLs"
              empty={<Empty title="No ACLs">Create one to grant a principal access to a resource.</Empty>}
              columns={[
                text("Principal", (acl) => acl.principal),
                text(
                  "Permission",
                  (acl) => acl.permission,
                  (acl) => <Badge tone={acl.permission === "allow" ? "good" : "bad"}>{acl.permission}</Badge>,
                ),
                text("Operation", (acl) => words(acl.operation)),
                text("Resource type", (acl) => words(acl.resource_type)),
                text("Resource name", (acl) => acl.resource_name),
                text("Pattern", (acl) => acl.pattern_type),
                text("Host", (acl) => acl.host),
                actions((acl) => <DeleteAcl acl={acl} />),
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
