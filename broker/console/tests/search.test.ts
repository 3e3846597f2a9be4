// Searches in the message browser and the API, against a node with the registry and ACLs.
import assert from "node:assert/strict";
import { setMaxListeners } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";
import type { Browser, Route } from "playwright-core";
import type { RecordPage } from "../src/types";
import { launch, Tab, violations } from "./browser";
import { allow, command, eventually, type Node, PASSWORD, scratch, startCluster, stopAll } from "./nodes";

const EVENTS = 30_000;
/** Midnight in Tokyo, the browser's zone. Event n follows n seconds later. */
const START = Date.parse("2020-01-01T00:00:00+09:00");
const MARKUP = "<img src=x onerror=alert(1)>";

let browser: Browser, node: Node, tab: Tab;

const event = (n: number) => ({
  key: `event-${n}`,
  value: `{"n":${n},"customer":{"name":"${n === 7 ? "M\\u00fcller" : "Meier"}"}}`,
  headers: [{ key: "source", value: n % 10_000 === 9 ? "web" : "app" }],
  partition: n % 3,
  timestamp: START + n * 1000,
});

async function search(on: Tab, topic: string, fields: Record<string, string>) {
  await on.go("no-such-page");
  await on.go(`topic?name=${topic}`);
  if ("Local time" in fields) await on.choose("Start at", "Time");
  await on.fill(fields);
  await on.press("Search");
}

const keys = (on: Tab) => on.page.locator("tbody td.key").allTextContents();

/** Follows the cursor to the end, and returns the pages. */
async function pagesOf(route: string, body: object) {
  const pages: RecordPage[] = [];
  while (!pages.at(-1)?.at_end)
    pages.push(await node.call("POST", `${route}?topic=events`, { ...body, cursor: pages.at(-1)?.cursor }));
  return pages;
}

before(async () => {
  browser = await launch();
  [node] = await startCluster(["broker,controller"], { "schema.registry.listener": "127.0.0.1:0" });
  const schema = { type: "record", name: "Order", fields: [{ name: "total", type: "long" }] };
  writeFileSync(`${scratch}/order.avsc`, JSON.stringify(schema));
  await command(node, "schema", "register", "orders-value", "order.avsc", "--wait", "1m");
  await eventually(() => node.call("POST", "topics", { name: "orders" }));
  await node.call("POST", "topics", { name: "events", partitions: 3, configs: { "retention.ms": "-1" } });
  const orders = [5, 4711].map((total, n) => ({ key: `order-${n}`, value: { json: JSON.stringify({ total }) } }));
  await node.call("POST", "records?topic=orders", [...orders, { key: "broken", value: `{"total": 4` }]);
  for (let first = 0; first < EVENTS; first += 1000) {
    const records = Array.from({ length: 1000 }, (_, n) => event(first + n));
    await node.call("POST", "records?topic=events", records);
  }
  tab = await Tab.openAsAdmin(browser, node);
});
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

test("a search shows its progress, stops, continues, and finds escaped text among the oldest records", async () => {
  // The search waits in its second call, however fast the node is.
  let calls = 0;
  const hold = (route: Route) => (++calls === 2 ? undefined : route.continue());
  await tab.page.route("**/records/search?*", hold);
  await search(tab, "events", { Contains: 'Meier"}}', Where: "@.offset == 9999" });
  await tab.see("Searching: 1%");
  await tab.screenshot("searching");
  const aborted = tab.page.waitForEvent("requestfailed");
  await tab.press("Stop");
  await aborted;
  await tab.see("Stopped at 1%");
  assert.equal(calls, 2);
  await tab.press("Continue");
  await tab.see("3 records of 30,000 read. The search is complete.");
  await tab.page.unroute("**/records/search?*");

  await search(tab, "events", { Contains: "müller" });
  await tab.see("1 record of 30,000 read. The search is complete.");
  assert.deepEqual(await keys(tab), ["event-7"]);
});

