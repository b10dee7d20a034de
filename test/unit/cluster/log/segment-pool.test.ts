/** Tests the pool of preallocated spare segment files. */
import { expect, it } from "vitest";
import { SegmentPool } from "../../../../cluster/log/segment-pool.ts";
import { seededRandom } from "../../../../load/lib/support.ts";
import { SimulatedDisk } from "../../../support/simulated-disk.ts";

/** Yields to the event loop, so that the preallocation of a spare finishes or fails. */
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

it("when each snapshot frees two segments, the pool keeps reusing the same three files", async () => {
  const disk = new SimulatedDisk(seededRandom(1));
  await disk.makeDirectory("/log");
  const pool = new SegmentPool(disk, "/log", 4_096);
  const files = new Set<string>();
  for (let snapshot = 0; snapshot < 10; snapshot += 1) {
    const used: string[] = [];
    while (used.length < 2) {
      used.push((await pool.take(100, false)).path);
      pool.prepareSoon();
      await turn();
    }
    for (const path of used) files.add(await disk.identity(path));
    for (const path of used) await pool.recycle(path, 4_096);
  }
  expect(files.size).toBe(3);
});

// Each attempt uses up the remaining space of a nearly full disk, so attempts must be rare.
it("on a full disk, a failed preallocation of a spare segment is not retried on every append", async () => {
  const disk = new SimulatedDisk(seededRandom(1));
  await disk.makeDirectory("/log");
  const open = disk.open.bind(disk);
  let [isFull, tries] = [true, 0];
  disk.open = async (path, mode) => {
    if (!isFull) return await open(path, mode);
    tries += 1;
    throw Object.assign(new Error("no room"), { code: "ENOSPC" });
  };
  const pool = new SegmentPool(disk, "/log", 64 * 1024 * 1024);
  const append = async (): Promise<void> => {
    pool.prepareSoon();
    await turn();
  };
  for (let i = 0; i < 100; i += 1) await append();
  expect(tries).toBe(1);
  isFull = false;
  for (let i = 0; i < 16; i += 1) await pool.take(100, true);
  isFull = true;
  for (let i = 0; i < 100; i += 1) await append();
  expect(tries).toBe(2);
  await pool.stop();
});
