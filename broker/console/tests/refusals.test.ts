// A dialog changes only what it has shown, and says before the click what the node would refuse or leave out.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { launch, Tab, violations } from "./browser";
import { allow, asked, command, eventually, type Node, PASSWORD, startCluster, stopAll } from "./nodes";

let browser: Browser, node: Node, tab: Tab;

const primary = (of: Tab) => of.page.locator("dialog button.primary");
const produce = (topic: string) => eventually(() => node.call("POST", `records?topic=${topic}`, [{ value: "a" }]));
const onGroup = (operation: string, group: string) => ({ ...allow("guest", operation, group), resource_type: "group" });

/** Makes a change while the page gets no data, because a page that sees its resource gone closes the dialog. */
async function meanwhile(change: () => Promise<unknown>) {
  const changed = Promise.withResolvers<undefined>();
  await tab.page.route("**/api/**", (route) => changed.promise.then(() => route.continue()));
  await change();
  changed.resolve(undefined);
  await tab.page.unrouteAll({ behavior: "wait" });
}

before(async () => {
  browser = await launch();
  [node] = await startCluster(["broker,controller"], {
    "share.coordinator.state.topic.num.partitions": 1,
    "deleted.topic.retention.ms": 86_400_000,
    "schema.registry.listener": "127.0.0.1:0",
  });
  await eventually(() => node.call("PUT", "user?name=guest", { password: PASSWORD }));
  tab = await Tab.openAsAdmin(browser, node);
});
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

test("no dialog of a topic changes a later topic of that name", async () => {
  await node.call("POST", "topics", { name: "swap" });
  const dialogs: [string, string, RegExp | undefined, Record<string, string>][] = [
    ["messages", "Add partitions", undefined, { "New total": "2" }],
    ["messages", "Produce", undefined, {}],
    ["configs", "Edit", /^retention\.ms/, { Value: "30d" }],
  ];
  for (const [name, button, row, fields] of dialogs) {
    await tab.go(`topic?name=swap&tab=${name}`);
    await tab.page.reload();
    await tab.press(button, row);
    await tab.fill(fields);
    await meanwhile(async () => {
      await node.call("DELETE", "topic?name=swap");
      await node.call("POST", "topics", { name: "swap" });
    });
    await primary(tab).click();
    await tab.see("swap was deleted and created again");
    await tab.press("Cancel");
    const { partitions, configs } = await node.call("GET", "topic?name=swap");
    assert.equal(partitions.length, 1);
    assert.ok(!partitions[0].end_offset);
    assert.doesNotMatch(JSON.stringify(configs), /"source":"topic"/);
  }
});

test("a purge spares a queue that was created again", async () => {
  await command(node, "queue", "create", "mail");
  await tab.go("queue?name=mail");
  await tab.press("Purge");
  await tab.see("0 waiting jobs now");
  await meanwhile(async () => {
    await command(node, "queue", "delete", "mail", "-y");
    await command(node, "queue", "create", "mail");
    await produce("mail");
  });
  await tab.press("Purge");
  await tab.see("mail has other topics than when you opened this");
  await tab.press("Cancel");
  assert.equal((await node.call("GET", "queue?name=mail")).depth, 1);
});

test("a deletion and a new password spare a user who was created again", async () => {
  await node.call("PUT", "user?name=eve", { password: PASSWORD });
  await tab.go("users");
  for (const button of ["Delete", "Change password"]) {
    await tab.page.reload();
    await tab.press(button, "eveSCRAM");
    if (button === "Delete") await tab.see("Delete user eve.");
    else await tab.fill({ Password: "other" });
    await meanwhile(async () => {
      await node.call("DELETE", "user?name=eve");
      await node.call("PUT", "user?name=eve", { password: PASSWORD });
    });
    await primary(tab).click();
    await tab.see("eve was created again");
    await tab.press("Cancel");
  }
  assert.equal((await node.callAs("eve", "GET", "topics")).status, 200);
});

test("a schema is checked again if its subject has changed since the verdict", async () => {
  await eventually(() => node.call("GET", "subjects"));
  await tab.go("schemas");
  await tab.press("Register schema");
  await tab.fill({ Subject: "prices", Schema: `"long"` });
  await tab.press("Check compatibility");
  await tab.see("the first version of a new subject");
  await node.call("POST", "subject?name=prices", { schema_type: "AVRO", schema: `"int"` });
  await tab.press("Register");
  await tab.see("The latest version is 1.");
  await tab.press("Cancel");
  assert.deepEqual((await node.call("GET", "subject?name=prices")).versions, [1]);
});

