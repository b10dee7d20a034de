/** Tests which tokens a revocation matches, how long it lasts, and who may make one. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { quoted } from "../../../common/format.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { jangada } from "../cli/in-process.ts";
import { tokenOf } from "../clients/closed-node.ts";
import { clientAt, type Logged, post, type Settings, started } from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";
import { adminOf, bearer, openShop, REVOKED, signed, verdict } from "./revocation-stage.ts";

const LONG = { timeout: 30_000 };
const PATIENT = { timeout: 15_000 };

async function stage(issuer: object = {}, settings: Settings = {}) {
  const node = await started(settings);
  const run = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  return { node, run, admin: await openShop(node, issuer) };
}

const auditOf = ({ lines }: Logged) => lines.filter(({ act }) => String(act).endsWith("/access/revocations"));
const basic = (user: string, password: string) => ({ authorization: `Basic ${btoa(`${user}:${password}`)}` });

test("a revocation matches only its issuer, and only its user or its id", async () => {
  const { node, admin } = await stage();
  await admin.trust({ sharedUsers: true }, "other");
  const kept = [
    await signed("ana", { iss: "other" }),
    await signed("bia", { iss: "other", jti: "one" }),
    await signed("bia", { jti: "ana" }),
    await signed("one"),
    await signed("bia", { jti: undefined, iat: undefined }),
  ];
  const revoked = [await signed("ana"), await signed("bia", { jti: "one" }), await signed("", { sub: 42 })];
  const connection = await clientAt(node, { username: "bia", password: kept[2]! });
  for (const token of [...kept, ...revoked]) expect(await verdict(node, token)).toBe("works");
  await Promise.all([{ user: "ana" }, { id: "one" }, { user: 42 }].map(admin.revoke));
  for (const token of kept) expect(await verdict(node, token)).toBe("works");
  for (const token of revoked) expect(await verdict(node, token)).toMatch(REVOKED);
  await connection.publishAsync("rooms/a", "still here", { qos: 1 });
});

test("a revoked user's tokens are refused without `iat`, or with `iat` in milliseconds, and the error says why", async () => {
  const { node, admin } = await stage();
  const inMilliseconds = await signed("ana", { iat: Date.now() });
  await admin.revoke({ user: "ana" });
  expect(await verdict(node, await tokenOf("ana"))).toMatch(/^401 .*add.*iat|^401 .*iat.*add/);
  expect(await verdict(node, inMilliseconds)).toMatch(/^401 /);
  expect(await verdict(node, await signed("bia", { iat: Date.now() }))).toBe("works");
});

test("revoking a user also ends the tokens of an issuer whose clock is ahead, if the caller gives its time", async () => {
  const { node, admin } = await stage();
  const ahead = (seconds: number) =>
    signed("ana", { iat: Math.floor(Date.now() / 1_000) + seconds, exp: 4e9 });
  const [recent, implausible] = [await ahead(30), await ahead(3_600)];
  await admin.revoke({ user: "ana", issuerTime: Date.now() + 30_000 });
  expect(await verdict(node, recent)).toMatch(REVOKED);
  expect(await verdict(node, implausible)).toMatch(/^401 .*in the future/);
  expect(await verdict(node, await ahead(30))).toBe("works");
});

test("a leaked token stays revoked when its user is blocked and unblocked", async () => {
  const { node, admin } = await stage();
  const leaked = await signed("ana");
  await admin.call("PATCH /access/users?name=ana", { blocked: true });
  await admin.revoke({ user: "ana" });
  await admin.call("PATCH /access/users?name=ana", { blocked: false });
  expect(await verdict(node, leaked)).toMatch(REVOKED);
  expect(await verdict(node, await signed("ana"))).toBe("works");
});

test(
  "a revocation ends the schedule of an expired token, and undoing it resumes the schedule",
  LONG,
  async () => {
    const { node, admin } = await stage({ allowDelayed: true });
    const token = await signed("ana", { exp: Math.floor(Date.now() / 1_000) + 3 });
    expect((await post(node, "rooms/card&retain=true&every=1s&key=k", "mine", bearer(token))).ok).toBe(true);
    await expect.poll(() => verdict(node, token), PATIENT).toMatch(/expired/);
    await admin.revoke({ user: "ana" });
    const { length } = await admin.payloadsIn("rooms/card");
    await admin.outwait("2s");
    expect(await admin.payloadsIn("rooms/card")).toHaveLength(length);

    await admin.call("DELETE /access/revocations?issuer=shop&user=ana");
    await expect
      .poll(async () => (await admin.payloadsIn("rooms/card")).length, PATIENT)
      .toBeGreaterThan(length);
  },
);

test(
  "when `until` passes, the revocation is forgotten, and the schedules that it stopped are deleted",
  LONG,
  async () => {
    const { node, admin } = await stage({ allowDelayed: true });
    const token = await signed("ana");
    await post(node, "rooms/card&every=1h&key=k", "mine", bearer(token));
    await admin.revoke({ user: "ana", until: "3s" });
    expect(await verdict(node, token)).toMatch(REVOKED);
    await expect
      .poll(() => admin.call("GET /access/revocations"), PATIENT)
      .toEqual({ revocations: [], next: null });
    expect((await admin.call("GET /delayed")).delayed).toEqual([]);
    expect(await verdict(node, token)).toBe("works");
  },
);

test("repeating a revocation never shortens it", async () => {
  const { admin } = await stage();
  const until = Date.parse("2100-01-01T00:00:00Z");
  expect(await admin.revoke({ id: "a", until: "2100-01-01T00:00:00Z" })).toEqual({
    issuer: "shop",
    id: "a",
    until,
  });
  expect(await admin.revoke({ id: "a", until: "1h" })).toMatchObject({ until });
  expect(await admin.revoke({ id: "a", until: until + 1 })).toMatchObject({ until: until + 1 });
  expect(await admin.revoke({ id: "a" })).toEqual({ issuer: "shop", id: "a" });
  expect(await admin.revoke({ id: "a", until })).toEqual({ issuer: "shop", id: "a" });
});

test("a revocation that could not work is refused with the remedy, and nothing is stored", async () => {
  const { node, admin } = await stage({ userPrefix: "shop-" });
  const token = await signed("ana");
  for (const [body, remedy] of [
    [{ issuer: "shpo", id: "a" }, "`jangada issuer ls` lists them"],
    [{ user: "ana" }, 'give the user as "shop-ana"'],
    [{}, "give either user"],
    [{ user: "shop-ana", id: "a" }, "give either user"],
    [{ id: "" }, "id"],
    [{ id: token }, "give only the value of its jti claim"],
    [{ id: "x".repeat(5_000) }, "bytes"],
    [{ user: "shop-\n" }, "user"],
    [{ id: "a", until: "2020-01-01T00:00:00Z" }, "until has passed"],
    [{ id: "a", until: 0 }, "until has passed"],
    [{ id: "a", until: 3_600 }, "needs a unit, such as 3600s"],
    [{ id: "a", until: 4e9 }, "multiply it by 1000"],
    [{ id: "a", until: "tomorrow" }, "a duration with a unit"],
    [{ id: "a", untill: "1h" }, "untill"],
  ] as const) {
    const { status, json } = await admin.attempt("POST /access/revocations", { issuer: "shop", ...body });
    expect([400, 404]).toContain(status);
    expect(json.detail).toContain(remedy);
  }
  expect((await admin.call("GET /access/revocations")).revocations).toEqual([]);
  expect(JSON.stringify(node.lines)).not.toContain(token);
  await admin.revoke({ user: "shop-ana" });
  expect(await verdict(node, token)).toMatch(REVOKED);
});

test(
  "revocations survive adding the issuer again, `access apply`, a restart, and a backup",
  LONG,
  async () => {
    const folder = testDirectory("revocations");
    const { node, admin, run } = await stage({}, { dataDir: join(folder, "old") });
    const tokens = [await signed("ana"), await signed("bia", { jti: "one" })];
    await admin.revoke({ user: "ana", until: "1d" });
    await admin.revoke({ id: "one" });
    const listed = await admin.call("GET /access/revocations");
    const expectKept = async (at: Logged) => {
      expect(await eventually(() => adminOf(at).call("GET /access/revocations"))).toEqual(listed);
      for (const token of tokens) expect(await verdict(at, token)).toMatch(REVOKED);
      expect(await verdict(at, await signed("ana"))).toBe("works");
    };

    await admin.call("DELETE /access/issuers?name=shop");
    expect(await admin.call("GET /access/revocations?issuer=shop")).toEqual(listed);
    await admin.trust();
    await expectKept(node);

    const file = join(folder, "access.yaml");
    writeFileSync(file, (await run("access export")).out.replace("rooms/#", "halls/#"));
    await run(`access apply ${quoted(file)}`);
    await expectKept(node);

    await run(`backup ${quoted(join(folder, "backup"))}`);
    await node.stop();
    await expectKept(await started({ dataDir: node.dataDir }));
    await jangada(`restore ${quoted(join(folder, "backup"))} --data-dir ${quoted(join(folder, "new"))}`, {});
    await expectKept(await started({ dataDir: join(folder, "new") }));
  },
);

test("a revoker manages only its issuer's revocations, with a password or a token of that issuer", async () => {
  const { node, admin } = await stage({ revoker: "@backends" });
  await admin.trust({ sharedUsers: true }, "other");
  await admin.call("POST /access/users", { name: "root" });
  const { password } = await admin.call("POST /access/users", { name: "server", groups: ["@backends"] });
  await admin.revoke({ issuer: "other", id: "foreign" });
  const groups = ["backends"];
  const outcomesOf = async (headers: Record<string, string>, issuer: string) => [
    (await ask(node.url, "POST /access/revocations", headers, { issuer, id: "a" })).status,
    (await ask(node.url, `GET /access/revocations?issuer=${issuer}`, headers)).status,
    (await ask(node.url, `DELETE /access/revocations?issuer=${issuer}&id=a`, headers)).status,
  ];
  const own = bearer(await signed("api", { groups, jti: "own" }));
  for (const revoker of [basic("server", password), own]) {
    expect(await outcomesOf(revoker, "shop")).toEqual([201, 200, 204]);
    for (const issuer of ["other", "unknown"])
      expect(await outcomesOf(revoker, issuer)).toEqual([403, 403, 403]);
    expect((await ask(node.url, "GET /access/revocations", revoker)).json.revocations).toEqual([]);
    expect((await ask(node.url, "GET /access/issuers", revoker)).status).toBe(403);
  }
  for (const token of [await signed("ana"), await signed("api", { groups, iss: "other" })])
    expect(await outcomesOf(bearer(token), "shop")).toEqual([403, 403, 403]);
  expect(await outcomesOf({}, "shop")).toEqual([401, 401, 401]);
  expect(auditOf(node)).toContainEqual(
    expect.objectContaining({
      user: "api",
      issuer: "shop",
      outcome: "done",
      changes: ["revoke token a from issuer shop"],
    }),
  );
  expect(auditOf(node)).toContainEqual(expect.objectContaining({ user: "ana", outcome: "not_authorized" }));

  // A revoker's token cannot undo its own revocation.
  expect((await ask(node.url, "POST /access/revocations", own, { issuer: "shop", id: "own" })).status).toBe(
    201,
  );
  expect((await ask(node.url, "DELETE /access/revocations?issuer=shop&id=own", own)).status).toBe(401);
  await admin.trust();
  expect(await outcomesOf(basic("server", password), "shop")).toEqual([403, 403, 403]);
});

test("`jangada token` revokes, lists and restores, and each change is in the audit log", async () => {
  const { node, run } = await stage();
  const token = await signed("ana");
  expect((await run("token revoke --issuer shop --user ana --until 2100-01-01T00:00:00Z")).out).toMatch(
    /^revoked the tokens of shop for ana, issued before \S+Z, until 2100-01-01T00:00:00.000Z\n$/,
  );
  expect((await run("token revoke --issuer shop --id 'a b'")).out).toBe(
    "revoked the token a b of shop, permanently\n",
  );
  expect((await run("token ls")).out).toMatch(
    /^shop\tid a b\tpermanently\nshop\tuser ana\tissued before \S+\tuntil 2100/,
  );
  expect((await run("token ls --issuer other")).out).toBe("");
  expect(await verdict(node, token)).toMatch(REVOKED);
  expect((await run("token restore --issuer shop --user ana")).out).toBe(
    "restored the tokens of shop for ana\n",
  );
  expect(await verdict(node, token)).toBe("works");
  expect(JSON.parse((await run("token ls --json")).out)).toEqual({ issuer: "shop", id: "a b" });
  expect(auditOf(node).flatMap(({ changes }) => changes)).toEqual([
    "revoke tokens of user ana from issuer shop until 2100-01-01T00:00:00.000Z",
    'revoke token "a b" from issuer shop',
    "restore tokens of user ana from issuer shop",
  ]);

  for (const [line, remedy] of [
    ["restore --issuer shop --user ana", "jangada token ls"],
    ["revoke --user ana", "needs --issuer"],
    ["revoke --issuer shop", "either --user or --id"],
    ["revoke --issuer shop --id a --user root", "set JANGADA_USER"],
    ["revoke --issuer shop --user ana --user root", "takes one value"],
    ["revoke --issuer shop --jti a", "did you mean --id?"],
    [`revoke ${token}`, /^token revoke takes no arguments[^.]*$/],
    ["restore --issuer shop --id a --until 1h", "only with token revoke"],
  ] as const)
    await expect(run(`token ${line}`)).rejects.toThrow(remedy);
});

test("the JavaScript client adds, lists and deletes revocations, across pages", async () => {
  const { node, admin } = await stage({ revoker: "api" });
  const { revocations } = await autoClose(
    Promise.resolve(new Jangada(node.url, { token: await signed("api") })),
  );
  const until = new Date("2100-01-01T00:00:00Z");
  const ids = Array.from({ length: 230 }, (_, at) => `id-${at}`).sort();
  await Promise.all(ids.map((id) => admin.revoke({ id })));
  expect(await revocations.add({ issuer: "shop", user: "ana", until })).toMatchObject({
    until: until.getTime(),
  });
  await expect(revocations.add({ issuer: "shop", id: "a", until: new Date("soon") })).rejects.toThrow(
    "until",
  );
  await revocations.delete({ issuer: "shop", id: ids.pop()! });
  await expect(revocations.delete({ issuer: "shop", id: "a" })).rejects.toMatchObject({
    code: "revocation_not_found",
  });
  const names = [];
  for await (const { id, user } of revocations.list("shop")) names.push(id ?? user);
  expect(names.sort()).toEqual(["ana", ...ids]);
});

test("a subscription of the JavaScript client resumes with a new token, and misses nothing", async () => {
  const { node, admin } = await stage();
  let token = await signed("ana");
  const client = new Jangada(node.url, {
    async token(last) {
      if (last?.isRefused) token = await signed("ana");
      return token;
    },
  });
  await autoClose(Promise.resolve(client));
  const messages = await client.subscribe("rooms/a");
  await admin.revoke({ user: "ana" });
  for (const payload of ["1", "2"]) await post(node, "rooms/a", payload, bearer(await signed("bia")));
  const received: string[] = [];
  for await (const message of messages) if (received.push(message.text()) === 2) break;
  expect(received).toEqual(["1", "2"]);
});
