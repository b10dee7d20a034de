/** Tests that lagging subscribers catch up in short time slices, so that live subscribers get their messages meanwhile. */
import { expect, test } from "vitest";
import { Bench, RecordingSink, subscribe } from "./fan-out-bench.ts";

/** The number of lagging subscribers. At a millisecond each, serving them all takes longer than one event loop turn may. */
const RETURNING = 500;

test("live messages do not wait for subscribers that catch up", () => {
  const bench = new Bench();
  const names = Array.from({ length: RETURNING }, (_, index) => `dev/${index}/state`);
  bench.publish(names);
  const live = subscribe(bench, "live");
  let servedAtMs = 0;
  const back = names.map((_, index) => {
    const sink = new RecordingSink();
    sink.within = () => {
      bench.clock.spend(1);
      servedAtMs = bench.clock.monotonicMs();
    };
    return subscribe(bench, `dev/${index}/#`, 0, sink);
  });
  const waitsMs: number[] = [];
  const isServed = (): boolean => back.every(({ sink }) => sink.positions.length === 1);
  while (!isServed()) {
    const publishedAtMs = bench.clock.monotonicMs();
    live.sink.within = () => waitsMs.push(bench.clock.monotonicMs() - publishedAtMs);
    bench.publish(["live"]);
    bench.clock.advance(5);
  }
  expect(waitsMs.length).toBeGreaterThan(RETURNING / 4);
  expect(Math.max(...waitsMs)).toBeLessThanOrEqual(5);
  // Catching up gets a quarter of the time.
  expect(servedAtMs).toBeLessThan(5 * RETURNING);
});
