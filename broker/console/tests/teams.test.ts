// Two teams share three nodes: roles, guardrails, and what a user without rights on the cluster sees.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { launch, Tab, violations } from "./browser";
import { allow, command, eventually, type Node, PASSWORD, startCluster, stopAll } from "./nodes";

/** Begins every name of the other team. */
const OTHER = /search|sam\b/;
const DENIAL = { ...allow("", "read", "pay.salaries"), principal: "Role:contractors", permission: "deny" };

let browser: Browser, nodes: Node[], node: Node, tab: Tab, ada: Tab;

async function callAs(user: string, method: string, path: string, body?: unknown) {
  const response = await node.callAs(user, method, path, body);
  assert.equal(response.status, 200, `${method} ${path}: ${response.body}`);
  return JSON.parse(response.body);
}

const membersOf = async (name: string) => (await node.call("GET", `role?name=${name}`)).members;

before(async () => {
  browser = await launch();
  nodes = await startCluster(Array(3).fill("broker,controller"), {
    "share.coordinator.state.topic.num.partitions": 1,
    "deleted.topic.retention.ms": 3_600_000,
    "schema.registry.listener": "127.0.0.1:0",
  });
  node = nodes[0];
  await command(node, "cluster", "wait", "--brokers", "3");
  for (const user of ["ada", "sam"]) await node.call("PUT", `user?name=${user}`, { password: PASSWORD });
  await node.call("POST", "teams", { name: "search", prefix: "search.", members: ["sam"] });
  tab = await Tab.openAsAdmin(browser, node);
  ada = await Tab.open(browser, nodes[1]);
  await eventually(async () => assert.equal((await nodes[1].callAs("ada", "GET", "access")).status, 200));
  await ada.logIn("ada");
});
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

test("a team is onboarded after its ACLs were shown, and not on another team's prefix", async () => {
  await ada.follow("My access");
  await ada.see("No ACL applies to you");
  await tab.follow("Roles");
  await tab.press("Onboard a team");
  await tab.fill({ Name: "payments", Prefix: "search.pay", Members: " ada\n\n" });
  await tab.press("Preview");
  await tab.see("which belongs to team search");
  await tab.fill({ Prefix: "pay." });
  await tab.press("Preview");
  await tab.see(/prefixed topic dlq\.pay\./);
  await tab.see("Add User:ada to role payments.");
  await tab.screenshot("onboard");
  assert.equal((await node.callAs("admin", "GET", "role?name=payments")).status, 404);
  await tab.press("Confirm");
  await tab.row("paymentsUser:ada7").waitFor();
  await tab.screenshot("roles");
  await ada.row(/Role:payments.*transactional id\s*pay\./).waitFor();
});

test("a team sees its sizes, rights, quotas and rules, and nothing of another team", async () => {
  for (const [user, prefix] of [
    ["ada", "pay."],
    ["sam", "search."],
  ]) {
    for (const name of ["orders", "old"]) await callAs(user, "POST", "topics", { name: prefix + name, partitions: 3 });
    await eventually(() => callAs(user, "POST", `records?topic=${prefix}orders`, [{ value: "x".repeat(5000) }]));
    await callAs(user, "DELETE", `topic?name=${prefix}old`);
    await eventually(() => callAs(user, "POST", "queues", { name: `${prefix}jobs` }));
    const subject = `subject?name=${prefix}orders-key`;
    await eventually(() => callAs(user, "POST", subject, { schema_type: "AVRO", schema: '"string"' }));
    await command(node, "quota", "set", "--user", user, "producer_byte_rate=1000000");
    await command(node, "guardrail", "set", prefix, "--max-partitions", "2", "--max-total-partitions", "20");
  }
  await ada.follow("Topics");
  await ada.row(/^pay\.orders.*5\.\d+ kB/).waitFor();
  await ada.follow("pay.orders");
  await ada.see(/3 partitions · .* · 5\.\d+ kB/);
  await ada.follow("My access");
  await ada.row("user=adaproducer_byte_rate=1000000").waitFor();
  await ada.row(/^pay\.\*at most 2 partitions per topic.*5 of 20/).waitFor();
  await ada.screenshot("my-access");
  await ada.follow("Topics");
  await ada.press("Create topic");
  await ada.fill({ Name: "pay.wide", Partitions: "60" });
  await ada.press("Create");
  await ada.see(/partitions=60.*at most 2/);
  await ada.press("Cancel");

  const lists = "topics record-counts deleted-topics groups queues subjects access guardrails".split(" ");
  for (const route of lists) assert.match(JSON.stringify(await callAs("ada", "GET", route)), /pay\./, route);
  const others = "cluster activity quorum log-dirs doctor mirrors reassignments users quotas acls roles".split(" ");
  for (const route of [...lists, ...others])
    assert.doesNotMatch((await node.callAs("ada", "GET", route)).body, OTHER, route);
  for (const route of ["topic?name=search.orders", "queue?name=search.jobs", "role?name=search", "role?name=none"])
    assert.equal((await node.callAs("ada", "GET", route)).status, 403, route);
  for (const link of await ada.page.getByRole("navigation", { name: "Main" }).getByRole("link").all()) {
    await link.click();
    await ada.page.locator("h1", { hasText: await link.innerText() }).waitFor();
    await ada.loaded();
    assert.doesNotMatch(await ada.page.locator("main").innerText(), OTHER);
  }
});

