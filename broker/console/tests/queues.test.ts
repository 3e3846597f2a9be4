// The actions of the Queues pages, against a node with ACLs.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { launch, Tab, violations } from "./browser";
import { allow, command, eventually, type Node, PASSWORD, startCluster, stopAll } from "./nodes";

const MARKUP = "<img src=x onerror=alert(1)>";

let browser: Browser, node: Node, tab: Tab;

const hasDepth = (depth: number) =>
  eventually(async () => assert.equal((await node.call("GET", "queue?name=mail")).depth, depth));

before(async () => {
  browser = await launch();
  [node] = await startCluster(["broker,controller"], { "share.coordinator.state.topic.num.partitions": 1 });
  await command(node, "group", "list", "--wait", "1m");
  tab = await Tab.openAsAdmin(browser, node);
});
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

test("a queue is created with its settings", async () => {
  await tab.follow("Queues");
  await tab.press("Create queue");
  await tab.fill({ Name: "mail", "Most deliveries": "1", "Other configs": "queue.ordering=sideways" });
  await tab.press("Create");
  await tab.see(/queue\.ordering/);
  await tab.fill({ "Other configs": "queue.ordering=key" });
  await tab.press("Create");
  await tab.follow("mail");
  await tab.row("share.delivery.count.limit1").waitFor();
  await tab.row("queue.orderingkey").waitFor();
  await tab.see("No dead letters");
});

test("dead letters show their causes, and the chosen ones return once", async () => {
  await command(node, "queue", "send", "mail", MARKUP, "flaky");
  await command(node, "queue", "receive", "mail", "--outcome", "reject");
  await command(node, "queue", "receive", "mail", "--outcome", "release");
  await command(node, "queue", "send", "mail", "late", "--ttl", "0");
  await hasDepth(0);
  await tab.page.reload();
  await tab
    .row(MARKUP)
    .filter({ hasText: /rejected/i })
    .waitFor();
  await tab.row(/delivery count.*flaky/i).waitFor();
  await tab
    .row(/expired.*late/)
    .getByRole("checkbox")
    .check();
  await tab.row(MARKUP).getByRole("checkbox").check();
  await tab.screenshot("dead-letters");
  await tab.press("Redrive");
  await tab.press("Redrive");
  await tab.see("Sent 2 jobs back to the queue.");
  await tab.row(/Redriven.*late/).waitFor();
  const { records } = await node.call("POST", "records/read?topic=mail", { position: { offset: 3 } });
  assert.deepEqual(
    records.map(({ value }: { value: string }) => value),
    [MARKUP, "late"],
  );
  assert.equal((await node.call("POST", "queue/redrive?name=mail", [{ partition: 0, offset: 0 }])).sent, 0);
  await command(node, "queue", "redrive", "mail");
  await hasDepth(3);
});

