/** Tests on three real nodes that Jangada avoids the access control bugs of other brokers. The last two tests break the cluster. */
import type { IClientOptions } from "mqtt";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { Account } from "../../../load/lib/accounts.ts";
import { readLocalSecret } from "../../../src/services/security/local-secret.ts";
import { ask, Device, NOT_AUTHORIZED, PATIENT, type Ports, Stage, tokenOf, urlOf } from "./matrix-stage.ts";

let stage: Stage;
const node = (id: number): Ports => stage.cluster.node(id);

beforeAll(async () => {
  stage = await Stage.start(3, ["--cors-origins", "*"]);
});

afterAll(() => stage?.close());

/** Adds a user who may read and write these filters, and waits until every node knows it. */
async function userWith(name: string, ...filters: string[]): Promise<Account> {
  const account = await stage.root.addUser(name);
  for (const filter of filters) await stage.root.grant(name, ["read", "write"], filter);
  await stage.settled();
  return account;
}

test("a user cannot take over another user's session, whether it is connected or offline", async () => {
  const [alice, bob] = [await userWith("alice", "mail/#"), await userWith("bob", "mail/#")];
  const session = { clientId: "phone", clean: false };
  const bobIsRefused = async (): Promise<void> => {
    for (const clean of [false, true])
      expect(await new Device(node(2), bob, { ...session, clean }).connected).toBe(NOT_AUTHORIZED);
  };
  const phone = await Device.open(node(1), alice, session);
  await phone.subscribe("mail/#");
  await bobIsRefused();
  await stage.publish(["mail/1"]);
  await phone.through("mail/1");
  await phone.drop();
  await stage.publish(["mail/2"]);
  await bobIsRefused();
  await (await Device.open(node(3), alice, session)).through("mail/2");
});

test("a permission with the client id placeholder %c is not widened by wildcards or slashes in the id", async () => {
  const fleet = await userWith("fleet", "d/%c/#", "e/%c", "sentinel");
  const ids = ["", "+", "#", "a/b", "a"];
  const devices = await Promise.all(ids.map((clientId) => Device.open(node(1), fleet, { clientId })));
  for (const device of devices) await device.subscribe("#");
  await stage.publish(["d//x", "d/a/b/x", "e/a", "sentinel"]);
  for (const [at, device] of devices.entries()) {
    const own = ids[at] === "a" ? ["d/a/b/x", "e/a"] : [];
    expect(await device.through("sentinel"), `id "${ids[at]}"`).toEqual([...own, "sentinel"]);
    expect(await device.publish("d/a/b/x")).toBe(own.length > 0 ? 0 : NOT_AUTHORIZED);
  }
  // An empty client id can be tested only over HTTP, because over MQTT the node assigns an id.
  expect((await ask(node(1), fleet, "GET /topic/messages?topic=d//x")).status).toBe(403);
});

test("an offline session's subscriptions deliver nothing from a topic whose permission was revoked", async () => {
  const traveller = await userWith("traveller", "news/paid", "news/free");
  const session = { clientId: "traveller", clean: false };
  const first = await Device.open(node(1), traveller, session);
  for (const filter of ["news/#", "news/paid", "$share/g/news/paid", "$share/g/news/free"]) {
    expect(await first.subscribe(filter)).toBe(1);
  }
  await first.drop();
  await stage.publish(["news/paid"]);
  await stage.revoke("traveller", "read", "news/paid");
  await stage.publish(["news/paid", "news/free"]);
  const back = await Device.open(node(2), traveller, session);
  // The last message, news/free, arrives twice: through the ordinary subscription and through the shared one.
  await vi.waitUntil(() => back.topics.filter((topic) => topic === "news/free").length === 2, PATIENT);
  expect(back.topics).toEqual(["news/free", "news/free"]);
});

test("a grant on # does not cover $SYS, which needs its own grant", async () => {
  const wide = await userWith("wide", "#", "+/#");
  const device = await Device.open(node(1), wide);
  expect(await device.subscribe("$SYS/#")).toBe(NOT_AUTHORIZED);
  expect(await device.subscribe("$share/x/$SYS/#")).toBeGreaterThanOrEqual(0x80);
  expect((await ask(node(1), wide, "GET /metrics")).status).toBe(403);
  await stage.root.grant("wide", ["read"], "$SYS/broker/version");
  for (const filter of ["$SYS/#", "sentinel"]) await device.subscribe(filter);
  await device.through("$SYS/broker/version");
  await stage.publish(["sentinel"]);
  expect(await device.through("sentinel")).toEqual(["$SYS/broker/version", "sentinel"]);
});

test("a shared subscription needs permission for its inner filter", async () => {
  const device = await Device.open(node(1), await userWith("narrow", "x/#"));
  for (const filter of ["#", "secret", "+/a"])
    expect(await device.subscribe(`$share/x/${filter}`), filter).toBe(NOT_AUTHORIZED);
  expect(await device.subscribe("$share/x/x/#")).toBe(1);
  await stage.publish(["secret", "x/a"]);
  expect(await device.through("x/a")).toEqual(["x/a"]);
});

