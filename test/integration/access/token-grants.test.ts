/** Tests on real nodes that a JWT carries its own permissions if its issuer has a grants claim. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { quoted } from "../../../common/format.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { RSA } from "../../unit/security/provider.ts";
import { jangada } from "../cli/in-process.ts";
import { Admin } from "../clients/closed-node.ts";
import {
  asLocalAdministrator,
  clientAt,
  edgeOf,
  type Logged,
  post,
  type Settings,
  secretFile,
  started,
  streamAt,
  subscribed,
} from "../edges/stage.ts";
import { ask, type Headers } from "../http/access/closed-host.ts";
import { BAD_LOGIN, connack, NOT_AUTHORIZED } from "./login-stage.ts";

const ISSUER = { audience: "broker", algorithms: ["RS256"], keys: [RSA.jwk], grantsClaim: "grants" };

const grantsOn = (...filters: string[]) =>
  filters.flatMap((filter) => ["read", "write"].map((right) => ({ right, filter })));
/** Signs a token of the user ana that may read and write these filters. */
const tokenFor = (...filters: string[]) => RSA.sign({ grants: grantsOn(...filters) });
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

async function stage(settings: Settings = {}) {
  const node = await started(settings);
  const admin = await Admin.close(node.url);
  const trust = (more: object = {}, name = "idp") =>
    admin.ask("PUT", `/access/issuers?name=${name}`, { ...ISSUER, sharedUsers: name !== "idp", ...more });
  await trust();
  const publish = async (topic: string, payload: string) =>
    expect((await post(node, topic, payload, asLocalAdministrator(node))).ok).toBe(true);
  return { node, admin, trust, publish };
}

async function cookieOf(node: Logged, token: string) {
  const { headers } = await ask(node.url, "POST /login", bearer(token));
  return { cookie: headers.get("set-cookie")!.split(";")[0]! };
}

async function payloadsIn(node: Logged, topic: string): Promise<string[]> {
  const { json } = await ask(node.url, `GET /topic/messages?topic=${topic}`, asLocalAdministrator(node));
  return (json.messages ?? []).map(({ payload }: { payload: string }) => payload);
}

test.each(["a member", "an edge", "a node with a worker"])(
  "at %s, two tokens of one user each have only their own grants over HTTP, MQTT, cookies and tickets",
  async (place) => {
    const clusterSecretFile = secretFile();
    const workers = place === "a node with a worker" ? 1 : 0;
    const { node: member, publish } = await stage({ clusterSecretFile, workers });
    const node = place === "an edge" ? await edgeOf([member], { clusterSecretFile }) : member;
    const holders = [];
    for (const [own, other] of [
      ["rooms/a", "rooms/b"],
      ["rooms/b", "rooms/a"],
    ] as const) {
      const token = await tokenFor(own);
      const cookie = await cookieOf(node, token);
      const device = await clientAt(node, { username: "any", password: token });
      const ticket = await ask(node.url, "POST /tickets", bearer(token), { topics: ["rooms/#"] });
      const streams = [
        await streamAt(node, "topic=rooms/%23", bearer(token)),
        await streamAt(node, "topic=rooms/%23", cookie),
        await autoClose(StreamClient.open(new URL(ticket.json.url, node.url).href, {})),
      ];
      holders.push({
        own,
        other,
        token,
        cookie,
        device,
        streams,
        received: await subscribed(device, "rooms/#"),
      });
    }
    // The last message of each room shows that the other room's earlier message was not delivered.
    for (const payload of ["1", "2"]) for (const { own } of holders) await publish(own, `${own} ${payload}`);

    for (const { own, other, token, cookie, device, streams, received } of holders) {
      const expected = [`${own} 1`, `${own} 2`];
      await expect.poll(() => received).toEqual(expected);
      for (const stream of streams)
        expect((await stream.count(2)).data.map((data) => JSON.parse(data).payload)).toEqual(expected);
      for (const headers of [bearer(token), cookie] as Headers[]) {
        expect((await ask(node.url, "GET /login", headers)).json).toMatchObject({
          read: [own],
          write: [own],
        });
        expect((await ask(node.url, `GET /topic/messages?topic=${own}`, headers)).status).toBe(200);
        expect((await ask(node.url, `GET /topic/messages?topic=${other}`, headers)).json).toMatchObject({
          status: 403,
          detail: expect.stringContaining("get a token whose grants include it"),
        });
        expect((await ask(node.url, "POST /tickets", headers, { topics: [other] })).status).toBe(403);
        expect((await post(node, other, "foreign", headers)).status).toBe(403);
        expect((await post(node, own, "http", headers)).ok).toBe(true);
      }
      await expect(device.publishAsync(other, "foreign", { qos: 1 })).rejects.toMatchObject({
        code: NOT_AUTHORIZED,
      });
      await device.publishAsync(own, "mqtt", { qos: 1 });
      await expect.poll(() => payloadsIn(member, own)).toEqual([...expected, "http", "http", "mqtt"]);
    }
  },
);

