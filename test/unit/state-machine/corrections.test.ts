/** Tests how a wall-clock correction affects delayed publishes, from cluster version 8. */

import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { cronOf, delayOf, everyOf } from "./delay-script.ts";
import { appended, Driver, START_MS } from "./driver.ts";
import { close, open, TICK, willOf } from "./session-script.ts";

const [MINUTE, HOUR] = [60_000, 3_600_000];
const correct = (offsetMs: number): Command => ({ kind: "correct-dates", offsetMs });
const at = (ms: number) => ({ delayMs: 0, atMs: START_MS + ms });

/** Creates delayed messages that are all due in ten minutes, except for the schedule "postponed". */
function waiting(): Driver {
  const driver = new Driver();
  driver.apply(
    { kind: "adopt-behaviour", clusterVersion: 8 },
    delayOf("t", "delay", { delayMs: 10 * MINUTE }),
    delayOf("t", "at", at(10 * MINUTE)),
    everyOf("t", "period", 10 * MINUTE),
    {
      ...everyOf("t", "grid", 1),
      ...at(-50 * MINUTE - 5 * HOUR),
      schedule: { everyMs: HOUR, startMs: START_MS - 50 * MINUTE - 5 * HOUR },
    },
    cronOf("t", "cron", "* * * * *", START_MS + 10 * MINUTE, 0),
    cronOf("t", "postponed", "* * * * *", START_MS + HOUR, START_MS + HOUR),
  );
  driver.checkpoint();
  driver.restart();
  return driver;
}

function minutesLeft({ machine }: Driver): Record<string, number> {
  return Object.fromEntries(
    [...machine.delayed()].map(({ key, dueMs }) => [key, (dueMs - START_MS) / MINUTE]),
  );
}

it("the same clock correction applied twice moves date-based delayed messages only once, also across a restart", () => {
  const driver = waiting();
  driver.apply(correct(4 * MINUTE), correct(4 * MINUTE));
  const hash = driver.machine.stateHash();
  driver.checkpoint();
  driver.restart();
  expect(driver.machine.stateHash()).toBe(hash);
  expect(minutesLeft(driver)).toEqual({ delay: 10, period: 10, at: 6, grid: 6, cron: 6, postponed: 56 });
});

it.each([
  [9, 600, 9.99],
  [9, 1_200, 10],
  [8, 600, 10],
])(
  "in cluster version %i, after a clock step of %i ms, an interval schedule is due in %f minutes",
  (clusterVersion, stepMs, period) => {
    const driver = waiting();
    driver.apply({ kind: "adopt-behaviour", clusterVersion }, correct(stepMs));
    expect(minutesLeft(driver)).toMatchObject({ delay: 10, period });
  },
);

it("after the clock is set back, a cron schedule is rescheduled without publishing", () => {
  const driver = waiting();
  driver.apply(correct(-150 * MINUTE));
  expect(minutesLeft(driver)).toMatchObject({ delay: 10, period: 10, at: 160, grid: 40, postponed: 210 });
  const { number, dueMs } = [...driver.machine.delayed()].find(({ key }) => key === "cron")!;
  const occurrences = [{ number, dueMs, nextMs: START_MS + MINUTE }];
  expect(appended(driver.apply({ kind: "recur", occurrences }))).toEqual([]);
  expect(minutesLeft(driver)["cron"]).toBe(1);
});

it("a late delayed message is published even if its properties are malformed", () => {
  const driver = new Driver();
  driver.apply(
    { kind: "adopt-behaviour", clusterVersion: 8 },
    delayOf("t", "k", {}, { properties: Uint8Array.of(0) }),
  );
  driver.timeMs += MINUTE;
  expect(appended(driver.apply({ kind: "tick" }))).toHaveLength(1);
});

it("the date correction's command and records match the golden bytes of version 8", () => {
  const golden = readGolden("corrections-v8.txt");
  const driver = waiting();
  const envelope = {
    origin: "2",
    incarnation: 1,
    sequence: 1,
    timeMs: START_MS + 1,
    commands: [correct(-HOUR)],
  };
  driver.applyEnvelope(envelope);
  driver.checkpoint();
  const record = (key: string): Uint8Array => driver.records().find((it) => it.key === key)!.value;
  const made = { command: encodeEnvelope(envelope), calendar: record("y"), dated: record("d/00000002") };
  expect(new Map(Object.entries(made).map(([name, bytes]) => [name, Buffer.from(bytes)]))).toEqual(
    new Map(golden).set("command", inCurrentFormat(golden.get("command"))),
  );
  expect(decodeEnvelope(golden.get("command")!)).toEqual(envelope);
});

