// A command and its route make the same plan of the same typed input, and the pages do what that plan shows.
import assert from "node:assert/strict";
import { after, afterEach, before, beforeEach, test } from "node:test";
import type { Browser, Route } from "playwright-core";
import { launch, Tab, violations } from "./browser";
import { allow, asked, attempt, command, eventually, type Node, PASSWORD, startCluster, stopAll } from "./nodes";

let browser: Browser, nodes: Node[], node: Node, tab: Tab;

const partitionOf = async (topic: string) => (await node.call("GET", `topic?name=${topic}`)).partitions[0];
const produce = (topic: string, count: number, record: object = { value: "a" }) =>
  node.call("POST", `records?topic=${topic}`, Array(count).fill(record));

async function createOn(name: string, replicas: string, configs = {}) {
  await eventually(() =>
    node.call("POST", "topics", { name, replication_factor: replicas.split(",").length, configs }),
  );
  await command(node, "cluster", "move", name, "--to", replicas);
}

before(async () => {
  browser = await launch();
  nodes = await startCluster(Array(3).fill("broker,controller"), { "share.coordinator.state.topic.num.partitions": 1 });
  node = nodes[0];
  await command(node, "cluster", "wait", "--brokers", "3");
  await createOn("orders", "2,3,1");
  await produce("orders", 5, { value: "old", timestamp: Date.now() - 4 * 86_400_000 });
  tab = await Tab.openAsAdmin(browser, node);
});
beforeEach(() => tab.go("no-such-page"));
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

const UNCLEAN = "unclean.leader.election.enable";

type Case = [command: string[], method: string, path: string, body: unknown, expected: RegExp];

const topicConfig = (key: string, value: string, expected: RegExp): Case => [
  ["topic", "alter", "orders", "-c", `${key}=${value}`],
  "PATCH",
  "configs?topic=orders",
  { [key]: value },
  expected,
];
const grow = (name: string, partitions: number, expected: RegExp): Case => [
  ["topic", "alter", name, "--partitions", String(partitions)],
  "PATCH",
  `topic?name=${name}`,
  { partitions },
  expected,
];
const move = (replicas: number[], expected: RegExp): Case => [
  ["cluster", "move", "orders", "--to", replicas.join()],
  "POST",
  "reassignments?topic=orders",
  { partition: 0, replicas },
  expected,
];

function deny({ principal = "User:bob", topic = "shop", pattern = "literal", host = "*" }, expected: RegExp): Case {
  const flags = ["--deny-principal", principal, "--topic", topic, "--resource-pattern-type", pattern, "--host", host];
  const acl = { ...allow("", "read", topic, host), principal, pattern_type: pattern, permission: "deny" };
  return [["acl", "create", ...flags, "--operation", "read"], "POST", "acls", [acl], expected];
}

const members = (verb: "add" | "remove", role: string, typed: string[], expected: RegExp): Case => [
  ["role", verb, role, ...typed],
  verb === "add" ? "POST" : "DELETE",
  `role/members?${new URLSearchParams({ name: role })}`,
  typed,
  expected,
];
const team = (prefix: string, expected: RegExp): Case => [
  ["team", "create", "shop", "--prefix", prefix, "--member", "bob"],
  "POST",
  "teams",
  { name: "shop", prefix, members: ["bob"] },
  expected,
];

/** Role contractors has the member eve, and this ACL. */
const ROLE_ACL = { ...allow("", "read", "salaries"), principal: "Role:contractors", permission: "deny" };

