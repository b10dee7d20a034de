/** Measures the heap that an ordered shared subscription adds to an unordered one, and compares it with the estimate. */
import { expect, it } from "vitest";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { heapBytes } from "../../support/garbage.ts";
import { Driver } from "./driver.ts";
import { name, open, publish, subscribe } from "./fleet-commands.ts";
import { progress } from "./session-script.ts";

const BATCH = 500;
const MIB = 1024 * 1024;

/** Keeps every state alive until the end. If one were garbage collected late, that would distort another measurement. */
const kept: Driver[] = [];

function started(order: "none" | "topic", workers: number): Driver {
  const driver = new Driver({ sharedWindowMax: 100_000 });
  kept.push(driver);
  driver.apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION });
  driver.apply({ kind: "set-share", name: "ingest", order, levels: 0 });
  for (let n = 0; n < workers; n += 1) driver.apply(open(n), subscribe(n, ["fleet/#"], "ingest"));
  const [source = 0] = driver.machine.shares.byNumber.keys();
  for (let n = 0; n < workers; n += 1) driver.apply(progress(n + 1, 1, { source, window: 256 }));
  return driver;
}

function applyEach(driver: Driver, from: number, to: number, commandsOf: (n: number) => Command[]): void {
  for (let first = from; first < to; first += BATCH) {
    driver.apply(...Array.from({ length: BATCH }, (_, at) => commandsOf(first + at)).flat());
    if (first % (20 * BATCH) === 0) driver.machine.takeChanges();
  }
  driver.machine.takeChanges();
}

// V8's hash tables are emptiest just after they have doubled, as they have with 33,000 keys, or 130 for each worker.
it.each([
  { title: "waiting messages of few keys", workers: 1, keys: 10, messages: 90_000 },
  { title: "waiting messages with a key each", workers: 1, keys: 46_000, messages: 46_000 },
  { title: "unacknowledged messages with a key each", workers: 320, keys: 46_000, messages: 46_000 },
])("the order of $title takes no more heap than is counted", ({ workers, keys, messages }) => {
  const [unordered, ordered] = (["none", "topic"] as const).map((order) => {
    const driver = started(order, workers);
    applyEach(driver, 0, keys, (n) => (n < keys ? [publish(name(n), { qos: 0 })] : []));
    const [heap, counted] = [heapBytes(), driver.machine.memoryParts.sessionMemory];
    applyEach(driver, 0, messages, (n) => [publish(name(n % keys))]);
    return { measured: heapBytes() - heap, counted: driver.machine.memoryParts.sessionMemory - counted };
  });
  const ratio = (ordered!.measured - unordered!.measured) / (ordered!.counted - unordered!.counted);
  expect(ratio).toBeLessThanOrEqual(1);
  expect(ratio).toBeGreaterThan(0.5);
});

it("memory stays bounded while a million keys pass stalled workers", { timeout: 600_000 }, () => {
  const driver = started("topic", 3);
  const before = heapBytes();
  // Each topic is deleted at once, so that only what the subscription keeps of it is measured.
  const heapAfter = (from: number, to: number): number => {
    applyEach(driver, from, to, (n) => [publish(name(n)), { kind: "delete-topic", topic: name(n) }]);
    return heapBytes() - before;
  };
  const [early, late] = [heapAfter(0, 250_000), heapAfter(250_000, 1_000_000)];
  expect(driver.machine.shares.counts.waiting).toBe(100_000);
  expect(late).toBeLessThan(early + 2 * MIB);
  expect(late).toBeLessThan(1.15 * driver.machine.memoryParts.sessionMemory);
});
