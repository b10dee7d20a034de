/**
 * Injects each kind of fault into one disk call of a scripted run (the thorough run tries every call), then reopens the
 * log. It must hold everything that was acknowledged, and at most the one operation that was in progress besides.
 */

import { describe, expect, it, vi } from "vitest";
import { SegmentLog } from "../../../../cluster/log/segment-log.ts";
import { seededRandom } from "../../../../load/lib/support.ts";
import { sample } from "../../../support/effort.ts";
import { type FaultKind, SimulatedDisk } from "../../../support/simulated-disk.ts";
import { marker } from "../../contracts/log-store.contract.ts";
import { comparable, contentsOf, NOTHING, type Outcome, runScript, script } from "./log-scenario.ts";

const SEGMENT_BYTES = 4096;

function logOn(disk: SimulatedDisk, cacheBytesMax = 1e6): SegmentLog {
  return new SegmentLog({
    dir: "/data/log",
    group: 0,
    segmentBytes: SEGMENT_BYTES,
    durability: "fsync",
    disk,
    cacheBytesMax,
  });
}

/** Opens a log and runs the script until it ends or a disk call fails. */
async function live(disk: SimulatedDisk): Promise<Outcome> {
  const log = logOn(disk);
  try {
    await log.open();
  } catch (error) {
    return { acknowledged: NOTHING, underWay: NOTHING, error };
  }
  const outcome = await runScript(log, script());
  if (outcome.error !== null) {
    await expect(log.append({ entries: [] })).rejects.toMatchObject({
      code: expect.stringMatching(/^disk_/),
    });
  }
  // The fault may also hit the closing of a file.
  await log.close().catch((error: Error) => expect(error.message).toMatch(/^E[A-Z]+: close/));
  return outcome;
}

/** Asserts that the reopened log holds the state before or after the interrupted operation, and still accepts appends. */
async function expectIntact(
  disk: SimulatedDisk,
  { acknowledged, underWay }: Outcome,
  what: string,
): Promise<void> {
  const log = logOn(disk, 0);
  const found = await log.open();
  const contents = contentsOf(log, found);
  const expected = [comparable(acknowledged), comparable(underWay)];
  expect(expected, what).toContainEqual(contents);
  const index = log.lastIndex() + 1;
  await log.append({ entries: [{ index, term: 9, kind: 0, data: Buffer.from("one more") }] });
  await log.close();
  const again = logOn(disk.afterPowerLoss(), 0);
  expect((await again.open()).lastIndex, what).toBe(index);
  expect(again.term(index)).toBe(9);
  await again.close();
}

async function callsOfTheScript(): Promise<number> {
  const disk = new SimulatedDisk(seededRandom(1));
  const outcome = await live(disk);
  expect(outcome.error).toBeNull();
  return disk.calls;
}

it("ENOSPC while removing a spare segment is reported as disk_full, and names the spare", async () => {
  const disk = new SimulatedDisk(seededRandom(1));
  const log = logOn(disk);
  await log.open();
  for (let index = 1; index <= 12; index += 1)
    await log.append({ entries: [{ index, term: 1, kind: 0, data: Buffer.alloc(1_000) }] });
  await log.compact(marker(12, 1));
  vi.spyOn(disk, "unlink").mockRejectedValue(Object.assign(new Error("ENOSPC"), { code: "ENOSPC" }));
  await expect(log.retireFiles()).rejects.toMatchObject({
    code: "disk_full",
    message: expect.stringContaining("spare"),
  });
});

describe("a log whose Nth disk call fails", () => {
  it("is tested with a script that really creates, reuses and deletes segments", async () => {
    const disk = new SimulatedDisk(seededRandom(1));
    await live(disk);
    const names = disk.paths().map((path) => path.replace("/data/log/", ""));
    expect(names.filter((name) => name.startsWith("spare"))).toHaveLength(3);
    expect(Number(/^\d+/.exec(names[0]!)?.[0])).toBeGreaterThan(5);
  });

  it.each<[FaultKind, "process death" | "power loss"]>([
    ["EIO", "process death"],
    ["EIO", "power loss"],
    ["ENOSPC", "process death"],
    ["ENOSPC", "power loss"],
    ["torn", "process death"],
    ["torn", "power loss"],
    ["lost", "process death"],
    ["lost", "power loss"],
    ["freeze", "power loss"],
    ["short", "power loss"],
  ])("keeps everything acknowledged after the fault %s and a %s", async (kind, then) => {
    const calls = await callsOfTheScript();
    expect(calls).toBeGreaterThan(100);
    let failures = 0;
    const step = sample(4, 1);
    for (let call = 1; call <= calls; call += step) {
      const disk = new SimulatedDisk(seededRandom(call));
      disk.fault = { call, kind };
      const outcome = await live(disk);
      if (outcome.error !== null) failures += 1;
      if (kind === "short") expect(outcome.error).toBeNull();
      if (kind === "ENOSPC" && outcome.error !== null)
        expect(outcome.error).toMatchObject({ code: "disk_full" });
      const left = then === "power loss" ? disk.afterPowerLoss() : disk.afterProcessDeath();
      await expectIntact(left, outcome, `call ${call}`);
    }
    if (kind !== "short") expect(failures).toBeGreaterThan(calls / step / 3);
  });

  it("loses nothing when its recovery is interrupted too", async () => {
    for (let seed = 1; seed <= sample(10, 40); seed += 1) {
      const random = seededRandom(seed);
      const disk = new SimulatedDisk(random);
      disk.fault = { call: 20 + Math.floor(random() * 150), kind: "freeze" };
      const outcome = await live(disk);
      let left = disk.afterPowerLoss();
      for (let call = 1; call <= 12; call += 1) {
        left.fault = { call, kind: "freeze" };
        await logOn(left)
          .open()
          .catch(() => undefined);
        left = left.afterPowerLoss();
      }
      await expectIntact(left, outcome, `seed ${seed}`);
    }
  });

  it("throws disk_failed when the synchronous read of an old entry fails", async () => {
    const disk = new SimulatedDisk(seededRandom(1));
    let isBroken = false;
    const open = disk.open.bind(disk);
    disk.open = async (path, mode) => {
      const file = await open(path, mode);
      const readSync: typeof file.readSync = (target, position) => {
        if (isBroken) throw Object.assign(new Error("EIO: i/o error, read"), { code: "EIO" });
        return file.readSync(target, position);
      };
      return { ...file, readSync };
    };
    const log = logOn(disk, 0);
    await log.open();
    await log.append({ entries: [{ index: 1, term: 1, kind: 0, data: Buffer.from("old") }] });
    isBroken = true;
    expect(() => log.entries(1, 2, 100)).toThrow(expect.objectContaining({ code: "disk_failed" }));
    await log.close();
  });
});
