/** Tests that a repeated warning is logged once a minute, with a count of the suppressed ones. */
import { beforeEach, expect, it } from "vitest";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { ManualClock } from "../../support/manual-clock.ts";

let clock: ManualClock;
let lines: (readonly [object, string])[];
let log: RateLimitedLog;
beforeEach(() => {
  clock = new ManualClock();
  lines = [];
  const logger = { ...silentLogger, warn: (facts: object, text: string) => void lines.push([facts, text]) };
  log = new RateLimitedLog(logger, clock);
});

it("a repeated warning is logged immediately, and then once a minute with a count", () => {
  for (let size = 1; size <= 100; size += 1) log.warn("a", { size }, "refused");
  expect(lines).toEqual([[{ size: 1 }, "refused"]]);
  clock.advance(59_999);
  expect(lines).toHaveLength(1);
  clock.advance(1);
  expect(lines.slice(1)).toEqual([[{ size: 100, more: 99 }, "refused"]]);
  log.warn("a", { size: 7 }, "refused");
  clock.advance(60_000);
  expect(lines.slice(2)).toEqual([[{ size: 7, more: 1 }, "refused"]]);
});

it("after a quiet minute, no timer remains, and the next warning is logged immediately", () => {
  log.warn("a", {}, "refused");
  clock.advance(60_000);
  expect(clock.nextTimerMs).toBeNull();
  log.warn("a", {}, "refused");
  expect(lines).toHaveLength(2);
});

it("a repeated warning can be given a custom period instead of one minute", () => {
  log = new RateLimitedLog({ warn: (facts, text) => lines.push([facts, text]) }, clock, 5_000);
  for (let size = 1; size <= 3; size += 1) log.warn("a", { size }, "refused");
  clock.advance(4_999);
  expect(lines).toHaveLength(1);
  clock.advance(1);
  expect(lines.slice(1)).toEqual([[{ size: 3, more: 2 }, "refused"]]);
});

it("different kinds of warning do not suppress each other", () => {
  log.warn("a", { of: "a" }, "refused");
  log.warn("b", { of: "b" }, "refused");
  expect(lines.map(([facts]) => facts)).toEqual([{ of: "a" }, { of: "b" }]);
});

it("up to 1,000 kinds of warning are rate limited separately, and any further kinds share one count", () => {
  for (let kind = 0; kind < 5_000; kind += 1) log.warn(`client ${kind}`, { kind }, "refused");
  expect(lines).toHaveLength(1_001);
  clock.advance(60_000);
  expect(lines.slice(1_001)).toEqual([[{ kind: 4_999, more: 3_999 }, "refused"]]);
});
