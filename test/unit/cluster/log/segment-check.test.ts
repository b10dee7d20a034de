/** Tests the background integrity check on a log segment that is too large for one read. */
import { expect, onTestFinished, test } from "vitest";
import { SegmentLog } from "../../../../cluster/log/segment-log.ts";
import { SimulatedDisk } from "../../../support/simulated-disk.ts";
import { entry } from "../../contracts/log-store.contract.ts";

test.each([
  [5_000, 60],
  [100_000, 6],
  [300_000, 2],
])(
  "the background check of a segment with %i-byte entries detects a flipped bit in the last entry",
  async (bytes, count) => {
    const disk = new SimulatedDisk();
    const log = new SegmentLog({
      dir: "/log",
      group: 0,
      segmentBytes: 2 ** 20,
      cacheBytesMax: 0,
      durability: "os",
      disk,
    });
    onTestFinished(() => log.close());
    await log.open();
    log.repairs.onDamage(() => undefined);
    for (let index = 1; index <= count; index += 1)
      await log.append({ entries: [entry(index, 1, "x".repeat(bytes))] });
    await log.append({ entries: [entry(count + 1, 1, "the last entry")] });
    await log.repairs.scrub(async () => undefined);
    expect(log.repairs.damaged()).toEqual([]);

    const path = disk.paths().find((it) => disk.content(it).includes("the last entry"))!;
    const content = Buffer.from(disk.content(path));
    const at = content.indexOf("the last entry");
    expect(at).toBeGreaterThan(256 * 1024);
    content[at]! ^= 1;
    disk.replace(path, content);
    await log.repairs.scrub(async () => undefined);
    expect(log.repairs.damaged()).toEqual([path]);
  },
);
