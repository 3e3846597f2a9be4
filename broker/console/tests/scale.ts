// Measures a node's idle memory, and page load times with 10,000 partitions and 1,000 groups on three nodes.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { launch, Tab } from "./browser";
import { eventually, type Node, startCluster, startNode, stopAll } from "./nodes";

const TOPICS = Number(process.env.TOPICS ?? 100);
const PARTITIONS_PER_TOPIC = 100;
const GROUPS_PER_TOPIC = 10;
const PARTITIONS_PER_GROUP = PARTITIONS_PER_TOPIC / GROUPS_PER_TOPIC;
const ROUTES = [
  "overview",
  "brokers",
  "broker?name=2",
  "topics",
  ...["messages", "partitions", "groups", "configs"].map((tab) => `topic?name=topic-0&tab=${tab}`),
  "groups",
  "group?name=group-0-0",
  "mirrors",
  "reassignments",
  "users",
  "acls",
];

function report(name: string, value: number, limit: number, unit: string) {
  console.log(
    `${name.padEnd(42)}${value.toFixed(1).padStart(8)} ${unit}${value < limit ? "" : `  over the target of ${limit}`}`,
  );
  if (!(value < limit)) process.exitCode = 1;
}

const residentMiB = (node: Node) =>
  Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${node.pid}/status`, "utf8"))?.[1]) / 1024;

async function populate(node: Node, index: number) {
  const topic = `topic-${index}`;
  await node.call("POST", "topics", { name: topic, partitions: PARTITIONS_PER_TOPIC, replication_factor: 1 });
  const commit = (group: number) => {
    const partitions = Array.from({ length: PARTITIONS_PER_GROUP }, (_, n) => group * PARTITIONS_PER_GROUP + n);
    return node.call("POST", `group/reset?name=group-${index}-${group}`, {
      topics: [{ topic, partitions }],
      position: "start",
    });
  };
  await Promise.all(Array.from({ length: GROUPS_PER_TOPIC }, (_, group) => eventually(() => commit(group))));
}

/** Returns the time from the start of a full page load until the frame in which nothing is loading any more. */
async function loadTime(tab: Tab, route: string) {
  await tab.page.goto("about:blank");
  await tab.go(route);
  const time = await tab.page.waitForFunction(
    () => document.querySelector("main:not(:has([aria-busy]))") && performance.now(),
  );
  assert.deepEqual(await tab.page.locator(".empty[role=alert]").allTextContents(), [], route);
  return Number(await time.jsonValue());
}

const browser = await launch();
try {
  const idle = await startNode();
  await delay(3000);
  report("idle RSS", residentMiB(idle), 30, "MiB");
  const visit = await Tab.open(browser, idle);
  for (const route of ["overview", "brokers", "topics", "groups"]) await loadTime(visit, route);
  await visit.page.close();

  const [node] = await startCluster(Array(3).fill("broker,controller"));
  for (let index = 0; index < TOPICS; index++) await populate(node, index);
  await node.call(
    "POST",
    "records?topic=topic-0",
    Array.from({ length: 1000 }, (_, n) => ({ key: `key-${n}`, value: "x".repeat(1000) })),
  );
  console.log(
    `${(await node.call("GET", "cluster")).partitions} partitions, ${(await node.call("GET", "groups")).length} groups; median of 3 loads`,
  );
  const tab = await Tab.open(browser, node);
  await tab.logIn("admin");
  await tab.see("Brokers online");
  for (const route of ROUTES) {
    const times = [await loadTime(tab, route), await loadTime(tab, route), await loadTime(tab, route)];
    report(route, times.sort((a, b) => a - b)[1], 1000, "ms");
  }
  report("idle RSS after a visit to the console", residentMiB(idle), 30, "MiB");
} finally {
  stopAll();
  await browser.close();
}
