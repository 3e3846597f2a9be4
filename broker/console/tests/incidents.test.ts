// The pages that show who is doing what, and who changed what.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { launch, Tab, violations } from "./browser";
import { command, eventually, type Node, PASSWORD, startCluster, stopAll } from "./nodes";

let browser: Browser, node: Node, tab: Tab;

before(async () => {
  browser = await launch();
  [node] = await startCluster(["broker,controller"], {});
  await command(node, "cluster", "wait");
  await node.call("POST", "topics", { name: "orders", partitions: 1 });
  tab = await Tab.openAsAdmin(browser, node);
});
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

test("the Clients page names the writer of a topic, and lists connections", async () => {
  let isDone = false;
  const write = async () => {
    while (!isDone) await node.call("POST", "records?topic=orders", [{ value: "x".repeat(1000) }]);
  };
  const writer = write();
  try {
    await tab.follow("Clients");
    await tab.row(/User:admin.*goatq-console.*127\.0\.0\.1/).waitFor();
    await tab.choose("One row per", "topic");
    await tab.press("Show");
    await tab.row(/^orders.*kB/).waitFor();
    await tab.screenshot("clients");
  } finally {
    isDone = true;
    await writer;
  }
  await tab.fill({ Address: "nowhere" });
  await tab.press("Show");
  await tab.see("is not an IP address");
  await tab.follow("Connections");
  await tab.see("Open connections");
});

test("the Audit page searches by resource and principal, and only for an administrator", async () => {
  await command(node, "topic", "alter", "orders", "-c", "retention.ms=2d");
  await node.call("PUT", "user?name=ada", { password: PASSWORD });
  await eventually(async () => assert.equal((await node.call("GET", "audit?resource=ada")).events.length > 0, true));
  await tab.follow("Audit");
  await tab
    .row(/altered SCRAM credential.*ada/)
    .first()
    .waitFor();
  await tab.fill({ "Resource or details contain": "orders" });
  await tab.press("Show");
  await tab.see("2 events");
  await tab.row(/User:admin.*Topic:orders.*retention\.ms: \(unset\) -> 172800000/).waitFor();
  await tab.screenshot("audit");
  await tab.fill({ Principal: "ada" });
  await tab.press("Show");
  await tab.see("No such event");

  const ada = await Tab.open(browser, node);
  await ada.logIn("ada");
  await ada.follow("Audit");
  await ada.see("needs Alter on the cluster");
});
