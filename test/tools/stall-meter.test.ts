/** Tests StallMeter, which measures the longest time without an acknowledgement, overall and per watched node. */
import { describe, expect, it } from "vitest";
import { StallMeter } from "../../load/campaigns/harness/stall-meter.ts";

describe("StallMeter", () => {
  it("measures the gaps before the first acknowledgement, between two, and after the last", () => {
    for (const [marks, longest] of [
      [[50, 60, 70], 50],
      [[10, 60, 70], 50],
      [[10, 20, 50], 50],
      [[], 100],
    ] as const) {
      const meter = new StallMeter();
      meter.begin(1_000, [1]);
      for (const mark of marks) meter.acknowledged(1_000 + mark, 1);
      expect(meter.end(1_100)).toEqual({ overallMs: longest, oneNodeMs: longest });
    }
  });

  it("reports a watched node that stalls while another continues, and ignores unwatched nodes", () => {
    const meter = new StallMeter();
    meter.begin(0, [1, 2]);
    for (let at = 10; at < 100; at += 10) meter.acknowledged(at, at === 40 ? 2 : 1);
    meter.acknowledged(95, 3);
    expect(meter.end(100)).toEqual({ overallMs: 10, oneNodeMs: 60 });
  });

  it("ignores acknowledgements before begin and after end", () => {
    const meter = new StallMeter();
    meter.acknowledged(5, 1);
    meter.begin(10, [1]);
    meter.acknowledged(15, 1);
    expect(meter.end(20)).toEqual({ overallMs: 5, oneNodeMs: 5 });
    meter.acknowledged(90, 1);
    meter.begin(100, []);
    expect(meter.end(101)).toEqual({ overallMs: 1, oneNodeMs: 0 });
  });
});
