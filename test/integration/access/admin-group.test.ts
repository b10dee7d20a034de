/** Tests on real nodes that a user becomes an administrator through a group that is named in their JWT. */
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { quoted } from "../../../common/format.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { RSA } from "../../unit/security/provider.ts";
import { jangada } from "../cli/in-process.ts";
import { Admin } from "../clients/closed-node.ts";
import {
  clientAt,
  edgeOf,
  type Settings,
  secretFile,
  started,
  streamAt,
  subscribed,
} from "../edges/stage.ts";
import { ask, type Headers } from "../http/access/closed-host.ts";

const PLAIN = { audience: "broker", algorithms: ["RS256"], keys: [RSA.jwk], groupsClaim: "groups" };
const bearer = async (claims: object) => ({ authorization: `Bearer ${await RSA.sign(claims)}` });

async function stage(adminGroup: string | undefined, settings: Settings = {}) {
  const node = await started(settings);
  const admin = await Admin.close(node.url);
  const trust = (more: object, name = "idp") =>
    admin.ask("PUT", `/access/issuers?name=${name}`, { ...PLAIN, sharedUsers: name !== "idp", ...more });
  await trust({ adminGroup });
  const manages = async (headers: Headers) => (await ask(node.url, "GET /access/users", headers)).outcome;
  const cookieOf = async (headers: Headers) => ({
    cookie: (await ask(node.url, "POST /login", headers)).headers.get("set-cookie")!.split(";")[0]!,
  });
  return { node, admin, trust, manages, cookieOf };
}

test("a token makes its user an administrator only if it has the configured issuer and admin group", async () => {
  const { node, admin, trust, manages } = await stage("ops");
  await trust({}, "other");
  await admin.ask("PATCH", "/access/users?name=joined", { groups: ["@ops", "@admins"], blocked: true });
  await admin.ask("PATCH", "/access/users?name=joined", { blocked: false });
  for (const [claims, outcome] of [
    [{ groups: ["staff", "ops"] }, 200],
    [{ groups: "ops" }, 200],
    [{ groups: ["admins", "@admins", "ops-readers", "dev ops"] }, "not_authorized"],
    [{ roles: ["ops"] }, "not_authorized"],
    [{ groups: ["ops"], iss: "other" }, "not_authorized"],
    [{ groups: [], sub: "joined" }, "not_authorized"],
    [{ groups: ["ops"], sub: "root" }, "login_failed"],
  ] as const)
    expect(await manages(await bearer(claims)), JSON.stringify(claims)).toBe(outcome);

  const ana = await bearer({ groups: ["ops"] });
  expect((await ask(node.url, "GET /login", ana)).json).toMatchObject({
    admin: true,
    groups: ["@ops", "@admins"],
  });
  expect((await ask(node.url, "POST /access/users", ana, { name: "bo" })).status).toBe(201);
  const audits = node.lines.filter(({ msg }) => msg === "audit");
  expect(audits.at(-1)).toMatchObject({ user: "ana", by: "token", issuer: "idp", outcome: "done" });
  expect(audits.flatMap(({ changes }) => changes)).toContain("set issuer idp: @ops are administrators");
  await admin.ask("PATCH", "/access/users?name=ana", { blocked: true });
  expect(await manages(ana)).toBe("login_failed");
});

test("a token's group named admins grants nothing until the issuer's adminGroup is set to that name", async () => {
  const { trust, manages } = await stage(undefined);
  const ana = await bearer({ groups: ["admins"] });
  expect(await manages(ana)).toBe("not_authorized");
  await trust({ adminGroup: "admins" });
  expect(await manages(ana)).toBe(200);
  expect(await manages(await bearer({ groups: ["ops"] }))).toBe("not_authorized");
});

test("an invalid adminGroup setting is refused, and a token whose group does not match gets an explanation", async () => {
  const { node, admin, trust } = await stage("ops");
  for (const [slip, words] of [
    [{ adminGroup: "ops", groupsClaim: undefined }, "needs a groups claim"],
    [{ adminGroup: ["ops", "sre"] }, "adminGroup must be a text"],
    [{ adminGroup: "ops " }, "without spaces around it"],
    [{ adminGroup: "@" }, "one group"],
    [{ adminGroup: "users" }, "@users is built in"],
    [{ adminGroups: "ops" }, "userPrefix, adminGroup"],
  ] as const)
    await expect(trust(slip)).rejects.toThrow(words);
  const refused = await ask(node.url, "GET /access/users", await bearer({ groups: ["/staff/Ops"] }));
  expect(refused.json.detail).toContain("--admin-group of its issuer; GET /login shows the groups");
  expect(node.lines).toContainEqual(expect.objectContaining({ group: "@/staff/Ops", adminGroup: "@ops" }));
  expect(await admin.ask("GET", "/access/why?user=ana&right=read&topic=a&groups=@ops")).toMatchObject({
    reason: expect.stringContaining("a token of idp with @ops is an administrator"),
  });
});

