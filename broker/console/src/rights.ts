// Asks the node what the user may do. The questions of one render share a call.
import { useLayoutEffect, useState } from "preact/hooks";
import { call, events } from "./api";
import type { Right } from "./types";

const MAX_PER_CALL = 1000;

/** A right, or a list of which one is enough. */
export type Need = Right | Right[];

export const right = (operation: Right["operation"], resource: Right["resource"], name?: string): Right => ({
  operation,
  resource,
  name,
});

const pending: { right: Right; answer: (isHeld: boolean) => void }[] = [];

async function flush() {
  while (pending.length > 0) {
    const batch = pending.splice(0, MAX_PER_CALL);
    // Without an answer the page offers the action, which then reports its own failure.
    const held = await call<boolean[]>(
      "POST",
      "rights",
      batch.map(({ right }) => right),
    ).catch(() => []);
    batch.forEach(({ answer }, index) => answer(held[index] ?? true));
  }
}

function holds(right: Right) {
  if (pending.length === 0) setTimeout(flush);
  return new Promise<boolean>((answer) => pending.push({ right, answer }));
}

const isMet = async (need: Need) => (await Promise.all([need].flat().map(holds))).includes(true);

/** Returns whether the user meets all needs, or undefined until the node has answered. */
export function useAllowed(needs: Need[]): boolean | undefined {
  const [isAllowed, setAllowed] = useState<boolean>();
  useLayoutEffect(() => {
    const mounted = new AbortController();
    const ask = async () => {
      const met = await Promise.all(needs.map(isMet));
      if (!mounted.signal.aborted) setAllowed(!met.includes(false));
    };
    events.addEventListener("changed", ask, { signal: mounted.signal });
    void ask();
    return () => mounted.abort();
  }, [JSON.stringify(needs)]);
  return isAllowed;
}
