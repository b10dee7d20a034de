import { expect, it } from "vitest";
import type { SyncTiming } from "../../../../cluster/log/log-store.ts";
import { LogSyncer } from "../../../../cluster/log/log-syncer.ts";
import type { Durability } from "../../../../cluster/log/segment-file.ts";
import { SegmentLog } from "../../../../cluster/log/segment-log.ts";
import type { DiskFile } from "../../../../common/disk.ts";
import { SimulatedDisk } from "../../../support/simulated-disk.ts";
import { entry } from "../../contracts/log-store.contract.ts";

const CORRUPT = { code: "log_corrupt" };

async function opened(disk: SimulatedDisk, durability: Durability = "acked"): Promise<SegmentLog> {
  const log = new SegmentLog({ dir: "/log", group: 0, segmentBytes: 4096, durability, disk });
  await log.open();
  return log;
}

const payloadOf = (index: number): string => `entry ${index}`.padEnd(100);

async function append(log: SegmentLog, ...timings: SyncTiming[]): Promise<void> {
  for (const timing of timings) {
    const index = log.lastIndex() + 1;
    await log.append({ entries: [entry(index, 1, payloadOf(index))] }, timing);
  }
  // Let the log update `end.mark`.
  await new Promise((resolve) => setImmediate(resolve));
}

/** Returns a copy of the disk on which one entry of the newest segment is damaged. */
function damaged(disk: SimulatedDisk, index: number): SimulatedDisk {
  const copy = disk.copy();
  const path = copy.paths().findLast((name) => name.endsWith(".seg"))!;
  const bytes = Buffer.from(copy.content(path));
  const at = bytes.indexOf(payloadOf(index));
  copy.replace(path, bytes.fill(0, at, at + 5));
  return copy;
}

it.each(["fsync", "acked", "os"] as const)(
  "with durability %s, a log with a damaged unsynced entry opens and reports a possible loss",
  async (mode) => {
    const disk = new SimulatedDisk();
    await append(await opened(disk), "now", "deferred", "deferred", "deferred");
    const log = await opened(damaged(disk, 3), mode);
    expect([log.lastIndex(), log.deferred.mayHaveLostEntries()]).toEqual([2, true]);
  },
);

it("in a reused segment file, entries that followed a damaged unsynced entry never reappear", async () => {
  const disk = new SimulatedDisk();
  const first = await opened(disk);
  await append(first, ...Array<SyncTiming>(20).fill("now"));
  await first.close();
  // Reopen the log, because after a restart it treats a preallocated segment file as a reused one.
  await append(await opened(disk), ...Array<SyncTiming>(15).fill("deferred"));
  const cut = damaged(disk, 32);
  const log = await opened(cut);
  await append(log, "now");
  expect((await opened(cut.copy())).lastIndex()).toBe(32);
});

it.each<[string, (log: SegmentLog) => Promise<void>]>([
  ["an acknowledgement", (log) => append(log, "now")],
  ["a checkpoint", (log) => log.deferred.sync().then(() => append(log))],
  ["a clean shutdown", (log) => log.close()],
])("damage to entries that were synced for %s is still reported as corruption", async (_name, sync) => {
  const disk = new SimulatedDisk();
  const log = await opened(disk);
  await append(log, "deferred", "deferred");
  await sync(log);
  for (const index of [1, 2]) await expect(opened(damaged(disk, index))).rejects.toMatchObject(CORRUPT);
});

it("in a cluster member's log, a damaged unsynced entry is reported as corruption", async () => {
  const disk = new SimulatedDisk();
  await append(await opened(disk, "os"), "deferred", "never", "never");
  await expect(opened(damaged(disk, 2), "os")).rejects.toMatchObject(CORRUPT);
});

it("a possible loss of unsynced entries is reported at each start until the node accepts the loss", async () => {
  const first = new SimulatedDisk();
  await append(await opened(first), "deferred");
  const disk = first.afterPowerLoss();
  await (await opened(disk)).close();
  const log = await opened(disk);
  expect(log.deferred.mayHaveLostEntries()).toBe(true);
  await log.deferred.acceptLoss();
  await append(log, "deferred");
  await log.close();
  const last = await opened(disk.afterPowerLoss());
  expect([last.lastIndex(), last.deferred.mayHaveLostEntries()]).toEqual([log.lastIndex(), false]);
});

it("an append with a deferred sync makes one disk call, and all calls fail after a failed sync", async () => {
  const disk = new SimulatedDisk();
  const log = await opened(disk);
  await append(log, "deferred");
  const before = disk.calls;
  await append(log, "deferred");
  expect(disk.calls - before).toBe(1);
  disk.fault = { call: disk.calls + 1, kind: "EIO" };
  for (const call of [() => log.deferred.sync(), () => log.deferred.sync(), () => append(log, "deferred")])
    await expect(call()).rejects.toMatchObject({ code: "disk_failed" });
});

it("a frame is not counted as synced by a sync that began before it was written", async () => {
  const syncer = new LogSyncer(new SimulatedDisk(), "/log");
  const file = { sync: async (): Promise<void> => syncer.wrote(file, 2) } as DiskFile;
  syncer.wrote(file, 1);
  await syncer.sync();
  expect(syncer.synced).toBe(1);
});

it("a log reports a possible loss if it finds the empty unsynced.mark file from a crash of release 1.1.0", async () => {
  const disk = new SimulatedDisk();
  await append(await opened(disk), "now");
  expect((await opened(disk.copy())).deferred.mayHaveLostEntries()).toBe(false);
  disk.replace("/log/unsynced.mark", new Uint8Array());
  expect((await opened(disk.copy())).deferred.mayHaveLostEntries()).toBe(true);
});
