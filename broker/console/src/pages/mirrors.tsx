import { useQuery } from "../api";
import { Badge, Card, Empty, Loaded, Page, type Tone, Warning } from "../components/layout";
import { PARTITION_COLUMNS, partitionId } from "../components/partitions";
import { number, Table, text } from "../components/table";
import { count } from "../format";
import type { Mirror, MirrorPartition } from "../types";

const TONES: Record<string, Tone> = { mirroring: "good", retrying: "warn", degraded: "warn", stopped: "bad" };

const badge = ({ state }: { state: string }) => <Badge tone={TONES[state]}>{state}</Badge>;

function MirrorCard({ mirror }: { mirror: Mirror }) {
  const worst = ["stopped", "retrying", "starting"].find((state) => mirror.partitions.some((it) => it.state === state));
  const state = worst ?? (mirror.state === "mirroring" && mirror.problems.length > 0 ? "degraded" : mirror.state);
  // The total counts a lag that is unknown as 1.
  const isKnown = mirror.lag === mirror.partitions.reduce((total, { lag }) => total + (lag ?? 0), 0);
  return (
    <Card
      title={mirror.name}
      aside={
        <div class="row">
          From {mirror.source} · lag {isKnown ? count(mirror.lag) : "unknown"}
          {badge({ state })}
        </div>
      }
    >
      {mirror.problems.map((problem) => (
        <Warning text={problem} />
      ))}
      <Table<MirrorPartition>
        rows={mirror.partitions}
        id={partitionId}
        search="Search partitions"
        empty={<Empty title="No mirrored topics" />}
        columns={[
          ...PARTITION_COLUMNS,
          text("State", (row) => row.state, badge),
          { title: "Problem", class: "wrap", value: (row) => row.message },
          number("Source end offset", (row) => row.source_end_offset),
          number("End offset", (row) => row.end_offset),
          number("Lag", (row) => row.lag),
        ]}
      />
    </Card>
  );
}

export function Mirrors() {
  const query = useQuery<Mirror[]>("mirrors", 3000);
  return (
    <Page title="Mirrors" note="Topics that this cluster copies from another one">
      <Loaded query={query}>
        {(mirrors) =>
          mirrors.length === 0 ? (
            <Empty title="No mirrors">
              Copy a Kafka or goatQ cluster with <code>goatq mirror create</code>.
            </Empty>
          ) : (
            mirrors.map((mirror) => <MirrorCard key={mirror.name} mirror={mirror} />)
          )
        }
      </Loaded>
    </Page>
  );
}
