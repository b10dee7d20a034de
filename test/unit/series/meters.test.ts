/** Tests that simulated meters of many kinds get their true total, if need be with the option that suits them. */
import { expect, it } from "vitest";
import { Counter } from "../../../src/store/series/counter.js";
import type { CounterOptions } from "../../../src/store/series/counter-rules.js";
import { counterWarnings } from "../../../src/store/series/notices.js";
import { localTimeIn } from "./house.js";
import { METER_NAMES, type MeterName, simulatedMeter } from "./meters.js";

/** The meters whose total is over 1% off without options, each with its options and remaining error in percent. */
const DOUBTFUL: Partial<Record<MeterName, readonly [CounterOptions, number]>> = {
  "a meter replaced by one that starts higher": [{ maxIncrease: 10 }, 1],
  "a plug at 5,000 that loses 25 in a power cut": [{ meter: "rising" }, 1],
  "a daily total with false zeros, read hourly": [{ meter: "rising" }, 6],
  "a daily total with dips": [{ meter: "rising" }, 2],
  "a daily total with dips, read hourly": [{ meter: "rising" }, 6],
  "an hourly total, read every 5 minutes": [{ meter: "resetting" }, 1],
  "a net meter that starts at zero, read daily": [{ meter: "net" }, 1],
  // These meters count something that no reading shows, because the first after a reset can be the higher one.
  "a meter replaced by one at 5,000, read daily": [{}, 4],
  "a daily total, read 3 times a day": [{}, 4],
  "a daily total, read twice a day": [{}, 15],
  "a daily total that is offline until 10:00": [{}, 6],
  "an hourly total, read every 15 minutes": [{ meter: "resetting" }, 10],
  "a rain gauge, read hourly": [{ meter: "resetting" }, 4],
  "a rain gauge, read 4 times a day": [{ meter: "resetting" }, 12],
};

it.each(METER_NAMES)("%s gets its true total, or a warning that names the option for it", (name) => {
  const { readings, total } = simulatedMeter(name, 1);
  const errorOf = (options: CounterOptions) => {
    let counted = 0;
    const counter = new Counter({ sinceMs: 0, beforeMs: Infinity, ...options }, (_, from, to) => {
      counted += to - from;
    });
    for (const { timeMs, value } of readings) counter.add(timeMs, value);
    const warnings = counterWarnings(counter.finish(), counted, options, localTimeIn(null));
    return { percent: 100 * Math.abs(counted / total - 1), warnings: warnings.join() };
  };
  const [options, percentMax] = DOUBTFUL[name] ?? [{}, 1];
  expect(errorOf(options).percent).toBeLessThan(percentMax);
  const plain = errorOf({});
  if (plain.percent > 1) expect(plain.warnings).toMatch(options.maxIncrease ? "maxIncrease" : "meter=");
});
