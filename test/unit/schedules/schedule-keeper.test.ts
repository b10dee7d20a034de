/** Tests how the leader publishes due schedules, with a real state machine and a manual clock. */
import { describe, expect, it } from "vitest";
import { NO_LIMITS } from "../../../src/base/access/model.ts";
import { nextOccurrence } from "../../../src/services/schedules/cron.ts";
import { CronTimes } from "../../../src/services/schedules/cron-times.ts";
import { nextRunMs } from "../../../src/services/schedules/next-run.ts";
import { ScheduleKeeper } from "../../../src/services/schedules/schedule-keeper.ts";
import type { Command, DelayCommand } from "../../../src/state-machine/command.ts";
import { needsDiskSpace } from "../../../src/state-machine/disk-space.ts";
import { DONE } from "../../../src/state-machine/effects.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { readMessageProperties } from "../../../src/state-machine/message-properties.ts";
import { loggerInto } from "../../integration/tls/support.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { change, grant, loginOf, revoke, user } from "../access/changes.ts";
import { cronOf, delayOf, everyOf } from "../state-machine/delay-script.ts";
import { appended, Driver, START_MS } from "../state-machine/driver.ts";
import { removeRule, setRule } from "../state-machine/retention-script.ts";

function leading(...first: Command[]) {
  const clock = new ManualClock(START_MS);
  const driver = new Driver();
  const node = { isLeader: true, isFull: false, knowsZones: true, proposals: 0 };
  const messages: StoredMessage[] = [];
  const apply = (...commands: Command[]): void => {
    driver.timeMs = clock.nowMs();
    messages.push(...appended(driver.apply(...commands)));
    keeper.wake();
  };
  const cronTimes = new CronTimes({
    own: nextOccurrence,
    calls: { handle: () => undefined, call: () => Promise.reject(new Error("no peers")) },
    peers: () => [],
    clock,
    logger: loggerInto([]),
  });
  const searches = { count: 0, ms: 0 };
  const keeper = new ScheduleKeeper({
    clock: Object.assign(Object.create(null), {
      nowMs: () => clock.nowMs(),
      after: clock.after.bind(clock),
      monotonicMs: () => clock.monotonicMs() + searches.count * searches.ms,
    }),
    isLeader: () => node.isLeader,
    machine: () => driver.machine,
    cronTimes: {
      around(rule, dueMs, nowMs) {
        searches.count += 1;
        return node.knowsZones ? cronTimes.around(rule, dueMs, nowMs) : null;
      },
    },
    submit(command, done) {
      node.proposals += 1;
      if (node.isFull && needsDiskSpace(command)) return done({ kind: "failed", code: "disk_full" });
      apply(command);
      done(DONE);
    },
  });
  keeper.start();
  const users = change(user("root"), user("ann"), grant("@everyone", "write", "#"));
  apply({ kind: "adopt-behaviour", clusterVersion: 8 }, users, ...first);
  const of = (name: string): StoredMessage[] => messages.filter(({ topic }) => topic.name === name);
  const secondsOf = (name: string): number[] =>
    of(name).map(({ timestampMs }) => Math.floor((timestampMs - START_MS) / 1_000));
  /** Simulates an outage without a leader until `seconds` after the start. */
  const outage = (seconds: number): void => {
    node.isLeader = false;
    clock.advance(START_MS + 1_000 * seconds - clock.nowMs());
    node.isLeader = true;
    apply({ kind: "tick" });
    clock.advance(900);
  };
  /** Lists a topic's payloads. A late message is followed by the second at which it was due (its jangada-due property). */
  const told = (name: string): string[] =>
    of(name).map(({ payload, properties }) => {
      const due = new Map(readMessageProperties(properties).userProperties).get("jangada-due");
      return due === undefined ? String(payload) : `${payload} ${(Number(due) - START_MS) / 1_000}`;
    });
  return { clock, driver, node, searches, apply, of, secondsOf, outage, told };
}

