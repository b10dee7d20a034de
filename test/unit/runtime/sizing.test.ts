/** Tests how a process stays within its memory limit, by choosing startup options and by collecting garbage near the limit. */
import { expect, it } from "vitest";
import { memoryBounds, memoryLimitOf } from "../../../src/base/limits/limits.ts";
import { collectWhenIdle, guardMemory } from "../../../src/base/runtime/memory-guard.ts";
import { tuneStartupOptions } from "../../../src/base/runtime/startup-options.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const MIB = 2 ** 20;
const BARE = { execArgv: [], env: {} };
/** A container's memory size, and the heap limit that V8 would choose for it. */
const container = (mib: number) => ({ totalBytes: mib * MIB, heapBytes: Math.max(256, mib / 2) * MIB });

it.each([
  [
    256,
    2,
    26,
    "--max-old-space-size=146 --max-semi-space-size=2 --no-allocation-site-pretenuring --expose-gc --no-concurrent-array-buffer-sweeping --v8-pool-size=1",
  ],
  [
    1_024,
    3,
    26,
    "--max-semi-space-size=8 --heap-growing-percent=80 --external-memory-accounted-in-global-limit --no-allocation-site-pretenuring --v8-pool-size=2",
  ],
  [8_192, 64, 99, "--max-semi-space-size=16 --v8-pool-size=4"],
])("with %i MiB and %i cores on Node %i, the expected V8 flags are chosen", (mib, cores, major, flags) => {
  const start = tuneStartupOptions(BARE, container(mib), cores, major);
  expect(start.execArgv.join(" ")).toBe(flags);
  // Tuning must be idempotent, or the process would re-execute itself forever.
  expect(tuneStartupOptions(start, container(mib), cores, major)).toEqual(start);
});

it("an operator's own V8 and malloc options are kept, however they are spelt", () => {
  const env = { NODE_OPTIONS: "--max_old_space_size=200", MALLOC_ARENA_MAX: "8" };
  const own = ["--v8-pool-size=3", "--allocation-site-pretenuring"];
  const start = tuneStartupOptions({ execArgv: own, env }, container(256), 2, 26);
  expect(start).toMatchObject({
    execArgv: ["--max-semi-space-size=2", "--expose-gc", "--no-concurrent-array-buffer-sweeping", ...own],
    env,
  });
});

it.each([192, 256, 320, 448])(
  "with %i MiB, the reduced heap size does not lower the state's memory limit",
  (mib) => {
    const heapBytes = memoryBounds(mib * MIB).oldSpaceBytes;
    expect(memoryLimitOf({ ...container(mib), heapBytes })).toBe(memoryLimitOf(container(mib)));
  },
);

function guarded(limitMib: number) {
  const clock = new ManualClock();
  const mib = { live: 60, garbage: 0, collections: 0 };
  const { stop } = guardMemory(clock, limitMib * MIB, {
    usedBytes: () => (mib.live + mib.garbage) * MIB,
    allocatedBytes: () => (mib.live + mib.garbage) * MIB,
    collect: async () => Object.assign(mib, { garbage: 0, collections: mib.collections + 1 }),
  });
  /** Advances the time while producing garbage, and returns the peak memory use in MiB. */
  const pass = async (ms: number, garbagePerMs: number): Promise<number> => {
    let most = 0;
    for (let passed = 0; passed < ms; passed += 10) {
      mib.garbage += 10 * garbagePerMs;
      most = Math.max(most, mib.live + mib.garbage);
      clock.advance(10);
      await Promise.resolve().then();
    }
    return most;
  };
  return { clock, mib, pass, stop };
}

it("garbage that builds up after an idle period is collected shortly before the memory limit is reached", async () => {
  const { pass, mib } = guarded(256);
  await pass(5_000, 0);
  const most = await pass(5_000, 0.25);
  expect(most).toBeGreaterThan(180);
  expect(most).toBeLessThan(200);
  expect(mib.collections).toBeLessThan(12);
});

it("live data near the memory limit does not cause repeated garbage collections", async () => {
  const { pass, mib } = guarded(256);
  await pass(10, 0);
  mib.live = 220;
  await pass(10_000, 0);
  expect(mib.collections).toBe(1);
});

