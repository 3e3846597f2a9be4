import type { ComponentChildren as Children } from "preact";
import { url, useQuery } from "../api";
import { Action, Field, type Fields, Form, PlannedForm, type Send, Shown } from "../components/forms";
import { Card, Empty, Loaded, Page, Warning } from "../components/layout";
import { actions, Table, text } from "../components/table";
import { right } from "../rights";
import type { Quota, User } from "../types";

const Password = () => (
  <Field label="Password">
    <input name="password" type="password" autocomplete="new-password" required />
  </Field>
);

function UserActions({ name, id, credentials, is_node_login }: User) {
  const setPassword = async (field: Fields, send: Send) => {
    await send("PUT", url("user", { name }), {
      password: field("password"),
      mechanisms: credentials.map(({ mechanism }) => mechanism),
      iterations: Math.max(...credentials.map(({ iterations }) => iterations)),
      is_new: false,
    });
    return `Changed the password of ${name}.`;
  };
  const deletion = { method: "DELETE", path: url("user", { name }) };
  return (
    <Shown kind="user" of={{ id, name }}>
      <Action label="Change password" title={`Change the password of ${name}`} needs={[right("alter", "cluster")]}>
        <Form button="Save" submit={setPassword}>
          {is_node_login && (
            <Warning text="The nodes log in as this user. The cluster accepts only the password in their JAAS config, so change that first." />
          )}
          <Password />
        </Form>
      </Action>
      <Action label="Delete" title="Delete user" kind="danger" needs={[right("alter", "cluster")]}>
        <PlannedForm
          button="Delete"
          destructive
          known={deletion}
          request={() => ({ ...deletion, done: `Deleted user ${name}.` })}
        />
      </Action>
    </Shown>
  );
}

const entries = (map: Quota["entity" | "values"]) =>
  Object.entries(map)
    .map(([key, value]) => `${key}=${value ?? "(default)"}`)
    .join(", ");

export const QuotaTable = (props: { rows: Quota[]; empty: Children }) => (
  <Table<Quota>
    {...props}
    id={(quota) => JSON.stringify(quota.entity)}
    columns={[
      text("Applies to", (quota) => entries(quota.entity)),
      { title: "Limits", class: "wrap", value: (quota) => entries(quota.values) },
    ]}
  />
);

export function Users() {
  const users = useQuery<User[]>("users");
  const quotas = useQuery<Quota[]>("quotas");
  const create = async (field: Fields, send: Send) => {
    const name = field("name").trim();
    await send("PUT", url("user", { name }), { password: field("password"), is_new: true });
    return `Created user ${name}.`;
  };
  const button = (
    <Action label="Create user" kind="primary" needs={[right("alter", "cluster")]}>
      <Form button="Create" submit={create}>
        <Field label="Name">
          <input name="name" required autocomplete="off" />
        </Field>
        <Password />
      </Form>
    </Action>
  );
  return (
    <Page title="Users" note="SCRAM credentials stored in the cluster" actions={users.data && button}>
      <Card>
        <Loaded query={users}>
          {(rows) => (
            <Table<User>
              rows={rows}
              id={(user) => user.name}
              search="Search users"
              empty={<Empty title="No users">Create one for each application that logs in with SCRAM.</Empty>}
              columns={[
                text("Name", (user) => user.name),
                text("Mechanisms", (user) => user.credentials.map(({ mechanism }) => mechanism).join(", ")),
                actions((user) => <UserActions {...user} />),
              ]}
            />
          )}
        </Loaded>
      </Card>
      <Card title="Quotas">
        <Loaded query={quotas}>
          {(rows) => (
            <QuotaTable
              rows={rows}
              empty={
                <Empty title="No quotas">
                  Limit a user or client with <code>goatq quota set</code>.
                </Empty>
              }
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
