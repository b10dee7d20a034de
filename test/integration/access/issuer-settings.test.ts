/** Tests changing an issuer, adding it again, and issuers whose user names can collide. */
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { quoted } from "../../../common/format.ts";
import { ANONYMOUS_IDENTITY } from "../../../src/base/access/model.ts";
import { collisionsOf } from "../../../src/services/security/issuer-collisions.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { brokerOf } from "../../support/node-broker.ts";
import { jangada } from "../cli/in-process.ts";
import { started } from "../edges/stage.ts";
import { bearer, closedHost, ISSUER } from "../http/access/closed-host.ts";
import { openShop, SHOP, signed, verdict } from "./revocation-stage.ts";

test("`issuer set` changes only the named settings, and keeps the keys", async () => {
  const node = await started();
  const admin = await openShop(node, { forbidDelayed: true, revoker: "@backends" });
  const run = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  const listed = async () => (await admin.call("GET /access/issuers")).issuers;
  const { keys: _secret, ...shop } = { name: "shop", ...SHOP };

  expect((await run("issuer set shop --allow-delayed")).notes).toContain("may use delayed messages again");
  expect(await listed()).toEqual([{ ...shop, allowDelayed: true, revoker: "@backends" }]);
  expect(await verdict(node, await signed("ana"))).toBe("works");
  expect((await run("issuer ls")).out).toContain("delayed messages may outlive tokens");
  const file = join(testDirectory("issuer"), "file");
  writeFileSync(file, (await run("access export")).out);
  expect((await run(`access apply ${quoted(file)}`)).out).toBe("nothing to change\n");

  await run("issuer set shop --unset revoker,allow-delayed");
  expect(await listed()).toEqual([shop]);
  for (const [line, cause] of [
    ["shop", "needs a setting"],
    ["shpo --allow-delayed", "issuer ls"],
    ["shop --unset audience", "takes user-claim"],
    ["shop --allow-delayed --forbid-delayed", "either --forbid-delayed"],
  ])
    await expect(run(`issuer set ${line}`)).rejects.toThrow(cause);

  writeFileSync(file, "another secret of more than thirty-two bytes\n");
  await run(`issuer set shop --keys ${quoted(file)}`);
  expect(await verdict(node, await signed("ana"))).toMatch(/^401/);
});

test("`allowDelayed` is stored as `forbidDelayed: false`, which a request cannot use to set it", async () => {
  const host = await closedHost();
  const mayOutlive = () => host.gate.mayOutlive({ ...ANONYMOUS_IDENTITY, by: "token", issuer: "idp" });
  await host.admin("PUT /access/issuers?name=idp", { ...ISSUER, forbidDelayed: false });
  expect(mayOutlive()).toBe(false);
  await host.admin("PATCH /access/issuers?name=idp", { allowDelayed: true });
  expect(mayOutlive()).toBe(true);
  const stored = JSON.parse(host.broker.state.access.issuer("idp")!.settings);
  expect(Object.keys(stored)).toEqual(["audience", "algorithms", "keys", "forbidDelayed"]);
});

test("adding an issuer again keeps the restrictions that it omits, and says so", async () => {
  const host = await closedHost([{ op: "deny", to: "@guests", right: "read", filter: "#" }]);
  const restrictions = { forbidDelayed: true, userPrefix: "p-", groupsClaim: "groups" };
  await host.admin("PUT /access/issuers?name=idp", { ...ISSUER, ...restrictions });
  await host.admin("PATCH /access/users?name=p-eve", { blocked: true });
  const { json } = await host.admin("PUT /access/issuers?name=idp", ISSUER);
  expect(await host.outcome("GET /login", bearer("eve", host.clock.nowMs() + 60_000))).toBe("login_failed");
  expect((await host.admin("GET /access/issuers")).json.issuers).toMatchObject([restrictions]);
  expect(json.warnings).toContainEqual(expect.stringContaining("issuer set idp --unset forbid-delayed"));

  const renamed = await host.admin("PUT /access/issuers?name=idp", { ...ISSUER, userPrefix: "q-" });
  expect(renamed.json.warnings).toContainEqual(expect.stringContaining("its users get other names"));
});

