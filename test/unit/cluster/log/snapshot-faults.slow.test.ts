/** Injects faults into each disk call while snapshots are taken. The latest snapshot must always be intact afterwards. */
import { crc32 } from "node:zlib";
import { describe, expect, it } from "vitest";
import { FileSnapshotStore } from "../../../../cluster/log/file-snapshot-store.ts";
import { encodeManifest } from "../../../../cluster/log/snapshot-manifest.ts";
import { seededRandom } from "../../../../load/lib/support.ts";
import { type FaultKind, SimulatedDisk } from "../../../support/simulated-disk.ts";
import { marker } from "../../contracts/log-store.contract.ts";
import { contentOf } from "../../contracts/snapshot-store.contract.ts";

const DIR = "/data/snapshots";

function storeOn(disk: SimulatedDisk, group = 0): FileSnapshotStore {
  return new FileSnapshotStore({ dir: DIR, group, disk });
}

/** Takes snapshots 1 to 4 until a disk call fails. Returns the indexes of the last finished one and the failed one. */
async function live(disk: SimulatedDisk): Promise<{ finished: number; failed: number; error: unknown }> {
  disk.replace("/messages", Buffer.alloc(5000, 5));
  const store = storeOn(disk);
  let finished = 0;
  try {
    await store.open();
    for (let index = 1; index <= 4; index += 1) {
      await store.create(marker(index, 1), async (sink) => {
        await sink.write("state", Buffer.alloc(1500, index));
        await sink.link("messages", "/messages", index * 1000);
        await sink.write("state", Buffer.alloc(1500, index + 100));
      });
      expect(store.latest()?.meta.index).toBe(index);
      finished = index;
      await store.hasOthers();
    }
  } catch (error) {
    return { finished, failed: finished + 1, error };
  }
  return { finished, failed: finished, error: null };
}

/** Takes a snapshot, and returns the offset from which it had to read the linked file. */
async function partsKnown(store: FileSnapshotStore, index: number): Promise<number> {
  let from = -1;
  await store.create(marker(index, 1), async (sink) => {
    from = await sink.link("messages", "/messages", 4000);
  });
  return from;
}

describe("a snapshot store whose Nth disk call fails", () => {
  it.each<[FaultKind, "process death" | "power loss"]>([
    ["EIO", "process death"],
    ["ENOSPC", "power loss"],
    ["torn", "power loss"],
    ["short", "power loss"],
    ["freeze", "power loss"],
  ])("has an intact latest snapshot after the fault %s and a %s", async (kind, then) => {
    const whole = new SimulatedDisk(seededRandom(1));
    expect((await live(whole)).error).toBeNull();
    for (let call = 1; call <= whole.calls; call += 1) {
      for (let seed = 1; seed <= 3; seed += 1) {
        const disk = new SimulatedDisk(seededRandom(seed * 1000 + call));
        disk.fault = { call, kind };
        const { finished, failed, error } = await live(disk);
        if (error !== null)
          expect(error).toMatchObject({ code: kind === "ENOSPC" ? "disk_full" : "disk_failed" });
        const left = then === "power loss" ? disk.afterPowerLoss() : disk.afterProcessDeath();
        const store = storeOn(left);
        await store.open();
        const found = store.latest();
        const index = found?.meta.index ?? 0;
        expect([finished, failed], `call ${call}, seed ${seed}`).toContain(index);
        if (found === null) continue;
        await found.verify();
        expect((await contentOf(found))["messages"]).toHaveLength(index * 1000);
        expect(left.paths().filter((path) => path.startsWith(DIR))).toHaveLength(3);
        // The log may now be compacted up to this snapshot, so it must survive another power loss.
        const later = storeOn(left.afterPowerLoss());
        await later.open();
        expect(later.latest()?.meta.index).toBe(index);
        await later.latest()?.verify();
      }
    }
  });
});

describe("a snapshot store that loses power while opening after a crash", () => {
  it("still has an intact latest snapshot", async () => {
    const whole = new SimulatedDisk(seededRandom(1));
    await live(whole);
    let interrupted = 0;
    for (let call = 1; call <= whole.calls; call += 1) {
      for (let second = 1; ; second += 1) {
        const disk = new SimulatedDisk(seededRandom(second * 1000 + call));
        disk.fault = { call, kind: "freeze" };
        const { finished, failed } = await live(disk);
        const found = disk.afterProcessDeath();
        found.fault = { call: second, kind: "freeze" };
        const isOpen = await storeOn(found)
          .open()
          .then(
            () => true,
            () => false,
          );
        const store = storeOn(found.afterPowerLoss());
        await store.open();
        expect([finished, failed], `call ${call}, then ${second}`).toContain(store.latest()?.meta.index ?? 0);
        await store.latest()?.verify();
        interrupted += 1;
        if (isOpen) break;
      }
    }
    expect(interrupted).toBeGreaterThan(3 * whole.calls);
  });
});

