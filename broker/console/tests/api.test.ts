// The HTTP port without a browser: logins, TLS, request guards, and ACLs, quotas and auditing across brokers.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import {
  allow,
  command,
  eventually,
  type Node,
  PASSWORD,
  scratch,
  SECURITY,
  startCluster,
  startNode,
  stopAll,
} from "./nodes";

let controller: Node, node: Node, other: Node;

async function expect(status: number, pending: ReturnType<Node["request"]>, body = /^/) {
  const response = await pending;
  assert.equal(response.status, status, response.body);
  assert.match(response.body, body);
  return response;
}

/** Creates a user, and a topic of the same name that `other` leads. */
async function createRemoteTopic(name: string) {
  await node.call("PUT", `user?name=${name}`, { password: PASSWORD });
  await node.call("POST", "topics", { name, partitions: 1, replication_factor: 1 });
  await node.call("POST", `reassignments?topic=${name}`, { partition: 0, replicas: [3] });
  await eventually(async () =>
    assert.deepEqual((await node.call("GET", `topic?name=${name}`)).partitions[0].replicas, [3]),
  );
}

/** Creates a certificate for 127.0.0.1, signed by `issuer` or else by itself. */
function certificate(name: string, issuer?: string) {
  const signing = issuer ? ` -CA ${issuer}.crt -CAkey ${issuer}.key -addext basicConstraints=CA:FALSE` : "";
  const args = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} -keyout ${name}.key -out ${name}.crt -addext subjectAltName=IP:127.0.0.1${signing}`;
  execFileSync("openssl", args.split(" "), { cwd: scratch, stdio: "pipe" });
  return { cert: readFileSync(`${scratch}/${name}.crt`), key: readFileSync(`${scratch}/${name}.key`) };
}

before(async () => {
  [controller, node, other] = await startCluster(["controller", "broker", "broker"], {
    "console.allowed.hosts": "*.corp.example",
  });
});
after(stopAll);

test("every node requires a login and shows the whole cluster", async () => {
  for (const each of [controller, node, other]) {
    await expect(401, each.request("/api/v1/cluster"));
    await expect(401, each.request("/api/v1/cluster", { auth: "admin:wrong" }));
    await expect(200, each.request("/metrics"));
    await eventually(() => expect(200, each.callAs("admin", "GET", "log-dirs"), /"broker":2.*"broker":3/));
    assert(!each.log.includes(PASSWORD));
  }
});

test("another broker applies the user's ACLs and address, and audits the denial", async () => {
  await createRemoteTopic("ledger");
  await node.call("POST", "acls", [
    allow("ledger", "describe", "ledger"),
    allow("ledger", "write", "ledger", "127.0.0.2"),
  ]);
  const produce = (localAddress: string) =>
    node.callAs("ledger", "POST", "records?topic=ledger", [{ value: "entry" }], { localAddress });
  await eventually(() => expect(200, produce("127.0.0.2")));
  await expect(403, produce("127.0.0.3"), /TOPIC_AUTHORIZATION_FAILED.*on the topic that allows Write/);
  await expect(
    403,
    node.callAs("ledger", "POST", "records/read?topic=ledger", {}, { localAddress: "127.0.0.3" }),
    /allows Read/,
  );
  await expect(403, node.callAs("ledger", "GET", "configs?topic=ledger"), /on the topic that allows DescribeConfigs/);
  await eventually(() => assert.match(other.log, /denied.*User:ledger.*127\.0\.0\.3/));
  assert.match(node.log, /created topic.*User:admin.*ledger/);
  assert.equal((await controller.call("POST", "records/read?topic=ledger", {})).records.length, 1);
});

test("another broker's quota throttles the user", async () => {
  await createRemoteTopic("bulk");
  await node.call("POST", "acls", [allow("bulk", "write", "bulk")]);
  await command(other, "quota", "set", "--user", "bulk", "producer_byte_rate=1000");
  const produce = (user: string) => node.callAs(user, "POST", "records?topic=bulk", [{ value: "x".repeat(200_000) }]);
  await expect(200, produce("bulk"));
  assert(Number((await expect(429, produce("bulk"))).headers["retry-after"]) > 1);
  await expect(200, produce("admin"));
});

test("a session ends at logout and when the password changes", async () => {
  const setPassword = () => node.call("PUT", "user?name=visitor", { password: PASSWORD });
  await setPassword();
  for (const logsOut of [true, false]) {
    const login = await expect(
      200,
      node.request("/api/v1/session", {
        method: "POST",
        body: JSON.stringify({ username: "visitor", password: PASSWORD }),
      }),
    );
    const cookie = String(login.headers["set-cookie"]);
    assert.match(cookie, /HttpOnly; SameSite=Strict/);
    const headers = { cookie: `other=é; ${cookie.split(";")[0]}` };
    await expect(200, node.request("/api/v1/topics", { headers }));
    await (logsOut ? node.request("/api/v1/session", { method: "DELETE", headers }) : setPassword());
    await expect(401, node.request("/api/v1/topics", { headers }));
  }
});

test("requests from other sites and for unknown host names are refused", async () => {
  const create = (headers: Record<string, string>) =>
    node.callAs("admin", "POST", "topics", { name: "guarded" }, { headers });
  await expect(403, create({ Host: "rebound.example" }), /console.allowed.hosts/);
  await expect(403, create({ Origin: "http://other.example" }));
  await expect(403, create({ "Sec-Fetch-Site": "same-site" }));
  await expect(415, create({ "Content-Type": "text/plain" }));
  await expect(200, create({ Host: "goatq.corp.example", Origin: "https://goatq.corp.example" }));
  await expect(200, node.request("/readyz", { headers: { Host: "probe.example" } }));
  assert.match(String((await node.request("/")).headers["content-security-policy"]), /frame-ancestors 'none'/);
});

test("bad input gets an error that names the cause", async () => {
  const call = node.callAs.bind(node, "admin");
  await expect(404, call("GET", "nothing"), /GET \/api\/v1\/nothing/);
  await expect(400, call("GET", "topic"), /parameter name/);
  await expect(400, call("POST", "topics", { name: "a b" }), /INVALID_TOPIC/);
  await expect(400, call("POST", "group/reset?name=g", { position: "end", dryrun: true }), /dryrun/);
  await expect(400, call("POST", "records?topic=t", [{ value: { base64: "!" } }]), /base64/);
  await expect(404, call("POST", "records/read?topic=missing", {}));
  await expect(404, call("GET", "group?name=missing"));
});

test("off loopback the console is off until it is enabled", async () => {
  for (const [enable, status] of [
    ["auto", 404],
    ["true", 401],
  ] as const) {
    const exposed = await startNode((kafka, http) => ({
      ...SECURITY,
      listeners: `SASL_PLAINTEXT://127.0.0.1:${kafka}`,
      "http.listener": `0.0.0.0:${http}`,
      "console.enable": enable,
    }));
    await expect(status, exposed.request("/api/v1/topics"));
    await expect(200, exposed.request("/metrics"));
  }
});

