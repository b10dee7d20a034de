/** The reserve holds room back, and gives it to a write that finds none. */
import { existsSync, mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Reserve } from "../../../src/replica/reserve.js";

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

it("repeats all writes that found the disk full, but has nothing for a later one", async () => {
  const { reserve, path } = await filled();
  const write = async (): Promise<string> => (existsSync(path) ? failure("ENOSPC") : "written");
  expect(await Promise.all([reserve.cover(write), reserve.cover(write)])).toEqual(["written", "written"]);
  await expect(reserve.cover(() => failure("ENOSPC"))).rejects.toThrow("ENOSPC");
});

it("stays after another error", async () => {
  const { reserve, path } = await filled();
  await expect(reserve.cover(() => failure("EIO"))).rejects.toThrow("EIO");
  expect([reserve.bytes, statSync(path).size]).toEqual([5_000, 5_000]);
});
