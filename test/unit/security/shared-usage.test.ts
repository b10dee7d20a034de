/** The ledger of a node with workers, with the workers' accounts on a manual clock. */
import { describe, expect, it } from "vitest";
import { NO_LIMITS, type UserLimits } from "../../../src/base/access/model.js";
import { limits as ceilings } from "../../../src/base/limits/limits.js";
import { UsageLedger } from "../../../src/services/security/shared/usage-ledger.js";
import { UsageReporter } from "../../../src/services/security/shared/usage-reporter.js";
import { ACCOUNTS_CACHED, UsageTracker } from "../../../src/services/security/usage.js";
import { ManualClock } from "../../support/manual-clock.js";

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
  /** Whether each of these workers gets a connection, when all ask at once. */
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

it("a user without limits causes no report, and waits for nothing", async () => {
  const { state, workers, pass } = nodeWith(2);
  expect(workers[0].withCapacity("ann", NO_LIMITS, ONE, () => "at once")).toBe("at once");
  const account = workers[0].of("ann", NO_LIMITS);
  account.connections += 1;
  account.subscriptions += 3;
  account.publish(1, 100);
  await pass(100);
  expect(state.rounds).toBe(0);
});

describe("connections", () => {
  const one = { ...NO_LIMITS, connections: 1 };

  it.each([1, 2, 5, 11, 12])(
    "exactly %i of twelve get in that come to four workers at once",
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

  it("a place counts as free whose release is reported a moment after it is wanted", async () => {
    const { workers, connect } = nodeWith(2);
    await connect([workers[0]], one);
    const second = connect([workers[1]], one);
    workers[0].of("ann", one).connections -= 1;
    expect(await second).toEqual([true]);
  });

  it("room that was wanted and not taken is free again", async () => {
    const { workers, connect } = nodeWith(2);
    void workers[0].withCapacity("ann", one, ONE, () => "the client has left");
    expect(await connect([workers[1]], one)).toEqual([true]);
  });

  it("of a dead worker are free", async () => {
    const { state, workers, connect } = nodeWith(2);
    expect(await connect(workers, one)).toEqual([true, false]);
    state.dead.add("0");
    expect(await connect([workers[1]], one)).toEqual([true]);
  });

  it("are judged by the last answer while the link is cut, and reported when it is back", async () => {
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

  it("an account that waits for its answer is not forgotten among many users", async () => {
    const { workers, connect } = nodeWith(2);
    await connect([workers[0]], one);
    const second = connect([workers[1]], one);
    for (let at = 0; at <= ACCOUNTS_CACHED; at += 1) workers[1].of(`user ${at}`, NO_LIMITS);
    expect(await second).toEqual([false]);
  });
});

describe("a rate", () => {
  const rate = { ...NO_LIMITS, publishesPerSecond: 1_000 };

  it.each([1, 2, 8])("is reached and kept by clients that flood %i of eight workers", async (count) => {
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
    // Twenty seconds and one burst; the bursts of the other workers have been paid back.
    expect(published).toBeGreaterThan(20_500);
    expect(published).toBeLessThan(21_500);
    expect(state.rounds).toBeLessThanOrEqual(count * 1_000);
  });

  it("refuses a client of one worker as far ahead as a node without workers does", async () => {
    const { workers, pass } = nodeWith(2);
    const account = workers[0].of("ann", rate);
    account.publish(ceilings.userBurstMs + ceilings.userWaitMsMax + 200, 1);
    await pass(100);
    expect(account.mayPublish()).toBe(false);
  });

  it("no longer delays other workers for a reported publish that is refunded", async () => {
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

  it("takes its debt with it when it changes, also if another worker still reports the old one", async () => {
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
