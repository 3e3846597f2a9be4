// Throughput and latency charts for one broker or several.
import { bytes, compact, millis, sum } from "../format";
import type { BrokerActivity, Sample } from "../types";
import { Chart } from "./chart";

export function ActivityCharts({ brokers }: { brokers: BrokerActivity[] }) {
  const byTime = new Map<number, Sample[]>();
  // A time that some broker has yet to sample would show as a dip.
  const end = Math.min(...brokers.map(({ samples }) => samples.at(-1)?.time ?? Infinity));
  for (const sample of brokers.flatMap(({ samples }) => samples)) {
    if (sample.time <= end) byTime.set(sample.time, [...(byTime.get(sample.time) ?? []), sample]);
  }
  const times = [...byTime.keys()].sort((a, b) => a - b);
  const values = (key: keyof Sample) =>
    times.map((time) => (byTime.get(time) ?? []).flatMap((sample) => sample[key] ?? []));
  const total = (key: keyof Sample) => values(key).map(sum);
  const worst = (key: keyof Sample) => values(key).map((known) => (known.length ? Math.max(...known) : null));
  return (
    <div class="charts">
      <Chart
        title="Throughput"
        times={times}
        series={{ In: total("bytes_in"), Out: total("bytes_out") }}
        format={(n) => `${bytes(n)}/s`}
      />
      <Chart title="Records" times={times} series={{ In: total("records_in") }} format={(n) => `${compact(n)}/s`} />
      <Chart
        title="Produce latency"
        times={times}
        series={{ p50: worst("produce_p50_ms"), p99: worst("produce_p99_ms") }}
        format={millis}
      />
    </div>
  );
}
