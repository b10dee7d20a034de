/** Tests the load averages in `$SYS`, which are moving averages of events per minute. */
import { expect, it } from "vitest";
import { LoadAverages } from "../../../../src/protocols/mqtt/sys/sys-topics.ts";

const STEP_MS = 10_000;

/** The averages after one ten-second step for each given event count. */
function after(...eventsPerStep: number[]): Record<string, number> {
  const loads = new LoadAverages(0);
  let total = 0;
  for (const [index, events] of eventsPerStep.entries()) {
    total += events;
    loads.sample({ it: total }, (index + 1) * STEP_MS);
  }
  return Object.fromEntries([...loads.entries()].map(([name, text]) => [name, Number(text)]));
}

const steps = (count: number, events: number): number[] => Array.from({ length: count }, () => events);

it("the load averages converge to a steady rate, the 1-minute average first", () => {
  const early = after(...steps(6, 100));
  expect(early["it/1min"]).toBeCloseTo(600 * (1 - Math.exp(-1)), 1);
  expect(early["it/5min"]).toBeCloseTo(600 * (1 - Math.exp(-1 / 5)), 1);
  expect(early["it/15min"]).toBeCloseTo(600 * (1 - Math.exp(-1 / 15)), 1);
  const late = after(...steps(2_000, 100));
  expect(late).toEqual({ "it/1min": 600, "it/5min": 600, "it/15min": 600 });
});

it("the load averages decay after the events stop", () => {
  const { "it/1min": oneMinute = 0, "it/15min": fifteen = 0 } = after(...steps(6, 100), ...steps(30, 0));
  expect(oneMinute).toBeLessThan(5);
  expect(fifteen).toBeGreaterThan(20);
});

it("the sampling interval does not affect the load averages", () => {
  const coarse = new LoadAverages(0);
  coarse.sample({ it: 600 }, 60_000);
  const fine = new LoadAverages(0);
  for (let second = 1; second <= 60; second += 1) fine.sample({ it: 10 * second }, second * 1_000);
  expect([...fine.entries()]).toEqual([...coarse.entries()]);
});

it("a second sample at the same time leaves the load averages unchanged", () => {
  const loads = new LoadAverages(0);
  loads.sample({ it: 10 }, 1_000);
  const before = [...loads.entries()];
  loads.sample({ it: 20 }, 1_000);
  expect([...loads.entries()]).toEqual(before);
});
