/** Tests that one user cannot use up the storage that is set aside for imported readings. */
import { expect, it } from "vitest";
import type { Jangada } from "../../../clients/js/src/index.ts";
import { noise } from "../../../load/lib/noise.ts";
import { eventually } from "../../support/eventually.ts";
import { started } from "../edges/stage.ts";
import { clientOf, minutes } from "./support.ts";

async function withImportBudget(bytes: number): Promise<{ root: Jangada; ana: Jangada }> {
  const node = await started();
  const password = "a long password";
  const root = clientOf(node, { user: "root", password });
  await eventually(() => root.retention.set("$imported/#", { bytes, whenFull: "refuse" }));
  await root.users.set("root", { password, groups: ["@admins"] });
  await root.users.set("ana", { password });
  for (const action of ["read", "write"] as const) await root.grants.add("ana", action, "#");
  return { root, ana: clientOf(node, { user: "ana", password }) };
}

/** Imports 10 kB into a topic. */
function importInto({ imports }: Jangada, topic: string): Promise<unknown> {
  return imports.add(topic, minutes(0, 1, Buffer.from(noise(7_500)).toString("base64")));
}

it("imports stop at the storage limit of their topic prefix, while other imports and publishes continue", async () => {
  const { root, ana } = await withImportBudget(200_000);
  await root.retention.set("ana/#", { bytes: 25_000 });
  await importInto(root, "other");
  for (const n of [1, 2, 3]) await importInto(ana, `ana/${n}`);
  await expect(importInto(ana, "ana/4")).rejects.toMatchObject({
    code: "retention_full",
    message: expect.stringContaining("ana/#"),
  });
  expect(await importInto(ana, "ana/3")).toMatchObject({ readings: 0 });
  await ana.publish("ana/1", "live");
  await importInto(ana, "elsewhere");
  await importInto(root, "ana/4");
  for (const n of [1, 2]) await root.imports.delete(`ana/${n}`);
  expect(await importInto(ana, "ana/5")).toMatchObject({ readings: 1 });
});

it("an ordinary user can fill only 90 percent of the storage for imports, and an administrator can use the rest", async () => {
  const { root, ana } = await withImportBudget(100_000);
  for (let n = 0; n < 9; n += 1) await importInto(ana, `ana/${n}`);
  await expect(importInto(ana, "ana/9")).rejects.toMatchObject({ code: "retention_full" });
  expect(await importInto(root, "other")).toMatchObject({ readings: 1 });
});