test("a persistent session that is resumed with other grants keeps the common room's backlog, and none of the lost room's", async () => {
  const { node, publish } = await stage();
  const session = { clientId: "phone", clean: false, properties: { sessionExpiryInterval: 600 } };
  const first = await clientAt(node, {
    ...session,
    password: await tokenFor("rooms/a", "rooms/b"),
    username: "ana",
  });
  await subscribed(first, "rooms/#");
  await first.endAsync();
  for (const room of ["a", "b", "c"]) await publish(`rooms/${room}`, `offline ${room}`);

  const received: string[] = [];
  await clientAt(node, {
    ...session,
    username: "ana",
    password: await tokenFor("rooms/b", "rooms/c"),
    customHandleAcks: (_topic, payload, _packet, done) => {
      received.push(String(payload));
      done(0);
    },
  });
  const administrator = asLocalAdministrator(node);
  for (const room of ["a", "b", "c"])
    await post(node, `rooms/${room}&qos=1`, `online ${room}`, administrator);
  await expect.poll(() => received).toEqual(["offline b", "online b", "online c"]);
});

test("a will and a delayed message are published with the grants of the token that sent them", async () => {
  const { node } = await stage();
  const [wide, narrow] = [await tokenFor("rooms/a"), await tokenFor("rooms/b")];
  const will = { topic: "rooms/a", payload: Buffer.from("will"), qos: 1 as const };
  expect((await post(node, "rooms/a&delay=100ms", "foreign", bearer(narrow))).status).toBe(403);

  const device = await clientAt(node, { username: "ana", password: wide, will });
  expect((await post(node, "rooms/a&delay=100ms", "delayed", bearer(wide))).ok).toBe(true);
  const foreignWill = { ...will, payload: Buffer.from("foreign") };
  const other = await clientAt(node, {
    username: "ana",
    password: narrow,
    clientId: "other",
    will: foreignWill,
  });
  other.stream.destroy();
  await expect
    .poll(async () => (await ask(node.url, "GET /sessions/other", asLocalAdministrator(node))).status)
    .toBe(404);
  device.stream.destroy();
  await expect.poll(async () => (await payloadsIn(node, "rooms/a")).sort()).toEqual(["delayed", "will"]);
});

test("a token's grants add to the stored ones, count only for an issuer with the claim, and make no administrator", async () => {
  const { node, admin, trust } = await stage();
  await admin.ask("POST", "/access/grants", { to: "@users", rights: ["read"], filter: "news" });
  await trust({ grantsClaim: undefined }, "plain");
  await trust({ grantsClaim: "https://shop.example/app.grants" }, "nested");
  const identityOf = async (claims: object) =>
    (await ask(node.url, "GET /login", bearer(await RSA.sign(claims)))).json;
  const grants = grantsOn("carts/%u");
  const withCart = { read: ["carts/ana", "news"], write: ["carts/ana"] };
  expect(await identityOf({ grants })).toMatchObject(withCart);
  expect(await identityOf({ iss: "nested", "https://shop.example/app": { grants } })).toMatchObject(withCart);
  for (const claims of [{ iss: "plain", grants }, { grants: [] }, { grants: null }, { permissions: grants }])
    expect(await identityOf(claims)).toMatchObject({ user: "ana", read: ["news"], write: [] });
  expect(node.lines).toContainEqual(
    expect.objectContaining({ claim: "grants", reason: expect.stringMatching(/no such claim.*permissions/) }),
  );

  const everything = bearer(await tokenFor("#", "$SYS/#"));
  expect((await ask(node.url, "GET /login", everything)).json).toMatchObject({ admin: false });
  expect((await ask(node.url, "GET /access/users", everything)).outcome).toBe("not_authorized");
  expect(await admin.ask("GET", "/access/why?user=ana&right=write&topic=carts/ana")).toMatchObject({
    reason: expect.stringContaining("a token may carry more grants"),
  });
});

