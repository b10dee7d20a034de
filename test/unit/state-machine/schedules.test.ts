/** Tests schedules in the state machine, from cluster version 7. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command, DelayCommand } from "../../../src/state-machine/command.ts";
import { decodeDelay } from "../../../src/state-machine/delays/delay-records.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { recordsOf } from "../../support/kept-records.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { expectSameRecords, inCurrentFormat, withGolden } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { cronOf, delayOf, everyOf } from "./delay-script.ts";
import { appended, Driver, START_MS } from "./driver.ts";

const EVERY = everyOf("t", "k", 1_000);
const cron = (firstMs: number, startMs = 0): DelayCommand =>
  cronOf("t", "k", "* * * * * *", START_MS + firstMs, startMs);
const anchored = (ms: number): DelayCommand => ({
  ...EVERY,
  delayMs: 0,
  atMs: START_MS + ms,
  schedule: { everyMs: 1_000, startMs: START_MS + ms },
});
const CANCEL: Command = { kind: "cancel-delay", topic: "t", key: "k" };

function started(...commands: Command[]): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 7 }, ...commands);
  return driver;
}

/** Builds the command that publishes the next occurrence of every schedule. */
function recur({ machine }: Driver): Command {
  const occurrences = [...machine.delayed()].map(({ number, dueMs }) => ({
    number,
    dueMs,
    nextMs: dueMs + 1_000,
  }));
  return { kind: "recur", occurrences };
}

function at(driver: Driver, ms: number, ...commands: Command[]) {
  driver.timeMs = START_MS + ms;
  return appended(driver.apply(...commands));
}

const dueOf = ({ machine }: Driver): number[] => [...machine.delayed()].map(({ dueMs }) => dueMs - START_MS);

describe.each([
  ["a period", EVERY],
  ["a cron expression", cron(1_000)],
])("a due run of %s", (_, schedule) => {
  it("is published once and not early, and its expiry counts from then", () => {
    const driver = started({ ...schedule, expirySeconds: 5 });
    const command = recur(driver);
    expect(at(driver, 999, command)).toEqual([]);
    expect(at(driver, 1_300, command, command)).toMatchObject([{ expiresAtMs: START_MS + 6_300 }]);
    driver.checkpoint();
    driver.restart();
    expect([at(driver, 9_000, command), dueOf(driver)]).toEqual([[], [2_000]]);
  });

  it.each([
    [[CANCEL]],
    [[CANCEL, cron(1_000)]],
    [[delayOf("t", "k")]],
    [[cronOf("t", "k", "@daily", START_MS + 1_000)]],
  ])("is not published if the schedule was cancelled or replaced (%#)", (commands) => {
    const driver = started(schedule);
    expect(at(driver, 1_000, ...commands, recur(driver))).toEqual([]);
  });

  it("has the newest body of a schedule that was registered again meanwhile", () => {
    const driver = started(schedule);
    const again = { ...schedule, messages: delayOf("t", "new").messages };
    expect(at(driver, 1_000, again, recur(driver))).toMatchObject([{ payload: Buffer.from("new") }]);
  });
});

it("before cluster version 8, an overdue scheduled message is published at once, and is neither expired nor marked as late", () => {
  const driver = started({ ...everyOf("t", "k", 9_000), expirySeconds: 1 }, delayOf("t", "once"));
  const messages = [...at(driver, 15_000, { kind: "tick" }), ...at(driver, 15_000, recur(driver))];
  expect(messages.map(({ payload, properties }) => `${payload} ${properties.length}`)).toEqual([
    "once 0",
    "k 0",
  ]);
});

it("a schedule's run is not published if it is applied only after the following run is due", () => {
  const driver = started(cron(1_000));
  expect([at(driver, 2_000, recur(driver)), dueOf(driver)]).toEqual([[], [1_000]]);
});

it("an interval schedule stays aligned to its start time across a restore and an outage", () => {
  const driver = started(EVERY);
  driver.checkpoint();
  driver.restart();
  driver.machine.leaveCluster();
  driver.startAgain("1");
  expect([at(driver, 77_400, recur(driver)).length, dueOf(driver)]).toEqual([1, [78_000]]);
});

it.each([
  ["the same period keeps the due time", EVERY, 900, EVERY, 1_000],
  ["the same period keeps a late occurrence", EVERY, 5_500, EVERY, 1_000],
  ["a different period restarts the timer", EVERY, 900, everyOf("t", "k", 2_000), 2_900],
  ["a start time in the past aligns the period to it", EVERY, 900, anchored(-7_700), 1_300],
  [
    "starting at the next aligned time keeps a late occurrence",
    anchored(1_000),
    5_500,
    anchored(6_000),
    1_000,
  ],
  ["a later start time postpones it", anchored(1_000), 900, anchored(6_000), 6_000],
  ["the same expression keeps a late occurrence", cron(1_000), 5_500, cron(6_000), 1_000],
  ["a past time keeps a late occurrence", cron(1_000), 5_500, cron(6_000, START_MS), 1_000],
  ["a delay postpones an expression that is due", cron(1_000), 1_000, cron(9_000, 7_500), 9_000],
  ["a time postpones an expression that is due", cron(1_000), 1_000, cron(9_000, START_MS + 9_000), 9_000],
  [
    "removing the delay just as the expression is due makes it due at once",
    cron(9_000, 8_500),
    1_100,
    cron(1_000),
    1_100,
  ],
  [
    "removing the start time just as the expression is due makes it due at once",
    cron(9_000, START_MS + 9_000),
    1_100,
    cron(1_000),
    1_100,
  ],
  ["a later start postpones an expression", cron(1_000), 900, cron(6_000, 5_000), 6_000],
])("registering a schedule again: %s", (_, first, ms, second, dueMs) => {
  const driver = started(first);
  expect([at(driver, ms, second), dueOf(driver)]).toEqual([[], [dueMs]]);
});

