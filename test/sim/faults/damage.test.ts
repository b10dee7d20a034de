/** Tests that the log damage that the simulator injects can always be distinguished from a torn write. */
import { expect, test } from "vitest";
import { END_MARK_NAME, encodeEndMark } from "../../../cluster/log/end-mark.ts";
import { SegmentLog } from "../../../cluster/log/segment-log.ts";
import { entry } from "../../unit/contracts/log-store.contract.ts";
import { GROUP_DIRECTORY, LOG_DIRECTORY } from "../disks/file-stores.ts";
import { MountedDisk } from "../disks/sim-file-ports.ts";
import { SimFiles } from "../disks/sim-files.ts";
import { soundMount } from "../disks/sound-mount.ts";
import { Chance } from "../world/chance.ts";
import { damageSomewhere } from "./damage.ts";

const ENTRIES = 5;
const SEEDS = 200;
const PAGE_BYTES = 4_096;

function logOn(files: SimFiles): SegmentLog {
  const disk = new MountedDisk(soundMount(files, new Chance(1)));
  return new SegmentLog({
    dir: LOG_DIRECTORY,
    group: 0,
    segmentBytes: PAGE_BYTES,
    durability: "fsync",
    disk,
  });
}

/** Returns the files of a log whose newest end mark failed to sync. The end mark is a file that records how far the log is complete. */
async function logWithLostMark(): Promise<SimFiles> {
  const files = new SimFiles();
  files.makeDirectory(GROUP_DIRECTORY, true);
  const log = logOn(files);
  await log.open();
  for (let index = 1; index <= ENTRIES; index += 1) await log.append({ entries: [entry(index, 1, "x")] });
  await log.close();
  const mark = files.file(`${LOG_DIRECTORY}/${END_MARK_NAME}`);
  const newest = Buffer.alloc(2 * PAGE_BYTES);
  mark.read(newest, 0);
  mark.writeDurably([encodeEndMark(2), Buffer.alloc(2 * PAGE_BYTES - encodeEndMark(2).byteLength)], 0);
  mark.write([newest], 0);
  mark.failSync();
  return files;
}

test("when the record of the log's end was not synced, injected damage is harmless or reported as log_corrupt", async () => {
  let damaged = 0;
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const files = await logWithLostMark();
    const damage = damageSomewhere(files, new Chance(seed));
    if (damage === null) continue;
    damaged += 1;
    files.crash(new Chance(seed), true);
    const log = logOn(files);
    const outcome = await log.open().then(
      ({ lastIndex }) => lastIndex,
      (error: { code: string }) => error.code,
    );
    expect([ENTRIES, "log_corrupt"], `seed ${seed}: ${damage.kind}, ${damage.text}`).toContain(outcome);
  }
  expect(damaged).toBeGreaterThan(SEEDS / 10);
});
