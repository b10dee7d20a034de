/** Tests the correctness check of `npm run bench edges`. */
import { describe, expect, it } from "vitest";
import { COMMON_TOPIC, DeviceTally, payloadOf, topicOf } from "../../load/bench/edges/devices.ts";

describe("DeviceTally", () => {
  it("tells apart messages that are missing, repeated, out of order and meant for another client", () => {
    const tally = new DeviceTally(10, 2);
    const hear = (device: number, topic: string, message: number): void =>
      tally.hear(device, topic, payloadOf(topic, message));
    hear(10, topicOf(10), 0);
    hear(10, COMMON_TOPIC, 2);
    expect(tally.counts).toEqual({ repeated: 0, disordered: 0, astray: 0 });
    expect([0, 1, 2].map((message) => tally.has(10, message))).toEqual([true, false, true]);
    hear(10, topicOf(10), 0);
    hear(10, topicOf(10), 1);
    hear(11, topicOf(10), 0);
    tally.hear(11, topicOf(11), payloadOf(topicOf(10), 0));
    expect(tally.counts).toEqual({ repeated: 1, disordered: 1, astray: 2 });
    expect(tally.has(11, 0)).toBe(false);
  });
});
