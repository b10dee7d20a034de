/** Tests how members poll the voters' clocks, and how the leader advances log time while no commands arrive. */
import { beforeEach, expect, it } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { LogClock } from "../../../src/commands/log-clock.ts";
import { Timekeeper } from "../../../src/replica/maintenance/timekeeper.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const START_MS = 1_780_000_000_000;
const HOUR_MS = 3_600_000;

let own: ManualClock;
let appliedMs: number;
let isReadyLeader: boolean;
let majorityMs: () => number | null;
let voterMs: number | null;
let spreadMs: number;
let asked: number;
let brought: { readonly kind: Command["kind"]; readonly atMs: number }[];
let clock: LogClock;
let keeper: Timekeeper;

beforeEach(() => {
  own = new ManualClock(START_MS);
  appliedMs = START_MS;
  isReadyLeader = true;
  majorityMs = () => own.nowMs();
  voterMs = null;
  spreadMs = 0;
  asked = 0;
  brought = [];
  clock = new LogClock({
    clock: own,
    uptimeMs: () => own.monotonicMs(),
    applied: () => ({ timeMs: appliedMs, lagMs: 0, delays: { nextNumber: 1 } }),
    setBackMs: () => 0,
    isReadyLeader: () => isReadyLeader,
    onJump: () => undefined,
  });
  keeper = new Timekeeper({
    clock,
    submit: ({ kind }, done) => {
      // These tests have no calendar that a correction could change.
      if (kind === "correct-dates") return done({ kind: "failed", code: "overloaded" });

      appliedMs = clock.nowMs();
      brought.push({ kind, atMs: appliedMs });
      done({ kind: "done" });
    },
    appliedMs: () => appliedMs,
    isReadyLeader: () => isReadyLeader,
    poll: async (onLogTime) => {
      asked += 1;
      if (voterMs !== null) onLogTime({ timeMs: voterMs + own.monotonicMs(), lagMs: 0, ageMs: 0, term: 0 });
      const ms = majorityMs();
      return ms === null
        ? null
        : {
            earliestMs: ms,
            latestMs: ms + spreadMs,
            ageMs: 0,
            term: 0,
            runningMs: null,
            isAlone: false,
          };
    },
    logger: silentLogger,
  });
});

/** Advances time second by second, so that poll responses arrive in between. */
async function pass(seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second += 1) {
    own.advance(1_000);
    await Promise.resolve();
    await Promise.resolve();
  }
}

it("every member polls its peers' clocks at startup, every ten seconds, and when its own wall clock is set", async () => {
  await keeper.start(() => true);
  expect(asked).toBe(1);
  await pass(25);
  expect(asked).toBe(3);
  isReadyLeader = false;
  voterMs = START_MS;
  await pass(30);
  expect(asked).toBe(6);
  own.jump(HOUR_MS);
  await pass(1);
  expect(asked).toBe(7);
});

it("the leader polls the clocks every second while log time lags", async () => {
  spreadMs = HOUR_MS;
  await keeper.start(() => true);
  await pass(5);
  expect(asked).toBe(6);
});

it("the leader polls the clocks again after a second when no majority responds", async () => {
  await keeper.start(() => true);
  majorityMs = () => null;
  await pass(12);
  expect(asked).toBe(4);
});

it("after cluster downtime, the leader proposes a tick before start() resolves", async () => {
  own.jump(2 * HOUR_MS);
  await keeper.start(() => true);
  expect(brought).toEqual([{ kind: "tick", atMs: START_MS + 2 * HOUR_MS }]);
});

it("the leader proposes a tick once a minute if no other entry advances log time", async () => {
  await keeper.start(() => true);
  await pass(59);
  expect(brought).toEqual([]);
  await pass(2);
  expect(brought.map(({ kind }) => kind)).toEqual(["tick"]);
  appliedMs = clock.nowMs() + 30_000;
  await pass(60);
  expect(brought).toHaveLength(1);
});

it("a starting follower waits for the leader's time instead of using its own wall clock", async () => {
  isReadyLeader = false;
  own.jump(HOUR_MS);
  const started = keeper.start(() => true);
  await pass(5);
  expect(clock.isSet).toBe(false);
  voterMs = START_MS + 42_000;
  await pass(1);
  await started;
  expect(clock.nowMs()).toBeCloseTo(voterMs + own.monotonicMs(), -4);
});

it("a stopped member neither polls clocks nor proposes clock ticks", async () => {
  await keeper.start(() => true);
  keeper.stop();
  await pass(100);
  expect([asked, brought]).toEqual([1, []]);
});
