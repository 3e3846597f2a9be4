// Every page in Chromium, against a cluster with SCRAM and ACLs and against a node with default settings.
import assert from "node:assert/strict";
import { after, afterEach, before, beforeEach, test } from "node:test";
import type { Browser } from "playwright-core";
import { launch, Tab, violations } from "./browser";
import { allow, background, command, eventually, type Node, PASSWORD, startCluster, startNode, stopAll } from "./nodes";

const MARKUP = `<img src=x onerror="document.title='injected'"><script>throw 1</script>`;
const MINUTE = 60_000;

let browser: Browser, nodes: Node[], node: Node, tab: Tab, traffic: NodeJS.Timeout;

const createTopic = (name: string, partitions = 1, replication_factor = 3) =>
  node.call("POST", "topics", { name, partitions, replication_factor });

/** Produces to "orders" at a varying rate, and consumes it with librdkafka. */
function startTraffic() {
  const settings = [
    "security.protocol=SASL_PLAINTEXT",
    "sasl.mechanism=SCRAM-SHA-256",
    "sasl.username=admin",
    `sasl.password=${PASSWORD}`,
    "auto.commit.interval.ms=500",
  ];
  const kcat = (...args: string[]) =>
    background("kcat", [
      "-b",
      `127.0.0.1:${node.kafkaPort}`,
      ...settings.flatMap((setting) => ["-X", setting]),
      ...args,
    ]);
  for (const group of ["fulfilment", "billing"]) kcat("-G", group, "orders");
  const producer = kcat("-P", "-t", "orders", "-K", "|");
  let id = 0;
  traffic = setInterval(() => {
    for (let left = 60 + 25 * Math.sin(Date.now() / 8000); left > 0; left--) {
      producer.stdin.write(
        `order-${++id}|${JSON.stringify({ id, status: "paid", total: (id * 37) % 500, items: [{ sku: `A-${id % 90}`, quantity: 2 }] })}\n`,
      );
    }
  }, 500);
}

before(async () => {
  browser = await launch();
  nodes = await startCluster(["broker,controller", "broker,controller", "broker,controller"], {
    "deleted.topic.retention.ms": "3600000",
  });
  node = nodes[0];
  await eventually(() => createTopic("orders", 6));
  startTraffic();
  tab = await Tab.openAsAdmin(browser, node);
});
beforeEach(() => tab.go("no-such-page"));
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  clearInterval(traffic);
  stopAll();
  await browser.close();
});

test("a topic is created, configured, grown and deleted", async () => {
  await tab.follow("Topics");
  await tab.press("Create topic");
  await tab.fill({ Name: "orders", Partitions: "2", Configs: "cleanup.policy = compact\n" });
  await tab.press("Create");
  await tab.see("already exists");
  await tab.screenshot("create-topic");
  await tab.fill({ Name: "inventory" });
  await tab.press("Create");
  await tab.follow("inventory");
  await tab.see("No records");
  await tab.follow("Configs");
  await tab.press("Edit", /^retention\.ms/);
  await tab.fill({ Value: "3600000" });
  await tab.press("Save");
  await tab.row("retention.ms3600000").waitFor();
  await tab.screenshot("configs");
  await node.call("PATCH", "configs?topic=inventory", { durability: "fsync-majority", "min.insync.replicas": "1" });
  await tab.see("raises the minimum ISR to 2 of 3 replicas");
  await tab.press("Reset", "cleanup.policycompact");
  await tab.press("Reset");
  await tab.row("cleanup.policydelete").waitFor();
  await tab.press("Add partitions");
  await tab.fill({ "New total": "4" });
  await tab.press("Add");
  await tab.see("4 partitions ·");
  await tab.press("Delete topic");
  await tab.fill({ confirm: "orders" });
  await tab.press("Delete");
  await tab.see("Type inventory to confirm");
  await tab.fill({ confirm: "inventory" });
  await tab.press("Delete");
  await tab.see("Deleted topic");
  await tab.go("topic?name=inventory");
  await tab.see("Not found");
});

test("a deleted topic is undeleted under a new name, or purged", async () => {
  for (const name of ["mistake", "obsolete"]) {
    await createTopic(name);
    await eventually(() => node.call("DELETE", `topic?name=${name}`));
  }
  await tab.go("topics");
  await tab.row("obsoleteComplete").waitFor();
  await tab.screenshot("deleted");
  await tab.press("Undelete", "mistake");
  await tab.fill({ Name: "orders" });
  await tab.press("Undelete");
  await tab.see("already exists");
  await tab.fill({ Name: "rescued" });
  await tab.press("Undelete");
  await tab.see("Not carried to the new name");
  await tab.press("Undelete");
  await tab.row("rescuedIn sync").waitFor();
  await tab.press("Purge", "obsolete");
  await tab.press("Purge");
  await tab.see("Purged topic obsolete");
  await tab.row("obsolete").waitFor({ state: "detached" });
});