const CASES: Case[] = [
  topicConfig("retention.ms", "3d", /to 259200000.*older than 3 days: up to 5 records/),
  topicConfig("retention.ms", "7D", /to 604800000."\],"warnings":\[\]/),
  topicConfig("retention.ms", "3", /means 3 milliseconds/),
  topicConfig("retention.ms", "soon", /^refused.*expected a duration/),
  topicConfig("retention.bytes", "1.5GiB", /to 1610612736/),
  topicConfig("cleanup.policy", "compact", /all records of topic orders but the latest of each key/),
  topicConfig(UNCLEAN, "true", /Topic orders loses acknowledged records when an out-of-sync replica/),
  topicConfig(UNCLEAN, "false", /"warnings":\[\]/),
  [
    ["cluster", "config", "set", `${UNCLEAN}=true`],
    "PATCH",
    "configs?cluster=true",
    { [UNCLEAN]: "true" },
    /Every topic without a value of its own loses acknowledged records/,
  ],
  grow("orders", 3, /Add 2 partitions to topic orders."\],"warnings":\[\]/),
  grow("uneven", 4, /gets 1 replica, like partition 0. Others have 3/),
  grow("uneven", 1, /^refused.*2 partition/),
  topicConfig("no.such.key", "1", /^refused.*no\.such\.key/),
  [
    ["cluster", "config", "set", "log.retention.ms=1h"],
    "PATCH",
    "configs?cluster=true",
    { "log.retention.ms": "1h" },
    /Every topic without a value of its own loses what is older than 1 hour/,
  ],
  [
    ["cluster", "config", "set", "--broker", "2", "log.retention.ms=1h"],
    "PATCH",
    "configs?broker=2",
    { "log.retention.ms": "1h" },
    /Broker 2 ignores/,
  ],
  move([3], /deletes 2 of the 3 replicas.*1 replica instead of at least 2/),
  [
    ["cluster", "config", "delete", "log.retention.ms"],
    "PATCH",
    "configs?cluster=true",
    { "log.retention.ms": null },
    /can delete records of every topic/,
  ],
  move([3, 9], /^refused.*no broker 9/),
  move([1, 1], /^refused.*each once/),
  deny({ topic: "a b" }, /^refused.*matches no topic/),
  deny({ host: "10.0.0.0/99" }, /^refused.*matches no host/),
  move([2, 3, 1], /"changes":\[\]/),
  [["user", "delete", "admin"], "DELETE", "user?name=admin", undefined, /^refused.*Give the nodes another user/],
  deny({ principal: "user:bob" }, /deny User:bob at/),
  deny({ principal: "User: bob" }, /^refused.*matches no principal/),
  deny({ topic: "shop " }, /^refused.*remove the spaces/),
  deny({ topic: "shop.*" }, /^refused.*for a prefix/),
  deny({ topic: "*", pattern: "prefixed" }, /^refused.*the prefix \* matches no topic/),
  deny({ host: "db.example" }, /^refused.*matches no host/),
  deny({ principal: "role:contractors" }, /deny Role:contractors at.*"warnings":\[\]/),
  deny({ principal: "Role:nobody" }, /Role:nobody matches no client, because the role has no members/),
  deny({ principal: "Group:staff" }, /Group:staff matches no client.*groups\.claim\.name/),
  members("add", "Role:contractors", ["bob", "eve"], /\["Add User:bob to role contractors."\].*binds User:bob/),
  members("add", "contractors", ["eve"], /"changes":\[\]/),
  members("add", "contractors", ["Role:other"], /^refused.*cannot be a member/),
  members("add", "new ", ["bob"], /^refused.*no name for a role/),
  members("remove", "contractors", ["eve"], /frees User:eve from the ACL to deny/),
  members("remove", "contractors", ["bob"], /^refused.*User:bob is no member/),
  [["role", "delete", "contractors"], "DELETE", "role?name=contractors", undefined, /frees all members from/],
  team("ord", /prefixed topic dlq\.ord.*Add User:bob to role shop.*all rights on 1 existing topic/),
  team("dlq.", /^refused.*overlaps dlq\./),
];

test("a command and its route give the same plan and warnings, or the same refusal", async () => {
  await node.call("POST", "topics", { name: "uneven", partitions: 2, replication_factor: 3 });
  await node.call("POST", "reassignments?topic=uneven", { partition: 0, replicas: [1] });
  await eventually(async () => assert.deepEqual((await partitionOf("uneven")).replicas, [1]));
  await node.call("POST", "role/members?name=contractors", ["eve"]);
  await node.call("POST", "acls", [ROLE_ACL]);
  for (const [words, method, path, body, expected] of CASES) {
    const { code, output, errors } = await attempt(node, ...words, "--dry-run", "--json");
    const response = await node.callAs("admin", method, `${path}${path.includes("?") ? "&" : "?"}dry_run=true`, body);
    const result = JSON.parse(response.body);
    assert.equal(code === 0, response.status === 200, `${words.join(" ")}: ${errors} ${response.body}`);
    if (code === 0) assert.deepEqual(JSON.parse(output), result);
    else assert.match(`refused ${errors.replaceAll("\n", " ")}`, expected);
    assert.match(code === 0 ? response.body : `refused ${result.error.message}`, expected);
  }
  assert.deepEqual(await node.call("GET", "acls"), [ROLE_ACL]);
  assert.deepEqual(await node.call("GET", "roles"), [{ name: "contractors", members: ["User:eve"], acls: [ROLE_ACL] }]);
  assert.deepEqual((await partitionOf("orders")).replicas, [2, 3, 1]);
  assert.equal((await node.callAs("admin", "DELETE", "deleted-topic?id=any&dry_run=true")).status, 400);
  assert.equal((await node.callAs("admin", "DELETE", "topic?name=orders&dry-run=true")).status, 400);
  assert.equal((await node.callAs("admin", "POST", "topics?dry_run=true", { name: "orders" })).status, 409);
  const { errors } = await attempt(node, "topic", "alter", "orders", "-r", "1", "--dry-run");
  assert.match(errors, /deletes 2 of the 3 replicas/);
});

test("a page applies a plan with warnings only after a confirmation, and shows units", async () => {
  await tab.go("topic?name=orders&tab=configs");
  await tab.press("Edit", /^retention\.ms/);
  await tab.fill({ Value: "3" });
  await tab.press("Save");
  await tab.see("means 3 milliseconds");
  await tab.fill({ Value: "30d" });
  await tab.press("Save");
  await tab.row("retention.ms2592000000 (30 d)").waitFor();
  await tab.follow("Partitions");
  await tab.press("Reassign");
  await tab.press("Reassign");
  await tab.see("Nothing has changed");
  await tab.press("Reassign");
  await tab.fill({ "Broker ids": "3" });
  await tab.press("Reassign");
  await tab.see("This deletes 2 of the 3 replicas");
  assert.deepEqual((await partitionOf("orders")).replicas, [2, 3, 1]);
  await tab.press("Cancel");
  await tab.go("users");
  await tab.press("Delete", "adminSCRAM");
  await tab.see("Give the nodes another user");
  assert.ok(await tab.page.locator("dialog button.primary").isDisabled());
  await tab.press("Cancel");
  await tab.press("Change password", "adminSCRAM");
  await tab.see("The nodes log in as this user.");
  await tab.press("Cancel");
});

test("a reset commits the offsets of its preview", async () => {
  await createOn("invoices", "1,2,3");
  await produce("invoices", 120);
  await node.createGroup("billing", "invoices");
  await tab.go("group?name=billing");
  await tab.press("Reset offsets");
  await tab.choose("Reset to", "Latest");
  await tab.press("Preview");
  await tab.row(/120$/).waitFor();
  await produce("invoices", 50);
  await tab.press("Reset");
  await tab.see("Reset 1 offset.");
  assert.equal((await node.call("GET", "group?name=billing")).lag, 50);
  await tab.go("queue?name=billing");
  await tab.see("Group billing is a classic group");
});

test("a previewed reset fails if its topic is new, or if the offset of its shift has moved", async () => {
  await createOn("parcels", "1");
  await produce("parcels", 5);
  await node.createGroup("shipping", "parcels");
  await tab.go("group?name=shipping");
  await tab.press("Reset offsets");
  await tab.choose("Reset to", "Relative");
  await tab.fill({ "Shift by": "1" });
  await tab.press("Preview");
  await tab.row(/01$/).waitFor();
  await command(node, "group", "reset-offsets", "shipping", "--to", "3", "-y");
  await tab.press("Reset");
  await tab.see("is no longer 0");
  await tab.choose("Reset to", "Latest");
  await tab.press("Preview");
  await tab.row(/35$/).waitFor();
  await command(node, "topic", "delete", "parcels", "-y");
  await createOn("parcels", "1");
  await tab.press("Reset");
  await tab.see("parcels was deleted and created again meanwhile");
  await tab.press("Cancel");
});

test("a move shows its bytes, its form holds the target, and a revert keeps the leader", async () => {
  await createOn("images", "2,3", { "leader.replication.throttled.replicas": "*" });
  // A move keeps a leader that is among its replicas.
  await command(node, "cluster", "elect-leaders");
  await eventually(async () => assert.equal((await partitionOf("images")).leader, 2));
  for (let n = 0; n < 4; n++) await produce("images", 1, { value: "x".repeat(700_000) });
  await node.call("PATCH", "configs?cluster=true", { "leader.replication.throttled.rate": "1" });
  await node.call("PATCH", "topic?name=images", { partitions: 2 });
  await node.call("POST", "reassignments?topic=images", { partition: 0, replicas: [1, 3] });
  await tab.go("topic?name=images&tab=partitions");
  await tab.see("2 partitions · replication factor 2 to 3");
  await tab.press("Reassign", /^0/);
  assert.equal(await tab.page.getByLabel("Broker ids").inputValue(), "1, 3");
  await tab.press("Cancel");
  await tab.go("reassignments");
  await tab.row(/images.* of 2\.\d MB/).waitFor();
  await tab.press("Revert", "images");
  await tab.see("Its replicas will be 2, 3, in this order. Broker 2 stays the leader.");
  await tab.press("Revert");
  await tab.see("No reassignments in progress");
  const { leader, replicas } = await partitionOf("images");
  assert.deepEqual({ leader, replicas }, { leader: 2, replicas: [2, 3] });
  await tab.go("topic?name=images");
  await tab.see("2 partitions · replication factor 2 ·");

  // The leader is not the first replica.
  await command(node, "cluster", "move", "images:0", "--to", "3,2");
  await node.call("POST", "reassignments?topic=images", { partition: 0, replicas: [3, 1] });
  const { changes, warnings } = await node.call("DELETE", "reassignments?topic=images&dry_run=true", { partition: 0 });
  await node.call("DELETE", "reassignments?topic=images", { partition: 0 });
  const after = await partitionOf("images");
  assert.ok(
    changes[0].endsWith(`be ${after.replicas.join(", ")}, in this order. Broker ${after.leader} stays the leader.`),
  );
  assert.match(warnings[0], /before the move is unknown/);
});

test("a deletion says whether it is final, whichever node receives it", async () => {
  await command(node, "queue", "create", "mail");
  await command(node, "queue", "send", "mail", "a", "b");
  await tab.go("topic?name=mail");
  await tab.press("Delete topic");
  await tab.see("The deletion is final.");
  await tab.see("Topic mail has up to 2 records.");
  await tab.see("Queue mail loses topic mail, with 2 unfinished jobs.");
  await node.call("PATCH", "configs?broker=2", { "deleted.topic.retention.ms": "1h" });
  await eventually(async () =>
    assert.match((await attempt(node, "topic", "delete", "mail", "--dry-run")).errors, /undelete it for 1 hour/),
  );
  await tab.fill({ confirm: "mail" });
  await tab.press("Delete");
  await tab.see("You can undelete it for 1 hour");
  await tab.press("Delete");
  await tab.press("Undelete", "mail");
  await tab.see("Retention by time resumes");
  await tab.press("Cancel");
  await tab.row(/^mailComplete1\d+ B/).waitFor();
  await tab.press("Purge", /^mailComplete/);
  await tab.see(/One copy of them has \d+ B/);
  await tab.press("Cancel");
  assert.match(await command(node, "topic", "undelete"), /complete +\d+ B/);
});

test("a broker's page tells its own value from the one in effect", async () => {
  await node.call("PATCH", "configs?broker=1", { "deleted.topic.retention.ms": "1m" });
  await tab.go("broker?name=1");
  await tab.fill({ "Search configs": "deleted.topic.retention.ms" });
  await tab.row(/3600000.* is in effect instead of 60000/).waitFor();
  await tab.press("Edit", /^deleted\.topic\.retention/);
  assert.equal(await tab.page.locator("dialog input").inputValue(), "60000");
  await tab.press("Cancel");
  const listed = await command(node, "cluster", "config", "list", "--broker", "1");
  assert.match(listed, /broker +3600000 \(in effect instead of 60000\)/);
});

test("a broker's page changes the default of all brokers", async () => {
  await tab.go("broker?name=1");
  await tab.fill({ "Search configs": "message.max.bytes" });
  await tab.press("Edit", /^message\.max\.bytes/);
  await tab.fill({ Value: "2MiB" });
  await tab.press("Save");
  await tab.see("Updated message.max.bytes for the cluster.");
  await eventually(async () =>
    assert.match(
      await command(node, "cluster", "config", "list", "--broker", "3"),
      /message.max.bytes +cluster +2097152/,
    ),
  );
});

test("a new user does not replace one that exists, and a failure outlasts its dialog", async () => {
  await tab.go("users");
  await tab.press("Create user");
  await tab.fill({ Name: "guest", Password: "other" });
  const held = Promise.withResolvers<Route>();
  await tab.page.route("**/user?*", held.resolve, { times: 1 });
  await tab.press("Create");
  const request = await held.promise;
  await node.call("PUT", "user?name=guest", { password: PASSWORD });
  await tab.page.keyboard.press("Escape");
  await request.continue();
  await tab.see(/Create user failed.*guest already exists/);
  await tab.press("Dismiss");
  assert.equal((await node.callAs("guest", "GET", "topics")).status, 200);
});

test("a lost response and a refused batch say what may have been stored", async () => {
  await tab.go("topic?name=orders");
  await tab.press("Produce");
  await tab.page.route("**/records?*", (route) => route.abort(), { times: 1 });
  await tab.press("Produce");
  await tab.see("The change may have been made");
  await tab.press("Cancel");
  await node.call("POST", "topics", { name: "keyed", partitions: 2, configs: { "cleanup.policy": "compact" } });
  const response = await node.callAs("admin", "POST", "records?topic=keyed", [
    { key: "a", partition: 0 },
    { partition: 1 },
  ]);
  const { error, written } = JSON.parse(response.body);
  assert.match(error.message, /stored 1 of 2 records/i);
  assert.deepEqual(written, [{ partition: 0, offset: 0 }, null]);
});

test("a live tail follows new partitions, and a phone can open its records", async () => {
  await tab.go("topic?name=keyed");
  await tab.press("Live tail");
  await node.call("PATCH", "topic?name=keyed", { partitions: 3 });
  await eventually(() => produce("keyed", 1, { key: "newcomer", partition: 2 }));
  const opener = tab.row("newcomer").getByTitle("Open", { exact: true });
  await tab.page.setViewportSize({ width: 390, height: 800 });
  const box = await opener.boundingBox();
  assert.ok(box && box.x + box.width <= 390, JSON.stringify(box));
  await opener.click();
  await tab.press("Close");
  await tab.page.setViewportSize({ width: 1360, height: 800 });
});

test("with one node down, a move to it is stuck, a purge and a trim report their part, and the risks have a time", async () => {
  await node.call("POST", "topics", { name: "jobs", partitions: 3, replication_factor: 1 });
  for (const partition of [0, 1, 2])
    await command(node, "cluster", "move", `jobs:${partition}`, "--to", `${partition + 1}`);
  await command(node, "queue", "create", "jobs");
  for (const partition of [0, 1, 2]) await produce("jobs", 100, { value: "job", partition });
  await createOn("single", "1");
  await createOn("shrinking", "1,2,3");
  const confirmTrim = await asked(node, "topic", "trim", "jobs", "--before", "end", "--wait", "1s");
  assert.equal(await nodes[2].end("TERM"), 0);
  await eventually(() => node.call("POST", "reassignments?topic=single", { partition: 0, replicas: [3] }));
  // This move copies nothing, and waits for a replica that stays.
  await node.call("POST", "reassignments?topic=shrinking", { partition: 0, replicas: [1, 3] });
  await tab.go("reassignments");
  await tab.row(/single.*Stuck: broker 3 is down/).waitFor();
  await tab.row(/shrinking.*Stuck: broker 3 is down/).waitFor();
  const { warnings } = await node.call("DELETE", "topic?name=jobs&dry_run=true");
  assert.match(warnings.join(), /an unknown number of records.*at least 200 unfinished jobs/);
  assert.match((await node.call("POST", "queue/purge?name=jobs", {})).question, /at least 200 waiting jobs/);
  const purge = await node.callAs("admin", "POST", "queue/purge?name=jobs", { confirmed: true });
  assert.match(purge.body, /purged 200 jobs, but not all/i);
  assert.match(await confirmTrim(), /trimmed 2 of 3 partitions, but not all/);
  const absent = await node.call("PATCH", "configs?cluster=true&dry_run=true", { "message.max.bytes": "3MiB" });
  assert.deepEqual(absent.warnings, ["Broker 3 does not respond. If it has a value of its own, it keeps that."]);
  await tab.follow("Overview");
  await tab.press("Check for risks");
  await tab.see(/Checked at \d\d:\d\d/);
  await tab.see(/The last check has found \d+ critical risk/);
  const risks = tab.page.getByRole("region", { name: "Risks" });
  await risks
    .locator("code", { hasText: /^goatq / })
    .first()
    .waitFor();
  assert.doesNotMatch(await risks.innerText(), /`/);
});

test("a deletion's warning does not wait for a broker that hangs", async () => {
  // Nothing fences the broker, so only the plan's own bound ends the wait.
  const [first, second] = await startCluster(["broker,controller", "broker"], { "broker.session.timeout.ms": 600_000 });
  await command(first, "cluster", "wait", "--brokers", "2");
  await first.call("POST", "topics", { name: "slow", replication_factor: 1 });
  await command(first, "cluster", "move", "slow", "--to", "2");
  await eventually(() => first.call("POST", "records?topic=slow", [{ value: "a" }]));
  const warnings = async () => {
    const options = { signal: AbortSignal.timeout(15_000) };
    const { body } = await first.callAs("admin", "DELETE", "topic?name=slow&dry_run=true", undefined, options);
    return JSON.parse(body).warnings;
  };
  await eventually(async () => assert.equal((await warnings())[1], "Topic slow has up to 1 record."));
  process.kill(second.pid, "SIGSTOP");
  try {
    assert.deepEqual(await warnings(), ["The deletion is final.", "Topic slow has an unknown number of records."]);
  } finally {
    await Promise.all([first.end("KILL"), second.end("KILL")]);
  }
});

test("without a quorum, no user sees a healthy cluster, and an ended session says so", async () => {
  await node.call("POST", "acls", [allow("guest", "describe", "single")]);
  const guest = await Tab.open(browser, node);
  await guest.logIn("guest");
  await nodes[1].end("KILL");
  await tab.follow("Overview");
  await tab.see("1 of 3");
  await tab.see("Broker 2 does not respond.");
  await guest.see("This node has no metadata quorum.");
  await guest.follow("Topics");
  await guest.row("singleUnknown").waitFor();
  await guest.page.context().clearCookies();
  await guest.see("Your session has ended");
  await guest.page.close();
});
