/** Tests backups on a simulated disk, whose free space is a given capacity less the backups' real size. */
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, vi } from "vitest";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { noise } from "../../../load/lib/noise.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { run } from "../cli/in-process.ts";
import { nodeIn } from "./support.ts";

const MIB = 2 ** 20;
/** On a disk of this size, a node saves space below 4 MiB, and rejects its busiest user below 3.2 MiB. */
const SMALL_DISK_BYTES = 16 * MIB;
const LARGE_DISK_BYTES = 2 ** 40;
const LARGE_RESERVE_BYTES = 512 * MIB;

const disks = vi.hoisted(() => new Map<string, () => { freeBytes: number; totalBytes: number }>());
vi.mock(import("../../../src/store/file-system.ts"), async (original) => {
  const real = await original();
  const simulated = (path: string) => [...disks].find(([root]) => path.startsWith(root))?.[1]();
  return { ...real, diskSpace: async (path: string) => simulated(path) ?? real.diskSpace(path) };
});

/** Starts a node with `mib` of history, and a folder for its backups that is on its own disk or on another. */
async function scene(place: "shared" | "other" | "shared, but not visibly", mib = 1) {
  const [folder, dataDir] = [testDirectory("backups"), testDirectory("data")];
  const names = (): string[] => readdirSync(folder).sort();
  const usedBytes = (): number =>
    names().reduce(
      (sum, name) => sum + (statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0),
      0,
    );
  const disk = { capacityBytes: LARGE_DISK_BYTES / 2, totalBytes: LARGE_DISK_BYTES };
  const space = () => ({ freeBytes: disk.capacityBytes - usedBytes(), totalBytes: disk.totalBytes });
  disks.set(folder, space);
  if (place === "shared, but not visibly") disks.set(dataDir, space);
  const node = await nodeIn(dataDir);
  for (let count = 0; count < mib; count++) {
    const body = noise(MIB);
    expect((await fetch(`${node.url}/topics/t/messages`, { method: "POST", body })).status).toBe(201);
  }
  const where = ["--url", node.url, "--data-dir", place === "shared" ? dataDir : join(dataDir, "missing")];
  const backUp = (...args: string[]) => run(["backup", ...args, ...where]);
  const fill = async (count: number): Promise<string[]> => {
    for (let day = 0; day < count; day++) expect((await backUp(folder, "--keep", "7")).code).toBe(0);
    return names();
  };
  const failures = async (): Promise<string[]> => {
    const { problems } = (await (await fetch(`${node.url}/overview`)).json()) as Wire.Overview;
    return problems.filter(({ kind }) => kind === "backup_failed").map(({ cause }) => cause);
  };
  return { folder, dataDir, node, where, disk, space, names, usedBytes, backUp, fill, failures };
}

it("on the node's disk, the oldest backups go as soon as the backups take more than they leave free", async () => {
  const { folder, disk, space, names, usedBytes, backUp, fill } = await scene("shared");
  const before = await fill(7);
  Object.assign(disk, { totalBytes: SMALL_DISK_BYTES, capacityBytes: 13 * MIB });
  const { code, stderr } = await backUp(folder, "--keep", "7");
  expect(code).toBe(0);
  expect(stderr).toContain(
    "deleted 1 backup that --keep 7 would have kept, because the node needs the space",
  );
  expect(names().slice(0, -1)).toEqual(before.slice(2));
  expect(usedBytes()).toBeLessThanOrEqual(space().freeBytes);
});

it("another disk keeps all its backups, and so does a mostly full disk if they are small", async () => {
  for (const [place, totalBytes, capacityBytes] of [
    ["other", SMALL_DISK_BYTES, 13 * MIB],
    ["shared", LARGE_DISK_BYTES, 2 * LARGE_RESERVE_BYTES],
  ] as const) {
    const { disk, fill } = await scene(place);
    Object.assign(disk, { totalBytes, capacityBytes });
    expect(await fill(8)).toHaveLength(7);
  }
});

it("a disk is recognised as a member's by its size, when the member's directory cannot be seen", async () => {
  const { folder, disk, backUp } = await scene("shared, but not visibly");
  const other = await scene("other");
  for (const each of [disk, other.disk]) each.capacityBytes = LARGE_RESERVE_BYTES + MIB / 2;
  // Wait until the member has measured its disk again.
  await expect
    .poll(async () => (await backUp(folder)).stderr, { timeout: 20_000, interval: 500 })
    .toContain("must stay free for the node");
  expect((await other.backUp(other.folder)).stderr).toContain("must stay free:");
});

