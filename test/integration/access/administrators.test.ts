/** Tests that nobody becomes an administrator by accident, and that the last one does not leave by accident. */
import { expect, test } from "vitest";
import { jangada } from "../cli/in-process.ts";
import { started } from "../edges/stage.ts";
import { as, ask, closedHost, openHost, PASSWORD } from "../http/access/closed-host.ts";
import { bearer, openShop, signed } from "./revocation-stage.ts";

test("a first user that is a device is no administrator, and the command says how to get one", async () => {
  const node = await started();
  const run = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  const identityOf = async (name: string, { out }: { readonly out: string }) =>
    (await ask(node.url, "GET /login", as(name, out.trim()))).json;
  const device = await run("user add dev-17 --groups @devices");
  expect(await identityOf("dev-17", device)).toMatchObject({ admin: false, groups: ["@devices"] });
  expect(device.notes).toContain("jangada user add NAME --groups @admins");

  const late = await run("user add admin");
  expect(await identityOf("admin", late)).toMatchObject({ admin: false });
  expect(late.notes).toContain("jangada user join admin @admins");
  expect(await identityOf("ana", await run("user add ana --groups @admins"))).toMatchObject({ admin: true });
});

test.each([{ name: "admin" }, { name: "ana", groups: ["@admins"] }])(
  "the first user %j is an administrator",
  async (user) => {
    const host = await openHost();
    const { json } = await host.ask("POST /access/users", {}, { ...user, password: PASSWORD });
    expect(json).toEqual({ name: user.name, groups: ["@admins"], closed: true });
    expect((await host.ask("GET /login", as(user.name))).json.admin).toBe(true);
  },
);

test("an operator who may be remote is asked before closing a cluster without an administrator", async () => {
  const node = await started({ host: "0.0.0.0", allowAnonymous: true });
  const url = node.url.replace("0.0.0.0", "127.0.0.1");
  const withoutPassword = { users: [{ name: "admin", hasPassword: true, groups: ["@admins"] }], grants: [] };
  expect((await ask(url, "PUT /access", {}, withoutPassword)).outcome).toBe("last_administrator");
  const add = `user add dev-17 --url ${url}`;
  await expect(jangada(add, {})).rejects.toThrow(/first add the user admin.*--yes/);
  expect((await ask(url, "GET /login")).json.open).toBe(true);
  expect((await jangada(`${add} --yes`, {})).notes).toContain("the cluster has none");
});

test("an operator with the data directory is not asked", async () => {
  const { dataDir } = await started({ host: "0.0.0.0", allowAnonymous: true });
  expect((await jangada("user add dev-17", { JANGADA_DATA_DIR: dataDir })).notes).toContain("closed now");
});

test.each([
  ["PATCH /access/users?name=root", { blocked: true }],
  ["PATCH /access/users?name=root", { groups: [] }],
  ["PATCH /access/users?name=root", { password: null }],
  ["DELETE /access/users?name=root", undefined],
  ["PUT /access?dryRun=false", { users: [{ name: "ann" }], grants: [] }],
])("the only administrator must confirm %s with %j", async (line, body) => {
  const host = await closedHost([{ op: "set-user", name: "bob", groups: ["@admins"], blocked: true }]);
  expect((await host.admin(line, body)).outcome).toBe("last_administrator");
  expect((await host.admin("GET /access/users")).status).toBe(200);
  expect((await host.admin(`${line}&force=true`, body)).status).toBeLessThan(300);
  expect((await host.admin("GET /access/users")).status).toBeGreaterThan(400);
});

test("the only administrator who adds their own name again is told that it exists", async () => {
  const host = await closedHost();
  expect((await host.admin("POST /access/users", { name: "root" })).outcome).toBe("user_exists");
});

test("an administrator may leave while another one remains", async () => {
  const host = await closedHost([{ op: "set-user", name: "bob", groups: ["@admins"] }]);
  expect((await host.admin("DELETE /access/users?name=root")).status).toBe(204);
});

test("an administrator with a token needs --yes to give up the issuer's administrators", async () => {
  const node = await started();
  await openShop(node, { adminGroup: "owners" });
  const token = await signed("ana", { groups: ["owners"] });
  const run = (line: string) => jangada(line, { JANGADA_URL: node.url, JANGADA_TOKEN: token });
  for (const line of ["user block ana", "issuer rm shop", "issuer set shop --unset admin-group"])
    await expect(run(line), line).rejects.toThrow(/locked out.*--yes/);
  await run("user block bia");
  await run("user block ana --yes");
  expect((await ask(node.url, "GET /login", bearer(token))).status).toBe(401);
});
