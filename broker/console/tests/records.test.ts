// Keys and values of Kafka's serializers, pasted searches, and records that are sent again.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import type { Browser } from "playwright-core";
import type { KafkaRecord } from "../src/types";
import { launch, Tab, violations } from "./browser";
import { allow, eventually, type Node, PASSWORD, startCluster, stopAll } from "./nodes";

const binary = (hex: string) => ({ base64: Buffer.from(hex, "hex").toString("base64") });
const HEADERS = [
  { key: "trace", value: binary("00ff") },
  { key: "flag", value: null },
  { key: "trace", value: " a\n" },
];

let browser: Browser, node: Node, tab: Tab;

async function create(name: string, records: object[]) {
  await eventually(() => node.call("POST", "topics", { name, partitions: 1 }));
  for (const record of records) await node.call("POST", `records?topic=${name}`, [record]);
}

async function stored(topic: string, offset: number) {
  const { records } = await node.call("POST", `records/read?topic=${topic}`, { position: { offset }, limit: 1 });
  const { key, value, headers }: KafkaRecord = records[0];
  return { key, value, headers };
}

async function open(topic: string, offset: number) {
  await tab.go("no-such-page");
  await tab.page.locator("tbody").waitFor({ state: "detached" });
  await tab.go(`topic?name=${topic}&where=@.offset==${offset}`);
  await tab.page.getByTitle("Show the record").click();
}

before(async () => {
  browser = await launch();
  [node] = await startCluster(["broker,controller"], { "schema.registry.listener": "127.0.0.1:0" });
  await eventually(() => node.call("POST", "subject?name=name", { schema_type: "AVRO", schema: `"string"` }));
  tab = await Tab.openAsAdmin(browser, node);
});
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

test("windows and counts are recognized, found and produced", async () => {
  // The count starts like a value of schema 1.
  await create("counts", [{ key: binary("616e6e0000016f5e66e800"), value: binary("0000000001312d00") }]);
  await tab.go("topic?name=counts");
  await tab.row("ann@2020-01-01T00:00:00Z20000000").waitFor();
  await tab.press("Produce");
  await tab.fill({ Key: "ann@2020-01-01T00:01:00Z", Value: "1.5" });
  await tab.choose("Send the key as", "windowed");
  await tab.choose("Send the value as", "double");
  await tab.press("Produce");
  await tab.row("3f f8 00 00 00 00 00 00").waitFor();
  await tab.fill({ Contains: "ann@2020-01-01T00:01:00Z", Where: "@.value > 1" });
  await tab.choose("Value type", "double");
  await tab.see("1 record of 2 read");
  await tab.page.reload();
  await tab.row("Z1.5").waitFor();
});

test("the text of a record's dialog finds that record", async () => {
  const values = [
    String.raw`{"name" :"M\u00fcller \"\ud83d\udc10\" \\u00e4 \u200b\/","tags":[1,{ }]}`,
    JSON.stringify(Array.from({ length: 400 }, (_, n) => n)),
    "two\n\tlines",
    binary("ff2020410a".repeat(90)),
  ];
  await create(
    "pasted",
    values.map((value, offset) => ({ key: `key-${offset}`, value })),
  );
  for (const offset of values.keys()) {
    await open("pasted", offset);
    const shown = await tab.page.locator("section[aria-label=Value] pre").innerText();
    if (offset === 0) assert.ok(shown.includes(String.raw`"name": "Müller \"🐐\" \\u00e4 \u200b\/"`), shown);
    await tab.press("Close");
    await tab.go("topic?name=pasted");
    await tab.see("4 records");
    await tab.fill({ Contains: shown });
    await tab.press("Search");
    await tab.see("1 record of 4 read");
    await tab.row(`key-${offset}`).waitFor();
  }
});

test("a record is sent again with the same bytes, except for its edits", async () => {
  const long = "a\r\n".repeat(3) + "b ".repeat(51_000);
  const escaped = String.raw`"M\u00fcller"`;
  const cases = [
    { key: escaped, value: escaped, text: `"Möller"`, edited: `"Möller"` },
    { key: null, value: null, text: "new", edited: "new" },
    { key: "", value: binary("00".repeat(800_000)), text: "ff", edited: binary("ff") },
    { key: "a\rb\n", value: long, text: "c\nd", edited: "c\r\nd" },
    { key: binary("ff"), value: "\0\0\0\0\x01\x04ab", text: `"c"`, edited: "\0\0\0\0\x01\x02c" },
  ];
  await create(
    "originals",
    cases.map(({ key, value }) => ({ key, value, headers: HEADERS })),
  );
  await create("copies", []);
  for (const [offset, { key, value, text, edited }] of cases.entries()) {
    await open("originals", offset);
    await tab.press("Send again");
    await tab.fill({ "To topic": "copies" });
    await tab.press("Send");
    await tab.see(`Sent to copies, partition 0, offset ${offset}.`);
    assert.deepEqual(await stored("copies", offset), await stored("originals", offset));
    await tab.page.getByTitle("Show the record").click();
    await tab.press("Send again");
    if (value === long) assert.equal(await tab.page.locator("[name=value]").inputValue(), long.replaceAll("\r", ""));
    if (value === escaped) assert.equal(await tab.page.locator("[name=value]").inputValue(), `"Müller"`);
    await tab.fill({ Value: text, "Headers to add": "try=2" });
    for (const box of await tab.page.getByRole("checkbox", { name: "trace" }).all()) await box.uncheck();
    await tab.screenshot(`resend-${offset}`);
    await tab.press("Send");
    await tab.see(`Sent to originals, partition 0, offset ${cases.length + offset}.`);
    const headers = [HEADERS[1], { key: "try", value: "2" }];
    assert.deepEqual(await stored("originals", cases.length + offset), { key, value: edited, headers });
  }
});

test("each header is edited in its own form, and the others of its name stay", async () => {
  await create("traced", [{ value: "a", headers: HEADERS }]);
  await open("traced", 0);
  await tab.press("Send again");
  await tab.fill({ "Headers to add": "trace=00 00 00 03" });
  await tab.press("Send");
  await tab.see("Header trace is binary.");
  await tab.fill({ "Headers to add": "", "Header 1": "ff 00 00 03" });
  await tab.press("Send");
  await tab.see("Sent to traced, partition 0, offset 1.");
  const headers = [{ key: "trace", value: binary("ff000003") }, HEADERS[1], HEADERS[2]];
  assert.deepEqual((await stored("traced", 1)).headers, headers);
});

test("sending again needs Read on the source, Write on the target, and the record that was shown", async () => {
  for (const topic of ["readable", "writable"]) await create(topic, [{ value: "a" }]);
  await node.call("PUT", "user?name=guest", { password: PASSWORD });
  await node.call("POST", "acls", [allow("guest", "read", "readable"), allow("guest", "write", "writable")]);
  const status = async (topic: string, to: string, fields = {}) => {
    const from = { topic, partition: 0, offset: 0, ...fields };
    return (await node.callAs("guest", "POST", `records/resend?topic=${to}`, { from })).status;
  };
  await eventually(async () => assert.equal(await status("readable", "writable"), 200));
  assert.equal(await status("readable", "readable"), 403);
  assert.equal(await status("writable", "writable"), 403);
  assert.equal(await status("readable", "writable", { offset: 1 }), 404);
  assert.equal(await status("readable", "writable", { timestamp: 1 }), 409);
});