test("the message browser seeks, pages, filters and tails", async () => {
  await createTopic("clicks");
  const start = (Math.floor(Date.now() / MINUTE) - 600) * MINUTE;
  await node.call(
    "POST",
    "records?topic=clicks",
    Array.from({ length: 600 }, (_, n) => ({ value: `click ${n}.`, timestamp: start + n * MINUTE })),
  );
  const firstIs = (value: string) => tab.page.locator("tbody tr:first-child", { hasText: value }).waitFor();
  const search = async (position: string, fields: Record<string, string>, first: string) => {
    await tab.choose("Start at", position);
    await tab.fill(fields);
    await tab.press("Search");
    await firstIs(first);
  };
  await tab.go("topic?name=clicks");
  await firstIs("click 599.");
  await search("Earliest", {}, "click 0.");
  await tab.press("Read more");
  await tab.see("1–50 of 600");
  await tab.press("Next");
  await firstIs("click 50.");
  await search("Offset", { Offset: "123" }, "click 123.");
  const inTokyo = new Date(start + (200 + 9 * 60) * MINUTE).toISOString().slice(0, 16);
  await search("Time", { "Local time": inTokyo }, "click 200.");
  await search("Latest", { Contains: "click" }, "click 599.");
  await search("Latest", { Contains: "CLICK 7." }, "click 7.");
  await tab.see("1 record of 600 read");
  await tab.press("Live tail");
  await node.call("POST", "records?topic=clicks", [{ value: "click 7. again" }, { value: "other" }]);
  await firstIs("again");
  await tab.see("2 records of 602 read");
});

test("produced records are shown as JSON, text and hex", async () => {
  await createTopic("payments", 3);
  await tab.go("topic?name=payments");
  const json = `{"id":9007199254740993,"note":"a, \\"b\\": é","tags":[],"card":{"verified":true}}`;
  await tab.press("Produce");
  await tab.fill({ Key: "payment-1", Value: json, Headers: "trace=a=1" });
  await tab.screenshot("produce");
  await tab.press("Produce");
  await tab.press(json);
  await tab.see(`"id": 9007199254740993,`);
  await tab.page.getByRole("region", { name: "Header trace" }).getByText("a=1").waitFor();
  await tab.screenshot("record");
  await tab.press("Text");
  await tab.page.getByRole("dialog").getByText(json).waitFor();
  await tab.press("Hex");
  await tab.see("00000000 7b 22 69 64");
  await tab.screenshot("record-hex");
  await tab.press("Close");
  await tab.press("Produce");
  await tab.fill({ Value: "00FF 80" });
  await tab.choose("Send the value as", "hex");
  await tab.press("Produce");
  await tab.row("00 ff 80").waitFor();
});

test("markup in records and group names stays text", async () => {
  const assertInert = async () => {
    assert.equal(await tab.page.locator("main img, main script").count(), 0);
    assert.notEqual(await tab.page.title(), "injected");
  };
  await createTopic("comments");
  await node.call("POST", "records?topic=comments", [
    { key: JSON.stringify({ [MARKUP]: MARKUP }), value: MARKUP, headers: [{ key: MARKUP, value: MARKUP }] },
  ]);
  await tab.go("topic?name=comments");
  await tab.press(MARKUP);
  await tab.see(`Header ${MARKUP}`);
  await assertInert();
  for (const name of [MARKUP, "../a?b=%2F&c#d+é"]) {
    await node.createGroup(name, "comments");
    await tab.go("groups");
    await tab.row(name).waitFor();
    await assertInert();
    await tab.follow(name);
    await tab.press("Delete group");
    assert.equal(await tab.page.locator("h1").textContent(), name);
    await assertInert();
    if (name === MARKUP) await tab.screenshot("markup");
    await tab.press("Delete");
    await tab.see(`Deleted group ${name}`);
  }
});

test("offsets are reset after a preview", async () => {
  await createTopic("invoices");
  await node.call("POST", "records?topic=invoices", Array(40).fill({ value: "invoice" }));
  await node.createGroup("archiver", "invoices");
  await tab.go("topic?name=invoices&tab=groups");
  await tab.follow("archiver");
  await tab.see("Records 40");
  await tab.press("Reset offsets");
  await tab.choose("Reset to", "Offset");
  await tab.fill({ Offset: "25" });
  await tab.press("Preview");
  await tab.row(/25$/).waitFor();
  await tab.screenshot("reset");
  assert.equal((await node.call("GET", "group?name=archiver")).lag, 40);
  await tab.press("Reset");
  await tab.see("Records 15");
});

