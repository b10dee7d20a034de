/** Tests the pace of the background file check. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it, vi } from "vitest";
import { Scrubber } from "../../../src/services/repair/scrubber.ts";
import { ManualClock } from "../../support/manual-clock.ts";

it("the background file check starts after its delay, keeps to its read rate, and rests between runs", async () => {
  const clock = new ManualClock();
  const startMs = clock.monotonicMs();
  const readAtMs: number[] = [];
  const onFailed = vi.fn();
  const scrubber = new Scrubber({
    clock,
    limits: { firstAfterMs: 200, bytesPerSecond: 1_000, restFactor: 10, restMsMin: 0, restMsMax: 1e9 },
    async pass(pace) {
      for (let reads = 0; reads < 3; reads += 1) {
        readAtMs.push(clock.monotonicMs() - startMs);
        await pace(100);
      }
    },
    onFailed,
  });
  scrubber.start();
  for (let step = 0; step < 36; step += 1) {
    clock.advance(100);
    await nextTurn();
  }
  await scrubber.stop();
  clock.advance(100_000);
  expect(readAtMs).toEqual([200, 300, 400, 3_500, 3_600]);
  expect(onFailed).not.toHaveBeenCalled();
});
