// Gets nodes from integration/support/launcher, and calls their HTTP ports.
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";

export const GOATQ = resolve(process.env.INIT_CWD ?? ".", process.env.GOATQ ?? resolve("../../target/debug/goatq"));
export const PASSWORD = "pass:wörd 1";
export const scratch = mkdtempSync(join(tmpdir(), "goatq-"));

const launcher = spawn(resolve("../../integration/support/launcher/run"), [scratch], {
  cwd: scratch,
  env: { PATH: process.env.PATH, GOATQ },
  stdio: ["pipe", "pipe", "inherit"],
});
const responses = createInterface(launcher.stdout)[Symbol.asyncIterator]();

/** Sends the launcher a request, which must succeed. Responses come in the order of the requests. */
async function ask(...words: string[]) {
  launcher.stdin.write(`${words.join("\t")}\n`);
  const [status, ...response] = String((await responses.next()).value).split("\t");
  assert.equal(status, "ok", response.join());
  return response;
}

const children: ChildProcess[] = [];
export function stopAll() {
  children.forEach((child) => child.kill("SIGKILL"));
  launcher.kill();
}
process.on("exit", () => {
  stopAll();
  rmSync(scratch, { recursive: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

export function background(command: string, args: string[]) {
  const child = spawn(command, args, { cwd: scratch, env: { PATH: process.env.PATH } });
  children.push(child);
  child.stdout.resume();
  child.stderr.resume();
  return child;
}

/** Repeats `check` until it does not throw. */
export async function eventually<T>(check: () => T | Promise<T>, timeoutMs = 60_000): Promise<T> {
  const deadline = Date.now() + timeoutMs;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await delay(150);
    }
  }
}

const reservePorts = (count: number) =>
  Promise.all(Array.from({ length: count }, async () => Number((await ask("address"))[0].split(":")[1])));

type Settings = Record<string, string | number | boolean>;
type Options = https.RequestOptions & { body?: string };

export class Node {
  private static count = 0;
  readonly url: string;
  pid = 0;
  private readonly name = `node-${Node.count++}`;
  private readonly settings: Settings;

  constructor(
    readonly kafkaPort: number,
    httpPort: number,
    settings: Settings,
    readonly defaults: Options = {},
  ) {
    this.url = `${settings["http.ssl.enable"] ? "https" : "http"}://127.0.0.1:${httpPort}`;
    this.settings = {
      "http.listener": `127.0.0.1:${httpPort}`,
      "offsets.topic.num.partitions": 3,
      "group.initial.rebalance.delay.ms": 0,
      ...settings,
    };
  }

  get log() {
    return readFileSync(join(scratch, this.name, "node.log"), "utf8");
  }

  /** Starts the node and waits until it is ready. The launcher cannot tell that for an HTTP port with TLS. */
  async start() {
    await ask("node", this.name, ...Object.entries(this.settings).map(([key, value]) => `${key}=${value}`));
    this.pid = Number(await ask("start", this.name));
    const isRunning = async () => (await ask("status", this.name))[0] === "running";
    await eventually(async () => {
      if (await isRunning()) assert.equal((await this.request("/readyz")).status, 200, this.log);
    });
    assert(await isRunning(), this.log);
    return this;
  }

  /** Returns the exit status. */
  async end(signal: "TERM" | "KILL") {
    return Number(await ask("end", signal, this.name));
  }

  async request(path: string, options: Options = {}) {
    const headers = {
      "Content-Type": "application/json",
      "Content-Length": Buffer.byteLength(options.body ?? ""),
      ...options.headers,
    };
    const request = (this.url.startsWith("https") ? https : http).request(this.url + path, {
      agent: false,
      ...this.defaults,
      ...options,
      headers,
    });
    const [response] = (await once(request.end(options.body), "response")) as [http.IncomingMessage];
    return { status: response.statusCode, headers: response.headers, body: await text(response) };
  }

  /** Calls the API with the credentials of `user`, which a node without logins ignores. */
  callAs(user: string, method: string, path: string, body?: unknown, options?: Options) {
    return this.request(`/api/v1/${path}`, {
      method,
      auth: `${user}:${PASSWORD}`,
      body: JSON.stringify(body),
      ...options,
    });
  }

  /** Calls the API as the super user, and expects success. */
  async call(method: string, path: string, body?: unknown) {
    const response = await this.callAs("admin", method, path, body);
    assert.equal(response.status, 200, `${method} ${path}: ${response.body}`);
    return JSON.parse(response.body);
  }

  /** Creates a group by committing the start offsets of a topic. */
  createGroup(name: string, topic: string) {
    return eventually(() =>
      this.call("POST", `group/reset?${new URLSearchParams({ name })}`, {
        topics: [{ topic, partitions: [] }],
        position: "start",
      }),
    );
  }
}

export async function startNode(
  settings: (kafkaPort: number, httpPort: number) => Settings = () => ({}),
  defaults?: Options,
) {
  const [kafkaPort, httpPort] = await reservePorts(2);
  return new Node(
    kafkaPort,
    httpPort,
    { listeners: `PLAINTEXT://127.0.0.1:${kafkaPort}`, ...settings(kafkaPort, httpPort) },
    defaults,
  ).start();
}

export const SECURITY = {
  "sasl.enabled.mechanisms": "SCRAM-SHA-256",
  "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
  "sasl.mechanism.controller.protocol": "SCRAM-SHA-256",
  "sasl.jaas.config": `org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="${PASSWORD}";`,
  "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
  "super.users": "User:admin",
};

/** Starts one node per entry of `roles`, with SCRAM on every listener and ACLs. */
export async function startCluster(roles: string[], settings: Settings = {}) {
  const ports = await reservePorts(roles.length * 4);
  const voters = roles.flatMap((role, index) =>
    role.includes("controller") ? `${index + 1}@127.0.0.1:${ports[index * 4]}` : [],
  );
  const nodes = roles.map((role, index) => {
    const [controller, client, internal, httpPort] = ports.slice(index * 4);
    return new Node(client, httpPort, {
      ...SECURITY,
      "node.id": index + 1,
      "cluster.id": "q1Sh-9_ISia_zwGINzRvyQ",
      "process.roles": role,
      "broker.rack": `zone-${"abcd"[index]}`,
      listeners: role
        .replace("broker", `CLIENT://127.0.0.1:${client},INTERNAL://127.0.0.1:${internal}`)
        .replace("controller", `CONTROLLER://127.0.0.1:${controller}`),
      "listener.security.protocol.map": "CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
      // Not on CLIENT, because kcat cannot renew a session.
      "listener.name.internal.connections.max.reauth.ms": 8000,
      "listener.name.controller.connections.max.reauth.ms": 8000,
      "inter.broker.listener.name": "INTERNAL",
      "controller.listener.names": "CONTROLLER",
      "controller.quorum.voters": voters.join(),
      ...settings,
    });
  });
  return Promise.all(nodes.map((node) => node.start()));
}

function asSuperUser(node: Node) {
  const properties = [
    "security.protocol=SASL_PLAINTEXT",
    "sasl.mechanism=SCRAM-SHA-256",
    `sasl.jaas.config=${SECURITY["sasl.jaas.config"]}`,
  ];
  return ["-b", `127.0.0.1:${node.kafkaPort}`, ...properties.flatMap((property) => ["-X", property])];
}

/** Like `attempt`, on a terminal. Waits for the command's question. The result confirms it, and returns the output. */
export async function asked(node: Node, ...args: string[]) {
  const line = [GOATQ, ...args, ...asSuperUser(node)].map((word) => `'${word}'`).join(" ");
  const child = background("script", ["--quiet", "--command", line, "/dev/null"]);
  let output = "";
  child.stdout.on("data", (bytes) => (output += String(bytes)));
  await eventually(() => assert.match(output, /\? \[y/i));
  return async () => {
    child.stdin.write("y\n");
    await once(child, "close");
    return output;
  };
}

/** Runs a goatq command against a node of `startCluster`, as the super user. */
export async function attempt(node: Node, ...args: string[]) {
  const child = background(GOATQ, [...args, ...asSuperUser(node)]);
  const [output, errors, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "exit")]);
  return { output, errors, code };
}

/** Like `attempt`, and expects success. */
export async function command(node: Node, ...args: string[]) {
  const { output, errors, code } = await attempt(node, ...args);
  assert.equal(code, 0, errors);
  return output;
}

export function allow(user: string, operation: string, topic: string, host = "*") {
  return {
    principal: `User:${user}`,
    host,
    resource_type: "topic",
    resource_name: topic,
    pattern_type: "literal",
    operation,
    permission: "allow",
  };
}
