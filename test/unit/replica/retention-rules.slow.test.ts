/** Tests retention rules on a member, with the real state machine and message store on an in-memory disk. */
import { createHash } from "node:crypto";
import { describe, expect, it, vi } from "vitest";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { ReplicaMaintenance } from "../../../src/services/retention/maintenance.ts";
import { ruleProblems } from "../../../src/services/retention/problems.ts";
import { RuleKeeper } from "../../../src/services/retention/rule-keeper.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command, RetentionChange } from "../../../src/state-machine/command.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { fixedTerms, sizeServices } from "../../support/retention-services.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { EMPTY_MARK, readAll } from "../contracts/message-store.stream.ts";
import { appended, Driver } from "../state-machine/driver.ts";
import { FOREVER, removeRule, setRule } from "../state-machine/retention-script.ts";
import { open, progress, subscribe } from "../state-machine/session-script.ts";
import { opened } from "../store/store-on-disk.ts";

const HOUR_MS = 3_600_000;
const NODE = { ageMs: 24 * HOUR_MS, bytes: 100_000 };
const AUDIT = setRule("audit/#", { ageMs: FOREVER, bytes: 50_000, whenFull: "refuse" });

/** 1,000 bytes that do not compress. */
const noise = (seed: number): Buffer =>
  createHash("shake128", { outputLength: 1_000 }).update(`${seed}`).digest();

async function memberWith(segmentBytes: number, changes: readonly Command[]) {
  const [driver, clock] = [new Driver(), new ManualClock()];
  clock.soon = (task) => systemClock.soon(task);
  const { machine } = driver;
  const resolve = (id: number) => machine.topics.byId(id)?.ref;
  const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes, resolve });
  const apply = (...commands: readonly Command[]): void => {
    driver.timeMs = clock.nowMs();
    store.append(appended(driver.apply(...commands)));
  };
  const services = {
    ...fixedTerms(NODE, () => clock.nowMs(), 1_000_000),
    ...sizeServices(store, machine, clock),
  };
  const rules = new RuleKeeper({
    machine: () => machine,
    store,
    clock,
    ...services,
    disks: () => new Map([["1", { freeBytes: 10_000_000 }]]),
    isLeader: () => true,
    submit: apply,
  });
  const housekeeping = new ReplicaMaintenance({
    replica: {
      machine,
      replayBytes: 0,
      checkpoint: async () => undefined,
      atCheckpoint: async (work) => work(await store.sync()),
    },
    store,
    clock,
    rules,
    checkpointPeriodMs: 500,
    checkpointAt: { logBytes: 1, records: 1, ageMs: 1 },
    retentionPeriodMs: 10_000,
    ...services,
    onSessionLoss: () => expect.fail("a session lost messages"),
    onFailed: (error) => expect.fail(error.message),
  });
  apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION }, ...changes);
  const offsets = async (topic: string): Promise<number[]> =>
    (await readAll(store, { topics: { ids: [machine.topics.byName(topic)!.id] } })).messages.map(
      ({ offset }) => offset,
    );
  return {
    machine,
    store,
    clock,
    rules,
    maintenance: housekeeping,
    apply,
    offsets,
    counts: (...topics: string[]) => Promise.all(topics.map(async (topic) => (await offsets(topic)).length)),
    round: () => housekeeping.reclaim(FOREVER),
    warnings: async (change: RetentionChange) => (await rules.preview(change)).warnings.join("\n"),
    /** Publishes a message to each topic once a minute, for `minutes` minutes. */
    async write(minutes: number, ...topics: string[]): Promise<void> {
      for (let minute = 0; minute < minutes; minute += 1) {
        clock.advance(60_000);
        for (const topic of topics) apply(publishOf(topic, "", {}, { payload: noise(machine.head) }));
        await store.sync();
      }
    },
  };
}