it("a busy node near its limit spends at most a tenth of its time on compactions", async () => {
  const clock = new ManualClock();
  const state = { garbage: 0, compactingMs: 0 };
  const allocatedBytes = (): number => (225 + state.garbage) * MIB;
  guardMemory(clock, 256 * MIB, {
    allocatedBytes,
    usedBytes: allocatedBytes,
    collectNow: () => Object.assign(state, { garbage: 0 }),
    async collect() {
      clock.spend(500);
      state.compactingMs += 500;
    },
  });
  while (clock.monotonicMs() < 55_000) {
    state.garbage += 4;
    clock.advance(20);
    await Promise.resolve().then();
  }
  expect(state.compactingMs).toBe(5_000);
});

/** Guards a process with `--expose-gc` and 256 MiB. Its clock runs no timers, as within one turn of the event loop. */
function inOneTurn() {
  const state = { nowMs: 0, live: 150, young: 0, old: 0, measurements: 0, collected: [] as string[] };
  const allocatedBytes = (): number => (state.live + state.young + state.old) * MIB;
  const clock = Object.assign(new ManualClock(), { monotonicMs: () => state.nowMs });
  const guard = guardMemory(clock, 256 * MIB, {
    allocatedBytes,
    usedBytes() {
      state.measurements += 1;
      return allocatedBytes();
    },
    collect: () => Promise.reject(new Error("the slow collection is not needed")),
    collectYoung() {
      state.collected.push("young");
      state.young = 0;
    },
    collectNow() {
      state.collected.push("all");
      Object.assign(state, { young: 0, old: 0 });
    },
  });
  const checkedMib = (): number => {
    guard.check();
    return allocatedBytes() / MIB;
  };
  return { state, check: guard.check, checkedMib };
}

it("the memory is measured again before it could have run out, and not for each call", () => {
  const { state, check } = inOneTurn();
  for (state.live = 84; state.nowMs < 200; state.nowMs += 1) check();
  expect(state.measurements).toBe(1);
  check();
  expect(state.measurements).toBe(2);
});

it.each([
  [{ live: 150, young: 80, old: 0 }, ["young"], 150],
  [{ live: 150, young: 30, old: 50 }, ["young", "all"], 150],
  [{ live: 150, young: 20, old: 10 }, [], 180],
  [{ live: 180, young: 0, old: 15 }, [], 195],
  [{ live: 220, young: 0, old: 10 }, ["young", "all"], 220],
])(
  "a burst that ends with %o MiB causes the collections %j, and leaves %i MiB in use",
  (mib, collected, residentMib) => {
    const { state, checkedMib } = inOneTurn();
    state.live = mib.live;
    checkedMib();
    Object.assign(state, mib, { nowMs: 1_000 });
    expect([checkedMib(), state.collected]).toEqual([residentMib, collected]);
  },
);

it.each([
  ["once after a burst", { grownMib: 60, heapMib: 40, busyRatio: 0 }, 1],
  ["not without a burst", { grownMib: 10, heapMib: 40, busyRatio: 0 }, 0],
  ["once under a light load", { grownMib: 60, heapMib: 70, busyRatio: 0.05 }, 1],
  ["not while it is busy", { grownMib: 60, heapMib: 40, busyRatio: 0.2 }, 0],
  ["not if the pause would be long", { grownMib: 60, heapMib: 200, busyRatio: 0 }, 0],
])(
  "an idle node with plenty of memory collects garbage %s",
  (_when, { grownMib, heapMib, busyRatio }, expected) => {
    const clock = new ManualClock();
    let allocatedMib = 50;
    let collections = 0;
    let burstMs = 0;
    let garbageMib = 100;
    const stop = collectWhenIdle(clock, {
      allocatedBytes: () => allocatedMib * MIB,
      heapBytes: () => (heapMib + garbageMib) * MIB,
      busyMs: () => burstMs + busyRatio * clock.monotonicMs(),
      collect: async () => (collections += 1),
    });
    allocatedMib += grownMib;
    burstMs = 5_000;
    clock.advance(60_000);
    garbageMib = 0;
    clock.advance(600_000);
    stop();
    expect([collections, clock.nextTimerMs]).toEqual([expected, null]);
  },
);

it("with plenty of memory, the memory guard checks rarely, and leaves no timer when stopped", async () => {
  const { pass, clock, stop } = guarded(16_000);
  await pass(10, 0);
  expect(clock.nextTimerMs).toBeGreaterThan(20_000);
  stop();
  expect(clock.nextTimerMs).toBeNull();
});
