/** Node's monitor of the event loop runs only while the loop is busy. The monitor is the real one; the load is told. */
import { monitorEventLoopDelay } from "node:perf_hooks";
import { expect, onTestFinished, test, vi } from "vitest";
import { LoopDelay } from "../../../src/runtime/loop-delay.js";
import { ManualClock } from "../../support/manual-clock.js";
import { PATIENCE_MS } from "../../support/until.js";

function watched() {
  const clock = new ManualClock();
  const monitor = monitorEventLoopDelay({ resolution: 1 });
  onTestFinished(() => void monitor.disable());
  let activeMs = 0;
  const delay = new LoopDelay(clock, () => activeMs, monitor);
  const pass = (seconds: number, busyShare: number): void => {
    for (let second = 0; second < seconds; second += 1) {
      activeMs += 1_000 * busyShare;
      clock.advance(1_000);
    }
  };
  const nextSample = async (): Promise<void> => {
    const { count } = monitor;
    await vi.waitUntil(() => monitor.count > count, { interval: 2, timeout: PATIENCE_MS });
  };
  return { clock, monitor, delay, pass, nextSample };
}

test("an idle loop has no samples, and the monitor runs from a busy second until five idle ones", () => {
  const { monitor, delay, pass } = watched();
  const [enable, disable] = [vi.spyOn(monitor, "enable"), vi.spyOn(monitor, "disable")];
  pass(60, 0.19);
  expect(enable).not.toHaveBeenCalled();
  expect(Object.values(delay.take())).toEqual(Array(7).fill(0));
  pass(1, 0.21);
  expect(enable).toHaveBeenCalledOnce();
  pass(4, 0);
  expect(disable).not.toHaveBeenCalled();
  pass(1, 0);
  expect(disable).toHaveBeenCalledOnce();
});

test("a stall of a busy loop is reported once, also after the monitor has stopped and started again", async () => {
  const { monitor, delay, pass, nextSample } = watched();
  pass(1, 1);
  await nextSample();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60);
  await nextSample();
  pass(5, 0);
  expect(monitor.count).toBe(0);
  pass(1, 1);
  await nextSample();
  const { min, p99, max } = delay.take();
  expect(max).toBeGreaterThan(0.05);
  expect(min).toBeGreaterThan(0);
  expect(p99).toBeGreaterThanOrEqual(min);
  expect(delay.take().max).toBe(0);
});

test("a stall that begins at rest shows in the maximum, as far as it delays the check", () => {
  const { clock, delay } = watched();
  clock.spend(3_500);
  clock.advance(0);
  expect(delay.take()).toMatchObject({ max: 2.5, p99: 0 });
});
