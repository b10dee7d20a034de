/** Tests how event loop stalls are attributed to causes, with a manual clock and then with real stalls. */
import { describe, expect, it, onTestFinished } from "vitest";
import { asJob, notePiece } from "../../../common/job-notes.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";
import { StallSensor } from "../../../src/base/runtime/stall-sensor.ts";
import { systemThreadMeter } from "../../../src/base/runtime/thread-times.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";

function script() {
  const clock = new ManualClock();
  const metrics = createMetrics();
  const lines: Record<string, unknown>[] = [];
  const spent = { runningMs: 0, waitingMs: 0, collectingMs: 0 };
  const load = { share: 1 };
  let active = { atMs: 0, ms: 0 };
  const meter = {
    activeMs() {
      active = {
        atMs: clock.monotonicMs(),
        ms: active.ms + load.share * (clock.monotonicMs() - active.atMs),
      };
      return active.ms;
    },
    times: () => ({ runningMs: spent.runningMs, waitingMs: spent.waitingMs }),
    collectingMs: () => spent.collectingMs,
    close: () => undefined,
  };
  const logger = { info: (facts: object) => lines.push({ ...facts }) };
  const sensor = new StallSensor(clock, { meter: () => meter, metrics, logger });
  sensor.start();
  clock.advance(1_000);
  const stall = (ms: number, parts: Partial<typeof spent> = {}): void => {
    for (const name of Object.keys(spent) as (keyof typeof spent)[]) spent[name] += parts[name] ?? 0;
    clock.spend(ms + (clock.nextTimerMs ?? 0));
    clock.advance(0);
    clock.turn();
  };
  return { clock, metrics, lines, load, sensor, stall };
}

it.each([
  ["work", { runningMs: 280, collectingMs: 50, waitingMs: 20 }],
  ["collection", { runningMs: 280, collectingMs: 250 }],
  // The thread sleeps while the garbage collector's helper threads work.
  ["collection", { runningMs: 60, collectingMs: 290 }],
  ["processor", { runningMs: 40, collectingMs: 290, waitingMs: 260 }],
  ["suspended", { runningMs: 30, waitingMs: 10 }],
])("an event loop stall is attributed to %s for the measurements %o", async (cause, parts) => {
  const { lines, metrics, stall } = script();
  stall(99, { runningMs: 99 });
  stall(300, parts);
  expect(lines).toMatchObject([{ cause, ms: 300, ...parts }]);
  const { text } = await metrics.expose();
  expect(text).toContain(`jangada_stalls_total{cause="${cause}"} 1\n`);
  expect(text).toContain(`jangada_stall_seconds_total{cause="${cause}"} 0.3\n`);
});

it("a stall's log line names the background jobs that overlapped it, and none that had ended", async () => {
  const { clock, lines, sensor, stall } = script();
  await asJob("snapshot", Promise.resolve());
  clock.advance(100);
  let end = (): void => undefined;
  const long = asJob("rewrite", new Promise<void>((resolve) => (end = resolve)));
  clock.advance(100);
  await asJob("checkpoint", Promise.reject(new Error("full"))).catch(() => undefined);
  stall(200);
  end();
  await long;
  clock.advance(1_000);
  await asJob("new log file", Promise.resolve());
  clock.advance(100);
  sensor.appended(0.15);
  expect(lines.map(({ during }) => during)).toEqual([["rewrite", "checkpoint"], ["new log file"]]);
});

it("a stall's log line names the job whose single step took most of the stall", () => {
  const { lines, stall } = script();
  notePiece("delivery", performance.now() - 20);
  notePiece("MQTT packets", performance.now() - 250);
  stall(300, { runningMs: 300 });
  notePiece("delivery", performance.now() - 20);
  stall(30_000, { runningMs: 30_000 });
  expect(lines.map(({ job }) => job)).toEqual(["MQTT packets", undefined]);
});

it("an event loop delay appears in the next metrics scrape only", async () => {
  const { clock, metrics, load, stall } = script();
  const delays = async () => {
    const { text } = await metrics.expose();
    const figure = (name: string) =>
      Number(new RegExp(`^nodejs_eventloop_lag_${name}_seconds (.*)`, "m").exec(text)![1]);
    return ["p50", "p99", "max"].map((name) => figure(name).toFixed(2));
  };
  clock.advance(200);
  stall(60);
  expect(await delays()).toEqual(["0.00", "0.06", "0.06"]);
  load.share = 0;
  clock.advance(2_000);
  expect(await delays()).toEqual(["0.00", "0.00", "0.00"]);
  stall(2_500);
  expect(await delays()).toEqual(["0.00", "0.00", "2.50"]);
});

it("for a second after a long event loop stall, the node reports how long a request may have waited unread", () => {
  const { clock, sensor, stall } = script();
  stall(900);
  expect(sensor.unreadMs()).toBe(0);
  clock.spend(5_020);
  expect(sensor.unreadMs()).toBe(5_000);
  clock.advance(900);
  expect(sensor.unreadMs()).toBe(5_900);
  clock.advance(200);
  expect(sensor.unreadMs()).toBe(0);
});

it("a slow write is attributed to the disk only if the event loop kept running", () => {
  const { clock, lines, sensor, stall } = script();
  sensor.appended(0.099);
  stall(300);
  sensor.appended(0.305);
  clock.advance(1_000);
  clock.spend(300);
  sensor.appended(0.305);
  stall(300);
  clock.advance(1_000);
  sensor.appended(0.25);
  expect(lines.map(({ cause }) => cause)).toEqual(["suspended", "suspended", "disk"]);
});

it("at most 20 event loop stalls a minute are logged, but all are counted", async () => {
  const { clock, lines, metrics, stall } = script();
  for (let n = 0; n < 50; n += 1) stall(100);
  clock.advance(60_000);
  stall(100);
  expect([lines.length, await metrics.values("stalls_total")]).toEqual([21, [0, 0, 0, 51, 0]]);
});

it("the event loop stall sensor samples once a second when idle, and not at all after it is stopped", () => {
  const { clock, load, sensor } = script();
  expect(clock.nextTimerMs).toBe(20);
  load.share = 0.01;
  clock.advance(500);
  expect(clock.nextTimerMs).toBe(1_000);
  sensor.stop();
  expect(clock.nextTimerMs).toBeNull();
});

describe("with real stalls of this thread", () => {
  it("a sleep is measured as using no CPU time, and a busy loop as using it", async () => {
    const lines: { ms: number; runningMs: number }[] = [];
    const logger = { info: (facts: object) => lines.push(facts as (typeof lines)[number]) };
    const meter = systemThreadMeter();
    const sensor = new StallSensor(systemClock, { meter: () => meter, metrics: createMetrics(), logger });
    sensor.start();
    onTestFinished(() => sensor.stop());
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_300);
    await until(() => lines.length > 0);
    expect(lines[0]!.runningMs).toBeLessThan(200);
    for (const endMs = meter.times().runningMs + 200; meter.times().runningMs < endMs;);
    await until(() => lines.some(({ runningMs }) => runningMs >= 200));
  });
});
