/** Tests totals computed from meter readings. Each total must be correct, or come with a warning that the readings jumped. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { CONTEXT_CHANGES, Counter, type CounterPlan, EVENTS_MAX } from "../../../src/store/series/counter.ts";
import { changesOf } from "../../../src/store/series/counter-changes.ts";
import { type CounterOptions, METERS } from "../../../src/store/series/counter-rules.ts";
import { sample } from "../../support/effort.ts";
import { countByHand } from "./counter-model.ts";

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const ALL_TIME = { sinceMs: 0, beforeMs: Infinity };
/** Stands for a reading that was never sent. */
const GAP = Number.NaN;
const times = (count: number, value: number): number[] => Array(count).fill(value);

function count(values: readonly number[], everyMs = MINUTE_MS, range: CounterPlan = ALL_TIME) {
  let total = 0;
  const counter = new Counter(range, ({ fromMs, toMs, from, to }) => {
    const withinMs = Math.min(toMs, range.beforeMs) - Math.max(fromMs, range.sinceMs);
    if (withinMs > 0) total += (to - from) * (withinMs / (toMs - fromMs));
  });
  for (const [at, value] of values.entries()) {
    if (!Number.isNaN(value)) counter.add(at * everyMs, value);
  }
  const found = counter.finish();
  return { total: Number(total.toFixed(6)), ...found.lists };
}

it.each<[string, number[], total: number, resets: number, glitches: number]>([
  ["a false zero", [13423, 13424, 0, 13425, 13426], 3, 0, 1],
  ["a misread digit", [9000, 9001, 6001, 9002, 9003], 3, 0, 1],
  ["a lost decimal point", [500, 501, 5010, 502, 503], 3, 0, 1],
  ["a spike of a few percent", [13423, 13424, 13924, 13425], 2, 0, 1],
  ["a glitch as the second reading", [500, 0, 501, 502], 2, 0, 1],
  ["a glitch of an idle meter", [500, 500, 0, 500, 65535, 500], 0, 0, 2],
  ["several false readings in a row", [500, 501, 0, 0, 65535, -1, 502], 2, 0, 3],
  ["every other reading false", [500, 0, 501, 0, 502, 3.4e38, 503, 0, 504], 4, 0, 4],
  ["a total that reads zero all night", [8000, 8001, ...times(600, 0), 8001, 8002], 2, 0, 1],
  ["a total that is restored late after a reboot", [8000, 8001, 0, 1, 2, 8004], 4, 0, 3],
  ["a small total that reads zero after a power cut", [3.737, GAP, 0, 3.746], 0.009, 0, 1],
  ["an old total after a reboot", [5_688_566, 5_213_928, 5_688_570], 4, 0, 1],
  ["a daily yield", [0, 1, 3, 6, 7, ...times(9, 0), 1, 4, 7, 8, 0], 15, 2, 0],
  ["a yield in winter", [0, 0.1, 0.2, ...times(99, 0), 0.1, ...times(99, 0), 0.1, 0.2, 0], 0.5, 3, 0],
  ["a yield that passes yesterday's total", [4.9, 4.99, 5, 0, 1, 2.5, 4, 5.05, 6], 6.1, 1, 0],
  ["a false zero in a daily yield", [0, 1, 2, 3, 4, 5, 6, 0, 7, 8, 0], 8, 1, 1],
  ["showers in a rain gauge", [0, 0.2, 0, ...times(90, 5), 0, 0.2, 0], 5.4, 3, 0],
  ["reboots", [100, 102, 1, 3, 5, 7, 0, 2], 11, 2, 0],
  ["a dial that rolls over", [99996, 99998, 1, 3], 7, 1, 0],
  ["16 bits that roll over", [65520, 65530, 4, 14], 30, 1, 0],
  ["32 bits that roll over", [2 ** 32 - 900, 2 ** 32 - 400, 100, 600], 1500, 1, 0],
  ["a net meter", [5000, 5002, 5001, 4998, 4995, 4996], -4, 0, 0],
  ["a net meter with a false zero", [5000, 4999, 0, 4998, 4997], -3, 0, 1],
  ["a net meter below zero", [-5000, -5001, 0, -5002, -5001], -1, 0, 1],
  ["floating-point jitter", [1000.1, 1000.099976, 1000.1, 1000.2], 0.1, 0, 0],
])("a counter has the correct total and no jump for %s", (_, values, total, resets, glitches) => {
  for (const everyMs of [MINUTE_MS, HOUR_MS, 24 * HOUR_MS])
    expect(count(values, everyMs)).toMatchObject({
      total,
      resets: { count: resets },
      glitches: { count: glitches },
      jumps: { count: 0 },
    });
});