describe.each([
  ["small segments", 20_000],
  ["one large segment", 1 << 24],
])("retention rules with %s", (_, segmentBytes) => {
  const member = (...changes: Command[]) => memberWith(segmentBytes, changes);

  it("a rule's disk quota keeps the newest messages, independently of the node's byte limit", async () => {
    const { write, round, counts, offsets, rules, maintenance } = await member(
      setRule("dev/+", { bytes: 200_000 }),
    );
    await write(20, "other");
    for (let times = 0; times < 4; times += 1) {
      await write(50, "dev/1", "dev/2");
      await round();
    }
    await round();
    const kept = await offsets("dev/1");
    expect([kept.at(-1), await counts("other")]).toEqual([199, [20]]);
    expect(kept.length).toBeGreaterThan(80);
    expect(kept.length).toBeLessThanOrEqual(100);
    expect(rules.latest()).toMatchObject([{ state: "ok", topics: 2 }]);
    expect(maintenance.report().early.rule.messages).toBe(0);
    await write(300, "other");
    await round();
    expect((await counts("other"))[0]).toBeLessThan(100);
    expect(await offsets("dev/1")).toEqual(kept);
  });

  it.each(["first", "last"])(
    "a rule's disk quota is accurate to one message when a burst comes %s in a stored block",
    async (place) => {
      const { apply, write, round, counts } = await member(setRule("#", { bytes: 1e6 }));
      const burst = () =>
        apply(...Array.from({ length: 12 }, (_, n) => publishOf("a", "", {}, { payload: noise(-1 - n) })));
      const single = () => apply(publishOf("a", "", {}, { payload: noise(0) }));
      (place === "first" ? burst : single)();
      apply(...Array.from({ length: 300 }, () => publishOf("other", "")));
      (place === "first" ? single : burst)();
      await write(30, "other");
      await round();
      for (const messages of [10, 7, 2]) {
        apply(setRule("a", { bytes: 1_000 * messages - 400, last: 11 }));
        await round();
        await round();
        expect((await counts("a"))[0]).toBeOneOf([messages, messages + 1]);
      }
    },
  );

  it("a `last` limit keeps exactly the last N messages, plus any that a session has not received yet", async () => {
    const { apply, round, offsets, clock, store } = await member(
      setRule("p/+", { last: 3 }),
      open("c"),
      subscribe(1, 1, { filter: "p/held" }),
    );
    for (const topic of ["p/held", "p/free"])
      apply(...Array.from({ length: 10 }, () => publishOf(topic, "x")));
    apply(progress(1, 1, { through: 5, sentThrough: 5 }));
    clock.advance(1_000 * HOUR_MS);
    await round();
    expect([await offsets("p/free"), await offsets("p/held")]).toEqual([
      [7, 8, 9],
      [5, 6, 7, 8, 9],
    ]);
    apply(progress(1, 1, { through: 20, sentThrough: 20 }), publishOf("p/free", "x"));
    await round();
    expect([await offsets("p/free"), await offsets("p/held")]).toEqual([
      [8, 9, 10],
      [7, 8, 9],
    ]);
    expect(store.stats(2).messages).toBe(3);
  });

  it("a topic's own retention overrides a rule, and that topic loses messages last under the rule's quota", async () => {
    const own: Command = {
      kind: "create-topic",
      topic: "a/own",
      retention: { ageMs: 99 * HOUR_MS },
      ifMissing: false,
    };
    const { write, round, counts, rules } = await member(
      own,
      setRule("a/#", { ageMs: HOUR_MS, bytes: 150_000, last: 50 }),
      setRule("#"),
    );
    await write(110, "a/own");
    await write(60, "a/other");
    await round();
    const [ofOwn, ofOther] = await counts("a/own", "a/other");
    expect([ofOwn, ofOther! > 10 && ofOther! < 40]).toEqual([110, true]);
    expect(rules.of("a/own")).toMatchObject({ ageMs: 99 * HOUR_MS, ageFrom: "topic", last: undefined });
    expect(rules.of("a/new")).toMatchObject({ ageFrom: "rule", last: 50, overridden: [{ filter: "#" }] });
    expect(rules.of("$dead/x")).toMatchObject({ ageMs: NODE.ageMs, ageFrom: "node" });
  });

  it("a rule that rejects writes when full never drops messages, even if its quota is lowered", async () => {
    const { write, round, counts, apply, rules, clock, machine } = await member(AUDIT);
    await write(200, "audit/a", "audit/b", "flood");
    expect(rules.wantsRound).toBe(true);
    const smaller = (limits: object) =>
      apply(setRule("audit/#", { bytes: 30_000, whenFull: "refuse", ...limits }));
    smaller({});
    clock.advance(1_000 * HOUR_MS);
    for (const _ of [1, 2, 3]) await round();
    expect(await counts("audit/a", "audit/b", "flood")).toEqual([23, 23, 0]);
    expect(ruleProblems(rules.latest())).toMatchObject([{ kind: "rule_refusing", subject: "audit/#" }]);
    const { appliedIndex } = machine;
    await round();
    expect([machine.appliedIndex, rules.wantsRound]).toEqual([appliedIndex, false]);
    for (const makeRoom of [
      () => apply({ kind: "delete-topic", topic: "audit/b" }),
      () => smaller({ ageMs: HOUR_MS }),
      () => smaller({ last: 2 }),
    ]) {
      await write(40, "audit/a");
      expect(rules.of("audit/a").isRefusing).toBe(true);
      makeRoom();
      await round();
      expect(rules.of("audit/a").isRefusing).toBe(false);
    }
  });

  it.each([
    setRule("a/#", { ageMs: HOUR_MS / 2 }),
    setRule("a/1", { last: 7 }),
    setRule("a/#", { bytes: 30_000 }),
    removeRule("a/#"),
  ])(
    "a preview of a rule change removes nothing, and predicts what the change will remove: %j",
    async (change) => {
      const { write, round, counts, apply, rules } = await member(setRule("a/#", { bytes: 1_000_000 }));
      await write(70, "a/1", "a/2", "other");
      await round();
      const { removes } = await rules.preview(change);
      await round();
      expect(await counts("a/1", "a/2", "other")).toEqual([70, 70, 70]);
      apply(change);
      await round();
      const lost = (await counts("a/1", "a/2", "other")).map((count) => 70 - count).filter(Boolean);
      const messages = lost.reduce((sum, count) => sum + count);
      expect(removes).toEqual({ topics: lost.length, messages, bytes: 1_000 * messages });
    },
  );
});

