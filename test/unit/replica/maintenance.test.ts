/** Tests when checkpoints and retention rounds run, and which retention policy each round uses. */
import { expect, it, vi } from "vitest";
import { ReplicaMaintenance, type SessionLoss } from "../../../src/services/retention/maintenance.ts";
import { RuleKeeper } from "../../../src/services/retention/rule-keeper.ts";
import type { MemberStore } from "../../../src/store/member-store.ts";
import type { RetentionPolicy, RewritePolicy } from "../../../src/store/retention-store.ts";
import type { SummaryIndex } from "../../../src/store/series-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { MemoryMessageStore } from "../../support/memory-store.ts";
import { fixedTerms, sizeServices } from "../../support/retention-services.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "../state-machine/driver.ts";
import { open, subscribe } from "../state-machine/session-script.ts";

class Home {
  readonly clock = new ManualClock();
  readonly driver = new Driver();
  readonly rounds: RetentionPolicy[] = [];
  readonly losses: SessionLoss[] = [];
  readonly failures: Error[] = [];
  /** Stands in for the store's retention round. Tests replace it to simulate slow rounds or lost messages. */
  round: (policy: RetentionPolicy) => Promise<Awaited<ReturnType<MemberStore["retain"]>>> = async () => ({
    lostMessages: 0,
    lost: new Map(),
  });
  readonly maintenance: ReplicaMaintenance;
  checkpoints = 0;
  replayBytes = 0;
  isMemoryShort = false;
  readonly rewrites: RewritePolicy[] = [];

  constructor(summaries?: SummaryIndex) {
    const { driver } = this;
    const home = this;
    const store = Object.assign(new MemoryMessageStore(), summaries && { summaries });
    store.retain = (policy) => {
      this.rounds.push(policy);
      return this.round(policy);
    };
    store.rewrite = async (policy?: RewritePolicy) => {
      this.rewrites.push(policy!);
      return { freedBytes: 0, writtenBytes: 0 };
    };
    const services = {
      ...fixedTerms({ ageMs: 60_000, bytes: 1_000 }, () => this.clock.nowMs(), 2_000),
      ...sizeServices(store, driver.machine, this.clock),
    };
    this.maintenance = new ReplicaMaintenance({
      replica: {
        get machine() {
          return driver.machine;
        },
        get replayBytes() {
          return home.replayBytes;
        },
        checkpoint: async () => {
          this.checkpoints += 1;
          this.replayBytes = 0;
          driver.machine.takeChanges();
        },
        atCheckpoint: async (work) => work(await store.sync()),
      },
      store,
      clock: this.clock,
      checkpointPeriodMs: 500,
      checkpointAt: { logBytes: 1_000, records: 3, ageMs: 30_000 },
      retentionPeriodMs: 10_000,
      isMemoryShort: () => this.isMemoryShort,
      rules: new RuleKeeper({
        machine: () => driver.machine,
        store,
        clock: this.clock,
        ...services,
        disks: () => new Map(),
        isLeader: () => true,
        submit: (command) => void driver.apply(command),
      }),
      ...services,
      onSessionLoss: (loss) => this.losses.push(loss),
      onFailed: (error) => this.failures.push(error),
    });
  }

  /** Advances time second by second, and lets pending work finish. */
  async pass(seconds: number): Promise<void> {
    for (let i = 0; i < seconds; i += 1) {
      this.clock.advance(1_000);
      for (let turn = 0; turn < 20; turn += 1) await Promise.resolve();
    }
  }
}

it("under traffic, a checkpoint is taken only after enough log bytes, changed records or time", async () => {
  const home = new Home();
  const busyFor = async (seconds: number) => {
    for (let i = 0; i < seconds; i += 1) {
      home.maintenance.applied();
      await home.pass(1);
    }
    return home.checkpoints;
  };
  await home.maintenance.start();
  home.replayBytes = 300;
  expect(await busyFor(29)).toBe(0);
  expect(await busyFor(1)).toBe(1);
  home.replayBytes = 999;
  home.driver.apply(publishOf("a", "x"), publishOf("b", "x"), publishOf("b", "x"));
  expect(await busyFor(2)).toBe(1);
  home.replayBytes = 1_000;
  expect(await busyFor(2)).toBe(2);
  home.driver.apply(publishOf("a", "x"), publishOf("b", "x"), publishOf("c", "x"));
  expect(await busyFor(2)).toBe(3);
  home.replayBytes = 300;
  await home.pass(1);
  expect(home.checkpoints).toBe(4);
});

it.each([3, 60])("a reading every %i s causes one checkpoint in ten minutes", async (seconds) => {
  const home = new Home();
  await home.maintenance.start();
  for (let passed = 0; passed < 1_260; passed += seconds) {
    home.replayBytes = 10;
    home.maintenance.applied();
    await home.pass(seconds);
  }
  expect(home.checkpoints).toBe(2);
});