it.each<[string, number[], number]>([
  ["error codes while a yield is zero", [1.1, 1.2, 0, 65535, 0, -1, 0, 0.1], 0.2],
  ["unrelated false values", [13423, 13424, 0, 6001, 13425, 13426], 3],
])("a counter ignores %s that last briefly, and reports a jump if they last for days", (_, values, total) => {
  expect(count(values).total).toBe(total);
  expect(count(values, 24 * HOUR_MS).jumps.count).toBeGreaterThan(0);
});

it.each<[string, number[], number]>([
  ["a replaced meter that starts above zero", [13423, 13424, 250, 251, 252], 3],
  ["a change from Wh to kWh", [500_000, 501_000, 502, 503], 1001],
  ["a spike as the first reading", [65535, 501, 502, 503], 2],
  ["a dip as the last reading", [9000, 9001, 6001], 1],
  ["a net meter that runs through zero", [3, 2, 1, 0, -1, -2, -3, -2, -1, 0, 1], -2],
  ["a net meter that turns near zero", [1, 2, 3, 2, 1], 0],
  ["a total that reads zero while it goes on counting", [397, 397.1, ...times(140, 0), 413.5], 16.5],
  ["a long gap", [500, 501, ...times(999, GAP), 1501, 1502], 1002],
  ["a reset during a long gap", [1199, 1200, ...times(999, GAP), 600, 601], 602],
])("a counter has the expected total and reports a jump for %s", (_, values, total) => {
  expect(count(values).total).toBe(total);
  expect(count(values).jumps.count).toBeGreaterThan(0);
});

it.each<[string, number[]]>([
  ["a change from kWh to Wh", [5, 6, 7000, 8000, 9000]],
  ["a false zero as the first reading", [0, 13425, 13426]],
  ["a spike as the last reading", [500, 501, 5010]],
  ["-1 as the last reading", [500, 501, -1]],
  ["a replaced meter that starts higher", [500, 501, 7000, 7001]],
  ["a replaced meter that starts a little above zero", [13423, 13424, 20, 21, 22]],
  ["a zero between readings that are far apart", [1000, 1300, 0, 1600, 1900]],
  ["too many false values", [8000, 8001, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 8011, 8012]],
  ["readings per interval", [0.31, 0.52, 0.24, 0.4, 0.38, 0.9, 0.3]],
  ["two meters on one topic", [100, 5000, 101, 5001, 102, 5002]],
])("a counter reports a jump for %s", (_, values) => {
  expect(count(values).jumps.count).toBeGreaterThan(0);
});

it.each<[string, minutes: number, number[], total: number]>([
  ["a daily total with a dip", 1, [0, 5, 10, 14, 15, 13, 17, 20], 20],
  ["a daily total with a dip, read a little less than hourly", 61, [0, 5, 10, 14, 15, 13, 17, 20], 20],
  ["a daily total with two stale readings in a row", 15, [0, 11, 23, 39, 27, 31, 52, 59, 64], 64],
  ["a daily total that passes yesterday's at its second reading", 720, [0, 9, 17, 11, 20], 37],
  ["an hourly total that passes the last hour's at once", 15, [0, 2, 4, 6, 8, 5, 10, 12, 14, 3, 6], 28],
  ["a rain gauge that is reset during a shower", 60, [0, 2, 4, 6, 8, 10, 7, 9], 19],
  ["a charger that repeats an earlier session's total", 60, [0, 6.86, 6.88, 0, 11, 19, 0, 6.87, 6.89], 32.77],
  ["a net meter", 1_440, [50, 53, 55, 45, 46, 48, 50], 0],
  ["a false zero just before an error code", 1, [500, 501, 0, 502, 65_535, 0, 503], 3],
])("%s, read every %d minutes, has the correct total without options", (_, minutes, values, total) => {
  expect(count(values, minutes * MINUTE_MS).total).toBe(total);
});

it("a counter counts all glitches, but lists only the latest ones", () => {
  const { glitches } = count(Array.from({ length: 201 }, (_, at) => (at % 2 === 0 ? 9000 + at : 0)));
  expect([glitches.count, glitches.latest.length]).toEqual([100, EVENTS_MAX]);
  expect(glitches.latest.at(-1)).toEqual({ time: 199 * MINUTE_MS, from: 9198, to: 0, increase: 0 });
});

it.each([5, 15, 60])(
  "a counter has the correct total for a year of daily solar yields, read every %d minutes",
  async (minutes) => {
    const random = await fc.sample(fc.noBias(fc.nat(1_000)), { seed: 1, numRuns: 9_973 });
    const share = (at: number): number => random[at % random.length]! / 1_000;
    for (const peak of [3, 50, 5_000]) {
      const values: number[] = [];
      let total = 0;
      for (let day = 0; day < 365; day += 1) {
        let today = 0;
        for (let hour = 0; hour < 24; hour += minutes / 60) {
          const sun = Math.max(0, Math.sin(((hour - 7) / 10) * Math.PI));
          today += (peak * sun * share(day) ** 2 * share(values.length) * minutes) / 60;
          values.push(Math.floor(today));
        }
        total += Math.floor(today);
      }
      expect(count(values, minutes * MINUTE_MS)).toMatchObject({ total, glitches: { count: 0 } });
    }
  },
);

