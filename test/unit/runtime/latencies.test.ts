import { Histogram, Registry } from "@prometheus-io/client";
import { expect, test } from "vitest";
import { LATENCY_BUCKETS, Latencies } from "../../../src/base/runtime/latencies.ts";

test.each([[[]], [[0, 0.0002, 0.00021, 0.3, 10, 11]]])(
  "our histogram gives the same output as the library's for the values %j",
  async (seconds) => {
    const registry = new Registry();
    const theirs = new Histogram({
      name: "a_seconds",
      help: "A",
      buckets: LATENCY_BUCKETS,
      registers: [registry],
    });
    const ours = new Latencies("a_seconds", "A");
    for (const value of seconds) for (const histogram of [theirs, ours]) histogram.observe(value);
    expect(ours.text()).toBe(await registry.metrics());
    expect(ours.values()).toEqual((await theirs.get()).values.map(({ value }) => value));
  },
);
