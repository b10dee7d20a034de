/** Tests the store on a file system that keeps only the synced names and bytes after a power loss, as POSIX allows. */
import { expect, test } from "vitest";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { MountedDisk } from "../../sim/disks/sim-file-ports.ts";
import { SimFiles } from "../../sim/disks/sim-files.ts";
import { soundMount } from "../../sim/disks/sound-mount.ts";
import { Chance } from "../../sim/world/chance.ts";
import { EMPTY_MARK, Stream, topicOf } from "../contracts/message-store.stream.ts";

function storeOn(files: SimFiles, chance: Chance): SegmentStore {
  return new SegmentStore({
    dir: "/d",
    disk: new MountedDisk(soundMount(files, chance)),
    segmentBytes: 1_000,
    recentBytesMax: 0,
  });
}

test.each(Array.from({ length: 20 }, (_, seed) => seed + 1))(
  "synced messages survive a power loss, also in a directory that the store created (seed %i)",
  async (seed) => {
    const chance = new Chance(seed);
    const files = new SimFiles();
    files.makeDirectory("/d", true);
    const store = storeOn(files, chance);
    await store.open(EMPTY_MARK, topicOf);
    const stream = new Stream();
    store.append(stream.batch(1, 2, 3));
    const mark = await store.sync();
    files.crash(chance, true);
    const next = storeOn(files, chance);
    await next.open(mark, topicOf);
    expect(next.lastPosition).toBe(mark.position);
    await next.close();
  },
);