const byAnn = (command: Command): Command => ({
  ...command,
  actor: { revision: 1, identity: loginOf("ann") },
});
const manyOfAnn = (length: number, everyMs: number): Command[] =>
  Array.from({ length }, (_, nth) => byAnn(everyOf("ann", `k${nth}`, everyMs)));
const BOTH = [everyOf("every", "k", 10_000), cronOf("cron", "k", "*/10 * * * * *", START_MS + 10_000)];

it("the leader proposes one entry for all schedules that are due together, and sets no timer if there is no schedule", () => {
  expect(leading().clock.nextTimerMs).toBeNull();
  const { clock, node, secondsOf } = leading(...BOTH);
  clock.advance(35_000);
  expect([secondsOf("every"), secondsOf("cron"), node.proposals]).toEqual([[10, 20, 30], [10, 20, 30], 3]);
});

it.each(["isLeader", "isFull", "knowsZones"] as const)(
  "the runs that a schedule missed are published as one late message after a fault in %s",
  (fault) => {
    const { clock, node, apply, secondsOf } = leading(...BOTH);
    node[fault] = !node[fault];
    clock.advance(34_995);
    node[fault] = !node[fault];
    apply({ kind: "tick" });
    clock.advance(10_000);
    expect(secondsOf("cron")).toEqual([35, 40]);
    expect(secondsOf("every")).toEqual(fault === "knowsZones" ? [10, 20, 30, 40] : [35, 40]);
  },
);

it("while a retention rule's disk quota is full and rejects writes, schedules wait without adding log entries", () => {
  const { clock, node, apply, secondsOf } = leading(
    setRule("t", { bytes: 100, whenFull: "refuse" }),
    everyOf("t", "k", 10_000),
    everyOf("t", "l", 10_000),
  );
  clock.advance(44_500);
  expect([secondsOf("t"), node.proposals]).toEqual([[10], 1]);
  apply(removeRule("t"));
  clock.advance(6_000);
  expect(secondsOf("t")).toEqual([10, 45, 45, 50, 50]);
});

it("a schedule that is registered again every millisecond still runs on time", () => {
  const { clock, apply, secondsOf } = leading();
  for (let ms = 0; ms < 3_500; ms += 1) {
    apply(everyOf("t", "k", 1_000));
    clock.advance(1);
  }
  expect(secondsOf("t")).toEqual([1, 2, 3]);
});

it("a user's schedules stay within its rate limit, and each gets a turn", () => {
  const limit = change({ op: "set-limits", to: "ann", limits: { ...NO_LIMITS, publishesPerSecond: 10 } });
  const { clock, of, secondsOf } = leading(...manyOfAnn(50, 1_000), limit, everyOf("other", "k", 2_000));
  clock.advance(10_050);
  expect(of("ann")).toHaveLength(101);
  expect(new Set(of("ann").map(({ payload }) => String(payload))).size).toBe(50);
  expect(secondsOf("other")).toEqual([2, 4, 6, 8, 10]);
});

it("5,000 due schedules are published in ordered batches, with another user's schedule in the first", () => {
  const { clock, node, of } = leading(...manyOfAnn(5_000, 60_000), everyOf("other", "k", 60_000));
  clock.advance(61_000);
  expect(of("ann").map(({ payload }) => String(payload))).toEqual(
    Array.from({ length: 5_000 }, (_, nth) => `k${nth}`),
  );
  expect([of("other")[0]?.position, node.proposals]).toEqual([1_024, 5]);
});

it("a schedule skips its runs while its user lacks permission, and ends when that user is removed", () => {
  const { clock, driver, apply, secondsOf } = leading(
    ...manyOfAnn(1, 1_000),
    change(revoke("@everyone", "write", "#")),
  );
  clock.advance(2_500);
  apply(change(grant("@everyone", "write", "#")));
  clock.advance(2_000);
  apply(change({ op: "remove-user", name: "ann" }, user("ann")));
  clock.advance(2_000);
  expect([secondsOf("ann"), [...driver.machine.delayed()]]).toEqual([[3, 4], []]);
});

