/** Tests backups on a disk that is nearly full. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, it, vi } from "vitest";
import { testDirectory } from "../../support/cleanup.js";
import { nodeIn, said } from "./support.js";

const RESERVED_BYTES = 512 * 2 ** 20;
/** The free space below which the node rejects the writes of its busiest user. */
const FILE_RESERVED_BYTES = 320 * 2 ** 20;
const disk = vi.hoisted(() => ({ path: "", freeBytes: 0, totalBytes: 2 ** 40 }));
vi.mock(import("../../../src/store/file-system.js"), async (original) => {
  const real = await original();
  return { ...real, diskSpace: async (path: string) => (path === disk.path ? disk : real.diskSpace(path)) };
});

it("a backup stops before it fills the disk, and keeps the earlier backup files", async () => {
  const folder = testDirectory("backups");
  const { dataDir, url } = await nodeIn(testDirectory("data"));
  const local = `--data-dir ${dataDir}`;
  const remote = `--url ${url} --data-dir ${dataDir}/missing`;
  await said(`backup ${folder} ${local}`);
  const before = readdirSync(folder);
  const expectRefused = async (args: string): Promise<void> => {
    await expect(said(`backup ${args}`)).rejects.toMatchObject({ code: "disk_full" });
    expect(readdirSync(folder)).toEqual(before);
  };
  disk.path = folder;
  disk.freeBytes = RESERVED_BYTES;
  await expectRefused(`${folder} --keep 1 ${remote}`);
  disk.freeBytes = FILE_RESERVED_BYTES;
  await expectRefused(`${folder}/one.backup ${local}`);

  // The backup would fit, but it must be refused, because it would leave the node too little free space to grow.
  disk.freeBytes = 4 * 2 ** 30 + statSync(join(folder, before[0]!)).size + 16;
  await expectRefused(`${folder} --keep 1 ${local}`);
  expect(await said(`backup ${folder} --keep 1 ${remote}`)).toContain("deleted");
});