test.each(["the option is removed", "the token expires"])(
  "when %s, an administrator who logged in with a group token loses every open stream, connection and cookie",
  async (end) => {
    const clusterSecretFile = secretFile();
    const { node, trust, manages, cookieOf } = await stage("ops", { clusterSecretFile });
    const edge = await edgeOf([node], { clusterSecretFile });
    const groups = [...Array.from({ length: 200 }, () => randomUUID()), "ops"];
    // On a busy machine a short-lived token may expire during the setup, so each retry doubles its lifetime.
    let lifeSeconds = end === "the token expires" ? 1 : 600;
    const held = await eventually(async () => {
      lifeSeconds = Math.min(2 * lifeSeconds, Math.max(lifeSeconds, 32));
      const token = await RSA.sign({ groups, exp: Math.ceil(Date.now() / 1_000) + lifeSeconds });
      const headers = { authorization: `Bearer ${token}` };
      const cookie = await cookieOf(headers);
      const { url } = (await ask(node.url, "POST /tickets", cookie, { topics: ["a"] })).json;
      const ticket = new URL(url, node.url).searchParams.get("ticket");
      const client = await clientAt(edge, { username: "any", password: token, reconnectPeriod: 0 });
      onTestFinished(() => void client.end(true));
      const payloads = await subscribed(client, "#");
      const byTicket = await autoClose(StreamClient.open(String(new URL(url, node.url))));
      const streams = [
        byTicket,
        await streamAt(node, "topic=a", cookie),
        await streamAt(edge, "topic=a", headers),
      ];
      expect((await ask(edge.url, "POST /access/users", cookie, { name: randomUUID() })).status).toBe(201);
      expect((await ask(node.url, "POST /topic/messages?topic=a", headers, 1)).status).toBe(201);
      for (const stream of streams) await stream.until(({ events }) => events.length > 0);
      expect(await manages({ authorization: `Bearer ${ticket}` })).toBe("login_failed");
      return { headers, cookie, url, client, payloads, streams };
    });
    if (end === "the option is removed") {
      await expect.poll(() => held.payloads).toContain("1");
      await trust({});
    }
    for (const stream of held.streams) await stream.ended();
    await expect.poll(() => held.client.connected).toBe(false);
    expect(await manages(held.cookie)).toBe("login_required");
    expect(await manages(held.headers)).toBe(end === "the token expires" ? "login_failed" : "not_authorized");
    expect((await fetch(new URL(held.url, node.url))).status).toBe(401);
  },
);

test("the CLI sets the admin group, includes it in the access export, and warns when it is removed", async () => {
  const node = await started();
  const folder = testDirectory("admin-group");
  const [keys, rules] = [join(folder, "keys.json"), join(folder, "access.yaml")];
  writeFileSync(keys, JSON.stringify(RSA.jwk));
  const add = `issuer add idp --audience broker --algorithms RS256 --keys ${quoted(keys)} --groups-claim groups`;
  const local = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  const JANGADA_TOKEN = await RSA.sign({ groups: ["ops"] });
  const ana = (line: string) => jangada(line, { JANGADA_URL: node.url, JANGADA_TOKEN });

  await expect(local(`${add} --admin-group ops --admin-group sre`)).rejects.toThrow("takes one value");
  expect((await local(`${add} --admin-group ops,sre`)).notes).toContain("takes one group");
  expect((await local(`${add} --admin-group ops`)).out).toContain("the group ops are administrators");
  expect((await ana("issuer ls")).out).toBe("idp\tbroker\tRS256\tstored keys\tadministrators: @ops\n");
  writeFileSync(rules, (await ana("access export")).out);

  // The only administrator removes her own permission here. The local admin secret is then used to restore it.
  expect((await ana(`${add} --yes`)).notes).toContain("@ops are no longer administrators");
  await expect(ana("user ls")).rejects.toMatchObject({ code: "not_authorized" });
  expect((await local(`access apply ${quoted(rules)}`)).out).toContain("@ops are administrators");
  await ana("user ls");
});
