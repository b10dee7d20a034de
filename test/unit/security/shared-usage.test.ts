/** Tests per-user limits that are shared between a node's worker processes, on a manual clock. */
import { describe, expect, it } from "vitest";
import { NO_LIMITS, type UserLimits } from "../../../src/base/access/model.ts";
import { limits as ceilings } from "../../../src/base/limits/limits.ts";
import { UsageLedger } from "../../../src/services/security/shared/usage-ledger.ts";
import { UsageReporter } from "../../../src/services/security/shared/usage-reporter.ts";
import { ACCOUNTS_CACHED, UsageTracker } from "../../../src/services/security/usage.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const ONE = { connections: 1, subscriptions: 0 };

function nodeWith(count: number) {
  const clock = new ManualClock();
  const state = { dead: new Set<string>(), isCut: false, rounds: 0 };
  const ledger = new UsageLedger(clock, (name) => !state.dead.has(name));
  const workers = Array.from({ length: count }, (_, at) => {
    const usage = new UsageTracker(clock);
    usage.sharing = new UsageReporter({
      clock,
      limited: () => [],
      rowsElsewhere: async () => [],
      async send(reports) {
        state.rounds += 1;
        if (state.isCut) throw new Error("the link is closed");
        return reports.map((report) => ledger.take(String(at), report));
      },
    });
    return usage;
  }) as [UsageTracker, UsageTracker, ...UsageTracker[]];
  const pass = async (ms: number, each = (): void => undefined): Promise<void> => {
    for (let passed = 0; passed < ms; passed += 5) {
      each();
      clock.turn();
      clock.advance(5);
      await new Promise(setImmediate);
    }
  };
  /** Requests a connection at each of these workers simultaneously, and returns which ones are admitted. */
  const connect = async (asking: readonly UsageTracker[], limits: UserLimits): Promise<boolean[]> => {
    const verdicts = asking.map((usage) =>
      usage.withCapacity("ann", limits, ONE, () => {
        const account = usage.of("ann", limits);
        const hasRoom = account.hasCapacity("connections", 1);
        if (hasRoom) account.connections += 1;
        return hasRoom;
      }),
    );
    await pass(500);
    return Promise.all(verdicts);
  };
  return { state, ledger, workers, pass, connect };
}

it("a user without limits causes no usage reports, and never waits", async () => {
  const { state, workers, pass } = nodeWith(2);
  expect(workers[0].withCapacity("ann", NO_LIMITS, ONE, () => "at once")).toBe("at once");
  const account = workers[0].of("ann", NO_LIMITS);
  account.connections += 1;
  account.subscriptions += 3;
  account.publish(1, 100);
  await pass(100);
  expect(state.rounds).toBe(0);
});

describe("a connection limit", () => {
  const one = { ...NO_LIMITS, connections: 1 };

  it.each([1, 2, 5, 11, 12])(
    "of %i admits exactly that many of twelve simultaneous connections to four workers",
    async (most) => {
      const { workers, connect, ledger } = nodeWith(4);
      const verdicts = await connect([...workers, ...workers, ...workers], {
        ...NO_LIMITS,
        connections: most,
      });
      expect(verdicts.filter(Boolean)).toHaveLength(most);
      expect([...ledger.all()]).toMatchObject([{ user: "ann", connections: most }]);
    },
  );

  it("admits a waiting connection if a connection on another worker closes just after the request", async () => {
    const { workers, connect } = nodeWith(2);
    await connect([workers[0]], one);
    const second = connect([workers[1]], one);
    workers[0].of("ann", one).connections -= 1;
    expect(await second).toEqual([true]);
  });

  it("frees a slot that was reserved but not used", async () => {
    const { workers, connect } = nodeWith(2);
    void workers[0].withCapacity("ann", one, ONE, () => "the client has left");
    expect(await connect([workers[1]], one)).toEqual([true]);
  });

  it("frees the slots of a dead worker", async () => {
    const { state, workers, connect } = nodeWith(2);
    expect(await connect(workers, one)).toEqual([true, false]);
    state.dead.add("0");
    expect(await connect([workers[1]], one)).toEqual([true]);
  });

  it("uses the last known usage while workers cannot reach the main process, and catches up afterwards", async () => {
    const { state, workers, connect, pass, ledger } = nodeWith(2);
    await connect(workers, one);
    state.isCut = true;
    expect(await connect([workers[1]], one)).toEqual([false]);
    workers[0].of("ann", one).connections -= 1;
    await pass(100);
    state.isCut = false;
    await pass(300);
    expect([...ledger.all()]).toMatchObject([{ connections: 0 }]);
  });

  it("is still enforced if the cache of per-user usage overflows while a request waits", async () => {
    const { workers, connect } = nodeWith(2);
    await connect([workers[0]], one);
    const second = connect([workers[1]], one);
    for (let at = 0; at <= ACCOUNTS_CACHED; at += 1) workers[1].of(`user ${at}`, NO_LIMITS);
    expect(await second).toEqual([false]);
  });
});

describe("a publish rate limit", () => {
  const rate = { ...NO_LIMITS, publishesPerSecond: 1_000 };

  it.each([1, 2, 8])("is reached but not exceeded when clients flood %i of eight workers", async (count) => {
    const { state, workers, pass } = nodeWith(8);
    const accounts = workers.slice(0, count).map((usage) => usage.of("ann", rate));
    let published = 0;
    const flood = (): void => {
      for (const account of accounts) {
        expect(account.mayPublish()).toBe(true);
        for (; account.waitMs === 0; published += 1) account.publish(1, 1);
      }
    };
    await pass(20_000, flood);
    // The total must be 20 seconds at the allowed rate plus one burst, however many workers started with a burst.
    expect(published).toBeGreaterThan(20_500);
    expect(published).toBeLessThan(21_500);
    expect(state.rounds).toBeLessThanOrEqual(count * 1_000);
  });

  it("rejects a client that is too far over the rate, as a node without workers does", async () => {
    const { workers, pass } = nodeWith(2);
    const account = workers[0].of("ann", rate);
    account.publish(ceilings.userBurstMs + ceilings.userWaitMsMax + 200, 1);
    await pass(100);
    expect(account.mayPublish()).toBe(false);
  });

  it("does not slow a user down on other workers for publishes that were counted and then refunded", async () => {
    const { workers, pass } = nodeWith(2);
    const account = workers[0].of("ann", rate);
    account.publish(10_000, 1);
    await pass(100);
    account.refund(10_000, 1);
    await pass(100);
    const elsewhere = workers[1].of("ann", rate);
    elsewhere.publish(1, 1);
    await pass(100);
    expect([account.waitMs, elsewhere.waitMs]).toEqual([0, 0]);
  });

  it("forgets a user's earlier overuse when the limit is changed, even if one worker still applies the old limit", async () => {
    const { workers, pass } = nodeWith(2);
    const faster = { ...rate, publishesPerSecond: 2_000 };
    workers[0].of("ann", rate).publish(1_000_000, 1);
    await pass(100);
    workers[1].revision += 1;
    const renewed = workers[1].of("ann", faster);
    for (const account of [renewed, workers[0].of("ann", rate), renewed]) {
      account.publish(account === renewed ? 1 : 1_000_000, 1);
      await pass(100);
    }
    expect(renewed.waitMs).toBe(0);
  });
});
