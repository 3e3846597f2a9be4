// An action says what it does also if a mirror undoes it, if its response is lost, or if a figure is unknown.
import assert from "node:assert/strict";
import { once } from "node:events";
import { statfsSync } from "node:fs";
import net from "node:net";
import { text } from "node:stream/consumers";
import { after, afterEach, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { launch, Tab, violations } from "./browser";
import {
  allow,
  attempt,
  background,
  command,
  eventually,
  GOATQ,
  type Node,
  PASSWORD,
  scratch,
  startCluster,
  startNode,
  stopAll,
} from "./nodes";

let browser: Browser, node: Node, tab: Tab, guest: Tab;

const produce = (target: Node, topic: string, count: number) =>
  eventually(() => target.call("POST", `records?topic=${topic}`, Array(count).fill({ value: "a" })));
const warnings = async (user: string, method: string, path: string, body?: unknown): Promise<string> => {
  const response = await node.callAs(user, method, path, body);
  assert.equal(response.status, 200, response.body);
  return (JSON.parse(response.body).warnings ?? []).join("\n");
};
const QUEUES = { "share.coordinator.state.topic.num.partitions": 1 };

before(async () => {
  browser = await launch();
  [node] = await startCluster(["broker,controller"], {
    ...QUEUES,
    "deleted.topic.retention.ms": 86_400_000,
    "schema.registry.listener": "127.0.0.1:0",
    "log.dir.reserve.percent": 0,
  });
  await eventually(() => node.call("PUT", "user?name=guest", { password: PASSWORD }));
  await command(node, "queue", "create", "jobs");
  await produce(node, "jobs", 3);
  tab = await Tab.openAsAdmin(browser, node);
  guest = await Tab.open(browser, node);
  await guest.logIn("guest");
});
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

test("a user who cannot see a queue's topic or the disks is told neither zero nor healthy", async () => {
  await guest.see("show only with Describe on the cluster");
  assert.doesNotMatch(await guest.page.locator("main").innerText(), /Healthy\./);
  await node.call("POST", "acls", [{ ...allow("guest", "read", "jobs"), resource_type: "group" }]);
  await guest.go("queue?name=jobs");
  await guest.see("its figures are unknown");
  assert.doesNotMatch(await guest.page.locator("main").innerText(), /Depth\s+0|no dead-letter topic/i);
  await guest.press("Purge");
  await guest.see("a purge needs Read on its topic");
  assert.ok(await guest.page.locator("dialog button.primary").isDisabled());
  assert.equal((await node.callAs("guest", "POST", "queue/purge?name=jobs", { confirmed: true })).status, 403);
  assert.equal((await node.call("GET", "queue?name=jobs")).depth, 3);
});

test("a reset and a purge say which jobs go, and a setting cannot be typed twice", async () => {
  await tab.go("group?name=jobs");
  await tab.press("Reset offsets");
  await tab.choose("Reset to", "end");
  await tab.press("Preview");
  await tab.see("Group jobs drops up to 3 waiting jobs");
  await tab.press("Cancel");
  const { errors } = await attempt(node, "group", "reset-offsets", "jobs", "--to", "end", "--dry-run");
  assert.match(errors, /drops up to 3 waiting jobs/);
  await tab.go("queue?name=jobs");
  await tab.press("Purge");
  await tab.see("3 waiting jobs now. Discard all, also those that arrive");
  await tab.press("Cancel");
  await tab.press("Change settings");
  await tab.fill({ "Most deliveries": "3", "Other configs": "share.delivery.count.limit=4" });
  await tab.press("Save");
  await tab.see("share.delivery.count.limit is set twice");
  await tab.press("Cancel");
});

test("a header keeps its spaces, as in the command", async () => {
  await node.call("POST", "topics", { name: "plain" });
  await tab.go("topic?name=plain");
  await tab.page.getByRole("button", { name: /^Produce/ }).click();
  await tab.fill({ Headers: "a= b " });
  await tab.page.locator("dialog button.primary").click();
  await eventually(async () => {
    const { records } = await node.call("POST", "records/read?topic=plain", { position: "start" });
    assert.deepEqual(records[0].headers, [{ key: "a", value: " b " }]);
  });
});

test("a deleted subject is not called new, and an empty undelete list has the real retention", async () => {
  const body = { schema_type: "AVRO", schema: `"string"` };
  await eventually(() => node.call("POST", "subject?name=gone", body));
  await command(node, "schema", "delete", "gone", "-y");
  const check = await node.call("POST", "subject/check?name=gone", body);
  assert.deepEqual([check.latest_version, check.deleted_version], [null, 1]);
  assert.match(await command(node, "topic", "undelete"), /stay recoverable for 1 day/);
});

test("the deletion of an ACL warns of the loss of your own Alter", async () => {
  const acl = { ...allow("ada", "alter", "kafka-cluster"), resource_type: "cluster" };
  await node.call("PUT", "user?name=ada", { password: PASSWORD });
  await node.call("POST", "acls", [acl]);
  assert.match(await warnings("ada", "DELETE", "acls?dry_run=true", [acl]), /Alter/);
  assert.equal((await node.callAs("ada", "GET", "acls")).status, 200);
  assert.match(await warnings("ada", "DELETE", "user?name=ada&dry_run=true"), /You are logged in as ada/);
});

test("a change that a mirror would undo says so, also to a team", async () => {
  const source = await startNode();
  await eventually(() => source.call("POST", "topics", { name: "copy" }));
  await produce(source, "copy", 2);
  await source.createGroup("readers", "copy");
  await command(node, "mirror", "create", "old", "--source", `127.0.0.1:${source.kafkaPort}`, "--topics", "copy");
  const acl = allow("guest", "all", "*");
  await node.call("POST", "acls", [acl]);
  await eventually(() => node.call("GET", "group?name=readers"));
  const queue = await node.callAs("admin", "POST", "queues", { name: "copy" });
  assert.match(queue.body, /cannot become a queue's topic here/);
  const edit = (user: string, topic: string, key = "retention.ms", value = "30d") =>
    warnings(user, "PATCH", `configs?topic=${topic}&dry_run=true`, { [key]: value });
  assert.match(await edit("admin", "copy"), /Mirror old copies topic copy, and restores the source's retention.ms/);
  assert.match(await edit("guest", "copy"), /A mirror copies topic copy/);
  assert.equal(await edit("guest", "plain"), "");
  assert.equal(await edit("admin", "copy", "preferred.leader.rack", "zone-a"), "");
  const reset = { position: "end", dry_run: true };
  assert.match(await warnings("admin", "POST", "group/reset?name=readers", reset), /the mirror undoes a reset/);
  assert.match(await warnings("admin", "DELETE", "topic?name=copy&dry_run=true"), /is final. Mirror old.*again/);
  assert.match(
    await warnings("admin", "DELETE", "topic?name=plain&dry_run=true"),
    /1 day, unless a disk needs the space\./,
  );
  assert.match(await warnings("admin", "DELETE", "acls?dry_run=true", [acl]), /Mirror old restores the ACLs/);
  await tab.go("topic?name=copy");
  await tab.see("Mirror old copies topic copy");
  await eventually(async () => {
    assert.match((await tab.buttons()).join(), /Delete topic/);
    assert.doesNotMatch((await tab.buttons()).join(), /Produce|Add partitions/);
  });
  await tab.page.getByTitle("Open", { exact: true }).first().click();
  await tab.press("Send again");
  await tab.page.locator("dialog button.primary:disabled").waitFor();
  await tab.press("Cancel");
  await tab.go("group?name=readers");
  await tab.see("the mirror undoes a reset or a deletion");
  await command(node, "mirror", "promote", "old", "-y");
  assert.equal(await edit("admin", "copy"), "");
  await source.end("KILL");
});

test("a deletion is not called recoverable on a disk that is short of space", async () => {
  // Producers need the reserve, and deleted topics twice as much.
  const { bavail, bsize } = statfsSync(scratch);
  const full = await startNode(() => ({
    "deleted.topic.retention.ms": 86_400_000,
    "log.dir.reserve.bytes": Math.floor(0.6 * bavail * bsize),
    "log.dir.reserve.percent": 50,
  }));
  await eventually(() => full.call("POST", "topics", { name: "big" }));
  await produce(full, "big", 1);
  assert.match((await full.call("DELETE", "topic?name=big&dry_run=true")).warnings[0], /as good as final/);
  await full.end("KILL");
});

test("a command whose response is lost says that the change may have been made", async (context) => {
  // The next request that starts with these bytes, an API key and a version, loses its response.
  let [lost, port] = ["", 0];
  const proxy = net.createServer((client) => {
    const broker = net.connect(port, "127.0.0.1");
    let loses = false;
    client.on("data", (bytes: Buffer) => {
      if (bytes.subarray(4, 8).toString("hex") === (lost || null)) [loses, lost] = [true, ""];
      broker.write(bytes);
    });
    broker.on("data", (bytes) => (loses ? client.destroy() : client.write(bytes)));
    for (const [one, other] of [
      [client, broker],
      [broker, client],
    ])
      one.on("error", () => undefined).on("close", () => other.destroy());
  });
  context.after(() => void proxy.close());
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const address = `127.0.0.1:${(proxy.address() as net.AddressInfo).port}`;
  const lossy = await startNode((kafkaPort) => {
    port = kafkaPort;
    return { ...QUEUES, "advertised.listeners": `PLAINTEXT://${address}` };
  });
  const run = async (...args: string[]) => {
    const child = background(GOATQ, [...args, "-y", "-b", address]);
    return (await Promise.all([text(child.stdout), text(child.stderr)])).join("");
  };
  await run("queue", "create", "work");
  await produce(lossy, "work", 2);
  lost = "003a2726";
  assert.match(await run("queue", "purge", "work"), /more jobs may be gone than are counted.*Purged 0 jobs/s);
  assert.equal((await lossy.call("GET", "queue?name=work")).depth, 0);
  lost = "00140005";
  assert.match(await run("topic", "delete", "work"), /The change may have been made/);
  await lossy.end("KILL");
});

test("a dialog that is closed during its plan changes nothing, and a changed undelete period is shown again", async () => {
  await node.call("POST", "topics", { name: "kept" });
  const openDeletion = async () => {
    await tab.go("topic?name=kept");
    await tab.press("Delete topic");
    await tab.see("You can undelete it for 1 day");
    await tab.page.locator("dialog input").fill("kept");
  };
  await openDeletion();
  const closed = Promise.withResolvers<undefined>();
  await tab.page.route(/dry_run=true/, (route) => closed.promise.then(() => route.continue()), { times: 1 });
  await tab.press("Delete");
  await tab.page.locator("dialog").getByText("Close", { exact: true }).click();
  closed.resolve(undefined);
  await tab.see("Nothing was changed");

  await openDeletion();
  await command(node, "cluster", "config", "set", "deleted.topic.retention.ms=2d");
  await tab.press("Delete");
  await tab.see("You can undelete it for 2 days");
  await tab.press("Cancel");
  assert.equal((await node.call("GET", "topic?name=kept")).name, "kept");
});

test("a new password does not revive a deleted user", async () => {
  const response = await node.callAs("admin", "PUT", "user?name=gone", { password: PASSWORD, is_new: false });
  assert.equal(response.status, 404);
});

test("a queue's form warns of its topic's retention first, and a script is not asked", async () => {
  await tab.go("queue?name=jobs");
  await tab.press("Change settings");
  await tab.fill({ "Other configs": "queue.topics=jobs\nretention.ms=3" });
  await tab.press("Save");
  await tab.see(/retention\.ms=3 means 3 milliseconds\. For days, write 3d\. Apply it/);
  await tab.fill({ "Other configs": "queue.topics=jobs\nretention.ms=30d" });
  assert.deepEqual(await tab.page.locator("dialog button.primary").allTextContents(), ["Save"]);
  await tab.press("Cancel");
  const edit = (configs: object) => warnings("admin", "PATCH", "configs?topic=jobs&dry_run=true", configs);
  await command(node, "queue", "receive", "jobs");
  await eventually(async () =>
    assert.match(await edit({ "retention.ms": "3" }), /except a queue's unfinished jobs: up to 1 record now/),
  );
  assert.match(
    await edit({ "retention.ms": "3", "queue.enable": "false", "queue.strict.headers": null }),
    /can then delete unf.*: up to 3 records/s,
  );
  const created = await node.call("POST", "queues", { name: "brief", configs: { "retention.ms": "3" } });
  assert.match(created.notes.join(), /means 3 milliseconds/);
  assert.match((await attempt(node, "queue", "alter", "brief", "-c", "retention.ms=4")).errors, /means 4 milli/);
});

test("a broker's own setting says what it does", async () => {
  const edit = (key: string) => warnings("admin", "PATCH", "configs?broker=1&dry_run=true", { [key]: "2s" });
  assert.match(await edit("log.retention.ms"), /Broker 1 ignores a log\.retention\.ms/);
  await command(node, "cluster", "config", "set", "log.retention.ms=100d");
  const deletion = await warnings("admin", "PATCH", "configs?broker=1&dry_run=true", { "log.retention.ms": null });
  assert.match(deletion, /returns to the cluster's value, which is 8640000000/);
  assert.match(await edit("deleted.topic.retention.ms"), /The longest deleted\.topic\.retention\.ms/);
});

test("a topic that was created again is not deleted, and an undelete under a new name is shown again", async () => {
  await node.call("POST", "topics", { name: "swap" });
  await tab.go("topic?name=swap");
  await tab.press("Delete topic");
  await tab.see("Its id is");
  // A poll between the two steps would close the dialog.
  await tab.page.route(/topic\?name=swap$/, (route) =>
    route.request().method() === "GET" ? undefined : route.continue(),
  );
  await command(node, "topic", "delete", "swap", "-y");
  await node.call("POST", "topics", { name: "swap" });
  const { id } = await node.call("GET", "topic?name=swap");
  await tab.page.locator("dialog input").fill("swap");
  await tab.press("Delete");
  await tab.see("deleted and created again");
  await tab.press("Cancel");
  await tab.page.unrouteAll();
  assert.equal((await node.call("GET", "topic?name=swap")).id, id);

  const deleted = (await node.call("GET", "deleted-topics")).find((it: { name: string }) => it.name === "swap");
  const path = `deleted-topic/undelete?id=${encodeURIComponent(deleted.id)}&dry_run=true`;
  const plan = await node.call("POST", path, { name: "swap2" });
  assert.match(JSON.stringify(plan), /create the DENY rules.*Not carried to the new name/);
  const printed = await command(node, "topic", "undelete", "swap", "--as", "swap2", "--dry-run", "--json");
  assert.deepEqual(JSON.parse(printed), plan);
});

test("a new queue says that its TTL applies to the records that its topic has already", async () => {
  await node.call("POST", "topics", { name: "aged" });
  await produce(node, "aged", 3);
  const body = { name: "aged", configs: { "queue.ttl.ms": "1d" }, confirmed: false };
  assert.match((await node.call("POST", "queues", body)).question, /up to 3 records already.*queue\.ttl\.ms/);
  assert.match((await attempt(node, "queue", "create", "aged", "--ttl", "1d")).errors, /up to 3 records already/);
});
