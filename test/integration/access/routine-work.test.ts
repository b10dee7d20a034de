/** Tests that applying an access file and removing a user never give back access that was withdrawn. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { quoted } from "../../../common/format.ts";
import type { AccessChange } from "../../../src/base/access/model.ts";
import { testDirectory } from "../../support/cleanup.ts";
import type { TestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";
import { clientAt, started } from "../edges/stage.ts";
import { as, ask, bearer, closedHost, HASH, ISSUER, limit } from "../http/access/closed-host.ts";

const TRUSTED: AccessChange = { op: "set-issuer", name: "idp", settings: JSON.stringify(ISSUER) };

const runAt = ({ dataDir }: TestNode, line: string) => jangada(line, { JANGADA_DATA_DIR: dataDir });

function saved(text: string): string {
  const file = join(testDirectory("access"), "access.yaml");
  writeFileSync(file, text);
  return quoted(file);
}

test("applying the file from Git restores neither a leaked password nor a blocked device", async () => {
  const node = await started();
  const out = async (line: string) => (await runAt(node, line)).out.trim();
  const status = async (name: string, password: string) =>
    (await ask(node.url, "GET /login", as(name, password))).status;
  await out("user add admin");
  const [leaked, ofDevice] = [await out("user add shop"), await out("user add dev-17")];
  const exported = await out("access export");
  const changed = await out("user passwd shop");
  await out("user block dev-17");
  await out("grant shop read a");

  const { notes } = await runAt(node, `access apply ${saved(exported)}`);
  expect([await status("shop", leaked), await status("dev-17", ofDevice)]).toEqual([401, 401]);
  expect(await status("shop", changed)).toBe(200);
  expect(exported).not.toMatch(/hash|\$sha256/i);
  expect(notes).toContain("dev-17 stays blocked");
  expect(await out("access why shop read a")).toMatch(/^refused/);
});

test("a document with hashes changes no stored password, and does not bring back a removed user", async () => {
  const host = await closedHost();
  const users = [
    { name: "root", groups: ["@admins"] },
    { name: "ann", passwordHash: HASH },
    { name: "bob", passwordHash: HASH },
  ];
  await host.admin("PATCH /access/users?name=ann", { generatePassword: true });
  await host.admin("PATCH /access/users?name=bob", { password: null });
  for (const line of ["PUT /access", "PUT /access?withHashes=true"]) {
    const { json } = await host.admin(line, { users, grants: [] });
    expect(json.changes).toEqual([]);
    expect(json.warnings[0]).toContain("the password hash of ann is ignored");
  }
  await host.admin("DELETE /access/users?name=ann");
  expect((await host.admin("PUT /access", { users, grants: [] })).json.detail).toContain("--with-hashes");
  expect(await host.outcome("GET /login", as("ann"))).toBe("login_failed");
});

test("--with-hashes moves users to a new cluster", async () => {
  const [from, to] = [await started(), await started()];
  const password = (await runAt(from, "user add admin")).out.trim();
  await runAt(
    to,
    `access apply ${saved((await runAt(from, "access export --with-hashes")).out)} --with-hashes`,
  );
  expect((await ask(to.url, "GET /login", as("admin", password))).json.admin).toBe(true);
});

test("a user that a file without hashes adds again cannot be claimed by a token", async () => {
  const host = await closedHost([TRUSTED]);
  const exported = (await host.admin("GET /access")).json;
  await host.admin("DELETE /access/users?name=ann");
  expect((await host.admin("PUT /access", exported)).json.warnings).toEqual([
    expect.stringContaining("jangada user passwd ann"),
  ]);
  for (const credentials of [as("ann"), bearer("ann", host.clock.nowMs() + 60_000)])
    expect(await host.outcome("GET /login", credentials)).toBe("login_failed");
});

const EVE = { op: "set-user", name: "eve" } as const;
const RESTRICTED: Readonly<Record<string, AccessChange[]>> = {
  "a block": [{ ...EVE, blocked: true }],
  "a block and a password": [{ ...EVE, blocked: true, password: HASH }],
  "a group's deny rule": [
    { ...EVE, groups: ["@guests"] },
    { op: "deny", to: "@guests", right: "read", filter: "#" },
  ],
  "a group's limit": [{ ...EVE, groups: ["@guests"] }, limit("@guests", { connections: 1 })],
  "a limit": [EVE, limit("eve", { connections: 1 })],
  "the right to revoke": [
    { ...EVE, password: HASH },
    { ...TRUSTED, settings: JSON.stringify({ ...ISSUER, revoker: "eve" }) },
  ],
};

test.each(
  Object.entries(RESTRICTED).flatMap(([what, changes]) =>
    ["DELETE", "PUT"].map((by) => ({ what, by, changes })),
  ),
)("a token cannot use the name of a user with $what after $by has removed it", async ({ by, changes }) => {
  const host = await closedHost([TRUSTED, ...changes]);
  const login = () => host.outcome("GET /login", bearer("eve", host.clock.nowMs() + 60_000));
  const document = (await host.admin("GET /access")).json;
  document.users = document.users.filter(({ name }: { name: string }) => name !== "eve");
  document.limits = document.limits.filter(({ to }: { to: string }) => to !== "eve");
  const { json, headers } = await (by === "PUT"
    ? host.admin("PUT /access", document)
    : host.admin("DELETE /access/users?name=eve"));
  expect(await login()).toBe("login_failed");
  expect(json.warnings?.[0] ?? headers.get("jangada-warning")).toContain("blocked");
  expect((await host.admin("PUT /access", document)).json.changes).toEqual([]);
  expect((await host.admin("POST /access/users", { name: "eve" })).json.detail).toContain("user unblock eve");

  await host.admin("PATCH /access/users?name=eve", { blocked: false });
  await host.admin("DELETE /access/users?name=eve");
  expect(host.broker.state.access.user("eve")).toBeUndefined();
  expect(await login()).toBe(200);
});

test("removing a user or its password says that tokens can now use the name", async () => {
  const host = await closedHost([TRUSTED]);
  const warningOf = async (line: string, body?: object) =>
    (await host.admin(line, body)).headers.get("jangada-warning");
  expect(await warningOf("DELETE /access/users?name=ann")).toContain("a token of idp can now log in as ann");
  expect(await warningOf("PATCH /access/users?name=bob", { password: null })).toContain("user block bob");
});

test("removing a blocked user ends its sessions, although the block remains", async () => {
  const node = await started();
  const out = async (line: string) => (await runAt(node, line)).out.trim();
  const password = await out("user add dev-17");
  const device = await clientAt(node, {
    username: "dev-17",
    password,
    clientId: "kept",
    clean: false,
    properties: { sessionExpiryInterval: 600 },
  });
  await device.endAsync();
  await out("user block dev-17");
  expect(await out("sessions ls")).toContain("kept");
  expect((await runAt(node, "user rm dev-17")).notes).toContain("dev-17 stays blocked");
  expect(await out("sessions ls")).not.toContain("kept");
  expect(await out("user ls")).toBe("dev-17\tblocked\t-");
});

test("an older file says that it makes an administrator, and names users as they are", async () => {
  const node = await started();
  for (const line of ["user add admin", "user add eve --groups @admins", "user add cron"])
    await runAt(node, line);
  const exported = saved((await runAt(node, "access export")).out);
  const withHashes = saved((await runAt(node, "access export --with-hashes")).out);
  for (const line of ["user leave eve @admins", "user rm cron"]) await runAt(node, line);

  await expect(runAt(node, `access apply ${withHashes}`)).rejects.toThrow('user "cron" has a password hash');
  const { out, notes } = await runAt(node, `access apply ${exported}`);
  expect(notes).toContain("eve becomes an administrator");
  expect(out).toContain("set user cron: unusable password");
});
