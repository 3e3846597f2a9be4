// The Schemas page, and records with schemas, against a node with the registry and ACLs.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { launch, Tab, violations } from "./browser";
import { allow, command, eventually, type Node, PASSWORD, scratch, startCluster, startNode, stopAll } from "./nodes";

const MARKUP = "<img src=x onerror=alert(1)>";
const MONEY = { type: "record", name: "Money", fields: [{ name: "cents", type: "long" }] };
const FIELDS = [
  { name: "customer", type: "string", doc: MARKUP },
  { name: "total", type: "Money" },
];
const order = (fields: object[]) => ({ type: "record", name: "Order", fields });
/** Schema 2, the string "ann" and the number 21. */
const ENCODED = "\0\0\0\0\x02\x06ann*";

let browser: Browser, node: Node, tab: Tab;

function register(subject: string, schema: object, ...flags: string[]) {
  writeFileSync(`${scratch}/schema.avsc`, JSON.stringify(schema));
  return command(node, "schema", "register", subject, "schema.avsc", "--wait", "1m", ...flags);
}

const createTopic = (target: Node, name: string) => eventually(() => target.call("POST", "topics", { name }));

before(async () => {
  browser = await launch();
  [node] = await startCluster(["broker,controller"], { "schema.registry.listener": "127.0.0.1:0" });
  await register("shared/money", MONEY);
  await register("orders-value", order(FIELDS), "-r", "Money=shared/money:1");
  const quantity = { name: "quantity", type: "int", default: 1 };
  await register("orders-value", order([...FIELDS, quantity]), "-r", "Money=shared/money:1");
  await createTopic(node, "orders");
  await node.call("POST", "records?topic=orders", [{ value: ENCODED }]);
  tab = await Tab.openAsAdmin(browser, node);
});
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

test("a subject shows its versions, references, level and differences", async () => {
  await tab.follow("Schemas");
  await tab.follow("orders-value");
  await tab.see("backward");
  await tab.see(MARKUP);
  await tab.see("Changes from version 1 to 2");
  await tab.page.locator(".line-added", { hasText: `"name": "quantity"` }).waitFor();
  assert.equal(await tab.page.locator(".line-removed").count(), 0);
  await tab.screenshot("subject");
  await tab.choose("Version", "1");
  await tab.page.locator(".stats .card", { hasText: "Schema id2" }).waitFor();
  await tab.follow("shared/money");
  await tab.see(`"cents"`);
});

test("a registration that changes nothing says so, and a syntax error is no incompatibility", async () => {
  const body = (schema: string) => ({ schema_type: "AVRO", schema });
  const { summary } = await node.call("POST", "subject?name=shared/money", body(JSON.stringify(MONEY)));
  assert.match(summary, /^Nothing has changed.* the latest version stays 1\.$/);
  const check = (schema: string) => node.call("POST", "subject/check?name=shared/money", body(schema));
  assert.equal((await check("{")).is_invalid, true);
  const { is_compatible, is_invalid } = await check('"string"');
  assert.deepEqual([is_compatible, is_invalid], [false, undefined]);
  const growth = await node.callAs("admin", "PATCH", "topic?name=_schemas", { partitions: 2 });
  assert.match(growth.body, /only partition of this topic/);
});

test("the produce form encodes, and the message browser decodes and links to the schema", async () => {
  await tab.go("topic?name=orders");
  await tab.see(`{"customer":"ann","total":{"cents":21}}`);
  await tab.press("Produce");
  await tab.choose("Send the value as", "JSON with a schema");
  await tab.fill({ Key: "plain", Value: `{"customer": "bob", "total": {"cents": "many"}}`, Version: "1" });
  await tab.press("Produce");
  await tab.see(/field total\.cents/);
  await tab.screenshot("produce-schema");
  await tab.fill({ Value: `{"customer": "bob", "total": {"cents": 9007199254740993}}` });
  await tab.press("Produce");
  await tab.row("plain").waitFor();
  await tab.fill({ Contains: `"cents":9007199254740993` });
  await tab.press("Search");
  await tab.see("1 record of 2 read");
  await tab.row("plain").getByTitle("Show the record").click();
  await tab.see(`"cents": 9007199254740993`);
  await tab.screenshot("decoded-record");
  await tab.press("Hex");
  await tab.see("00 00 00 00 02 06 62 6f 62");
  await tab.follow("Schema 2");
  await tab.row("orders-value1").waitFor();
});