test("a team can neither change roles nor preview a change", async () => {
  for (const [method, path, body] of [
    ["POST", "role/members?name=search", ["ada"]],
    ["DELETE", "role/members?name=search", ["sam"]],
    ["DELETE", "role?name=search", undefined],
    ["POST", "teams?name=", { name: "payments", prefix: "search." }],
  ] as const)
    for (const suffix of ["", "&dry_run=true"])
      assert.equal((await node.callAs("ada", method, path + suffix, body)).status, 403, path + suffix);
  assert.deepEqual(await membersOf("search"), ["User:sam"]);
  assert.equal((await node.callAs("admin", "POST", "role/members?name=search", [])).status, 400);
});

test("an administrator sees all rules, and the topics that break them", async () => {
  await tab.follow("Guardrails");
  await tab.row(/^pay\.\*.*5 of 20/).waitFor();
  await tab.row(/^search\.orders.*partitions=3/).waitFor();
  await tab.screenshot("guardrails");
  await tab.follow("My access");
  await tab.see("You are a super user");
  await tab.see("No rule binds you");
});

test("the ACL form warns of a role without members, and a new member is told its DENYs", async () => {
  await tab.follow("ACLs");
  await tab.press("Create ACL");
  await tab.fill({ Principal: "role:contractors", "Resource name": "pay.salaries" });
  await tab.choose("Permission", "deny");
  await tab.press("Create");
  await tab.see("Role:contractors matches no client, because the role has no members.");
  await tab.press("Confirm");
  await tab.row(/Role:contractorsdeny/).waitFor();
  await tab.follow("Roles");
  await tab.follow("contractors");
  await tab.see("The role's ACLs apply to nobody.");
  await tab.press("Add members");
  await tab.fill({ Members: "ada\nsam" });
  await tab.press("Preview");
  await tab.see("This binds User:ada by the ACL to deny");
  assert.deepEqual(await membersOf("contractors"), []);
  await tab.press("Confirm");
  await tab.row("User:sam").waitFor();
  await tab.screenshot("role");
});

test("a denied page leads to the ACL that decides, and only an administrator asks about others", async () => {
  await node.call("POST", "topics", { name: "pay.salaries" });
  await ada.go("topic?name=pay.salaries");
  await ada.follow("Why is this denied?");
  await ada.press("Check");
  await ada.see("Denied. User:ada is denied read on topic pay.salaries.");
  await ada.row(/Role:contractorsdenyread/).waitFor();
  assert.equal(await ada.page.getByLabel("Principal").count(), 0);
  await ada.screenshot("check");
  await ada.choose("Operation", "write");
  await ada.page.getByText("Denied.", { exact: true }).waitFor({ state: "detached" });
  await ada.press("Check");
  await ada.row(/Role:paymentsallowall/).waitFor();
  const question = { principal: "sam", operation: "read", resource_type: "topic", resource_name: "pay.salaries" };
  assert.equal((await node.callAs("ada", "POST", "access/check", question)).status, 403);
  assert.deepEqual((await node.call("POST", "access/check", question)).acl, DENIAL);

  await tab.go("check");
  await tab.choose("Resource type", "subject");
  await tab.fill({ Principal: "sam", "Resource name": "pay.orders-key" });
  await tab.press("Check");
  await tab.see(/User:sam is denied read .*pay\.orders-key\. No ACL allows it\./);
  await tab.screenshot("check-other");
});

test("a removal first lists the DENYs that it lifts and the queues that it stops", async () => {
  await tab.go("role?name=payments");
  await tab.press("Remove", "User:ada");
  await tab.see(/stop.*pay\.jobs|pay\.jobs.*stop/);
  await tab.screenshot("remove-member");
  await tab.press("Cancel");
  await tab.go("role?name=contractors");
  await tab.press("Remove", "User:ada");
  await tab.see("This frees User:ada from the ACL to deny");
  await tab.press("Remove");
  await tab.see("Removed User:ada from role contractors.");
  await callAs("ada", "POST", "records/read?topic=pay.salaries", {});

  // A member who has come since the preview is shown before the role goes.
  await tab.press("Delete role");
  await tab.see("Remove User:sam from role contractors.");
  await node.call("POST", "role/members?name=contractors", ["late"]);
  await tab.press("Delete");
  await tab.see("Remove User:late from role contractors.");
  assert.deepEqual(await membersOf("contractors"), ["User:late", "User:sam"]);
  await tab.press("Delete");
  await tab.see("Deleted role contractors.");
  assert.equal((await node.callAs("admin", "GET", "role?name=contractors")).status, 404);
});
