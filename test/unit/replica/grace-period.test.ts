/** Tests the retention grace period, which defers a large removal after a restart with lower settings or a clock jump. */

import { describe, expect, it } from "vitest";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { GracePeriod, type GracePeriodOptions } from "../../../src/services/retention/grace-period.ts";
import { ReplicaMaintenance } from "../../../src/services/retention/maintenance.ts";
import { RuleKeeper } from "../../../src/services/retention/rule-keeper.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Calendar } from "../../../src/state-machine/stream/calendar.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { sizeServices } from "../../support/retention-services.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { EMPTY_MARK } from "../contracts/message-store.stream.ts";
import { appended, Driver } from "../state-machine/driver.ts";
import { setRule } from "../state-machine/retention-script.ts";
import { open, subscribe } from "../state-machine/session-script.ts";
import { opened } from "../store/store-on-disk.ts";

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const YEAR = 365 * DAY;
type Settings = GracePeriodOptions["settings"];
const USUAL: Settings = { ageMs: DAY, bytes: 1e9, heldBytes: 1e9 };
const MONTH = { ageMs: 30 * DAY };

/** A member that has published one reading a day, 21 in all. */
async function homeWith(settings: Partial<Settings>, ...first: Command[]) {
  const [driver, clock, calendar] = [new Driver(), new ManualClock(), new Calendar()];
  clock.soon = (task) => systemClock.soon(task);
  const { machine } = driver;
  const resolve = (id: number) => machine.topics.byId(id)?.ref;
  const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes: 2_000, resolve });
  let life: { gracePeriod: GracePeriod; maintenance: ReplicaMaintenance };
  const home = {
    note: "",
    restoredFrom: "",
    needsFreeSpace: false,
    isNoteFailing: false,
    warnings: [] as string[],
    get notice() {
      return life.gracePeriod.notice;
    },
    get kept() {
      return store.stats(machine.topics.byName("heat")!.id).messages;
    },
    async apply(...commands: Command[]): Promise<void> {
      calendar.advance(driver.timeMs, Math.max(driver.timeMs + 1, clock.nowMs()));
      driver.timeMs = clock.nowMs();
      store.append(appended(driver.apply(...commands)));
      life.gracePeriod.saw(machine.timeMs);
      await store.sync();
    },
    publish: (topic = "heat") => home.apply(publishOf(topic, "x".repeat(500))),
    /** Corrects the wall clock by `byMs`. */
    correct: (byMs: number) => calendar.correct(clock.nowMs(), calendar.offsetMs + byMs),
    goAhead: () => life.gracePeriod.goAhead(),
    async run(ms = 0): Promise<void> {
      clock.advance(ms);
      await home.apply({ kind: "tick" });
      await life.maintenance.reclaim(0);
    },
    /** Starts the member. The `meanwhile` callback applies the log entries that the member missed while it was down. */
    async start(given: Partial<Settings>, downMs = 0, meanwhile?: () => Promise<void>): Promise<void> {
      clock.advance(downMs);
      const defaults = { ...USUAL, ...given };
      const postponement = new GracePeriod({
        settings: defaults,
        directory: {
          restoredFrom: home.restoredFrom,
          retentionNote: home.note,
          async keepRetentionNote(text) {
            if (home.isNoteFailing) throw new Error("ENOSPC");
            home.note = text;
          },
        },
        machine: () => ({ timeMs: machine.timeMs, calendar }),
        currentAtMs: () => clock.nowMs(),
        storedBytes: () => store.bytes(),
        needsFreeSpace: () => home.needsFreeSpace,
        clock,
        logger: { info: () => undefined, warn: (_facts, text) => void home.warnings.push(text) },
      });
      const services = sizeServices(store, machine, clock);
      const rules = new RuleKeeper({
        machine: () => machine,
        store,
        clock,
        terms: () => postponement.terms(),
        postponed: () => expect.unreachable(),
        settings: () => defaults,
        ...services,
        disks: () => new Map(),
        isLeader: () => false,
        submit: () => undefined,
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
        gracePeriod: postponement,
        ...services,
        checkpointPeriodMs: 500,
        checkpointAt: { logBytes: 1, records: 1, ageMs: 1 },
        retentionPeriodMs: 10_000,
        onSessionLoss: () => undefined,
        onFailed: (error) => expect.fail(error.message),
      });
      life = { gracePeriod: postponement, maintenance: housekeeping };
      await postponement.open();
      await meanwhile?.();
      await home.run();
    },
    pass: (ms: number) => clock.advance(ms),
  };
  await home.start(settings);
  await home.apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION }, ...first);
  for (let day = 0; day < 21; day += 1) {
    await home.run(DAY + 1);
    await home.publish();
  }
  return home;
}