it("schedules that are queued when the leader's time moves back are still published", () => {
  const { clock, of } = leading(...manyOfAnn(2_000, 60_000));
  clock.advance(60_000);
  clock.jump(-5_000);
  clock.advance(6_000);
  expect(of("ann")).toHaveLength(2_000);
});

describe("after an outage", () => {
  const minutely = (key: string, second: number): DelayCommand =>
    cronOf(
      "valve",
      key,
      `${(second + new Date(START_MS).getUTCSeconds()) % 60} * * * * *`,
      START_MS + 1_000 * second,
    );
  const periodic = (key: string, second: number): DelayCommand => ({
    ...everyOf("valve", key, 60_000),
    delayMs: 1_000 * second,
  });
  const once = (key: string, second: number): DelayCommand =>
    delayOf("valve", key, { delayMs: 1_000 * second });

  it.each([minutely, periodic])(
    "the missed runs of schedules are published in time order, each marked with when it was last due (%#)",
    (schedule) => {
      const { clock, outage, told } = leading(schedule("open", 10), schedule("close", 20));
      clock.advance(15_000);
      outage(630);
      clock.advance(40_000);
      expect(told("valve")).toEqual(["open", "open 610", "close 620", "open"]);
    },
  );

  it("missed runs of different users' schedules stay in time order, even if computing cron times is slow", () => {
    const { clock, searches, outage, told } = leading(
      minutely("open", 10),
      byAnn(minutely("close", 20)),
      minutely("half", 15),
    );
    clock.advance(12_000);
    searches.ms = 20;
    outage(90);
    expect(told("valve")).toEqual(["open", "open 70", "half 75", "close 80"]);
  });

  it("the missed runs of 18,000 schedules stay in time order, although they need many commands", () => {
    const fleet = (key: string, second: number): Command[] =>
      Array.from({ length: 9_000 }, (_, nth) => ({ ...periodic(key, second), key: `${key}${nth}` }));
    const { clock, outage, told } = leading(...fleet("open", 10), ...fleet("close", 20), once("half", 75));
    clock.advance(15_000);
    outage(90);
    const all = told("valve").slice(9_000);
    expect([all.length, all.lastIndexOf("open 70"), all.indexOf("half 75")]).toEqual([18_001, 8_999, 9_000]);
  });

  it("one-off delayed messages and the missed runs of schedules are published together in time order", () => {
    const { outage, told } = leading(
      once("last", 85),
      once("first", 5),
      once("between", 75),
      minutely("open", 10),
      periodic("close", 20),
    );
    outage(90);
    expect(told("valve")).toEqual(["first 5", "open 70", "between 75", "close 80", "last 85"]);
  });

  it("a one-off delayed message is published even if an earlier schedule is blocked by an unknown time zone", () => {
    for (const second of [10, 55]) {
      const { node, outage, told } = leading(minutely("open", second), once("close", 20));
      node.knowsZones = false;
      outage(30);
      expect([told("valve"), node.proposals]).toEqual([["close 20"], 1]);
    }
  });

  it("a user over its rate limit holds up one-off delayed messages for only a few seconds", () => {
    const limit = change({ op: "set-limits", to: "ann", limits: { ...NO_LIMITS, publishesPerSecond: 1 } });
    const { clock, outage, told } = leading(...manyOfAnn(50, 60_000), limit, once("close", 70));
    outage(90);
    clock.advance(5_000);
    expect(told("valve")).toEqual(["close 70"]);
  });

  it("a missed run whose message would already have expired is skipped, and the next run is published", () => {
    const { clock, driver, outage, told } = leading(
      { ...minutely("open", 10), expirySeconds: 15 },
      { ...periodic("close", 20), expirySeconds: 15 },
    );
    outage(90);
    clock.advance(40_000);
    expect([told("valve"), driver.machine.delays.tally.expired]).toEqual([["close 80", "open"], 1]);
  });

  it("a schedule that becomes due just after a full disk recovers is published after the schedules that were waiting", () => {
    const { clock, node, told } = leading(periodic("open", 10), periodic("close", 20.5));
    node.isFull = true;
    clock.advance(20_300);
    node.isFull = false;
    clock.advance(2_000);
    expect(told("valve")).toEqual(["open 10", "close"]);
  });
});