test("a live group shows its members and lag over time", async () => {
  await node.createGroup("analytics", "orders");
  await tab.go("groups");
  await tab.row("fulfilmentStable").waitFor();
  await tab.row("analytics").locator("polyline[points*=' ']").waitFor({ state: "attached" });
  await tab.screenshot("groups");
  await tab.follow("fulfilment");
  await tab.row("orders: 0, 1, 2, 3, 4, 5").waitFor();
  await tab.screenshot("group");
});

test("a running group is reset, and the dialog shows who has rejoined", async () => {
  await tab.go("group?name=billing");
  await tab.row("orders: 0, 1, 2, 3, 4, 5").waitFor();
  await tab.press("Reset offsets");
  await tab.see("or let the reset remove them");
  await tab.page.getByLabel("Remove the members").check();
  await tab.choose("Reset to", "Latest");
  await tab.press("Preview");
  await tab.see("also in partitions that this reset does not name");
  await tab.press("Reset");
  await tab.see("Reset 6 offsets. 1 of 1 member rejoined.");
  await tab.row(/orders-0 at \d/).waitFor();
  await tab.screenshot("rejoined");
  await tab.press("Close");
});

test("a reassignment is started, listed and reverted", async () => {
  await node.call("POST", "topics", {
    name: "images",
    partitions: 1,
    replication_factor: 1,
    configs: { "leader.replication.throttled.replicas": "*" },
  });
  for (let n = 0; n < 4; n++) await node.call("POST", "records?topic=images", [{ value: "x".repeat(700_000) }]);
  for (const id of [1, 2, 3])
    await node.call("PATCH", `configs?broker=${id}`, { "leader.replication.throttled.rate": "1" });
  await tab.go("topic?name=images&tab=partitions");
  await tab.press("Reassign");
  await tab.fill({ "Broker ids": "1, 2,3" });
  await tab.press("Reassign");
  await tab.follow("Reassignments");
  await tab.row("images").waitFor();
  await tab.screenshot("reassignments");
  await tab.press("Revert", "images");
  await tab.press("Revert");
  await tab.see("No reassignments in progress");
});

test("a queue shows its figures and settings, and links to its dead letters", async () => {
  await command(node, "queue", "create", "emails", "--backoff", "5s");
  const produce = (header: string, count: number) =>
    command(node, "topic", "produce", "emails", "-H", header, ...Array<string>(count).fill(`--value=${header}`));
  await produce("goatq-priority=1", 4);
  await produce("goatq-delay-ms=86400000", 3);
  await produce("goatq-ttl-ms=0", 1);
  await tab.follow("Queues");
  await tab.row(/emailsemails07031\d+ s/).waitFor();
  await tab.screenshot("queues");
  await tab.follow("emails");
  await tab.row("queue.retry.backoff.ms5000").waitFor();
  await tab.row(/^emails07031\d+ s/).waitFor();
  await tab.screenshot("queue");
  await tab.follow("dlq.emails");
  await tab.see("goatq-ttl-ms=0");
});

test("a mirror shows its partitions", async () => {
  const source = await startNode();
  await source.call("POST", "topics", { name: "shipments", partitions: 2 });
  await source.call("POST", "records?topic=shipments", Array(77).fill({ value: "shipped", partition: 0 }));
  await command(node, "mirror", "create", "legacy", "--source", `127.0.0.1:${source.kafkaPort}`);
  await tab.follow("Mirrors");
  await tab.row(/shipments0mirroring.*77770/).waitFor();
  await tab.screenshot("mirrors");
  await source.end("KILL");
  await tab.page.locator(".card > header", { hasText: /lag unknown.*(retrying|degraded)/ }).waitFor();
});

test("users and ACLs are created and deleted", async () => {
  await command(node, "quota", "set", "--user", "checkout", "producer_byte_rate=1000000");
  await tab.follow("Users");
  await tab.press("Create user");
  await tab.fill({ Name: "checkout", Password: "initial" });
  await tab.press("Create");
  await tab.press("Change password", "checkout");
  await tab.fill({ Password: PASSWORD });
  await tab.press("Save");
  await tab.see("Changed the password");
  await tab.see("producer_byte_rate=1000000");
  await tab.screenshot("users");
  await tab.follow("ACLs");
  await tab.press("Create ACL");
  await tab.fill({ Principal: "checkout", "Resource name": "ord" });
  await tab.choose("Pattern", "prefixed");
  await tab.screenshot("create-acl");
  await tab.press("Create");
  await tab.row("User:checkout").waitFor();
  await tab.screenshot("acls");
  const status = async () => (await node.callAs("checkout", "GET", "topic?name=orders")).status;
  assert.equal(await status(), 200);
  await tab.press("Delete", "User:checkout");
  await tab.press("Delete");
  await tab.see("Deleted the ACL");
  assert.equal(await status(), 403);
  await tab.follow("Users");
  await tab.press("Delete", "checkoutSCRAM");
  await tab.press("Delete");
  await tab.see("Deleted user");
  assert.equal(await status(), 401);
});