it.each([
  [7, 1_013],
  [8, 1_000],
])(
  "in cluster version %i, a schedule that is created just after its first run time is due at %i ms, and still publishes that run",
  (clusterVersion, dueMs) => {
    const driver = started({ kind: "adopt-behaviour", clusterVersion });
    expect([at(driver, 1_013, cron(1_000)), dueOf(driver)]).toEqual([[], [dueMs]]);
    expect(at(driver, 1_020, recur(driver))).toHaveLength(1);
  },
);

it("registering a schedule again with a different start does not repeat a published run, even after a restart", () => {
  const driver = started(cron(1_000, 500));
  expect(at(driver, 1_000, recur(driver), cron(1_000, 500))).toHaveLength(1);
  driver.checkpoint();
  driver.restart();
  expect([at(driver, 1_100, cron(1_000, 5)), dueOf(driver)]).toEqual([[], [2_000]]);
});

it("the records of schedules load into the same state, even if commands are applied while a checkpoint is being written", async () => {
  const command = fc
    .tuple(
      fc.constantFrom<Command>(EVERY, cron(1_000), delayOf("t", "k"), CANCEL),
      fc.constantFrom("a", "b", "c"),
    )
    .map(([one, key]) => ({ ...one, key }));
  const steps = fc.array(fc.oneof(command, fc.constantFrom("time", "slice")), { maxLength: 60, size: "max" });
  await fc.assert(
    fc.property(steps, (all) => {
      const driver = started();
      const records = new Map<string, Uint8Array>();
      const slice = (): boolean => {
        const { changes, isLast } = driver.machine.takeSomeChanges(3);
        for (const { key, value } of changes) value === null ? records.delete(key) : records.set(key, value);
        return isLast;
      };
      for (const [nth, step] of all.entries()) {
        if (step === "slice") slice();
        else at(driver, 300 * nth, step === "time" ? recur(driver) : step);
      }
      while (!slice());
      const [kept, loaded] = [driver.machine, Machine.load(recordsOf(records))].map((machine) => [
        machine.stateHash(),
        machine.size.memoryBytes,
        machine.schedules.nextDueMs(),
      ]);
      expect(loaded).toEqual(kept);
    }),
  );
});

describe("the stored formats of schedules", () => {
  const golden = readGolden("schedules-v7.txt");
  const schedules = [
    ["every", EVERY],
    ["cron", cron(1_000)],
  ] as const;

  it.each([...schedules, ["recur", recur(started(cron(1_000)))] as const])(
    "match the golden bytes for the %s command",
    (name, command) => {
      const bytes = golden.get(name)!;
      expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(inCurrentFormat(bytes));
      expect(Buffer.from(encodeEnvelope(decodeEnvelope(bytes)))).toEqual(inCurrentFormat(bytes));
    },
  );

  it("match the golden bytes for a recur command with last missed times", () => {
    const occurrences = [{ number: 1, dueMs: START_MS, nextMs: START_MS + 2_000, lastMs: START_MS + 1_000 }];
    const command: Command = { kind: "recur", occurrences, delaysThroughMs: START_MS + 1_500 };
    const bytes = readGolden("schedules-v8.txt").get("recur")!;
    expect(Buffer.from(encodeEnvelope(envelopeOf(command))).toString("hex")).toEqual(
      inCurrentFormat(bytes).toString("hex"),
    );
    expect(decodeEnvelope(bytes).commands).toEqual([command]);
  });

  it.each(schedules)("match the golden bytes for the record of a new %s schedule", (name, command) => {
    const driver = started(command);
    driver.checkpoint();
    const old = new Map([["d/00000001", golden.get(`${name}-record`)!]]);
    expectSameRecords(driver.records(), withGolden(driver.records(), old));
    driver.restart();
    expect([...driver.machine.delayed()]).toMatchObject([{ schedule: command.schedule }]);
  });

  it.each(schedules)(
    "match the golden bytes for the record of the %s schedule after an occurrence",
    (name, command) => {
      const driver = started(command);
      at(driver, 1_000, recur(driver));
      driver.checkpoint();
      const bytes = golden.get(`${name}-occurred-record`)!;
      expectSameRecords(driver.records(), withGolden(driver.records(), new Map([["d/00000001", bytes]])));
      expect(decodeDelay(bytes)).toMatchObject({
        dueMs: START_MS + 2_000,
        schedule: command.schedule,
        hasOccurred: true,
      });
    },
  );
});