const ADOPT_9: Command = { kind: "adopt-behaviour", clusterVersion: 9 };
const DOWNTIME: Command = { kind: "count-downtime", stoppedMs: START_MS, lengthMs: 4 * MINUTE, nextDelay: 7 };

function restart(driver: Driver): void {
  const hash = driver.machine.stateHash();
  driver.checkpoint();
  driver.restart();
  expect(driver.machine.stateHash()).toBe(hash);
}

it("downtime that log time missed is subtracted once from the delays that began before it", () => {
  const driver = waiting();
  driver.timeMs += MINUTE;
  driver.apply(ADOPT_9, delayOf("t", "new", { delayMs: 9 * MINUTE }), DOWNTIME, correct(4 * MINUTE));
  restart(driver);
  driver.apply(DOWNTIME);
  expect(minutesLeft(driver)).toEqual({
    new: 10,
    delay: 6,
    period: 6,
    at: 6,
    grid: 6,
    cron: 6,
    postponed: 56,
  });
});

it("downtime that log time missed brings forward the expiry of the sessions, wills and messages that existed before it", () => {
  const driver = new Driver();
  driver.apply(ADOPT_9);
  const messages = ["old", "new"].flatMap((name, index) => {
    driver.timeMs += index * MINUTE;
    const will = { ...willOf("gone"), delaySeconds: 480 };
    driver.apply(open(name, { expirySeconds: 600, will }), close(index + 1, 1, { withWill: true }));
    return appended(
      driver.apply(publishOf(name, "x", {}, { retain: true, expiresAtMs: driver.timeMs + HOUR })),
    );
  });
  restart(driver);
  driver.apply(DOWNTIME, TICK);
  expect(driver.machine.nextDueMs()).toBe(START_MS + 4 * MINUTE);
  restart(driver);
  const { machine } = driver;
  const minutes = machine.missedDowntime
    .current(messages)
    .map(({ topic: { name }, expiresAtMs }) =>
      [
        expiresAtMs,
        machine.retainedOf(name, 0)!.expiresAtMs,
        machine.sessions.byClientId(name)!.endsAtMs,
      ].map((ms) => (ms - START_MS) / MINUTE),
    );
  expect(minutes).toEqual([
    [56, 56, 6],
    [61, 61, 11],
  ]);
});

/** Fires the only schedule once, and returns the number of messages that were published. */
function occur(driver: Driver, nextMs: number): number {
  const { number, dueMs } = [...driver.machine.delayed()][0]!;
  return appended(driver.apply({ kind: "recur", occurrences: [{ number, dueMs, nextMs }] })).length;
}

it.each([
  [8, 1],
  [9, 0],
])(
  "in cluster version %i, a schedule that is registered again after the clock is set back repeats its last run %i times",
  (clusterVersion, repeats) => {
    const driver = new Driver();
    const job = cronOf("t", "job", "0 * * * *", START_MS);
    driver.apply({ kind: "adopt-behaviour", clusterVersion }, job);
    expect(occur(driver, START_MS + HOUR)).toBe(1);
    driver.apply(correct(-43 * MINUTE), job);
    restart(driver);
    driver.timeMs += 43 * MINUTE;
    expect(occur(driver, driver.timeMs + HOUR)).toBe(repeats);
    driver.timeMs += HOUR;
    expect(occur(driver, driver.timeMs + HOUR)).toBe(1);
  },
);

it("a schedule that ran while the clock was far ahead still runs after the correction", () => {
  const driver = new Driver();
  driver.apply(ADOPT_9, cronOf("t", "job", "0 * * * *", START_MS));
  occur(driver, START_MS + HOUR);
  driver.apply(correct(-24 * HOUR));
  occur(driver, START_MS + HOUR);
  driver.timeMs += HOUR;
  expect(occur(driver, driver.timeMs + HOUR)).toBe(1);
});

it("the downtime command and its records match the golden bytes of version 9", () => {
  const golden = readGolden("corrections-v9.txt");
  const driver = new Driver();
  driver.apply(ADOPT_9, cronOf("t", "job", "0 * * * *", START_MS));
  occur(driver, START_MS + HOUR);
  driver.timeMs += 1;
  driver.apply(DOWNTIME);
  restart(driver);
  const record = (key: string): Uint8Array => driver.records().find((it) => it.key === key)!.value;
  const made = {
    command: encodeEnvelope(envelopeOf(DOWNTIME)),
    downtime: record("downtime"),
    schedule: record("d/00000001"),
  };
  const expected = new Map(golden).set("command", inCurrentFormat(golden.get("command")));
  for (const [name, bytes] of Object.entries(made))
    expect.soft(Buffer.from(bytes).toString("hex"), name).toBe(expected.get(name)?.toString("hex"));
  expect(decodeEnvelope(golden.get("command")!).commands).toEqual([DOWNTIME]);
});