test("removing the grants claim from an issuer ends its tokens' grants, also in cached tokens, cookies and streams", async () => {
  const { node, trust } = await stage();
  const token = await tokenFor("rooms/a");
  const cookie = await cookieOf(node, token);
  const stream = await streamAt(node, "topic=rooms/a", bearer(token));
  await trust({ grantsClaim: undefined });
  await stream.ended();
  expect((await post(node, "rooms/a", "x", bearer(token))).status).toBe(403);
  expect((await post(node, "rooms/a", "x", cookie)).status).toBe(401);
});

test("without automatic topic creation, `waitForAccess` does not reveal whether an unreadable topic exists", async () => {
  const { node } = await stage({ autoCreate: false });
  const headers = bearer(await tokenFor("rooms/own"));
  const open = (topic: string) => streamAt(node, `topic=${topic}&waitForAccess=true`, headers);
  expect((await open("rooms/foreign")).response.status).toBe(200);
  await expect(open("rooms/own")).rejects.toThrow("topic_not_found");
});

test("a malformed or oversized grants claim gets an error that names the claim and the remedy", async () => {
  const { node, trust } = await stage();
  const rooms = (count: number) =>
    Array.from({ length: count }, (_, at) => ({ right: "read", filter: `${at}` }));
  const detailOf = async (grants: unknown) =>
    (await ask(node.url, "GET /login", bearer(await RSA.sign({ grants })))).json.detail;
  for (const [grants, cause] of [
    ["rooms/a", "grants.0 must be permissions, a colon and a topic filter"],
    [{ read: ["rooms/a"] }, "grants must be a list of strings such as"],
    [["rooms/a"], "grants.0 must be permissions, a colon and a topic filter"],
    [[{ right: "read", filter: "a", deny: true }], "grants.0 must have only right and filter"],
    [[...rooms(1), { right: "read,write", filter: "a" }], 'grants.1.right must be "read"'],
    [[{ right: "admin", filter: "#" }], 'grants.0.right must be "read"'],
    [[{ right: "read", filter: "a/#/b" }], "grants.0.filter must be a topic filter"],
    [rooms(257), "grants has more than 256 entries; use wildcards"],
  ] as const)
    expect(await detailOf(grants)).toContain(`the token has an invalid "grants" claim: ${cause}`);
  expect(await detailOf(rooms(256))).toBeUndefined();

  const long = grantsOn(...Array.from({ length: 10 }, (_, at) => `${at}`.repeat(900)));
  const token = await RSA.sign({ grants: long });
  expect(await detailOf(long)).toContain("a shorter token (with fewer groups or grants)");
  expect(await connack(node, { username: "ana", password: token })).toBe(BAD_LOGIN);
  expect(JSON.stringify(node.lines)).toContain("have more than 16384 bytes together; use wildcards");
  const forCookie = await ask(node.url, "POST /login", bearer(await RSA.sign({ grants: long.slice(0, 4) })));
  expect(forCookie.json.detail).toContain("too many grants or groups for a cookie");
  await expect(trust({ groupsClaim: "grants" })).rejects.toThrow("the grants claim must differ");
});

test("`issuer add --grants-claim` is listed, audited and exported, and leaving it out again gives a warning", async () => {
  const node = await started();
  await Admin.close(node.url);
  const keys = join(testDirectory("keys"), "keys.json");
  writeFileSync(keys, JSON.stringify(RSA.jwk));
  const run = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  const add = `issuer add idp --audience broker --algorithms RS256 --keys ${quoted(keys)}`;
  expect((await run(`${add} --grants-claim grants`)).out).toContain("with the grants in their claim grants");
  expect((await run("issuer ls")).out).toContain("grants claim: grants");
  expect((await run("access export")).out).toContain("grantsClaim: grants");
  expect(node.lines.flatMap(({ changes }) => changes)).toContain(
    "set issuer idp: tokens carry grants in grants",
  );
  expect((await run(add)).notes).toContain("the grants in its tokens no longer apply");
});
