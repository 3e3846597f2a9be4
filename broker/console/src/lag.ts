// The lag of each group over time, sampled from the responses that this tab receives.

const MAX_SAMPLES = 600;
const history = new Map<string, { time: number; lag: number | null }[]>();

/** Adds a sample for each group. A complete list also drops the history of deleted groups. */
export function recordLag(groups: { name: string; lag: number | null }[], isComplete: boolean) {
  const time = Date.now();
  for (const { name, lag } of groups) history.set(name, [...lagHistory(name).slice(1 - MAX_SAMPLES), { time, lag }]);
  if (!isComplete) return;
  for (const [name, samples] of history) if (samples.at(-1)?.time !== time) history.delete(name);
}

export const lagHistory = (group: string) => history.get(group) ?? [];
