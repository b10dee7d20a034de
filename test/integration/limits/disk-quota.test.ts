/** Tests what happens when a user fills their disk quota. The disk's free space is mocked. */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { expect, it, onTestFinished, vi } from "vitest";
import { basic } from "../../../load/lib/accounts.ts";
import { asLocalAdministrator, post, started } from "../edges/stage.ts";
import { manage, said } from "../requests/stage.ts";

const MIB = 2 ** 20;
const password = "a long enough password";

it("a full disk quota shows in /node, the overview, the metrics and the log, and another user can still publish", async () => {
  const real = await fs.promises.statfs(".");
  // The disk counts as full below 100 MiB.
  const stats = { ...real, blocks: (1_000 * MIB) / real.bsize, bavail: (102 * MIB) / real.bsize };
  const statfs = vi.spyOn(fs.promises, "statfs").mockResolvedValue(stats);
  syncBuiltinESMExports();
  onTestFinished(() => {
    statfs.mockRestore();
    syncBuiltinESMExports();
  });
  const node = await started({});
  const admin = (request: string, body?: object): Promise<string> =>
    said(manage(node, request, body, asLocalAdministrator(node)));
  const send = (name: string, payload: string): Promise<string> =>
    said(post(node, name, payload, { authorization: basic({ name, password }) }));
  for (const name of ["ana", "fleet"])
    await admin("POST /access/users", { name, password, groups: ["@admins"] });
  expect(await admin("GET /node")).toContain('"diskFull":false');

  await expect.poll(() => send("fleet", "x".repeat(200_000))).toContain("disk_full");
  expect(await admin("GET /node")).toContain('"diskFull":true');
  expect(await admin("GET /overview")).toContain("filled its quota of the disk");
  expect(await admin("GET /metrics")).toContain("jangada_users_at_disk_quota 1");
  expect(JSON.stringify(node.lines)).toContain("filled its disk quota");
  await expect.poll(() => send("ana", "21.5")).toContain("offset");
});