const change = fc.oneof(
  { weight: 12, arbitrary: fc.constantFrom(0, 0, 1, 2, 3, -1) },
  fc.constantFrom("zero", "spike", "reset", "replace"),
);
const meter = fc.array(change, { minLength: 100, maxLength: 200 }).map((changes) => {
  let value = 5_000;
  return changes.map((next) => {
    if (next === "zero" || next === "spike") return next === "zero" ? 0 : 65_535;
    value = typeof next === "number" ? value + next : next === "reset" ? 0 : 9_000;
    return value;
  });
});

/** Readings of a meter that is small, large, negative or about to roll over, with faults and pauses of all lengths. */
const oddMeter = fc
  .tuple(
    fc.constantFrom(0, 12, 300, 65_500, 99_950, -40),
    fc.array(
      fc.record({
        minutes: fc.constantFrom(0, 1, 1, 1, 15, 15, 20, 60, 61, 90, 1_440),
        rise: fc.constantFrom(0, 0.25, 0.5, 1, 1, 2, 9, -0.25, -3),
        fault: fc.nat(39),
      }),
      { minLength: 20, maxLength: 80 },
    ),
  )
  .map(([start, steps]) => {
    let value: number = start;
    let timeMs = 0;
    return steps.map(({ minutes, rise, fault }) => {
      timeMs += minutes * MINUTE_MS;
      value = [0, rise, Math.round(0.7 * value), value + 700][fault] ?? value + rise;
      if (start > 60_000) value %= start === 65_500 ? 2 ** 16 : 1e5;
      const reported = [0, 0, 65_535, -1, Math.round(0.6 * value)][39 - fault] ?? value;
      // Rounding can give -0, which JSON writes as 0 but `toEqual` tells apart.
      return { timeMs, value: reported || 0 };
    });
  });
const options = fc.record({
  meter: fc.constantFrom(undefined, undefined, ...METERS),
  maxIncrease: fc.constantFrom(undefined, undefined, 1, 50),
});

it("a counter agrees with a model of the manual's rules, from single readings and from summaries", async () => {
  const seen = { skipped: 0, resets: 0, glitches: 0, rollovers: 0 };
  type Readings = readonly { timeMs: number; value: number }[];
  const run = (readings: Readings, given: CounterOptions, size: number) => {
    let total = 0;
    const counter = new Counter({ ...ALL_TIME, ...given }, ({ from, to }) => {
      total += to - from;
    });
    for (let at = 0; at < readings.length; at += size) {
      const page = readings.slice(at, at + size);
      const silencesMs = page.slice(1).map(({ timeMs }, nth) => timeMs - page[nth]!.timeMs);
      const changes = changesOf(
        page.map(({ value }) => value),
        silencesMs,
      );
      const summary = { count: page.length, first: page[0]!, last: page.at(-1)!, ...changes };
      if (size > 1 && counter.skip(summary)) seen.skipped += 1;
      else for (const { timeMs, value } of page) counter.add(timeMs, value);
    }
    const findings = counter.finish();
    return { total, ...findings };
  };
  const property = fc.property(
    fc.noBias(oddMeter),
    options,
    fc.integer({ min: 2, max: 5 }),
    (readings, given, size) => {
      const found = run(readings, given, 1);
      expect(run(readings, given, size)).toEqual(found);
      const counted = countByHand(readings, given);
      expect(found.total).toBe(counted.reduce((total, { increase }) => total + increase, 0));
      for (const name of ["resets", "glitches"] as const) {
        const listed = counted.filter(({ list }) => list === name).slice(-EVENTS_MAX);
        expect(found.lists[name].latest.map(({ time, increase }) => [time, increase])).toEqual(
          listed.map(({ timeMs, increase }) => [timeMs, increase || 0]),
        );
        seen[name] += listed.length;
      }
      seen.rollovers += found.lists.resets.latest.filter(
        ({ to, increase }) => increase > Math.abs(to),
      ).length;
    },
  );
  await fc.assert(property, { numRuns: sample(600, 30_000) });
  for (const figure of Object.values(seen)) expect(figure).toBeGreaterThan(10);
});

it("a counter gives the same total when its range is split at any reading", async () => {
  const property = fc.property(meter, fc.nat(99), (values, split) => {
    const changes = [...values.keys()].filter((at) => at < split && values[at] !== values[at + 1]);
    const recent = values.map((value, at) => (at < (changes.at(-CONTEXT_CHANGES) ?? 0) ? GAP : value));
    const before = count(values, 1, { sinceMs: 0, beforeMs: split });
    const after = count(recent, 1, { sinceMs: split, beforeMs: Infinity });
    expect(before.total + after.total).toBe(count(values, 1).total);
  });
  await fc.assert(property, { numRuns: 200, seed: 1 });
});
