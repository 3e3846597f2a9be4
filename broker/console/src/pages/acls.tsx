import { useQuery } from "../api";
import { ACL_COLUMNS, aclId, AuthorizationOff, patternOf, ResourceFields } from "../components/acls";
import { Action, Choice, Field, type Fields, PlannedForm } from "../components/forms";
import { Card, Empty, Loaded, Page } from "../components/layout";
import { actions, Table } from "../components/table";
import { right } from "../rights";
import type { Acl } from "../types";

export function CreateAcl({ principal }: { principal?: string }) {
  const request = (field: Fields) => {
    const acl: Acl = {
      principal: field("principal"),
      host: field("host").trim() || "*",
      ...patternOf(field),
      operation: field("operation"),
      permission: field("permission"),
    };
    return { method: "POST", path: "acls", body: [acl], done: "Created the ACL." };
  };
  return (
    <Action label="Create ACL" kind={principal ? undefined : "primary"} needs={[right("alter", "cluster")]}>
      <PlannedForm button="Create" request={request}>
        <div class="columns">
          <Field label="Principal">
            <input name="principal" defaultValue={principal} placeholder="User:, Role: or Group:name" required />
          </Field>
          <Field label="Host">
            <input name="host" placeholder="Any" />
          </Field>
          <ResourceFields isPattern />
          <Choice label="Permission" name="permission" options={["allow", "deny"]} />
        </div>
      </PlannedForm>
    </Action>
  );
}

export function DeleteAcl({ acl }: { acl: Acl }) {
  const deletion = { method: "DELETE", path: "acls", body: [acl] };
  return (
    <Action label="Delete" title="Delete ACL" kind="danger" needs={[right("alter", "cluster")]}>
      <PlannedForm
        button="Delete"
        destructive
        known={deletion}
        request={() => ({ ...deletion, done: "Deleted the ACL." })}
      />
    </Action>
  );
}

export function Acls() {
  const query = useQuery<Acl[]>("acls");
  if (query.error?.code === "SECURITY_DISABLED") return <AuthorizationOff title="ACLs" />;
  const buttons = (
    <>
      <a href="#/check">Why is this denied?</a>
      {query.data && <CreateAcl />}
    </>
  );
  return (
    <Page title="ACLs" actions={buttons}>
      <Card>
        <Loaded query={query}>
          {(rows) => (
            <Table<Acl>
              rows={rows}
              id={aclId}
              search="Search ACLs"
              empty={<Empty title="No ACLs">Create one to grant a principal access to a resource.</Empty>}
              columns={[...ACL_COLUMNS, actions((acl) => <DeleteAcl acl={acl} />)]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
