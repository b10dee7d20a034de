/** What happens all the time is one line a minute, and none of it is left uncounted. */
import { beforeEach, expect, it } from "vitest";
import { RateLimitedLog } from "../../../common/rate-limited-log.js";
import { silentLogger } from "../../../src/base/runtime/logger.js";
import { ManualClock } from "../../support/manual-clock.js";

let clock: ManualClock;
let lines: (readonly [object, string])[];
let log: RateLimitedLog;
beforeEach(() => {
  clock = new ManualClock();
  lines = [];
  const logger = { ...silentLogger, warn: (facts: object, text: string) => void lines.push([facts, text]) };
  log = new RateLimitedLog(logger, clock);
});

it("the first of a kind comes at once, those after it once a minute with their number and the facts of the last", () => {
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

it("one that rests for a minute is new again, and leaves no timer behind", () => {
  log.warn("a", {}, "refused");
  clock.advance(60_000);
  expect(clock.nextTimerMs).toBeNull();
  log.warn("a", {}, "refused");
  expect(lines).toHaveLength(2);
});

it("the period can be shorter", () => {
  log = new RateLimitedLog({ warn: (facts, text) => lines.push([facts, text]) }, clock, 5_000);
  for (let size = 1; size <= 3; size += 1) log.warn("a", { size }, "refused");
  clock.advance(4_999);
  expect(lines).toHaveLength(1);
  clock.advance(1);
  expect(lines.slice(1)).toEqual([[{ size: 3, more: 2 }, "refused"]]);
});

it("kinds do not hide each other", () => {
  log.warn("a", { of: "a" }, "refused");
  log.warn("b", { of: "b" }, "refused");
  expect(lines.map(([facts]) => facts)).toEqual([{ of: "a" }, { of: "b" }]);
});

it("a thousand are told apart, all others are counted together", () => {
  for (let kind = 0; kind < 5_000; kind += 1) log.warn(`client ${kind}`, { kind }, "refused");
  expect(lines).toHaveLength(1_001);
  clock.advance(60_000);
  expect(lines.slice(1_001)).toEqual([[{ kind: 4_999, more: 3_999 }, "refused"]]);
});