test("a stopped search continues after a live tail, and covers the rest", async () => {
  let calls = 0;
  const hold = (route: Route) => (++calls === 2 ? undefined : route.continue());
  await tab.page.route("**/records/search?*", hold);
  // The first call ends at the newest matches, however fast the node is.
  await search(tab, "events", { Where: "@.offset == 0 || @.offset == 9999" });
  await eventually(() => assert.equal(calls, 2));
  await tab.press("Stop");
  await tab.see("Stopped at");
  await Promise.all([tab.page.waitForResponse("**/records/search?*"), tab.press("Live tail")]);
  await tab.page.locator(".badge", { hasText: "Live" }).waitFor();
  await tab.press("Live tail");
  await tab.see("Stopped at");
  await tab.press("Continue");
  await tab.see("6 records of 30,000 read. The search is complete.");
  assert.deepEqual(
    await keys(tab),
    [29_999, 29_998, 29_997, 2, 1, 0].map((n) => `event-${n}`),
  );
  await tab.page.unroute("**/records/search?*");
});

test("a filter selects by key, header and field, within a time range", async () => {
  await search(tab, "events", { Where: "@.headers.source == 'web' || @.value.customer.name == 'Müller'" });
  await tab.see("The search is complete");
  assert.deepEqual(await keys(tab), ["event-20009", "event-10009", "event-9", "event-7"]);
  const range = { "Local time": "2020-01-01T01:00", "End before": "2020-01-01T01:01" };
  await search(tab, "events", { ...range, Where: "match(@.key, '.*[05]9') || @.value.n == 3600" });
  await tab.see("3 records of 60 read. The search is complete.");
  assert.deepEqual(await keys(tab), ["event-3600", "event-3609", "event-3659"]);
  await tab.screenshot("search");
});

test("a time range has its records in any order, and a cursor ends with its topic", async () => {
  const create = () => eventually(() => node.call("POST", "topics", { name: "late" }));
  const read = (body: object) => node.callAs("admin", "POST", "records/search?topic=late", body);
  await create();
  const records = [0, 100, 5000, 200, 10, 300].map((time) => ({ value: `${time}`, timestamp: START + time }));
  await node.call("POST", "records?topic=late", records);
  const range = { position: { timestamp: START + 50 }, until: { timestamp: START + 300 } };
  const page = JSON.parse((await read(range)).body) as RecordPage;
  assert.deepEqual([page.records.map((record) => record.value), page.at_end], [["100", "200"], true]);

  const { cursor } = JSON.parse((await read({ until: "end", limit: 1 })).body) as RecordPage;
  await command(node, "topic", "delete", "late", "--yes");
  await create();
  assert.match((await read({ cursor })).body, /topic late was deleted/);
  await command(node, "topic", "delete", "late", "--yes");
});

test("a search with many matches pauses, with the latest first", async () => {
  await search(tab, "events", { Contains: "meier" });
  await tab.see("Stopped at");
  assert.equal((await keys(tab))[0], "event-29999");
});

test("a bad filter gets its cause and an example, as text", async () => {
  await search(tab, "events", { Where: `@.key = '${MARKUP}'` });
  await tab.see(/<img .*compare with ==.*An example/);
  await tab.screenshot("bad-filter");
});

test("a filter reads decoded fields, and names the records that it cannot check", async () => {
  await search(tab, "orders", { Where: "@.value.total > 10" });
  await tab.see("1 record of 3 read");
  assert.deepEqual(await keys(tab), ["order-1"]);
  await tab.page.getByText("The filter could not check 1 record").click();
  await tab.see("Partition 0, offset 2: value: invalid JSON");
  await tab.screenshot("unchecked");
});