test("a user without permission sees nothing and changes nothing", async () => {
  await node.call("PUT", "user?name=guest", { password: PASSWORD });
  const guest = await Tab.open(browser, node);
  await guest.logIn("guest", "wrong");
  await guest.see("Login failed");
  await guest.screenshot("login");
  await guest.logIn("guest");
  await guest.see("Permission denied");
  await guest.screenshot("denied");
  for (const route of [
    "brokers",
    "broker?name=2",
    "topic?name=orders",
    "group?name=fulfilment",
    "queue?name=emails",
    "mirrors",
    "reassignments",
    "users",
    "acls",
    "roles",
  ]) {
    await guest.go("groups");
    await guest.see("No groups");
    await guest.go(route);
    await guest.see("Permission denied");
  }
  await guest.go("topics");
  await guest.see("No topics");
  assert.ok(!(await guest.buttons()).includes("Create topic"));
  assert.equal(await guest.page.getByText("Create one to get started").count(), 0);
  assert.equal((await node.callAs("guest", "POST", "topics", { name: "forbidden" })).status, 403);
  await node.call("POST", "acls", [allow("guest", "describe", "orders")]);
  await guest.go("topic?name=orders");
  await guest.see("6 partitions");
  await guest.see("Permission denied");
  await guest.press("Log out");
  await guest.see("Log in to goatQ");
  await guest.page.close();
});

test("the keyboard reaches search, links and dialogs", async () => {
  const keys = async (...names: string[]) => {
    for (const name of names) await tab.page.keyboard.press(name);
  };
  await tab.go("topics");
  await tab.row("orders").waitFor();
  await tab.loaded();
  await tab.screenshot("topics");
  await keys("Tab", "Enter");
  await tab.page.locator("dialog [name=name]:focus").waitFor();
  await keys("Escape");
  await tab.page.locator("button:focus", { hasText: "Create topic" }).waitFor();
  await keys("/", ..."order", ...Array(8).fill("Tab"), "Enter");
  await tab.see(`"status":"paid"`);
  await tab.screenshot("messages");
  await tab.follow("Partitions");
  await tab.row(/^5In sync/).waitFor();
  await tab.screenshot("partitions");
});

test("a new node needs no login, shows empty states, keeps the theme and reports its own absence", async () => {
  const fresh = await Tab.open(browser, await startNode());
  await fresh.see("Healthy.");
  await fresh.screenshot("new-node");
  const states = {
    topics: "No topics",
    schemas: "The schema registry is off",
    groups: "No groups",
    queues: "No queues",
    mirrors: "No mirrors",
    acls: "Authorization is off",
    users: "No users",
    roles: "Authorization is off",
    guardrails: "No guardrails",
    "my-access": "You may do everything",
  };
  for (const [route, text] of Object.entries(states)) {
    await fresh.go(route);
    await fresh.see(text);
  }
  await fresh.screenshot("empty");
  await fresh.choose("Theme", "dark");
  await fresh.page.reload();
  assert.equal(await fresh.page.evaluate(() => getComputedStyle(document.body).backgroundColor), "rgb(14, 18, 23)");
  await fresh.loaded();
  await fresh.node.end("KILL");
  await fresh.follow("Topics");
  await fresh.see("This node did not respond");
  await fresh.page.close();
});

test("the overview and broker pages show every broker, and one that stops", async () => {
  await tab.follow("Overview");
  await tab.see("Healthy.");
  await tab.see(/p99 [\d.]+ m?s/);
  for (const id of [1, 2, 3]) await tab.row(new RegExp(`Broker ${id}Online.*kB/s`)).waitFor();
  const hasHistory = async () => assert((await node.call("GET", "activity"))[0].samples.length > 30);
  if (process.env.SCREENSHOTS) await eventually(hasHistory, 2 * MINUTE);
  await tab.screenshot("overview");
  await tab.follow("Broker 2");
  await tab.fill({ "Search configs": "rack" });
  await tab.row("broker.rackzone-b").waitFor();
  await tab.screenshot("broker");
  await tab.follow("Brokers");
  await tab.see("Active controller");
  await tab.row(/^3.*node-2.*%/).waitFor();
  await tab.screenshot("brokers");
  assert.equal(await nodes[2].end("TERM"), 0);
  await tab.follow("Overview");
  await tab.see("Broker 3 is fenced");
  await tab.press("Check for risks");
  await tab.page
    .getByRole("region", { name: "Risks" })
    .getByText(/down.*3/)
    .first()
    .waitFor();
  await tab.screenshot("degraded");
  await tab.page.setViewportSize({ width: 420, height: 800 });
  await eventually(async () => assert.equal(await tab.page.evaluate(() => document.documentElement.scrollWidth), 420));
  await tab.screenshot("narrow");
});