describe("a reopened snapshot store", () => {
  async function withSnapshots(): Promise<SimulatedDisk> {
    const disk = new SimulatedDisk(seededRandom(2));
    await live(disk);
    return disk;
  }
  const manifest = `${DIR}/snapshot-0000000004/manifest.json`;

  it("reads only the appended part of a file whose checksum it already has", async () => {
    const disk = await withSnapshots();
    const store = storeOn(disk);
    await store.open();
    const before = disk.calls;
    await store.create(marker(5, 1), (sink) => sink.link("messages", "/messages", 4000));
    const unchanged = disk.calls - before;
    await store.create(marker(6, 1), (sink) => sink.link("messages", "/messages", 5000));
    expect(disk.calls - before - unchanged).toBeGreaterThan(unchanged);
    expect(store.latest()?.files).toEqual([
      { name: "messages", bytes: 5000, crc: crc32(Buffer.alloc(5000, 5)) },
    ]);
  });

  it("reads a whole file again, once, after distrust() has cleared the known checksums", async () => {
    const disk = await withSnapshots();
    const store = storeOn(disk);
    await store.open();
    await store.create(marker(5, 1), (sink) => sink.link("messages", "/messages", 4000));
    const known = await partsKnown(store, 6);
    store.distrust();
    expect([known, await partsKnown(store, 7), await partsKnown(store, 8)]).toEqual([4000, 0, 4000]);
    await store.latest()?.verify();
  });

  it("does not reuse the checksum of a different file with the same name", async () => {
    const disk = await withSnapshots();
    disk.replace("/other", Buffer.alloc(5000, 9));
    const store = storeOn(disk);
    await store.open();
    await store.create(marker(5, 1), (sink) => sink.link("messages", "/other", 4000));
    await store.latest()?.verify();
  });

  it("refuses a manifest with any byte changed", async () => {
    const disk = await withSnapshots();
    const good = Buffer.from(disk.content(manifest));
    for (let at = 0; at < good.byteLength - 1; at += 1) {
      const hurt = disk.copy();
      const bytes = Buffer.from(good);
      bytes[at]! ^= 1;
      hurt.replace(manifest, bytes);
      await expect(storeOn(hurt).open(), `byte ${at}`).rejects.toMatchObject({ code: "snapshot_corrupt" });
    }
    await disk.unlink(manifest);
    await expect(storeOn(disk).open()).rejects.toMatchObject({ code: "snapshot_corrupt" });
  });

  it("refuses a snapshot in a newer format or of another Raft group", async () => {
    const disk = await withSnapshots();
    await expect(storeOn(disk, 1).open()).rejects.toMatchObject({ code: "snapshot_corrupt" });
    disk.replace(manifest, encodeManifest({ group: 0, meta: marker(4, 1), files: [] }, 2));
    await expect(storeOn(disk).open()).rejects.toMatchObject({ code: "log_version" });
  });

  it("removes leftover files, but only after validating the newest snapshot's manifest", async () => {
    const disk = await withSnapshots();
    await disk.makeDirectory(`${DIR}/tmp-9`);
    disk.replace(`${DIR}/tmp-9/state`, Buffer.from("half"));
    await disk.makeDirectory(`${DIR}/snapshot-0000000001`);
    disk.replace(`${DIR}/snapshot-0000000001/state`, Buffer.from("old"));
    const hurt = disk.copy();
    hurt.replace(manifest, Buffer.from("{}"));
    const before = hurt.paths();
    await expect(storeOn(hurt).open()).rejects.toMatchObject({ code: "snapshot_corrupt" });
    expect(hurt.paths()).toEqual(before);
    await storeOn(disk).open();
    expect(disk.paths().filter((path) => path.startsWith(DIR))).toEqual([
      manifest,
      `${DIR}/snapshot-0000000004/messages`,
      `${DIR}/snapshot-0000000004/state`,
    ]);
  });
});
