/** Tests that simulated meters of many kinds get their true total, if need be with the option that suits them. */
import { expect, it } from "vitest";
import { Counter } from "../../../src/store/series/counter.ts";
import type { CounterOptions } from "../../../src/store/series/counter-rules.ts";
import { counterWarnings } from "../../../src/store/series/notices.ts";
import { localTimeIn } from "./house.ts";
import { METER_NAMES, type MeterName, type SimulatedMeter, simulatedMeter } from "./meters.ts";

/** The meters whose total is over 1% off without options, each with its options and remaining error in percent. */
const DOUBTFUL: Partial<Record<MeterName, readonly [CounterOptions, number]>> = {
  "a meter replaced by one that starts higher": [{ maxIncrease: 10 }, 1],
  "a plug at 5,000 that loses 25 in a power cut": [{ meter: "rising" }, 1],
  "a daily total with false zeros, read hourly": [{ meter: "rising" }, 6],
  "a daily total with dips": [{ meter: "rising" }, 2],
  "a daily total with dips, read hourly": [{ meter: "rising" }, 6],
  "a net meter that starts at zero, read daily": [{ meter: "net" }, 1],
  // These meters count something that no reading shows, because the first after a reset can be the higher one.
  "a meter replaced by one at 5,000, read daily": [{}, 4],
  "a daily total, read 3 times a day": [{}, 4],
  "a daily total, read twice a day": [{}, 15],
  "a daily total that is offline until 10:00": [{}, 6],
  "an hourly total, read every 15 minutes": [{ meter: "resetting" }, 10],
  "a rain gauge, read hourly": [{}, 2],
  "a rain gauge, read 4 times a day": [{ meter: "resetting" }, 12],
};

function countWith({ readings, total }: SimulatedMeter, options: CounterOptions) {
  let counted = 0;
  const counter = new Counter({ sinceMs: 0, beforeMs: Infinity, ...options }, ({ from, to }) => {
    counted += to - from;
  });
  for (const { timeMs, value } of readings) counter.add(timeMs, value);
  const warnings = counterWarnings(counter.finish(), counted, options, localTimeIn(null));
  return { percent: 100 * Math.abs(counted / total - 1), warnings: warnings.join() };
}

it.each(METER_NAMES)("%s gets its true total, or a warning that names the option for it", (name) => {
  const meter = simulatedMeter(name, 1);
  const [options, percentMax] = DOUBTFUL[name] ?? [{}, 1];
  expect(countWith(meter, options).percent).toBeLessThan(percentMax);
  const plain = countWith(meter, {});
  if (plain.percent > 1) expect(plain.warnings).toMatch(options.maxIncrease ? "maxIncrease" : "meter=");
});

/** Meters whose resets are hard to tell from dips, each with the mean error in percent that 1.1.0 had for it. */
const ERRORS_OF_1_1_0: [MeterName, number][] = [
  ["a daily total, read 4 times a day", 0.332],
  ["a daily total, read 3 times a day", 1.017],
  ["a daily total, read twice a day", 7.474],
  ["an hourly total, read every 15 minutes", 5.979],
  ["an hourly total, read every 5 minutes", 0.014],
  ["a rain gauge, read every 5 minutes", 0.001],
  ["a rain gauge, read hourly", 0.556],
  ["a rain gauge, read 4 times a day", 8.713],
  ["a car charger's session, read hourly", 0.001],
];

it.each(ERRORS_OF_1_1_0)("without options, %s is no further off than in 1.1.0", (name, percent) => {
  const errors = [1, 2, 3, 4, 5, 6, 7, 8].map((seed) => countWith(simulatedMeter(name, seed), {}).percent);
  expect(errors.reduce((sum, error) => sum + error) / errors.length).toBeLessThanOrEqual(percent);
});
