// What the pages for ACLs, roles and a user's access share.
import { useState } from "preact/hooks";
import { words } from "../format";
import type { Acl } from "../types";
import { Choice, Field, type Fields } from "./forms";
import { Badge, Empty, Page } from "./layout";
import { type Column, text } from "./table";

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

/** Returns the resource that the fields of `ResourceFields` name. */
export function resourceOf(field: Fields) {
  const type = field("type");
  if (type === "cluster") return { resource_type: type, resource_name: "kafka-cluster" };
  if (type === "subject") return { resource_type: "topic", resource_name: SUBJECT_PREFIX + field("name") };
  return { resource_type: type, resource_name: field("name") };
}

export function patternOf(field: Fields) {
  if (field("type") === "subject" && field("name") === "*")
    return { resource_type: "topic", resource_name: SUBJECT_PREFIX, pattern_type: "prefixed" };
  return { ...resourceOf(field), pattern_type: field("pattern") || "literal" };
}

/** Asks for an operation on one resource, or with `isPattern` on many. */
export function ResourceFields({ isPattern, initial = () => "" }: { isPattern?: boolean; initial?: Fields }) {
  const [type, setType] = useState(Object.hasOwn(OPERATIONS, initial("type")) ? initial("type") : "topic");
  const operations = OPERATIONS[type]?.split(" ").filter((it) => isPattern || it !== "all") ?? [];
  return (
    <>
      <Field label="Resource type">
        <select name="type" value={type} onChange={(event) => setType(event.currentTarget.value)}>
          {Object.keys(OPERATIONS).map((key) => (
            <option key={key} value={key}>
              {words(key)}
            </option>
          ))}
        </select>
      </Field>
      <Choice label="Operation" name="operation" options={operations} initial={initial("operation")} />
      {type !== "cluster" && (
        <Field label="Resource name">
          <input name="name" defaultValue={initial("name")} placeholder={isPattern ? "* for all" : ""} required />
        </Field>
      )}
      {type !== "cluster" && isPattern && <Choice label="Pattern" name="pattern" options={["literal", "prefixed"]} />}
    </>
  );
}

export const aclId = (acl: Acl) => JSON.stringify(acl);

export const ACL_COLUMNS: Column<Acl>[] = [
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
];

export const AuthorizationOff = ({ title }: { title: string }) => (
  <Page title={title}>
    <Empty title="Authorization is off">
      Every client may do everything. Set <code>authorizer.class.name</code> on every node to use ACLs.
    </Empty>
  </Page>
);