test.each([
  ["a valid token", tokenOf({ sub: "app" }), 200, 0],
  ["alg none", tokenOf({ sub: "app" }, "none"), 401, 0x86],
  ["the RSA key as HMAC secret", tokenOf({ sub: "app" }, "HS256"), 401, 0x86],
  ["no exp", tokenOf({ sub: "app", exp: undefined }), 401, 0x86],
  ["a wrong aud", tokenOf({ sub: "app", aud: "another service" }), 401, 0x86],
  ["no aud", tokenOf({ sub: "app", aud: undefined }), 401, 0x86],
  ["the name of a user with a password", tokenOf({ sub: "root" }), 401, 0x86],
])(
  "a JWT is accepted only if all of its claims and its signature are valid: %s",
  async (_, token, status, code) => {
    expect((await ask(node(1), token, "GET /node")).status).toBe(status);
    expect(await new Device(node(1), token).connected).toBe(code);
  },
);

async function cookieOf(name: string): Promise<string> {
  const { password } = await userWith(name, "page");
  const answer = await ask(node(1), null, "POST /login", { user: name, password });
  return answer.headers.get("set-cookie")!.split(";")[0]!;
}

test("a cookie does not authenticate a cross-origin request, even with --cors-origins '*'", async () => {
  const cookie = await cookieOf("surfer");
  for (const method of ["POST", "GET"]) {
    const from = (origin: string): Promise<Response> =>
      fetch(urlOf(node(1), "/topics/page/messages"), { method, headers: { cookie, origin } });
    expect((await from(urlOf(node(1), ""))).ok).toBe(true);
    for (const origin of ["http://127.0.0.1:1", "https://foreign.example", "null"]) {
      const { status, headers } = await from(origin);
      expect([status, headers.get("access-control-allow-credentials")], origin).toEqual([401, null]);
    }
  }
});

test("a cookie does not authenticate a WebSocket", async () => {
  const cookie = await cookieOf("chatter");
  for (const origin of [urlOf(node(1), ""), "https://foreign.example"]) {
    const device = new Device(node(1), null, { wsOptions: { headers: { cookie, origin } } }, "WebSocket");
    expect(await device.connected).toBe(NOT_AUTHORIZED);
  }
});

test.each([
  ["empty files", { passwords: "", acl: "" }],
  ["a truncated hash", { passwords: "torn:$7$101$c2FsdHNhbHRzYWx0$AAAA" }],
  ["a name without a hash", { passwords: "torn:" }],
  ["a truncated user line", { acl: "user torn\ntopic a\nuse", anonymous: true }],
  ["a user line without its name", { acl: "user\ntopic #", anonymous: true }],
  ["a truncated deny line", { acl: "topic #\ntopic deny", anonymous: true }],
])("an invalid access import gets a 400 and changes nothing: %s", async (_, files) => {
  const before = await stage.do("GET /access");
  const { status } = await ask(node(1), stage.root.account, "POST /access/import", files);
  expect(await stage.do("GET /access")).toBe(before);
  expect(status).toBe(400);
  expect(await new Device(node(1), null).connected).toBe(NOT_AUTHORIZED);
});

test("when a client's node is killed, the client's will is not published if its write permission was revoked", async () => {
  const mortal = await userWith("mortal", "will/revoked", "will/kept");
  const willOf = (topic: string): IClientOptions => ({ will: { topic, payload: Buffer.from("gone") } });
  for (const topic of ["will/revoked", "will/kept"]) await Device.open(node(3), mortal, willOf(topic));
  const watcher = await Device.open(node(1), stage.root.account);
  await watcher.subscribe("will/#");
  await stage.revoke("mortal", "write", "will/revoked");
  await stage.cluster.node(3).kill();
  // One log entry closes all of the dead node's connections, so when this will arrives, the other will has been handled too.
  await watcher.through("will/kept");
  await stage.publish(["will/sentinel"]);
  expect(await watcher.through("will/sentinel")).toEqual(["will/kept", "will/sentinel"]);
});

test("after all users and issuers are removed, anonymous clients are still refused", async () => {
  const { secret } = readLocalSecret(stage.cluster.node(1).place.dataDir)!;
  const { users }: { users: Account[] } = JSON.parse(await stage.do("GET /access/users"));
  for (const { name } of users) await ask(node(1), secret, `DELETE /access/users?name=${name}`);
  await ask(node(1), secret, "DELETE /access/issuers?name=issuer");
  expect(await (await ask(node(1), secret, "GET /access")).json()).toEqual({
    users: [],
    grants: [],
    limits: [],
    issuers: [],
  });
  for (const id of [1, 2]) {
    expect((await ask(node(id), null, "POST /access/users", { name: "intruder" })).status).toBe(401);
    expect(await new Device(node(id), null).connected).toBe(NOT_AUTHORIZED);
  }
});
