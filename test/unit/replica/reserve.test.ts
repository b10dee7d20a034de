/** Tests the reserve file: a placeholder that occupies disk space, and is given up when a write finds the disk full. */
import { existsSync, mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Reserve } from "../../../src/replica/disk/reserve.ts";

async function filled(): Promise<{ reserve: Reserve; path: string }> {
  const root = mkdtempSync(join(tmpdir(), "jangada-reserve-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  await new Reserve(root).fill(1_000);
  const reserve = new Reserve(root);
  await reserve.open();
  await reserve.fill(5_000);
  return { reserve, path: join(root, "reserve") };
}

const failure = (code: string): Promise<never> => Promise.reject(Object.assign(new Error(code), { code }));

it("when writes fail with ENOSPC, the reserve file is freed once and the writes are retried", async () => {
  const { reserve, path } = await filled();
  const write = async (): Promise<string> => (existsSync(path) ? failure("ENOSPC") : "written");
  expect(await Promise.all([reserve.cover(write), reserve.cover(write)])).toEqual(["written", "written"]);
  await expect(reserve.cover(() => failure("ENOSPC"))).rejects.toThrow("ENOSPC");
});

it("the reserve file is kept after an error other than ENOSPC", async () => {
  const { reserve, path } = await filled();
  await expect(reserve.cover(() => failure("EIO"))).rejects.toThrow("EIO");
  expect([reserve.bytes, statSync(path).size]).toEqual([5_000, 5_000]);
});
