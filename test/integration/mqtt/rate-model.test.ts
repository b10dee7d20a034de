/** Runs the first programs of the rate limiter's model test. `npm run model rate -- --seed S --trace` replays one. */
import { expect, it } from "vitest";
import { programOf } from "../../rate-model/generator.ts";
import { Trace } from "../../rate-model/trace.ts";
import { verdictOf } from "../../rate-model/verdict.ts";

const SEEDS = Array.from({ length: 40 }, (_, index) => index + 1);

it.each(SEEDS)("the program of seed %i breaks no rule of the rate limiter", async (seed) => {
  expect((await verdictOf(programOf(seed))).violations).toEqual([]);
});

it("a seed replays exactly", async () => {
  const traces = [new Trace(), new Trace()];
  for (const trace of traces) await verdictOf(programOf(13), trace);
  expect(traces[0]?.text()).toBe(traces[1]?.text());
});
