import { url, useQuery } from "../api";
import { ACL_COLUMNS, aclId, AuthorizationOff } from "../components/acls";
import { Action, Field, type Fields, lines, PlannedForm } from "../components/forms";
import { Card, Empty, Loaded, Page } from "../components/layout";
import { actions, number, Table, text } from "../components/table";
import { right } from "../rights";
import type { Acl, Role } from "../types";
import { CreateAcl, DeleteAcl } from "./acls";

const NEEDS = [right("alter", "cluster")];

const Members = ({ required }: { required?: boolean }) => (
  <Field label="Members, one per line">
    <textarea name="members" rows={3} placeholder={"User:name\nGroup:name"} required={required} />
  </Field>
);

const Name = () => (
  <Field label="Name">
    <input name="name" required autocomplete="off" />
  </Field>
);

/** Without `role`, the form asks for its name. The first member creates a role. */
function AddMembers({ role, existing = [] }: { role?: string; existing?: Role[] }) {
  const request = (field: Fields) => {
    const name = role ?? field("name").trim();
    if (existing.some((it) => it.name === name.replace(/^role:/i, "")))
      throw new Error(`Role ${name} exists already. Add members on its page, which shows the rights that they get.`);
    const path = url("role/members", { name });
    return { method: "POST", path, body: lines(field("members")), done: `Added members to role ${name}.` };
  };
  return (
    <Action label={role ? "Add members" : "Create role"} kind={role ? "primary" : undefined} needs={NEEDS}>
      <PlannedForm button="Preview" alwaysAsks request={request}>
        {!role && <Name />}
        <Members required />
      </PlannedForm>
    </Action>
  );
}

function OnboardTeam() {
  const request = (field: Fields) => {
    const body = { name: field("name").trim(), prefix: field("prefix").trim(), members: lines(field("members")) };
    return { method: "POST", path: "teams", body, done: `Onboarded team ${body.name}.` };
  };
  return (
    <Action label="Onboard a team" kind="primary" needs={NEEDS}>
      <PlannedForm button="Preview" alwaysAsks request={request}>
        <p>A team is a role with all rights on the topics, groups, queues and subjects that begin with its prefix.</p>
        <div class="columns">
          <Name />
          <Field label="Prefix">
            <input name="prefix" placeholder="payments." required autocomplete="off" />
          </Field>
        </div>
        <Members />
      </PlannedForm>
    </Action>
  );
}

export function Roles() {
  const query = useQuery<Role[]>("roles");
  if (query.error?.code === "SECURITY_DISABLED") return <AuthorizationOff title="Roles" />;
  const buttons = (
    <>
      <AddMembers existing={query.data} />
      <OnboardTeam />
    </>
  );
  return (
    <Page
      title="Roles"
      note="An ACL for Role:NAME applies to every member of that role"
      actions={query.data && buttons}
    >
      <Card>
        <Loaded query={query}>
          {(roles) => (
            <Table<Role>
              rows={roles}
              id={(role) => role.name}
              search="Search roles and members"
              empty={<Empty title="No roles">A role exists while it has a member or an ACL.</Empty>}
              columns={[
                text(
                  "Name",
                  ({ name }) => name,
                  ({ name }) => <a href={url("#/role", { name })}>{name}</a>,
                ),
                { title: "Members", class: "wrap", value: ({ members }) => members.join(", ") || "None" },
                number("ACLs", ({ acls }) => acls.length),
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

function RemoveMember({ role: name, member }: { role: string; member: string }) {
  const removal = { method: "DELETE", path: url("role/members", { name }), body: [member] };
  const done = `Removed ${member} from role ${name}.`;
  return (
    <Action label="Remove" title="Remove member" kind="danger" needs={NEEDS}>
      <PlannedForm button="Remove" destructive known={removal} request={() => ({ ...removal, done })} />
    </Action>
  );
}

function RoleActions({ name }: Role) {
  const deletion = { method: "DELETE", path: url("role", { name }) };
  const request = () => ({ ...deletion, done: `Deleted role ${name}.`, after: () => (location.hash = "#/roles") });
  return (
    <>
      <Action label="Delete role" kind="danger" needs={NEEDS}>
        <PlannedForm button="Delete" destructive known={deletion} request={request} />
      </Action>
      <CreateAcl principal={`Role:${name}`} />
      <AddMembers role={name} />
    </>
  );
}

export function RolePage({ name }: { name: string }) {
  const query = useQuery<Role>(url("role", { name }));
  return (
    <Page title={name} parent="Roles" actions={query.data && <RoleActions {...query.data} />}>
      <Loaded query={query}>
        {(role) => (
          <>
            <Card title="Members">
              <Table<string>
                rows={role.members}
                id={(member) => member}
                search="Search members"
                empty={<Empty title="No members">The role's ACLs apply to nobody.</Empty>}
                columns={[
                  text("Principal", (member) => member),
                  actions((member) => <RemoveMember role={role.name} member={member} />),
                ]}
              />
            </Card>
            <Card title="ACLs">
              <Table<Acl>
                rows={role.acls}
                id={aclId}
                empty={<Empty title="No ACLs">The role gives its members no rights.</Empty>}
                columns={[...ACL_COLUMNS.slice(1), actions((acl) => <DeleteAcl acl={acl} />)]}
              />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
