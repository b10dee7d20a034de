import { closeSync, openSync } from "node:fs";
import { expect, it } from "vitest";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";

it("a scrape yields to the event loop between slow gauges, and still includes them all", async () => {
  const metrics = createMetrics();
  const happened: string[] = [];
  for (const name of ["first", "second", "third"])
    metrics.gauge(name, name, () => {
      setImmediate(() => happened.push(`a client after the ${name}`));
      for (const endMs = performance.now() + 5; performance.now() < endMs;);
      return happened.push(name);
    });
  const { text } = await metrics.expose();
  expect(happened.slice(0, happened.indexOf("third"))).toContain("a client after the first");
  expect(text).toMatch(/^jangada_first 1$[\s\S]*^jangada_third [45]$/m);
});

it("a gauge that throws rejects the scrape, without an unhandled rejection", async () => {
  const metrics = createMetrics();
  metrics.gauge("broken", "broken", () => {
    for (const endMs = performance.now() + 5; performance.now() < endMs;);
    throw new Error("no figure");
  });
  metrics.gauge("later", "later", () => 1);
  await expect(metrics.expose()).rejects.toThrow("no figure");
});

it("process_open_fds counts the open descriptors on Linux", async () => {
  const metrics = createMetrics();
  const count = async () => Number(/^process_open_fds (\d+)$/m.exec((await metrics.expose()).text)?.[1]);
  const before = await count();
  const files = Array.from({ length: 100 }, () => openSync(process.execPath, "r"));
  const gain = (await count()) - before;
  for (const file of files) closeSync(file);
  expect(Math.round(gain / 100)).toBe(process.platform === "linux" ? 1 : Number.NaN);
});
