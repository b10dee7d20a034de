import { expect, test } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { StreamWindow } from "../../../src/protocols/mqtt/delivery/stream-window.ts";
import { ManualClock } from "../../support/manual-clock.ts";

test("over TLS, a stream may have more bytes in flight when they drain quickly, and fewer on a slow link", () => {
  const { backlogBytesStart: start, subscriberBufferBytesMax: most, lineWaitMs } = limits;
  const clock = new ManualClock();
  const window = new StreamWindow(clock, true);
  const after = (bytes: number, ms = 0): number => {
    window.sample(bytes);
    clock.spend(ms);
    window.sample(0);
    return window.bytesMax;
  };
  expect([after(100), after(start), after(most), after(most, lineWaitMs)]).toEqual([
    start,
    2 * start,
    most,
    start,
  ]);
});