describe("when the clock is set back", () => {
  const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
  const MIDNIGHT_MS = Math.ceil(START_MS / DAY) * DAY;
  const adopt = (clusterVersion: number): Command => ({ kind: "adopt-behaviour", clusterVersion });

  /** Runs a cron expression or an interval at midnight, and then sets the clock back to `backMs` before it. */
  function setBack(clusterVersion: number, rule: string | number, backMs: number, startMs = MIDNIGHT_MS) {
    const { clock, driver, apply, of } = leading(adopt(clusterVersion));
    const setClock = (dateMs: number): void =>
      apply({ kind: "correct-dates", offsetMs: dateMs - clock.nowMs() });
    setClock(MIDNIGHT_MS - 500);
    apply(
      typeof rule === "string"
        ? cronOf("t", "k", rule, MIDNIGHT_MS)
        : delayOf("t", "k", { delayMs: 0, atMs: startMs, schedule: { everyMs: rule, startMs } }),
    );
    clock.advance(1_000);
    expect(of("t")).toHaveLength(1);
    setClock(MIDNIGHT_MS - backMs);
    const correctedMs = clock.nowMs();
    driver.checkpoint();
    driver.restart();

    /** Checks that the schedule reports its next run for `afterMs` after the clock correction, and then runs at that time. */
    const expectNextRun = (afterMs: number): void => {
      const { machine } = driver;
      const announced = (): number =>
        nextRunMs(machine, machine.delays.withKey("t", "k")[0]!, clock.nowMs()) - correctedMs;
      expect(announced()).toBe(afterMs);
      clock.advance(500);
      expect(announced()).toBe(afterMs);
      clock.advance(afterMs - 600);
      expect(of("t")).toHaveLength(1);
      clock.advance(200);
      expect(of("t")).toHaveLength(2);
    };
    return { apply, expectNextRun };
  }

  describe.each([2 * HOUR, 4 * HOUR, 365 * DAY])("by %i ms", (backMs) => {
    it.each([
      ["*/2 * * * * *", 2_000],
      ["* * * * *", MINUTE],
      ["0-59/5 0-23 * * *", 5 * MINUTE],
      ["0 * * * *", HOUR],
      ["@HOURLY", HOUR],
      [2_000, 2_000],
      [HOUR, HOUR],
    ])("the wildcard schedule %s keeps running", (rule, afterMs) => {
      setBack(10, rule, backMs).expectNextRun(afterMs);
    });
  });

  it.each([
    ["0 0 * * *", DAY],
    ["@daily", DAY],
    ["0,30 0-1 * * *", 30 * MINUTE],
    [DAY, DAY],
  ])("the fixed-time schedule %s does not run twice", (rule, afterMidnightMs) => {
    setBack(10, rule, 2 * HOUR).expectNextRun(2 * HOUR + afterMidnightMs);
  });

  it.each(["@daily", DAY])("by a year, the fixed-time schedule %s runs on the corrected date", (rule) => {
    setBack(10, rule, 365 * DAY + HOUR).expectNextRun(HOUR);
  });

  it("by a few seconds, a wildcard schedule keeps the date of its next run", () => {
    setBack(10, "* * * * *", 5_000).expectNextRun(5_000 + MINUTE);
  });

  it.each(["* * * * *", MINUTE])("at cluster version 9, %s pauses as in release 1.1.0", (rule) => {
    setBack(9, rule, 2 * HOUR).expectNextRun(2 * HOUR + MINUTE);
  });

  it.each(["* * * * *", MINUTE])("at cluster version 9, %s resumes with the upgrade", (rule) => {
    const { apply, expectNextRun } = setBack(9, rule, 2 * HOUR, MIDNIGHT_MS - DAY);
    apply(adopt(10));
    expectNextRun(MINUTE);
  });
});
