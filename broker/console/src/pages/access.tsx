import { useQuery } from "../api";
import { ACL_COLUMNS, aclId } from "../components/acls";
import { Card, Empty, Loaded, Page } from "../components/layout";
import { Table } from "../components/table";
import type { Acl, OwnAccess, Rules } from "../types";
import { RuleTable } from "./guardrails";
import { QuotaTable } from "./users";

function Identity({ principal, roles, groups }: OwnAccess) {
  const values = { Principal: principal, Roles: roles.join(", "), "Groups of your token": groups.join(", ") };
  return (
    <dl class="card padded facts">
      {Object.entries(values).map(([name, value]) => (
        <div key={name}>
          <dt class="muted">{name}</dt>
          <dd>{value || "None"}</dd>
        </div>
      ))}
    </dl>
  );
}

function Rights({ has_authorizer, is_super_user, acls }: OwnAccess) {
  if (!has_authorizer) return <Empty title="Authorization is off">You may do everything.</Empty>;
  if (is_super_user) return <Empty title="You are a super user">You may do everything.</Empty>;
  return (
    <Table<Acl>
      rows={acls}
      id={aclId}
      empty={<Empty title="No ACL applies to you">Ask an administrator for the rights that you need.</Empty>}
      columns={ACL_COLUMNS}
    />
  );
}

export function MyAccess() {
  const access = useQuery<OwnAccess>("access");
  const rules = useQuery<Rules>("guardrails");
  return (
    <Page title="My access" actions={<a href="#/check">Why is this denied?</a>}>
      <Loaded query={access}>
        {(own) => (
          <>
            <Identity {...own} />
            <Card title="Rights" aside={own.acls.some((acl) => acl.permission === "deny") && "A deny wins"}>
              <Rights {...own} />
            </Card>
            <Card title="Quotas" aside={own.quotas.length > 1 && "The most specific one applies"}>
              <QuotaTable rows={own.quotas} empty={<Empty title="No quota applies to you" />} />
            </Card>
          </>
        )}
      </Loaded>
      <Card title="Guardrails">
        <Loaded query={rules}>
          {(all) =>
            all.is_exempt ? (
              <Empty title="No rule binds you">You have Alter on the cluster.</Empty>
            ) : (
              <RuleTable {...all} />
            )
          }
        </Loaded>
      </Card>
    </Page>
  );
}