test("a restricted user counts and searches only what their ACLs allow", async () => {
  await node.call("PUT", "user?name=guest", { password: PASSWORD });
  await node.call("POST", "acls", [allow("guest", "read", "orders"), allow("guest", "describe", "events")]);
  await node.call("POST", "topics", { name: "hidden" });
  const guest = await Tab.open(browser, node);
  await guest.logIn("guest");
  await guest.follow("Topics");
  await guest.row(/events.*30,000/).waitFor();
  await guest.screenshot("record-counts");
  assert.deepEqual(JSON.parse((await node.callAs("guest", "GET", "record-counts")).body), {
    events: EVENTS,
    orders: 3,
  });

  await guest.go("topic?name=events&filter=Müller");
  await guest.see("Permission denied");
  const { cursor } = await node.call("POST", "records/search?topic=events", { until: "end", limit: 1 });
  const borrowed = await node.callAs("guest", "POST", "records/search?topic=events", { cursor, filter: "Müller" });
  assert.equal(borrowed.status, 403);

  await search(guest, "orders", { Where: "@.key == 'order-1'" });
  await guest.row("order-1Not decoded").waitFor();
  // Without the schema, neither kind of filter reveals which record has the number.
  for (const [label, value, unchecked] of [
    ["Contains", "4711", 2],
    ["Where", "@.value.total == 4711", 3],
  ] as const) {
    await search(guest, "orders", { [label]: value });
    await guest.see(`The filter could not check ${unchecked} records`);
    assert.deepEqual(await keys(guest), []);
  }
  await guest.page.close();
});

test("a search is kept in the URL, and its matches are marked", async () => {
  await search(tab, "events", {
    "Local time": "2020-01-01T00:00:05",
    "End before": "2020-01-01T00:01",
    Contains: "MÜLLER",
  });
  await tab.choose("Isolation", "Committed");
  await tab.fill({ Where: "@.value.n < 9" });
  await tab.press("Search");
  assert.match(tab.page.url(), /at=2019-12-31T15%3A00%3A05/);
  const link = tab.page.url();
  await tab.page.reload();
  await tab.see("1 record of 55 read");
  assert.deepEqual(await tab.page.locator("mark").allTextContents(), ['"n":7', "Müller"]);
  await tab.screenshot("marked");
  await tab.press(`{"n":7,"customer":{"name":"Müller"}}`);
  await tab.page.locator("dialog mark", { hasText: "ller" }).waitFor();
  await tab.press("Close");
  await tab.press("Search");
  assert.equal(tab.page.url(), link, "the form has every field of the link");
  await tab.fill({ Contains: "" });
  await tab.press("Search");
  await tab.see("4 records of 55 read");
  await tab.page.goBack();
  await tab.see("1 record of 55 read");
});

test("a search names the field that no record had, and downloads what the CLI prints", async () => {
  const where = "@.value.totl > 10 || @.value.total > 10";
  await search(tab, "orders", { Where: where });
  await tab.see("No record had the field @.value.totl.");
  assert.equal(await tab.page.getByText("had the field").count(), 1);
  await tab.screenshot("missing-field");
  const [file] = await Promise.all([tab.page.waitForEvent("download"), tab.press("Download 1")]);
  const printed = await command(node, ..."topic consume orders --json --decode --offset 1 --count 1".split(" "));
  assert.deepEqual(JSON.parse(readFileSync(await file.path(), "utf8")), JSON.parse(printed));
});

test("a download covers all matches, also beyond those that the page keeps", async () => {
  await search(tab, "events", { Contains: "Meier" });
  const [file] = await Promise.all([tab.page.waitForEvent("download"), tab.press("Download all")]);
  const lines = readFileSync(await file.path(), "utf8")
    .trim()
    .split("\n");
  assert.deepEqual([lines.length, new Set(lines).size], [EVENTS - 1, EVENTS - 1]);
});

test("a start time leaves out earlier records, and must be before the end", async () => {
  await node.call("POST", "topics", { name: "late", configs: { "retention.ms": "-1" } });
  const records = [1, -1, 2].map((minute) => ({ key: `minute ${minute}`, timestamp: START + minute * 60_000 }));
  await node.call("POST", "records?topic=late", records);
  await search(tab, "late", { "Local time": "2020-01-01T00:00" });
  await eventually(async () => assert.deepEqual(await keys(tab), ["minute 1", "minute 2"]));
  await tab.page.locator("[name=until]").fill("2019-12-31T00:00");
  await tab.press("Search");
  await tab.see("The end must be after the start.");
});

test("a shared time stays the same in the hour that repeats when clocks go back", async () => {
  const page = await browser.newPage({ timezoneId: "Europe/Berlin" });
  const berlin = new Tab(page, node);
  const at = "2020-10-25T01:30:00.000Z";
  await berlin.go(`topic?name=late&position=timestamp&at=${at}`);
  await berlin.logIn("admin");
  const [request] = await Promise.all([page.waitForRequest(/records\/(read|search)/), berlin.press("Search")]);
  assert.deepEqual(request.postDataJSON().position, { timestamp: Date.parse(at) });
  assert.ok(page.url().includes(encodeURIComponent(at)), page.url());
  await page.close();
});

