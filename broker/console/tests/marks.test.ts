// What the console points out: records that are not committed, a queue's jobs, and direction overrides.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";
import type { Browser, Locator } from "playwright-core";
import type { KafkaRecord } from "../src/types";
import { launch, Tab, violations } from "./browser";
import { background, command, eventually, type Node, PASSWORD, startCluster, stopAll } from "./nodes";

let browser: Browser, node: Node, tab: Tab;

const read = async (topic: string, body = {}, route = "read"): Promise<KafkaRecord[]> =>
  (await node.call("POST", `records/${route}?topic=${topic}`, body)).records;

/** Writes one record in a transaction whose id is the record's value. The end of kcat's input commits it. */
async function openTransaction(topic: string, id: string) {
  const settings = [
    "security.protocol=SASL_PLAINTEXT",
    "sasl.mechanism=SCRAM-SHA-256",
    "sasl.username=admin",
    `sasl.password=${PASSWORD}`,
    `transactional.id=${id}`,
    "transaction.timeout.ms=600000",
  ].flatMap((setting) => ["-X", setting]);
  const kcat = background("kcat", ["-b", `127.0.0.1:${node.kafkaPort}`, "-P", "-t", topic, ...settings]);
  // kcat reads whole blocks, and skips empty lines.
  kcat.stdin.write(id + "\n".repeat(4096));
  await eventually(async () => assert.equal((await read(topic)).at(-1)?.value, id));
  return kcat;
}

async function abortTransaction(topic: string, id: string) {
  await openTransaction(topic, id);
  await command(node, "transaction", "abort", id, "--yes");
  await eventually(async () => assert.equal((await read(topic)).at(-1)?.transaction, "aborted"));
}

/** Returns the letters of an element in the order in which they appear on the screen. */
const lettersOnScreen = (element: Locator) =>
  element.evaluate((root) => {
    const letters: [number, string][] = [];
    const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
    while (walker.nextNode())
      for (const { 0: letter, index } of (walker.currentNode.textContent ?? "").matchAll(/\p{L}/gu)) {
        const range = new Range();
        range.setStart(walker.currentNode, index);
        range.setEnd(walker.currentNode, index + 1);
        letters.push([range.getBoundingClientRect().x, letter]);
      }
    return letters
      .sort(([a], [b]) => a - b)
      .map(([, letter]) => letter)
      .join("");
  });

const escapesIn = (element: Locator) =>
  element
    .locator("span")
    .evaluateAll((spans) => spans.map((span) => getComputedStyle(span, "::before").content))
    .then((contents) => contents.filter((content) => content !== "none").map((content) => JSON.parse(content)));

before(async () => {
  browser = await launch();
  [node] = await startCluster(["broker,controller"], {
    "share.coordinator.state.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
  });
  await command(node, "group", "list", "--wait", "1m");
  tab = await Tab.openAsAdmin(browser, node);
});
afterEach(() => assert.deepEqual(violations.splice(0), []));
after(async () => {
  stopAll();
  await browser.close();
});

test("records of aborted and open transactions are marked, and sending one again says so first", async () => {
  await command(node, "topic", "create", "payments", "copies");
  await abortTransaction("payments", "undone");
  (await openTransaction("payments", "paid")).stdin.end();
  await eventually(async () => assert.equal((await read("payments", { read_committed: true })).length, 1));
  await openTransaction("payments", "open");
  const marks = async (body: object, route?: string) =>
    (await read("payments", body, route)).map(({ transaction }) => transaction);
  assert.deepEqual(await marks({}), ["aborted", undefined, "pending"]);
  assert.deepEqual(await marks({ limit: 1 }), ["aborted"]);
  assert.deepEqual(await marks({ where: "@.value == 'undone'", until: { offset: 1 } }, "search"), ["aborted"]);
  assert.deepEqual(await marks({ read_committed: true }), [undefined]);

  await tab.go("topic?name=payments");
  await tab.row(/Aborted.*undone/).waitFor();
  await tab.row(/Pending.*open/).waitFor();
  assert.equal(await tab.row("paid").locator(".badge").count(), 0);
  await tab.screenshot("uncommitted");
  const [saved] = await Promise.all([tab.page.waitForEvent("download"), tab.press("Download 3")]);
  const printed = await command(node, "topic", "consume", "payments", "--exit", "--json", "--read-uncommitted");
  const parse = (text: string) =>
    text
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
  const [undone, paid, open] = parse(printed);
  const marked = [{ ...undone, transaction: "aborted" }, paid, { ...open, transaction: "pending" }];
  assert.deepEqual(parse(readFileSync(await saved.path(), "utf8")), marked);
  await tab.row("undone").getByTitle("Show the record").click();
  await tab.see("This record is from an aborted transaction.");
  await tab.press("Send again");
  await tab.see("aborted transaction. A copy reaches read_committed consumers all the same.");
  await tab.screenshot("uncommitted-resend");
  await tab.fill({ "To topic": "copies" });
  await tab.press("Send");
  await tab.see(/Sent to copies, .* is from an aborted transaction/);
  const from = { topic: "payments", partition: 0, offset: 2 };
  assert.equal((await node.call("POST", "records/resend?topic=copies", { from })).warning, null);
});