it("older backups make room for a new one, but a damaged backup does not count as the last good one", async () => {
  const { folder, disk, names, usedBytes, backUp, fill } = await scene("other");
  const before = await fill(4);
  disk.capacityBytes = usedBytes() + LARGE_RESERVE_BYTES - MIB / 2;
  const newest = join(folder, before[3]!);
  const intact = readFileSync(newest);
  const damage = (name: string): void => writeFileSync(join(folder, name), intact.subarray(0, -1));
  damage(before[3]!);
  damage(before[2]!);
  expect(await backUp(folder, "--keep", "7")).toMatchObject({ code: 1, stdout: Buffer.alloc(0) });
  expect(names()).toEqual(before);

  writeFileSync(newest, intact);
  const { code, stderr } = await backUp(folder, "--keep", "7");
  expect(code).toBe(0);
  expect(stderr).toContain("deleted 2 backups that --keep 7 would have kept");
  expect(names().slice(0, -1)).toEqual(before.slice(2));
});

it("a backup that cannot fit fails before it downloads or deletes anything, and is a problem until one succeeds", async () => {
  const { folder, where, disk, names, backUp, fill, failures } = await scene("shared");
  const before = await fill(3);
  disk.capacityBytes = LARGE_RESERVE_BYTES + 1.5 * MIB;
  const { code, stderr } = await backUp(folder, "--keep", "7");
  expect(code).toBe(1);
  const cause =
    /the backup needs at least 1(\.0)? MiB, but \S+ has 51\d(\.\d)? MiB free, of which 512 MiB must stay free/;
  expect(stderr).toMatch(cause);
  expect(names()).toEqual(before);
  expect(await failures()).toEqual([expect.stringMatching(cause)]);
  expect(String((await run(["doctor", ...where.slice(0, 2)])).stdout)).toContain("backup_failed");

  disk.capacityBytes += 2 * MIB;
  expect((await backUp(folder, "--keep", "7")).code).toBe(0);
  expect(await failures()).toEqual([]);
});

it("without --keep, no backup is deleted, and the series ends before it takes the node's space", async () => {
  const { folder, disk, names, backUp, fill } = await scene("shared");
  const before = await fill(6);
  Object.assign(disk, { totalBytes: SMALL_DISK_BYTES, capacityBytes: 13 * MIB });
  expect((await backUp(folder)).stderr).toContain("disk_full");
  expect(names()).toEqual(before);
});

it("another cluster's backups never make room", async () => {
  const { folder, disk, names, usedBytes, fill } = await scene("other");
  const before = await fill(3);
  disk.capacityBytes = usedBytes() + LARGE_RESERVE_BYTES;
  expect((await (await scene("other")).backUp(folder, "--keep", "1")).stderr).toContain("disk_full");
  expect(names()).toEqual(before);
});

it("a single backup file is saved on a nearly full disk, unless the node would have to reject writes", async () => {
  const { folder, disk, names, backUp, failures } = await scene("shared");
  disk.capacityBytes = 321 * MIB;
  expect((await backUp(join(folder, "monday"))).stderr).toContain("disk_full");
  expect([names(), (await failures()).length]).toEqual([[], 1]);
  disk.capacityBytes = 330 * MIB;
  expect((await backUp(join(folder, "monday"))).code).toBe(0);
});

it("a node aborts a backup whose client has stalled before its disk is full, and says why", async () => {
  // The backup is larger than the sockets' buffers, so it cannot finish while nobody reads it.
  const { node, disk, failures } = await scene("shared, but not visibly", 32);
  const response = await fetch(`${node.url}/backup`, { method: "POST" });
  disk.capacityBytes = LARGE_RESERVE_BYTES - 1;
  await expect.poll(failures).toEqual([expect.stringContaining("frees no space while it sends a backup")]);
  await expect(response.arrayBuffer()).rejects.toThrow();
  expect((await fetch(`${node.url}/topics/t/messages`, { method: "POST", body: "on" })).status).toBe(201);
});