describe.each([
  ["age", MONTH, {}, /--retention-age is 1 d/],
  ["size", MONTH, { ...MONTH, bytes: 2_500 }, /--retention-bytes is/],
])("a restart with a lower retention %s", (_, right, wrong, cause) => {
  it.each(["with", "without"])(
    "removes nothing during the grace period, %s a saved copy of the old settings",
    async (note) => {
      const home = await homeWith(right);
      if (note === "without") home.note = "";
      for (let starts = 0; starts < 2; starts += 1) {
        await home.start(wrong, 2 * DAY);
        await home.run(HOUR);
        expect([home.kept, home.notice?.cause]).toEqual([21, expect.stringMatching(cause)]);
        expect(home.warnings.pop()).toContain("jangada retention apply");
      }
      await home.start(right);
      await home.run(2 * DAY);
      expect([home.kept, home.notice, home.warnings]).toEqual([21, null, []]);
    },
  );

  it.each(["24 hours", "a full disk", "an operator"])(
    "starts a grace period that is ended for good by %s",
    async (end) => {
      const home = await homeWith(right);
      await home.start(wrong);
      await home.run(23 * HOUR);
      await home.start(wrong);
      expect(home.kept).toBe(21);
      expect(home.notice?.leftMs).toBeLessThan(HOUR);
      home.needsFreeSpace = end === "a full disk";
      if (end === "an operator") expect(await home.goAhead()).toMatchObject({ messages: expect.any(Number) });
      await home.run(end === "24 hours" ? HOUR : 0);
      expect(home.kept).toBeLessThan(8);
      await home.start(wrong);
      expect(home.notice).toBeNull();
    },
  );
});

it("repeated crashes do not extend the retention grace period, but a second wrong setting starts a new one", async () => {
  const home = await homeWith(MONTH);
  for (let starts = 0; starts < 5; starts += 1) await home.start({ ageMs: 10 * DAY });
  expect(home.notice?.leftMs).toBe(DAY - 5_000);
  await home.run(23 * HOUR);
  await home.start({});
  await home.run(2 * HOUR);
  expect(home.kept).toBe(21);
});

it("many new messages do not end the retention grace period early", async () => {
  const home = await homeWith(MONTH);
  home.note = "";
  await home.start({});
  for (let more = 0; more < 300; more += 1) await home.publish();
  await home.start({});
  expect([home.kept, home.notice?.messages]).toEqual([321, 20]);
});

it("lowering --session-backlog-bytes starts a retention grace period, but a large backlog by itself does not", async () => {
  const home = await homeWith({}, open("reader"));
  await home.apply(subscribe(1, 1, { filter: "jobs", qos: 1 }));
  for (let job = 0; job < 20; job += 1) await home.publish("jobs");
  await home.run(3 * DAY);
  home.note = "";
  await home.start({ bytes: 1 + 1e4 });
  expect(home.notice).toBeNull();
  await home.start({ bytes: 100, heldBytes: 100 });
  expect(home.notice?.cause).toContain("--session-backlog-bytes");
});

describe.each([
  ["the node", MONTH, []],
  ["a rule", {}, [setRule("heat", MONTH)]],
])("with a retention age set by %s", (_, settings, rules) => {
  it.each(["with", "without"])(
    "a clock jump of a year removes nothing during the grace period, %s a saved copy of the settings",
    async (note) => {
      const home = await homeWith(settings, ...rules);
      if (note === "without") home.note = "";
      await home.start(settings, YEAR);
      await home.start(settings, 2 * DAY);
      expect([home.kept, home.notice]).toMatchObject([
        21,
        { messages: 21, cause: expect.stringContaining("leapt") },
      ]);
      home.correct(-YEAR);
      await home.run(10_000);
      expect([home.kept, home.notice]).toEqual([21, null]);
      // Set the clock a year ahead again. Log time cannot go back and has already made this jump, so now only the dates change.
      await home.run(DAY);
      home.correct(YEAR);
      await home.run(10_000);
      expect([home.kept, home.notice?.messages]).toEqual([21, 21]);
      await home.run(DAY);
      expect([home.kept, home.notice]).toEqual([0, null]);
    },
  );
});

it("retention rules and per-topic retention take effect immediately, even during a grace period", async () => {
  const home = await homeWith(MONTH);
  await home.start({}, YEAR);
  await home.apply(setRule("heat", { ageMs: 9.5 * DAY }));
  await home.run();
  expect(home.kept).toBe(10);
  await home.publish();
  await home.apply({ kind: "update-topic", topic: "heat", retention: { ageMs: 1_000 } });
  await home.run(2_000);
  expect(home.kept).toBe(0);
});

it.each(["with", "without"])(
  "a weekend of downtime or a slightly lower retention age starts no grace period, %s a saved copy of the old settings",
  async (note) => {
    for (const [before, after, kept] of [
      [{}, {}, 0],
      [{ ageMs: 20.5 * DAY }, { ageMs: 19.5 * DAY }, 17],
    ] as const) {
      const home = await homeWith(before);
      await home.run();
      if (note === "without") home.note = "";
      await home.start(after, 3 * DAY);
      expect([home.kept, home.warnings]).toEqual([kept, []]);
    }
  },
);

it("retention does not remove a restored backup's messages because of the backup's age", async () => {
  const home = await homeWith({});
  Object.assign(home, { note: "", restoredFrom: "a backup" });
  await home.start({}, 2 * DAY);
  home.restoredFrom = "";
  await home.start({});
  expect([home.kept, home.notice?.cause]).toEqual([1, expect.stringContaining("since the backup")]);
});

it("a member that catches up with a month of log entries starts no retention grace period", async () => {
  const home = await homeWith(MONTH);
  await home.start(MONTH, 0, async () => {
    for (let day = 0; day < 31; day += 1) {
      home.pass(DAY);
      await home.apply({ kind: "tick" });
    }
  });
  expect([home.kept, home.warnings]).toEqual([0, []]);
});

it("no message is lost when the saved copy of the retention settings cannot be read or written", async () => {
  const home = await homeWith(MONTH);
  home.note = home.note.slice(0, 40);
  home.isNoteFailing = true;
  await home.start({});
  await home.run(HOUR);
  expect(home.kept).toBe(21);
  expect(home.warnings.filter((text) => text.includes("could not note"))).toHaveLength(1);
});
