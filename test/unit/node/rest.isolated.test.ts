/** Tests that an idle node fires only a few timers a second. The node runs on a manual clock. */

import { performance } from "node:perf_hooks";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { postMessage } from "../../support/http-calls.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { startTestNode } from "../../support/test-node.ts";

test("an idle single node with a peer port fires fewer than eight timers a second, and still serves", async () => {
  const clock = new ManualClock(Date.now());
  let firings = 0;
  for (const kind of ["after", "every"] as const) {
    vi.spyOn(systemClock, kind).mockImplementation((ms, task) =>
      clock[kind](ms, () => {
        firings += 1;
        task();
      }),
    );
  }
  vi.spyOn(systemClock, "monotonicMs").mockImplementation(() => clock.monotonicMs());
  vi.spyOn(systemClock, "nowMs").mockImplementation(() => clock.nowMs());
  vi.spyOn(performance, "eventLoopUtilization").mockReturnValue({ idle: 0, active: 0, utilization: 0 });
  const starting = setInterval(() => clock.advance(1), 5);
  const node = await startTestNode({ peerPort: 0 }).finally(() => clearInterval(starting));
  onTestFinished(() => node.close().finally(() => vi.restoreAllMocks()));
  const firingsPerSecond = async (seconds: number): Promise<number> => {
    firings = 0;
    for (let step = 0; step < seconds * 10; step += 1) {
      clock.advance(100);
      await new Promise(setImmediate);
    }
    return firings / seconds;
  };
  expect((await postMessage(node.url, "a", "x")).status).toBe(201);
  await firingsPerSecond(10);
  expect(await firingsPerSecond(40)).toBeLessThan(8);
  expect((await postMessage(node.url, "a", "x")).status).toBe(201);
  expect(await (await fetch(`${node.url}/metrics`)).text()).toMatch(/^nodejs_eventloop_lag_p99_seconds 0$/m);
});
