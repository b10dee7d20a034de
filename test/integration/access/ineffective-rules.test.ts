/** Tests that a rule without effect is refused or gets a warning, and that `access why` tells what applies. */
import { expect, test } from "vitest";
import { jangada } from "../cli/in-process.ts";
import { clientAt, started } from "../edges/stage.ts";
import { closedHost } from "../http/access/closed-host.ts";
import { certify, root } from "../tls/certificates.ts";
import { device, stage } from "../tls/revocation/stage.ts";
import { bearer, openShop, signed } from "./revocation-stage.ts";

test.each([
  ["deny", "ann", "$share/g/devices/#", "leave out $share/NAME/"],
  ["grants", "ann", "$share/g/devices/#", "leave out $share/NAME/"],
  ["deny", "ann", "$delayed/+/door", "leave out $delayed/SECONDS/"],
  ["deny", "ann", "$sys/#", "$SYS/"],
  ["deny", "@admins", "a", "exempt"],
  ["grants", "@anonymous", "a/%u", "no name"],
])("the rule in %s for %s on %s is refused", async (part, to, filter, cause) => {
  const host = await closedHost();
  const document = { ...(await host.admin("GET /access")).json, [part]: [{ to, right: "read", filter }] };
  for (const [line, body] of [
    [`POST /access/${part}`, { to, rights: ["read"], filter }],
    ["PUT /access?dryRun=true", document],
    ["PUT /access", document],
  ])
    expect((await host.admin(line, body)).json.detail ?? "accepted", line).toContain(cause);
});

test("a stored rule that matches nothing is exported, applied again and removed", async () => {
  const rule = { to: "ann", right: "read", filter: "$share/g/a" } as const;
  const host = await closedHost([{ op: "deny", ...rule }]);
  const exported = (await host.admin("GET /access")).json;
  expect(exported.deny).toEqual([rule]);
  expect((await host.admin("PUT /access", exported)).json.changes).toEqual([]);
  expect((await host.admin("DELETE /access/deny?to=ann&rights=read&filter=$share/g/a")).status).toBe(204);
});

test("a rule or a limit for an unknown name gets a warning over HTTP", async () => {
  const host = await closedHost([{ op: "set-user", name: "ann", groups: ["@guests"] }]);
  const warnings = async (line: string, body: object) =>
    (await host.admin(line, body)).json.warnings?.join() ?? "";
  const rule = { rights: ["read"], filter: "a" };
  expect(await warnings("POST /access/deny", { ...rule, to: "@geusts" })).toMatch(
    /no user is in.*mean @guests/,
  );
  expect(await warnings("POST /access/grants", { ...rule, to: "anne" })).toMatch(/no user anne.*mean ann/);
  expect(await warnings("PATCH /access/limits?to=anne", { connections: 1 })).toContain("no user anne");
  expect(await warnings("POST /access/deny", { ...rule, to: "@guests" })).toBe("");

  const document = (await host.admin("GET /access")).json;
  document.users.push({ name: "cem", groups: ["@new"] });
  document.deny.push(...["cem", "@new", "@old"].map((to) => ({ to, right: "read", filter: "b" })));
  expect(await warnings("PUT /access?dryRun=true", document)).toMatch(/^no user is in @old yet[^@]*$/);
});

test("`access why` uses the groups and grants with which a client is connected", async () => {
  const node = await started();
  const admin = await openShop(node, { grantsClaim: "grants" });
  await admin.call("POST /access/grants", { to: "@devices", rights: ["write"], filter: "d/%c" });
  await admin.call("POST /access/deny", { to: "@devices", rights: ["read"], filter: "rooms/#" });
  const why = async (words: string) =>
    (await jangada(`access why ${words}`, { JANGADA_DATA_DIR: node.dataDir })).out;
  const password = await signed("dev-17", { groups: ["devices"], grants: ["read:own"] });
  await clientAt(node, { username: "x", password, clientId: "one" });

  expect(await why("dev-17 write d/one")).toMatch(/^allowed: .*connected client one, which has @devices/);
  expect(await why("dev-17 read own")).toMatch(/^allowed: .*\n {2}by dev-17 read own/);
  expect(await why("dev-17 read rooms/1")).toMatch(/^refused: the deny rule for @devices/);
  expect(await why("dev-17 read rooms/1 --groups @others")).toMatch(/^allowed/);

  await clientAt(node, { username: "x", password: await signed("dev-17"), clientId: "two" });
  expect(await why("dev-17 read own")).toContain("but the connected client two of dev-17 is refused");
  expect(await why("dev-17 read own --client-id two")).toMatch(/^refused/);

  const headers = bearer(await signed("ana", { grants: ["read:own"] }));
  const stream = await fetch(`${node.url}/stream?topic=own`, { headers });
  expect(await why("ana read own")).toMatch(/^allowed: .*an event stream/);
  await stream.body?.cancel();
});

test("`access why` uses the groups in a connected device's certificate", async () => {
  const { node, run } = await stage(root.cert);
  await run("grant @devices write 'devices/%u/#'");
  const client = await device(node, await certify("O=devices, CN=dev-17", { by: root }), { clientId: "one" });
  await client.publishAsync("devices/dev-17/heat", "20", { qos: 1 });

  const why = async (topic: string) => (await run(`access why dev-17 write ${topic}`)).out;
  expect(await why("devices/dev-17/heat")).toMatch(/^allowed: .*connected client one, which has @devices/);
  const refusal = await why("devices/dev-18/heat");
  expect(refusal).toMatch(/^refused: .*@devices/);
  expect(refusal).not.toContain("token");
});

test("`access why` says whether a user may join a shared subscription", async () => {
  const node = await started();
  const run = async (words: string) => (await jangada(words, { JANGADA_DATA_DIR: node.dataDir })).out;
  for (const words of ["user add ann", "grant ann read 'd/#'", "grant bob read d/1"]) await run(words);
  const why = (user: string) => run(`access why ${user} read '$share/g/d/#'`);

  expect(await why("ann")).toMatch(/^allowed: granted to ann/);
  expect(await why("bob")).toMatch(/^refused: a worker must be able to read the whole filter/);
  await run("deny ann read d/2");
  expect(await why("ann")).toMatch(/^allowed: denied messages wait in the group: the deny rule for ann/);
  await run("share add '$share/g/d/#' --worker eve");
  expect(await why("ann")).toMatch(/^refused: .*workers/);
});