test("a dead letter of an aborted job is marked, and deleting its group counts the waiting jobs", async () => {
  await command(node, "queue", "create", "jobs", "-c", "share.isolation.level=read_uncommitted");
  await abortTransaction("jobs", "cancelled");
  await command(node, "queue", "send", "jobs", "plain", "a", "b");
  await command(node, "queue", "receive", "jobs", "-n", "2", "--outcome", "reject");
  await eventually(async () => assert.equal((await node.call("GET", "queue?name=jobs")).depth, 2));
  await tab.go("queue?name=jobs");
  await tab.row(/Aborted.*cancelled/).waitFor();
  await tab.row("plain").waitFor();
  await tab.press("Choose all 2");
  await tab.press("Redrive");
  await tab.see("Your choice has 1 job from an aborted or open transaction.");
  await tab.press("Cancel");
  await tab.go("group?name=jobs");
  await tab.press("Delete group");
  await tab.see("it is a queue, whose jobs would reach no worker");
  await tab.press("Cancel");
});

test("direction overrides show as escapes, and stay in what is copied, edited and sent", async () => {
  const name = "ab\u202ecd\u2067ef";
  const escapes = [String.raw`\u{202e}`, String.raw`\u{2067}`];
  const ordinary = "אב\u200f می\u200cخواهم 👩\u200d💻";
  await command(node, "topic", "create", "names");
  await node.call("POST", "records?topic=names", [{ key: name, value: ordinary }]);
  await node.createGroup(name, "names");

  await tab.go("groups");
  const link = tab.row("ab").getByRole("link");
  assert.equal(await link.getAttribute("title"), String.raw`ab\u{202e}cd\u{2067}ef`);
  await link.click();
  const heading = tab.page.locator("h1", { hasText: "ab" });
  assert.equal(await lettersOnScreen(heading), "abcdef");
  assert.deepEqual(await escapesIn(heading), escapes);
  await eventually(async () => assert.equal(await tab.page.title(), String.raw`ab\u{202e}cd\u{2067}ef · goatQ`));
  await tab.press("Delete group");
  await tab.press("Delete");
  const toast = tab.page.locator(".toast", { hasText: "Deleted" });
  assert.equal(await lettersOnScreen(toast), "Deletedgroupabcdef");

  await tab.go("topic?name=names");
  const key = tab.row("ab").locator("td.key");
  assert.equal(await lettersOnScreen(key), "abcdef");
  assert.deepEqual(await escapesIn(key), escapes);
  const value = tab.page.getByTitle("Show the record");
  assert.equal(await value.locator("code").textContent(), ordinary);
  assert.equal(await value.locator("code *").count(), 0);
  assert.match(await lettersOnScreen(value), /בא/);
  await tab.screenshot("overrides");
  await value.click();
  await tab.page.locator("section[aria-label=Key] pre").selectText();
  await tab.page.keyboard.press("Control+c");
  await tab.press("Send again");
  assert.equal(await tab.page.locator("[name=key]").inputValue(), name);
  await tab.page.locator("[name=value]").selectText();
  await tab.page.keyboard.press("Control+v");
  await tab.press("Send");
  await tab.see("Sent to names, partition 0, offset 1.");
  const [, copy] = await read("names");
  assert.deepEqual([copy.key, copy.value], [name, name]);
});