test("a new queue shows first what it sets on an existing topic, and again if that differs", async () => {
  await node.call("POST", "topics", { name: "events" });
  await tab.go("queues");
  await tab.press("Create queue");
  await tab.fill({ Name: "events" });
  await tab.press("Create");
  await tab.see("This sets queue.enable=true and queue.strict.headers=true on the existing topic events.");
  await command(node, "cluster", "config", "set", "--group", "events", "queue.ordering=key");
  await tab.press("Confirm");
  await tab.see("Keeping the group config queue.ordering=key.");
  assert.doesNotMatch(JSON.stringify(await node.call("GET", "configs?topic=events")), /"source":"topic"/);
  await tab.press("Confirm");
  await tab.see("Created queue events.");
  await node.call("POST", "topics", { name: "clicks" });
  assert.match(
    await command(node, "queue", "create", "clicks"),
    /sets queue.enable=true and queue.strict.headers=true/,
  );
});

test("a purge says that it covers only the topics that the user sees, or is refused", async () => {
  await node.call("POST", "topics", { name: "secret" });
  await command(node, "queue", "create", "both");
  const { notes } = await node.call("PATCH", "queue?name=both", { configs: { "queue.topics": "both,secret" } });
  assert.match(notes.join(), /sets queue.enable=true on the existing topic secret/);
  await Promise.all([produce("both"), produce("secret")]);
  await eventually(async () => assert.equal((await node.call("GET", "queue?name=both")).depth, 2));
  await node.call("POST", "acls", [allow("guest", "read", "both"), onGroup("read", "both")]);
  const preview = () => node.callAs("guest", "POST", "queue/purge?name=both&dry_run=true", { confirmed: true });
  assert.match((await preview()).body, /1 waiting job now.*This purges only both\..*those jobs stay/);
  await node.call("POST", "acls", [onGroup("describe_configs", "both")]);
  assert.equal((await preview()).status, 403);
  assert.match((await node.callAs("guest", "GET", "queue?name=both")).body, /"counted":"part".*leave out secret/);
  assert.equal((await node.call("GET", "queue?name=both")).depth, 2);
});

test("an undelete says at once that the user may not use a name", async () => {
  await node.call("POST", "topics", { name: "old" });
  await node.call("DELETE", "topic?name=old");
  const own = ["create", "write"].map((operation) => allow("guest", operation, "mine"));
  await node.call("POST", "acls", [allow("guest", "delete", "old"), allow("guest", "read", "old"), ...own]);
  const guest = await Tab.open(browser, node);
  await guest.logIn("guest");
  await guest.follow("Topics");
  await guest.row(/^oldComplete10 B/).waitFor();
  await guest.press("Undelete", /^old/);
  await guest.see("An undelete needs Create on topic old");
  assert.ok(await primary(guest).isDisabled());
  await guest.fill({ Name: "mine" });
  await guest.press("Undelete");
  await guest.see("Name it mine");
  await guest.press("Undelete");
  await guest.see("Undeleted topic mine.");
  await guest.page.close();
});

test("a tombstone has no text, and typing ends it", async () => {
  await tab.go("topic?name=swap");
  await tab.press("Produce");
  const value = tab.page.locator("dialog textarea[name=value]");
  await value.fill("typed");
  await tab.choose("Send the value as", "tombstone");
  assert.equal(await value.inputValue(), "");
  await value.fill("again");
  await tab.press("Produce");
  await tab.see("Produced to partition 0");
  assert.equal((await node.call("POST", "records/read?topic=swap", { position: "start" })).records[0].value, "again");
});

test("a batch of ACLs says how many it has created", async () => {
  const { body } = await node.callAs("admin", "POST", "acls", [
    allow("eve", "read", "swap"),
    { ...allow("eve", "describe", "other"), resource_type: "cluster" },
  ]);
  assert.match(body, /created 1 of 2 ACLs, but not all/);
});

test("a trim spares a topic that was created again during its question", async () => {
  const confirm = await asked(node, "topic", "trim", "swap", "--before", "end");
  await node.call("DELETE", "topic?name=swap");
  await node.call("POST", "topics", { name: "swap" });
  await produce("swap");
  assert.match(await confirm(), /deleted and created again/);
  assert.equal((await node.call("GET", "topic?name=swap")).partitions[0].start_offset, 0);
});

test("a chosen dead letter is forgotten with its topic", async () => {
  const fail = (value: string) => command(node, "queue", "send", "faxes", value, "--ttl", "0");
  await command(node, "queue", "create", "faxes");
  await fail("old");
  await tab.go("queue?name=faxes");
  await tab.page.getByLabel("Choose 0/0").check();
  await meanwhile(async () => {
    await command(node, "queue", "alter", "faxes", "--dead-letter-topic", "dlq.others");
    await fail("new");
  });
  await tab.row(/new$/).waitFor();
  assert.equal(await tab.page.getByLabel("Choose 0/0").isChecked(), false);
});

test("a queue's settings say what a missing line removes", async () => {
  await tab.press("Change settings");
  await tab.fill({ "Other configs": "queue.ordering=key" });
  await tab.press("Save");
  await tab.see(/This removes errors.*share\.isolation\.level\..*discards the jobs that fail/);
  await tab.press("Cancel");
  assert.equal((await node.call("GET", "queue?name=faxes")).dead_letter_topic, "dlq.others");
});

