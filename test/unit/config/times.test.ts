/** Tests the upper limits of interval settings. In Node, a timer with too long a delay would fire every millisecond. */
import { expect, it } from "vitest";
import { loadConfig } from "../../../src/config/config.ts";

/** A timer's delay is limited to 31 bits of milliseconds. */
const TIMER_MS_MAX = 2 ** 31 - 1;

const load = (...argv: string[]) => loadConfig({ argv, environment: {}, readFile: () => "" });

it("the maximum --sys-interval is accepted, and fits in a timer", () => {
  expect(load("--sys-interval", "24d")).toMatchObject({ sysIntervalMs: 24 * 86_400_000 });
  expect(24 * 86_400_000).toBeLessThanOrEqual(TIMER_MS_MAX);
});

it.each(["30d", String(TIMER_MS_MAX + 1)])(
  "an interval of %s is rejected, and the error states the maximum",
  (written) => {
    expect(() => load("--sys-interval", written)).toThrow(
      `flag --sys-interval: must be a time with a unit (ms, s, m, h, d, w, y), 0 to 24d, not "${written}"`,
    );
  },
);

it("a duration that does not become a timer may exceed the timer limit", () => {
  expect(load("--retention-age", "365d")).toMatchObject({ retentionAgeMs: 365 * 86_400_000 });
});