it("the building of time series summaries is told that the node is busy only while the message rate is high", async () => {
  const maintain = vi.fn<SummaryIndex["maintain"]>(() => new Promise(() => undefined));
  const home = new Home({ of: () => [], maintain });
  await home.maintenance.start();
  await home.pass(12);
  const [{ isBusy }] = maintain.mock.calls[0]!;
  const isBusyAfter = async (messages: number, seconds: number) => {
    for (let nth = 0; nth < messages; nth += 1) home.driver.apply(publishOf("a", "x"));
    await home.pass(seconds);
    return isBusy();
  };
  expect(isBusy()).toBe(false);
  // No time has passed, so no message rate can be measured yet.
  expect(await isBusyAfter(10, 0)).toBe(false);
  expect(await isBusyAfter(1_100, 1)).toBe(true);
  expect(await isBusyAfter(0, 0)).toBe(true);
  expect(await isBusyAfter(1_100, 2)).toBe(false);
});

it("the cutoff of a long retention age advances every two minutes, and never removes a message early", async () => {
  const DAY_MS = 86_400_000;
  const home = new Home();
  const [short, long] = [new Set<number>(), new Set<number>()];
  await home.maintenance.start();
  for (let round = 0; round < 61; round += 1) {
    await home.pass(10);
    const { cutoffOf } = home.rounds.at(-1)!;
    short.add(cutoffOf(60_000));
    long.add(cutoffOf(DAY_MS));
    expect(cutoffOf(DAY_MS)).toBeLessThanOrEqual(home.clock.nowMs() - DAY_MS);
  }
  expect([short.size, long.size]).toEqual([61, 6]);
});

it("retention runs at startup and then periodically, with a pause of up to 30 s after a slow round", async () => {
  const home = new Home();
  await home.maintenance.start();
  expect(home.rounds).toHaveLength(1);
  await home.pass(30);
  expect(home.rounds).toHaveLength(4);
  home.round = async () => {
    home.clock.spend(3_000);
    return { lostMessages: 0, lost: new Map() };
  };
  await home.pass(10);
  expect(home.rounds).toHaveLength(5);
  await home.pass(29);
  expect(home.rounds).toHaveLength(5);
  await home.pass(10);
  expect(home.rounds).toHaveLength(6);
  home.round = async () => {
    home.clock.spend(15_000);
    return { lostMessages: 0, lost: new Map() };
  };
  while (home.rounds.length === 6) await home.pass(1);
  await home.pass(41);
  expect(home.rounds).toHaveLength(8);
  await home.maintenance.stop();
  expect(home.failures).toEqual([]);
});

it("when retention removes undelivered messages, the node reports how many messages and sessions were affected", async () => {
  const home = new Home();
  await home.maintenance.start();
  expect(home.rounds[0]).toMatchObject({ bytesMax: 1_000, heldBytesMax: 2_000 });
  expect(home.rounds[0]).not.toHaveProperty("holds");
  home.driver.apply(open("me"), open("other"), publishOf("a", "x"));
  home.driver.apply(subscribe(1, 1, { filter: "a" }));
  home.driver.apply(publishOf("a", "x"));
  home.round = async ({ holds }) => {
    const lost = new Map([[1, 2]]);
    const gathered = holds?.(lost);
    home.clock.turn();
    expect((await gathered)?.(1, "sessions")).toBe(1);
    return { lostMessages: 7, lost };
  };
  await home.pass(10);
  expect(home.losses).toEqual([{ messages: 7, topics: 1, sessions: 1 }]);
  expect(home.failures).toEqual([]);
});

it("the retention report totals the messages removed before their age limit, separately for topics with their own retention", async () => {
  const home = new Home();
  home.driver.apply(publishOf("a", "x"), {
    kind: "create-topic",
    topic: "b",
    retention: { ageMs: 5 },
    ifMissing: false,
  });
  home.round = async ({ onEarly }) => {
    onEarly?.([
      { topic: "a", isProtected: false, messages: 3, bytes: 30 },
      { topic: "b", isProtected: true, messages: 1, bytes: 5 },
    ]);
    return { lostMessages: 0, lost: new Map() };
  };
  await home.maintenance.reclaim(0);
  await home.maintenance.reclaim(0);
  expect([1, 2].map((id) => home.rounds[0]?.topic(id))).toMatchObject([
    { ageMs: 60_000, isProtected: false },
    { ageMs: 5, isProtected: true },
  ]);
  expect(home.maintenance.report()).toMatchObject({
    early: { node: { messages: 6, bytes: 60 }, topic: { messages: 2, bytes: 10 } },
    latest: [{ topic: "b" }, { topic: "a" }],
  });
});

it("compression gives way while clients need the memory, unless it has to free disk space", async () => {
  const home = new Home();
  await home.maintenance.start();
  home.clock.advance(10_000);
  await expect.poll(() => home.rewrites.length).toBe(1);
  await home.maintenance.reclaim(1_000);
  const wanted = () => home.rewrites.map(({ isWanted }) => isWanted?.());
  expect(wanted()).toEqual([true, true]);
  home.isMemoryShort = true;
  expect(wanted()).toEqual([false, true]);
  await home.maintenance.stop();
});