test("an older document neither lifts `forbidDelayed` nor brings back a replaced key", async () => {
  const host = await closedHost();
  const newKeys = () => [generateKeyPairSync("ed25519").publicKey.export({ format: "jwk" })];
  const settings = { audience: "a", algorithms: ["EdDSA"], keys: newKeys() };
  await host.admin("PUT /access/issuers?name=idp", settings);
  const older = (await host.admin("GET /access")).json;
  await host.admin("PUT /access/issuers?name=idp", { ...settings, forbidDelayed: true });
  for (const more of [{}, { forbidDelayed: false }, { allowDelayed: true }]) {
    const { json } = await host.admin("PUT /access", {
      ...older,
      issuers: [{ ...older.issuers[0], ...more }],
    });
    expect(json.changes).toEqual([]);
  }
  await host.admin("PUT /access/issuers?name=idp", { ...settings, keys: newKeys() });
  expect((await host.admin("PUT /access", older)).json.detail).toContain("issuer set idp --keys");
});

test.each([
  [undefined, undefined],
  ["a-", "a-"],
  [undefined, "b-"],
  ["a-b-", "a-"],
])("issuers with the prefixes %s and %s need an explicit choice", async (first, second) => {
  const host = await closedHost();
  await host.admin("PUT /access/issuers?name=one", { ...ISSUER, userPrefix: first });
  const two = { ...ISSUER, userPrefix: second };
  expect((await host.admin("PUT /access/issuers?name=two", two)).json.detail).toContain("--shared-users");
  const document = (await host.admin("GET /access")).json;
  document.issuers.push({ name: "two", ...two });
  expect((await host.admin("PUT /access?dryRun=true", document)).json.detail).toContain("--shared-users");
  expect((await host.admin("PUT /access/issuers?name=two", { ...two, sharedUsers: true })).status).toBe(200);
});

test("two issuers with distinct prefixes have separate users, and a new prefix may not join them", async () => {
  const host = await closedHost([{ op: "use-login-service" }]);
  expect((await host.admin("PUT /access/issuers?name=idp", ISSUER)).json.detail).toContain(
    "the login service",
  );
  for (const name of ["idp", "other"])
    await host.admin(`PUT /access/issuers?name=${name}`, { ...ISSUER, userPrefix: `${name}-` });
  expect((await host.ask("GET /login", bearer("42", host.clock.nowMs() + 60_000))).json.user).toBe("idp-42");
  expect((await host.admin("PATCH /access/issuers?name=other", { userPrefix: "id" })).status).toBe(400);
});

test("stored issuers that collide keep working, and can be changed", async () => {
  const settings = JSON.stringify(ISSUER);
  const host = await closedHost(["idp", "other"].map((name) => ({ op: "set-issuer", name, settings })));
  expect((await host.admin("PUT /access", (await host.admin("GET /access")).json)).json.changes).toEqual([]);
  expect((await host.admin("PATCH /access/issuers?name=idp", { allowDelayed: true })).status).toBe(200);
  expect((await host.ask("GET /login", bearer("42", host.clock.nowMs() + 60_000))).json.user).toBe("42");
});

test("for every three short prefixes, exactly the issuers that overlap with another are named", () => {
  const prefixes = ["", "a", "b", "aa", "ab", "aab"];
  for (const chosen of prefixes.flatMap((a) => prefixes.flatMap((b) => prefixes.map((c) => [a, b, c])))) {
    const issuers = chosen.map((userPrefix, at) => ({
      name: `${at}`,
      settings: JSON.stringify({ userPrefix }),
    }));
    const overlapping = chosen.flatMap((one, at) =>
      chosen.some((other, to) => to !== at && (one.startsWith(other) || other.startsWith(one)))
        ? `${at}`
        : [],
    );
    const named = collisionsOf(issuers, false).flatMap(({ issuer, other }) => [issuer, other]);
    expect(new Set(named), chosen.join()).toEqual(new Set(overlapping));
  }
});

test("`doctor` names the commands for stored issuers that collide", async () => {
  const node = await started();
  const admin = await openShop(node);
  // The routes refuse such an issuer, so it is stored directly.
  const broker = await brokerOf(() => admin.trust({ allowDelayed: true }));
  const changes = [{ ...broker.state.access.issuer("shop")!, op: "set-issuer", name: "other" }] as const;
  await new Promise((done) => broker.submit({ kind: "change-access", changes }, done));
  const doctor = async () =>
    (await jangada(`doctor --url ${node.url}`, { JANGADA_DATA_DIR: node.dataDir })).out;
  expect(await doctor()).toMatch(
    /users_collide: .*a token of other can name a user of shop.*issuer set other --shared-users/,
  );
  await admin.call("PATCH /access/issuers?name=other", { sharedUsers: true });
  await expect.poll(doctor, { timeout: 10_000 }).not.toContain("users_collide");
}, 30_000);