test("with TLS, client certificates identify users, probes need none, and the key rotates", async () => {
  const ca = certificate("ca").cert;
  certificate("server", "ca");
  const secure = await startNode(
    (kafka) => ({
      listeners: `SSL://127.0.0.1:${kafka}`,
      "ssl.certificate.location": "server.crt",
      "ssl.key.location": "server.key",
      "ssl.truststore.location": "ca.crt",
      "ssl.client.auth": "required",
      "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
      "authorizer.class.name": SECURITY["authorizer.class.name"],
      "super.users": "User:admin",
      "http.ssl.enable": true,
      "http.authentication.enable": true,
    }),
    { ca },
  );
  for (const path of ["/livez", "/healthz"]) await expect(200, secure.request(path));
  const otherCa = certificate("other-ca").cert;
  for (const path of ["/metrics", "/metrics/clients", "/api/v1/quorum"]) {
    await expect(401, secure.request(path));
    await expect(403, secure.request(path, certificate("guest", "ca")));
    await expect(200, secure.request(path, certificate("admin", "ca")));
    await assert.rejects(secure.request(path, certificate("admin", "other-ca")));
  }
  certificate("server", "other-ca");
  await eventually(() => expect(200, secure.request("/livez", { ca: otherCa })));
});

test("PLAIN passwords and OAuth tokens log in", async () => {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  writeFileSync(
    `${scratch}/jwks.json`,
    JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), kid: "1" }] }),
  );
  const bearer = (aud: string, lifetime: number) => {
    const parts = [
      { alg: "RS256", kid: "1" },
      { sub: "service", teams: ["ops"], iss: "issuer", aud, iat: 1, exp: Math.floor(Date.now() / 1000) + lifetime },
    ];
    const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return {
      headers: {
        Authorization: `Bearer ${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`,
      },
    };
  };
  const secure = await startNode((kafka) => ({
    listeners: `SASL_PLAINTEXT://127.0.0.1:${kafka}`,
    "sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN,OAUTHBEARER",
    "sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_scraper="${PASSWORD}";`,
    "sasl.oauthbearer.jwks.endpoint.url": `file://${scratch}/jwks.json`,
    "sasl.oauthbearer.expected.audience": "goatq",
    "sasl.oauthbearer.expected.issuer": "issuer",
    "sasl.oauthbearer.groups.claim.name": "teams",
    "http.authentication.enable": true,
  }));
  await expect(401, secure.request("/metrics"));
  await expect(200, secure.request("/metrics", { auth: `scraper:${PASSWORD}` }));
  await expect(200, secure.request("/api/v1/session", bearer("goatq", 600)), /User:service/);
  await expect(200, secure.request("/api/v1/access", bearer("goatq", 600)), /"groups":\["Group:ops"\]/);
  await expect(401, secure.request("/metrics", bearer("other", 600)));
  await expect(401, secure.request("/metrics", bearer("goatq", -600)));
});

test("the HTTP port can have its own key, and a missing one stops the node", async () => {
  const ca = certificate("web-ca").cert;
  const settings = () => ({
    "http.ssl.enable": true,
    "listener.name.http.ssl.certificate.location": "web.crt",
    "listener.name.http.ssl.key.location": "web.key",
  });
  await assert.rejects(startNode(settings), /listener http: .*web\./);
  certificate("web", "web-ca");
  await expect(200, (await startNode(settings, { ca })).request("/api/v1/topics"));
});