test("an open dialog keeps its scope when the page changes", async () => {
  await command(node, "cluster", "config", "set", "--broker", "1", "message.max.bytes=3000");
  await tab.go("broker?name=1");
  await tab.fill({ "Search configs": "message.max.bytes" });
  await tab.press("Edit", /^message\.max\.bytes/);
  await tab.fill({ Value: "4000" });
  await node.call("PATCH", "configs?broker=1", { "message.max.bytes": null });
  await tab.page.locator("tr", { hasText: /^message\.max\.bytes.*default/ }).waitFor();
  await tab.press("Save");
  await tab.see("Updated message.max.bytes.");
  assert.doesNotMatch(JSON.stringify(await node.call("GET", "configs?cluster=true")), /message\.max\.bytes/);
});

test("a cluster's value says which brokers' files it overrides", async () => {
  const plan = await node.call("PATCH", "configs?cluster=true&dry_run=true", { "deleted.topic.retention.ms": "2d" });
  assert.deepEqual(plan.warnings, ["This overrides the other deleted.topic.retention.ms in the file of broker 1."]);
});

test("a reset does not bring a deleted group back", async () => {
  const body = { offsets: { swap: { 0: 0 } } };
  assert.equal((await node.callAs("admin", "POST", "group/reset?name=gone&shown=group/-/gone", body)).status, 404);
});

test("a broker's shorter retention is not said to stay in effect", async () => {
  await node.call("PATCH", "configs?broker=1", { "log.retention.ms": "2d" });
  const plan = await node.call("PATCH", "configs?cluster=true&dry_run=true", { "log.retention.ms": "3d" });
  assert.match(plan.warnings[0], /keeps its own log.retention.ms, which applies only if it deletes no earlier/);
});

test("a held Enter key does not confirm a warning", async () => {
  await tab.go("topic?name=swap&tab=configs");
  await tab.press("Edit", /^cleanup\.policy/);
  await tab.fill({ Value: "compact" });
  await tab.page.keyboard.down("Enter");
  await tab.see("Compaction removes all records");
  const calls: string[] = [];
  tab.page.on("request", (request) => calls.push(request.method()));
  await tab.page.keyboard.down("Enter");
  await tab.page.keyboard.up("Enter");
  await tab.press("Cancel");
  assert.ok(!calls.includes("PATCH"));
});

test("a team and a new role say that their role exists", async () => {
  await node.call("POST", "role/members?name=readers", ["mallory"]);
  await node.call("POST", "acls", [{ ...allow("", "read", "swap"), principal: "Role:readers" }]);
  const plan = await node.call("POST", "teams?dry_run=true", { name: "readers", prefix: "rd.", members: ["guest"] });
  assert.match(plan.warnings.join(), /get these rights too: User:mallory.*also get its 1 other ACL/);
  await tab.go("roles");
  await tab.press("Create role");
  await tab.fill({ Name: "readers", Members: "guest" });
  await tab.press("Preview");
  await tab.see("Role readers exists already");
  await tab.press("Cancel");
});

test("a tab does not act as the user whom another tab has logged in", async () => {
  const guest = await Tab.open(browser, node);
  await guest.logIn("guest");
  await guest.follow("Topics");
  await guest.press("Create topic");
  await guest.fill({ Name: "twotabs" });
  // The page must not notice by itself first.
  await guest.page.route("**/api/v1/session", () => undefined);
  await guest.page.context().addCookies(await tab.page.context().cookies());
  await primary(guest).click();
  await guest.see("has logged in as another user");
  assert.equal((await node.callAs("admin", "GET", "topic?name=twotabs")).status, 404);
  await guest.page.close();
});

test("a queue's new topic says how many of its records become jobs", async () => {
  await node.call("POST", "topics", { name: "backlog" });
  await produce("backlog");
  await node.call("POST", "queues", { name: "widened" });
  const { question } = await node.call("PATCH", "queue?name=widened", {
    configs: { "queue.topics": "widened,backlog" },
    confirmed: false,
  });
  assert.match(question, /^Topic backlog has up to 1 record already, which can become jobs/);
});

test("a dialog renews its preview after a failure", async () => {
  await produce("widened");
  await eventually(async () => assert.equal((await node.call("GET", "queue?name=widened")).depth, 1));
  await tab.go("queue?name=widened");
  await tab.press("Purge");
  await tab.see("1 waiting job now");
  // The node purges, but its response is lost.
  const isPurge = ({ pathname, search }: URL) => pathname.endsWith("queue/purge") && !search.includes("dry_run");
  await tab.page.route(isPurge, (route) => route.fetch().then(() => route.abort()));
  await primary(tab).click();
  await tab.page.locator("dialog", { hasText: "1 waiting job now" }).waitFor({ state: "hidden" });
  assert.ok(await primary(tab).isVisible());
  await tab.page.unrouteAll();
  await tab.press("Cancel");
});
