/** Tests that writes are rejected before the disk is full, and accepted again once there is clearly enough free space. */
import { tmpdir } from "node:os";
import { describe, expect, it, vi } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { DiskWatch } from "../../../src/replica/disk/disk-watch.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { type DiskSpace, diskSpace } from "../../../src/store/file-system.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { publishOf } from "../commands/arbitrary-command.ts";

const MIB = 1024 * 1024;
const nothing = async (): Promise<void> => undefined;
const NO_RESERVE = { bytes: 0, open: nothing, fill: nothing, spend: nothing, stop: nothing };

/** A watch over a disk of `totalMib`. `look` sets the free space, and returns whether the disk then counts as full. */
async function watched(totalMib: number): Promise<{
  look(freeMib: number | null): Promise<boolean>;
  refuses(command: Command): boolean;
  leftBytes(): number | null;
}> {
  const clock = new ManualClock();
  let space: DiskSpace | null = { freeBytes: totalMib * MIB, totalBytes: totalMib * MIB };
  const watch = new DiskWatch({
    path: "anywhere",
    logger: silentLogger,
    measure: async () => space,
    reserve: NO_RESERVE,
  });
  await watch.start(clock);
  expect(watch.full).toBe(false);
  return {
    async look(freeMib) {
      space = freeMib === null ? null : { freeBytes: freeMib * MIB, totalBytes: totalMib * MIB };
      clock.advance(500);
      await new Promise(setImmediate);
      return watch.full;
    },
    refuses: (command) => watch.refuses(command),
    leftBytes: () => watch.leftBytes,
  };
}

describe("the free disk space monitor", () => {
  it("rejects writes below 192 MiB free, and accepts them again only above 256 MiB", async () => {
    const { look } = await watched(100_000);
    expect(await look(193)).toBe(false);
    expect(await look(191)).toBe(true);
    expect(await look(255)).toBe(true);
    expect(await look(257)).toBe(false);
    expect(await look(200)).toBe(false);
  });

  it("uses a tenth and an eighth of a small disk as its thresholds", async () => {
    const { look } = await watched(400);
    expect(await look(41)).toBe(false);
    expect(await look(39)).toBe(true);
    expect(await look(49)).toBe(true);
    expect(await look(51)).toBe(false);
  });

  it("accepts commands that add no data down to 16 MiB free, and deletions below that", async () => {
    const { look, refuses } = await watched(100_000);
    const [small, large] = [{ kind: "tick" } as const, publishOf("t", "x")];
    expect([refuses(small), refuses(large)]).toEqual([false, false]);
    await look(190);
    expect([refuses(small), refuses(large)]).toEqual([false, true]);
    await look(15);
    expect(refuses({ kind: "delete-topic", topic: "t" })).toBe(false);
    expect([refuses(small), refuses(large)]).toEqual([true, true]);
    await look(17);
    expect([refuses(small), refuses(large)]).toEqual([false, true]);
  });

  it("reports the remaining bytes only while space is low", async () => {
    const { look, leftBytes } = await watched(100_000);
    await look(513);
    expect(leftBytes()).toBe(null);
    await look(150);
    expect(leftBytes()).toBe(150 * MIB);
  });

  it("keeps its state when the free space cannot be measured", async () => {
    const { look } = await watched(100_000);
    expect(await look(1)).toBe(true);
    expect(await look(null)).toBe(true);
  });

  it("rarely measures an idle disk with ample space, and measures at once on the next write", async () => {
    const clock = new ManualClock();
    const measure = vi.fn(async () => ({ freeBytes: 50_000 * MIB, totalBytes: 100_000 * MIB }));
    const watch = new DiskWatch({ path: "anywhere", logger: silentLogger, measure, reserve: NO_RESERVE });
    await watch.start(clock);
    clock.advance(500);
    await new Promise(setImmediate);
    expect([measure.mock.calls.length, clock.nextTimerMs]).toEqual([2, 5_000]);
    watch.wrote(1);
    expect([measure.mock.calls.length, clock.nextTimerMs]).toEqual([3, 500]);
  });

  it.each([
    [50_000, 60, 0],
    [50_000, 65, 10],
    [50_000, 90, 48],
    [2_000, 0, 48],
  ])(
    "with %i MiB free, has after %i s grown the emergency reserve file to %i MiB",
    async (freeMib, seconds, reserveMib) => {
      const clock = new ManualClock();
      const measure = async () => ({ freeBytes: freeMib * MIB, totalBytes: 100_000 * MIB });
      const fill = async (bytes: number) => {
        reserve.bytes = bytes;
      };
      const reserve = { ...NO_RESERVE, fill };
      const watch = new DiskWatch({ path: "anywhere", logger: silentLogger, measure, reserve });
      await watch.start(clock);
      for (let period = 0; period < 2 * seconds; period += 1) {
        watch.wrote(1);
        clock.advance(500);
        await new Promise(setImmediate);
      }
      expect(watch.reserveBytes).toBe(reserveMib * MIB);
    },
  );

  it("logs an error on a real disk only if that disk is full", async () => {
    const lines: string[] = [];
    const watch = new DiskWatch({
      path: tmpdir(),
      logger: { ...silentLogger, error: (_facts, text) => lines.push(text) },
      measure: diskSpace,
      reserve: NO_RESERVE,
    });
    await watch.start(new ManualClock());
    expect(watch.full).toBe(lines.length === 1);
    await watch.stop();
  });
});
