import { useMemo } from "preact/hooks";
import { useQuery } from "../api";
import { Sparkline } from "../components/chart";
import { Badge, Card, Empty, Loaded, Page } from "../components/layout";
import { GroupLink } from "../components/links";
import { number, Table, text } from "../components/table";
import { lagHistory, recordLag } from "../lag";
import type { GroupSummary } from "../types";

/** Lists all groups, or those that consume `topic`. */
export function GroupTable({ topic }: { topic?: string }) {
  const query = useQuery<GroupSummary[]>("groups", 3000);
  useMemo(() => query.data && recordLag(query.data, true), [query.data]);
  return (
    <Card>
      <Loaded query={query}>
        {(groups) => (
          <Table<GroupSummary>
            rows={groups.filter((group) => !topic || group.topics.includes(topic))}
            id={(group) => group.name}
            search="Search groups"
            empty={
              <Empty title="No groups">
                A group appears when a consumer joins it or commits an offset, if you may describe it.
              </Empty>
            }
            columns={[
              text(
                "Name",
                ({ name }) => name,
                ({ name }) => <GroupLink name={name} />,
              ),
              text(
                "State",
                ({ state }) => state,
                ({ state }) => (
                  <Badge tone={state === "Stable" ? "good" : state === "Empty" ? "plain" : "warn"}>{state}</Badge>
                ),
              ),
              text("Type", ({ type }) => type),
              text("Topics", ({ topics, error }) => error?.message ?? (topics.join(", ") || null)),
              number("Members", ({ members, error }) => (error ? null : members)),
              number("Total lag", ({ lag }) => lag),
              {
                title: "Trend",
                cell: ({ name }) => (
                  <Sparkline
                    values={lagHistory(name)
                      .slice(-40)
                      .flatMap(({ lag }) => lag ?? [])}
                  />
                ),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

export const Groups = () => (
  <Page title="Groups">
    <GroupTable />
  </Page>
);
