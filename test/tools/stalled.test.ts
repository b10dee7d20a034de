/** Tests what `npm run bench stalled` verifies: messages arrive in order or a gap is reported, and latency does not rise. */

import { describe, expect, it } from "vitest";
import { isAsFast, Receiver } from "../../load/bench/stalled/receivers.ts";

it.each([
  [[1, 2, 3], undefined],
  [[1, 3], "r: 3 comes after 1, and no gap was told"],
  [[1], "r: stopped at 2 of 4"],
  [[1, 2, 3, "close"], "r: closed after number 3"],
] as const)(
  "a subscriber that joins after message 0 and receives %j reports the fault %s",
  (steps, fault) => {
    const sentAtMs = [0];
    const receiver = new Receiver("r", sentAtMs);
    sentAtMs.push(...Array<number>(3).fill(performance.now() - 100));
    for (const step of steps) {
      if (step === "close") receiver.takeClose();
      else receiver.take(step);
    }
    expect(receiver.fault).toBe(fault);
    expect(receiver.latencies.percentile(0.5)).toBeGreaterThan(90);
  },
);

describe("the check that latency is as low as in the baseline run (isAsFast)", () => {
  const baseline = { p50Ms: 20, p99Ms: 100 };

  it.each([
    ["the same latency", { p50Ms: 20, p99Ms: 100 }, true],
    ["a change within the noise margin", { p50Ms: 35, p99Ms: 240 }, true],
    ["a slower median", { p50Ms: 60, p99Ms: 100 }, false],
    ["a much higher p99", { p50Ms: 20, p99Ms: 400 }, false],
    ["nothing received", { p50Ms: Number.NaN, p99Ms: Number.NaN }, false],
  ])("for %s, %o, returns %s", (_, stalled, expected) => {
    expect(isAsFast(baseline, stalled)).toBe(expected);
  });
});