it("a retention round skips the topics whose rule changes while it runs", async () => {
  const { write, apply, counts, store, rules } = await memberWith(20_000, [setRule("#", { last: 1 })]);
  await write(5, "audit/a", "other");
  const round = store.retain(rules.beginRound(false));
  apply(AUDIT);
  await round;
  expect(await counts("audit/a", "other")).toEqual([5, 1]);
});

it("a retention rule whose disk quota is too small for its age limit is reported before it removes anything", async () => {
  const { write, round, rules, counts, maintenance } = await memberWith(20_000, [
    setRule("long", { ageMs: 10 * HOUR_MS, bytes: 80_000 }),
    setRule("short", { ageMs: HOUR_MS, bytes: 80_000 }),
  ]);
  const problemsAfter = async (minutes: number) => {
    await write(minutes, "long", "short");
    await round();
    return ruleProblems(rules.latest()).map(({ kind, subject }) => `${kind} ${subject}`);
  };
  expect(await problemsAfter(20)).toEqual([]);
  expect(await problemsAfter(30)).toEqual(["rule_filling long"]);
  expect([await counts("long"), rules.latest()[0]?.reachMs]).toEqual([[50], 49 * 60_000]);
  expect(await problemsAfter(50)).toEqual(["rule_cut_short long"]);
  expect(maintenance.report().early.rule.messages).toBe(100 - (await counts("long"))[0]!);
});

it("a retention preview warns about rules that cannot be honoured or that have side effects", async () => {
  const { write, warnings } = await memberWith(20_000, [AUDIT]);
  await write(30, "audit/a", "t");
  expect(await warnings(setRule("t", { ageMs: HOUR_MS, bytes: 1_000_000 }))).toBe("");
  expect(await warnings(setRule("t", { ageMs: 99 * HOUR_MS, bytes: 1_000_000 }))).toMatch(/holds about/);
  expect(await warnings(setRule("t", { ageMs: FOREVER }))).toMatch(/share --retention-bytes/);
  expect(await warnings(setRule("t", { ageMs: FOREVER, bytes: 1_000_000 }))).toMatch(/let the rule refuse/);
  expect(await warnings(setRule("t", { bytes: 1_000, whenFull: "refuse" }))).toMatch(/will be refused/);
  expect(await warnings(setRule("none", { bytes: 1e9 }))).toMatch(/disk of node 1/);
  expect(await warnings(setRule("#"))).toMatch(/1 topic, a more specific/);
  expect(await warnings(setRule("audit/a"))).toMatch(/1 topic will leave a rule that refuses/);
  expect(await warnings(removeRule("audit/#"))).toMatch(/1 topic will have the node's retention/);
  await expect(warnings(removeRule("t"))).rejects.toMatchObject({ code: "rule_not_found" });
});

describe("previewing a retention rule that matches only a small share of the topics", () => {
  const fleet = (sites: number): string[] =>
    Array.from({ length: 4 * sites }, (_, n) => `site${n % sites}/${n}`);

  it("takes about ten times as many steps for ten times as many rules", async () => {
    const stepsFor = async (sites: number): Promise<number> => {
      const { write, rules, apply, machine, clock } = await memberWith(1 << 24, []);
      await write(1, ...fleet(sites));
      const spies = [vi.spyOn(machine.topics, "byId"), vi.spyOn(clock.scheduler, "isDue")];
      for (let site = 0; site < sites; site += 1) {
        const change = setRule(`site${site}/#`, { bytes: 50_000 });
        expect(await rules.preview(change)).toMatchObject({ topics: 4 });
        apply(change);
      }
      return spies.reduce((sum, { mock }) => sum + mock.calls.length, 0);
    };
    expect((await stepsFor(50)) / (await stepsFor(5))).toBeLessThan(15);
  });

  it.each([
    ["below the node's limit", 4, []],
    ["at the node's limit", 12, []],
    ["within a wider budget", 12, [setRule("#", { bytes: 120_000 })]],
  ])("agrees with a survey of all topics, %s", async (_, minutes, wider) => {
    const own = setRule("site1/#", { bytes: 30_000 });
    const { write, round, rules, store } = await memberWith(20_000, [own, ...wider]);
    await write(minutes, ...fleet(5));
    await round();
    await round();
    const survey = store.survey.bind(store);
    const limits = [
      { last: 1 },
      { ageMs: 90_000 },
      { bytes: 6_000 },
      { bytes: 6_000, whenFull: "refuse" },
    ] as const;
    const changes = limits.flatMap((limit) => [setRule("site0/#", limit), setRule("site1/#", limit)]);
    let removed = 0;
    for (const change of [...changes, removeRule("site1/#")]) {
      store.survey = survey;
      const preview = await rules.preview(change);
      store.survey = (all) => survey(all.map((one) => ({ ...one, topicIds: undefined })));
      expect(preview).toEqual(await rules.preview(change));
      removed += preview.removes.messages;
    }
    expect(removed).toBeGreaterThan(0);
  });
});
