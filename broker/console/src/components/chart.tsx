// Time series. The colors have enough contrast in both themes, so the canvas does not depend on the theme.
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { dateTime } from "../format";
import { Card } from "./layout";

const COLORS = ["#14a08c", "#8672f0"];
const TICKS_MS = [5, 10, 20, 30, 60, 120, 180, 300, 600, 1800, 3600, 21_600, 86_400].map((seconds) => seconds * 1000);
const HEIGHT = 190;
const MIN_SPAN_MS = 30_000;

interface Props {
  title: string;
  times: number[];
  series: Record<string, (number | null)[]>;
  format: (value: number) => string;
}

const clock = (ms: number) => dateTime(ms).slice(11, 19);

/** Returns the samples that no line reaches. */
function isolatedPoints(plot: uPlot, series: number): number[] {
  const values = Array.from<number | null | undefined>(plot.data[series] ?? []);
  return [...values.keys()].filter((at) => values[at] != null && values[at - 1] == null && values[at + 1] == null);
}

function options({ series, format }: Props, width: number, onHover: (index: number | null) => void): uPlot.Options {
  const axis = {
    stroke: "#7a8591",
    font: `11px ${getComputedStyle(document.body).fontFamily}`,
    ticks: { show: false },
  };
  return {
    width,
    height: HEIGHT,
    ms: 1,
    padding: [12, 28, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: {
        range: ({ data: [times] }) => {
          const end = times[times.length - 1] ?? Date.now();
          return [Math.min(times[0] ?? end, end - MIN_SPAN_MS), end];
        },
      },
      y: { range: (_plot, _min, max) => [0, Math.max(4, max * 1.15)] },
    },
    axes: [
      { ...axis, size: 30, space: 64, incrs: TICKS_MS, grid: { show: false }, values: (_, ticks) => ticks.map(clock) },
      { ...axis, size: 72, grid: { stroke: "#7a859126", width: 1 }, values: (_, ticks) => ticks.map(format) },
    ],
    series: [
      {},
      ...Object.keys(series).map((_, index) => ({
        stroke: COLORS[index],
        fill: `${COLORS[index]}18`,
        width: 1.5,
        points: { show: false, filter: isolatedPoints, size: 4, fill: COLORS[index] },
      })),
    ],
    hooks: { setCursor: [(plot) => onHover(plot.cursor.idx ?? null)] },
  };
}

export function Chart(props: Props) {
  const { title, times, series, format } = props;
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [hovered, setHovered] = useState<number | null>(null);
  useEffect(() => {
    const element = container.current;
    if (!element) return;
    const chart = (plot.current = new uPlot(
      options(props, element.clientWidth, setHovered),
      [times, ...Object.values(series)],
      element,
    ));
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData([times, ...Object.values(series)]), [times, series]);

  const legend = Object.entries(series).map(([name, values], index) => {
    const value = values.at(hovered ?? -1) ?? null;
    return (
      <span key={name} class="legend">
        <i style={{ background: COLORS[index] }} />
        {name} <b>{value === null ? "–" : format(value)}</b>
      </span>
    );
  });
  return (
    <Card title={title} aside={legend}>
      <div ref={container} class="chart" role="img" aria-label={`${title} chart`} />
    </Card>
  );
}

export function Sparkline({ values }: { values: number[] }) {
  const max = Math.max(1, ...values);
  const points = values.map(
    (value, index) => `${(index * 96) / Math.max(1, values.length - 1)},${17 - (value * 16) / max}`,
  );
  return (
    <svg width="96" height="18" aria-hidden="true">
      <polyline points={points.join(" ")} fill="none" stroke={COLORS[0]} stroke-width="1.5" />
    </svg>
  );
}