test("a search covers all dead letters and their whole values, and only its matches are chosen", async () => {
  await command(node, "queue", "create", "bulk");
  const job = (n: number) => ({
    value: `${"x".repeat(400)} job ${n}${n < 2 ? " needle" : ""}`,
    headers: [{ key: "goatq-ttl-ms", value: "0" }],
  });
  await node.call(
    "POST",
    "records?topic=bulk",
    Array.from({ length: 250 }, (_, n) => job(n)),
  );
  await eventually(async () => assert.equal((await node.call("GET", "queue?name=bulk")).dead_lettered, 250));
  assert.deepEqual((await node.call("GET", "queue/dead-letters?name=bulk&filter=bulk")).letters, []);
  await tab.go("queue?name=bulk");
  await tab.fill({ "Search dead letters": "needle" });
  await tab.press("Search");
  await tab.press("Choose all 2");
  await tab.page.getByTitle("Open the dead letter").first().click();
  await tab.see("job 1 needle");
  await tab.press("Close");
  await tab.press("Redrive");
  await tab.press("Redrive");
  await tab.see("Sent 2 jobs back to the queue.");
  await tab.see("Dead-lettered since reset");
  await eventually(async () => assert.equal((await node.call("GET", "queue?name=bulk")).depth, 2));
  assert.doesNotMatch((await node.request("/metrics")).body, /consumergroup_lag\w*\{consumergroup="bulk"/);
  await tab.go("queue?name=mail");
});

test("a redrive says that it leaves out a chosen letter that has left the list", async () => {
  await command(node, "queue", "create", "trimmed");
  await command(node, "queue", "send", "trimmed", "first", "second", "--ttl", "0");
  await eventually(async () => assert.equal((await node.call("GET", "queue?name=trimmed")).dead_lettered, 2));
  await tab.go("queue?name=trimmed");
  await tab.press("Choose all 2");
  await command(node, "topic", "trim", "dlq.trimmed", "--before", "1", "-y");
  await tab.press("Redrive");
  await tab.see("It leaves out 1 chosen letter");
  await tab.press("Redrive");
  await tab.see("Sent 1 job back to the queue.");
  await tab.go("queue?name=mail");
});

test("a queue on an existing topic says that the topic keeps its partitions", async () => {
  await node.call("POST", "topics", { name: "existing", partitions: 2 });
  const { notes } = await node.call("POST", "queues", {
    name: "existing",
    partitions: 5,
    configs: { "queue.ttl.ms": "3d" },
  });
  assert.match(notes.join(), /Topic existing exists, and keeps its 2 partitions/);
  assert.match(JSON.stringify(await node.call("GET", "queue?name=existing")), /"259200000"/);
  await tab.press("Change settings");
  assert.equal(await tab.page.getByLabel("Backoff").getAttribute("placeholder"), "0");
  await tab.press("Cancel");
});

test("a user who may only look is refused every action", async () => {
  await node.call("PUT", "user?name=guest", { password: PASSWORD });
  const onGroup = ["describe", "describe_configs"].map((it) => ({
    ...allow("guest", it, "mail"),
    resource_type: "group",
  }));
  await node.call("POST", "acls", [allow("guest", "describe", "*"), ...onGroup]);
  const calls: [string, string, unknown][] = [
    ["POST", "queues", { name: "other" }],
    ["PATCH", "queue?name=mail", { configs: { "queue.retry.backoff.ms": "5" } }],
    ["POST", "queue/pause?name=mail", undefined],
    ["POST", "queue/resume?name=mail", undefined],
    ["POST", "queue/purge?name=mail", { confirmed: true }],
    ["GET", "queue/dead-letters?name=mail", undefined],
    ["POST", "queue/redrive?name=mail", [{ partition: 0, offset: 1 }]],
  ];
  for (const [method, path, body] of calls)
    assert.equal((await node.callAs("guest", method, path, body)).status, 403, path);
  const guest = await Tab.open(browser, node);
  await guest.logIn("guest");
  await guest.follow("Queues");
  await guest.follow("mail");
  await guest.see("dead letters go to");
  await guest.see("To see the configs of topic mail, you need DescribeConfigs on it.");
  const purge = await node.callAs("guest", "POST", "queue/purge?name=mail", { confirmed: true });
  assert.match(purge.body, /This needs Read on group mail/);
  assert.doesNotMatch((await guest.buttons()).join(), /Pause|Purge|Change settings|Redrive/);
  await guest.page.close();
  await hasDepth(3);
});

test("a change that would remove jobs asks first", async () => {
  await tab.press("Change settings");
  await tab.fill({ "Time to live": "0" });
  await tab.press("Save");
  await tab.see("This change filters out or expires 3 of the 3 jobs");
  await tab.fill({ "Time to live": "", "Most deliveries": "", Backoff: "250" });
  await tab.press("Save");
  await tab.see("This removes share.delivery.count.limit.");
  await tab.press("Confirm");
  await tab.row("queue.retry.backoff.ms250").waitFor();
  assert.equal(await tab.row("share.delivery.count.limit").count(), 0);
  await hasDepth(3);
  await command(node, "queue", "send", "mail", "kept", "--delay", "1d");
  await tab.press("Change settings");
  await tab.fill({ "Time to live": "0" });
  await tab.press("Save");
  await tab.press("Confirm");
  await hasDepth(1);
});

test("a pause warns of the TTL, and shows until the queue is resumed", async () => {
  await tab.press("Pause");
  await tab.see("The TTL still applies");
  await tab.press("Pause");
  await tab.see("This queue is paused.");
  await tab.go("queues");
  await tab.row(/mail Paused/).waitFor();
  await tab.follow("mail");
  await tab.press("Resume");
  await tab.see("Resume queue mail.");
  await tab.press("Resume");
  await tab.see("Resumed queue mail.");
  assert.equal((await node.call("GET", "queue?name=mail")).paused, false);
});

test("a purge discards the waiting jobs", async () => {
  await tab.press("Purge");
  await tab.press("Purge");
  await tab.see("Purged 1 job.");
  await hasDepth(0);
});