test("a search fetches a topic about once", async () => {
  const bytes = async (direction: string) => {
    const series = new RegExp(`brokertopicmetrics_bytes${direction}_total\\{topic="events"\\} (\\S+)`);
    return Number(series.exec((await node.request("/metrics")).body)?.[1]);
  };
  for (const direction of [{ until: "end" }, { backward: true }]) {
    const before = await bytes("out");
    await pagesOf("records/search", { ...direction, filter: "Müller", limit: 500 });
    const times = ((await bytes("out")) - before) / (await bytes("in"));
    assert.ok(times >= 1 && times < 2, `${times} times`);
  }
});

test("a page offers an action only once the user has its right", async () => {
  const onCluster = (operation: string) => ({ ...allow("ada", operation, "kafka-cluster"), resource_type: "cluster" });
  await node.call("PUT", "user?name=ada", { password: PASSWORD });
  await node.call("POST", "acls", [allow("ada", "describe", "*"), allow("ada", "describe_configs", "*")]);
  const ada = await Tab.open(browser, node);
  await ada.logIn("ada");
  await ada.see("Brokers online");
  const buttonsOf = async (route: string) => {
    await ada.go("no-such-page");
    await ada.see("no such page");
    await ada.go(route);
    await ada.page.getByText("no such page").waitFor({ state: "detached" });
    return ada.buttons();
  };
  for (const [route, label, acl] of [
    ["overview", "Check for risks", onCluster("describe")],
    ["topics", "Create topic", { ...allow("ada", "create", "ada-"), pattern_type: "prefixed" }],
    ["topic?name=orders", "Search", allow("ada", "read", "orders")],
    ["topic?name=orders", "Produce", allow("ada", "write", "orders")],
    ["topic?name=orders", "Add partitions", allow("ada", "alter", "orders")],
    ["topic?name=orders", "Delete topic", onCluster("delete")],
    ["topic?name=orders&tab=configs", "Edit", allow("ada", "alter_configs", "orders")],
    ["schemas", "Register schema", allow("ada", "write", "/subjects/orders-value")],
    ["users", "Create user", onCluster("alter")],
  ] as const) {
    assert.ok(!(await buttonsOf(route)).includes(label), label);
    await node.call("POST", "acls", [acl]);
    assert.ok((await buttonsOf(route)).includes(label), label);
  }
  await ada.page.close();
});

test("the pages of a search have each match once, in both directions", async () => {
  const where = "@.value.n >= 28000 || @.value.n < 500";
  for (const direction of [{ until: "end" }, { backward: true }]) {
    const pages = await pagesOf("records/search", { ...direction, where, limit: 700 });
    const found = pages.flatMap((page) => page.records.map((record) => record.key));
    assert.deepEqual([found.length, new Set(found).size], [2500, 2500]);
    assert.deepEqual(pages.at(-1)?.progress, { remaining: 0, total: EVENTS });
  }
  const read = await pagesOf("records/read", { filter: "Müller" });
  assert.equal(read.flatMap((page) => page.records).length, 1);
});

test("a node refuses searches beyond its limit, and answers other calls meanwhile", async () => {
  const body = { where: Array(40).fill("@..[?@.absent]").join("||") };
  const abort = new AbortController();
  setMaxListeners(20, abort.signal);
  const searches = Array.from({ length: 20 }, () =>
    node.callAs("admin", "POST", "records/search?topic=events", body, { signal: abort.signal }),
  );
  const refused = searches.map(async (search) => assert.match((await search).body, /busy with other searches/));
  await Promise.any(refused);
  for (const path of ["/readyz", "/metrics"]) assert.equal((await node.request(path)).status, 200);
  await node.call("POST", "records/read?topic=orders", {});
  abort.abort();
  await eventually(() => node.call("POST", "records/search?topic=orders", { where: "@.key" }));
});