test("the produce form shows why a topic with validation refuses a record", async () => {
  await node.call("POST", "topics", { name: "strict", configs: { "value.schema.validation": "id" } });
  await tab.go("topic?name=strict");
  await tab.press("Produce");
  await tab.fill({ Value: "no schema" });
  await tab.press("Produce");
  await tab.see(/The value of record 0 .*schema/);
  await tab.press("Cancel");
});

test("a user who may not read the schema sees the bytes and the reason, until an ACL allows it", async () => {
  await node.call("PUT", "user?name=guest", { password: PASSWORD });
  await node.call("POST", "acls", [allow("guest", "read", "orders")]);
  const guest = await Tab.open(browser, node);
  await guest.logIn("guest");
  await guest.follow("Schemas");
  await guest.see("No subjects");
  await guest.go("topic?name=orders");
  await guest.row("Not decoded 00 00 00 00 02 06 61 6e 6e").getByTitle("Show the record").click();
  await guest.see(/Not decoded\. Schema 2/);
  await guest.screenshot("not-decoded");
  await tab.go("acls");
  await tab.press("Create ACL");
  await tab.choose("Resource type", "subject");
  await tab.fill({ Principal: "guest", "Resource name": "*" });
  await tab.press("Create");
  await tab.row("/subjects/prefixed").waitFor();
  await guest.page.reload();
  await guest.see(`{"customer":"ann"`);
  await guest.page.close();
});

test("the API decodes only on request, and names the record that it cannot encode", async () => {
  const read = async (body: object) => (await node.call("POST", "records/read?topic=orders", body)).records[0];
  assert.deepEqual(Object.keys(await read({})), ["partition", "offset", "timestamp", "key", "value", "headers"]);
  const { value, decoded_value } = await read({ decode: true });
  assert.equal(value, ENCODED);
  assert.deepEqual(decoded_value, { schema_id: 2, json: `{"customer":"ann","total":{"cents":21}}`, error: null });
  const records = [`{"cents": 1}`, `{"cents": true}`].map((json) => ({ value: { json, subject: "shared/money" } }));
  const refused = await node.callAs("admin", "POST", "records?topic=orders", records);
  assert.equal(refused.status, 400);
  assert.match(refused.body, /record 2 of 2: cannot encode the value: schema 1: field cents/);
});

test("a version is registered only after its compatibility was shown", async () => {
  const money = (field: object) => JSON.stringify({ ...MONEY, fields: [...MONEY.fields, field] });
  await tab.follow("Schemas");
  await tab.press("Register schema");
  await tab.fill({ Subject: "prices-value", Schema: JSON.stringify(MONEY) });
  await tab.press("Check compatibility");
  await tab.see("the first version of a new subject");
  await tab.press("Register");
  await tab.press("Register version");
  await tab.fill({ Schema: money({ name: "currency", type: "string" }) });
  await tab.press("Check compatibility");
  await tab.see("not compatible at the level backward");
  await tab.page.locator("dialog li", { hasText: "currency" }).first().waitFor();
  await tab.screenshot("register");
  await tab.fill({ Schema: money({ name: "currency", type: "string", default: "EUR" }) });
  await tab.press("Check compatibility");
  await tab.see("The schema is compatible");
  assert.deepEqual((await node.call("GET", "subject?name=prices-value")).versions, [1]);
  await tab.press("Register");
  await tab.see("Changes from version 1 to 2");
  const body = { schema_type: "AVRO", schema: `"string"` };
  assert.equal((await node.callAs("guest", "POST", "subject?name=other", body)).status, 403);
});

test("without a registry, records that seem to name a schema are ordinary bytes", async () => {
  const plain = await startNode();
  await createTopic(plain, "bytes");
  await plain.call("POST", "records?topic=bytes", [{ value: ENCODED }]);
  const [record] = (await plain.call("POST", "records/read?topic=bytes", { decode: true })).records;
  assert.deepEqual([record.value, record.decoded_value], [ENCODED, undefined]);
});
