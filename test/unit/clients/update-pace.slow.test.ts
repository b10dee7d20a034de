/** Tests clients that compete to update one value, using a fake node and simulated time. */
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import { ContentionBackoff } from "../../../clients/js/src/publishing/contention-backoff.ts";
import type { Ask } from "../../../clients/js/src/publishing/transactions.ts";
import { update } from "../../../clients/js/src/publishing/values.ts";

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  let seed = 7;
  vi.spyOn(Math, "random").mockImplementation(() => {
    seed = (seed * 48_271) % 2_147_483_647;
    return seed / 2_147_483_647;
  });
});
afterEach(() => {
  vi.useRealTimers();
  vi.mocked(Math.random).mockRestore();
});

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Runs the writers, and returns the duration of each update. A request takes one to two times `wayMs` in each direction. */
async function race(paces: readonly ContentionBackoff[], forMs: number, wayMs = 2): Promise<number[]> {
  let count = 0;
  const ask: Ask = async ({ method, body }) => {
    await sleep(wayMs * (1 + Math.random()));
    const isOutrun = method === "POST" && JSON.parse(String(body)).if[0].version !== String(count);
    if (method === "POST" && !isOutrun) count += 1;
    const record = { id: String(count), topic: "n", offset: count, timestamp: 0, payload: String(count) };
    await sleep(wayMs * (1 + Math.random()));
    if (isOutrun) throw new JangadaError("precondition_failed", "outrun");
    return method === "GET" ? record : { timestamp: 0, published: [record] };
  };
  const endsAt = performance.now() + forMs;
  const took: number[] = [];
  const writing = paces.map(async (pace) => {
    do {
      const start = performance.now();
      await update(ask, pace, "n", (n = 0) => Number(n) + 1, {});
      took.push(performance.now() - start);
    } while (performance.now() < endsAt);
  });
  await Promise.all([...writing, vi.advanceTimersByTimeAsync(forMs + 61_000)]);
  expect(count).toBe(took.length);
  return took;
}

const clients = (count: number) => Array.from({ length: count }, () => new ContentionBackoff());

it.each([
  ["2 clients", () => clients(2), 1_000],
  ["50 clients", () => clients(50), 6_000],
  ["50 loops of one client", () => Array(50).fill(new ContentionBackoff()), 1_000],
])(
  "with %s updating one value continuously, every update eventually succeeds",
  async (_, paces, longestMs) => {
    const took = await race(paces(), 30_000);
    expect(Math.max(...took)).toBeLessThan(longestMs);
    // For comparison, a single writer without contention would make 2,700 updates in that time.
    expect(took.length).toBeGreaterThan(900);
  },
);

it("a burst of 200 writers completes within 5 simulated seconds", async () => {
  expect(Math.max(...(await race(clients(200), 0)))).toBeLessThan(5_000);
});

it("one client's updates run in order, and only a hung callback is overtaken, after a second", async () => {
  const pace = new ContentionBackoff();
  const begun: string[] = [];
  const startMs = performance.now();
  const run = (name: string, work: Parameters<typeof pace.inTurn>[3], waitMs = 30_000) =>
    pace
      .inTurn("n", waitMs, undefined, (awaitCallback) => {
        begun.push(`${name} ${performance.now() - startMs}`);
        return work(awaitCallback);
      })
      .catch(({ code }) => begun.push(`${name} ${code}`));
  void run("retried", () => new Promise((resolve) => setTimeout(resolve, 5_000)));
  void run("impatient", async () => undefined, 100);
  void run("hung", (awaitCallback) => awaitCallback(new Promise(() => undefined)));
  void run("last", async () => undefined);
  await vi.advanceTimersByTimeAsync(10_000);
  expect(begun).toEqual(["retried 0", "impatient no_answer", "hung 5000", "last 6000"]);
});

it("a writer stops backing off once the contention has ended", async () => {
  const pace = new ContentionBackoff();
  await race([pace, ...clients(2)], 1_000);
  expect(Math.max(...(await race([pace], 1_000)))).toBeLessThanOrEqual(16);
});
