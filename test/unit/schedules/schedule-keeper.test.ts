/** The leader's task on a real machine and a manual clock. */
import { expect, it } from "vitest";
import { NO_LIMITS } from "../../../src/access/model.js";
import type { Command } from "../../../src/commands/command.js";
import { nextOccurrence } from "../../../src/schedules/cron.js";
import { ScheduleKeeper } from "../../../src/schedules/schedule-keeper.js";
import { needsRoom } from "../../../src/state-machine/disk-space.js";
import type { StoredMessage } from "../../../src/state-machine/effects.js";
import { ManualClock } from "../../support/manual-clock.js";
import { change, grant, loginOf, revoke, user } from "../access/changes.js";
import { cronOf, everyOf } from "../state-machine/delay-script.js";
import { appended, Driver, START_MS } from "../state-machine/driver.js";
import { removeRule, setRule } from "../state-machine/retention-script.js";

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
  const keeper = new ScheduleKeeper({
    clock,
    isLeader: () => node.isLeader,
    machine: () => driver.machine,
    calendar: { next: (rule, nowMs) => (node.knowsZones ? nextOccurrence(rule, nowMs) : null) },
    submit(command, done) {
      node.proposals += 1;
      if (!node.isFull || !needsRoom(command)) apply(command);
      done();
    },
  });
  keeper.start();
  const users = change(user("root"), user("ann"), grant("@everyone", "write", "#"));
  apply({ kind: "adopt-behaviour", behaviour: 7 }, users, ...first);
  const of = (name: string): StoredMessage[] => messages.filter(({ topic }) => topic.name === name);
  const secondsOf = (name: string): number[] =>
    of(name).map(({ timestampMs }) => Math.floor((timestampMs - START_MS) / 1_000));
  return { clock, driver, node, apply, of, secondsOf };
}

const byAnn = (command: Command): Command => ({ ...command, actor: { revision: 1, login: loginOf("ann") } });
const manyOfAnn = (length: number, everyMs: number): Command[] =>
  Array.from({ length }, (_, nth) => byAnn(everyOf("ann", `k${nth}`, everyMs)));
const BOTH = [everyOf("every", "k", 10_000), cronOf("cron", "k", "*/10 * * * * *", START_MS + 10_000)];

it("proposes one entry for each time, and sets no timer without a schedule", () => {
  expect(leading().clock.nextTimerMs).toBeNull();
  const { clock, node, secondsOf } = leading(...BOTH);
  clock.advance(35_000);
  expect([secondsOf("every"), secondsOf("cron"), node.proposals]).toEqual([[10, 20, 30], [10, 20, 30], 3]);
});

it.each(["isLeader", "isFull", "knowsZones"] as const)(
  "publishes one late message after %s was wrong",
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

it("waits for room in a refusing budget, without filling the log", () => {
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

it("is not held up by a registration in every millisecond", () => {
  const { clock, apply, secondsOf } = leading();
  for (let ms = 0; ms < 3_500; ms += 1) {
    apply(everyOf("t", "k", 1_000));
    clock.advance(1);
  }
  expect(secondsOf("t")).toEqual([1, 2, 3]);
});

it("keeps a user's schedules within its rate, and gives each its turn", () => {
  const limit = change({ op: "set-limits", to: "ann", limits: { ...NO_LIMITS, publishesPerSecond: 10 } });
  const { clock, of, secondsOf } = leading(...manyOfAnn(50, 1_000), limit, everyOf("other", "k", 2_000));
  clock.advance(10_050);
  expect(of("ann")).toHaveLength(101);
  expect(new Set(of("ann").map(({ payload }) => String(payload))).size).toBe(50);
  expect(secondsOf("other")).toEqual([2, 4, 6, 8, 10]);
});

it("publishes a crowd in steps and in order, with another user's schedule in the first", () => {
  const { clock, node, of } = leading(...manyOfAnn(5_000, 60_000), everyOf("other", "k", 60_000));
  clock.advance(61_000);
  expect(of("ann").map(({ payload }) => String(payload))).toEqual(
    Array.from({ length: 5_000 }, (_, nth) => `k${nth}`),
  );
  expect([of("other")[0]?.position, node.proposals]).toEqual([2, 5]);
});

it("skips the occurrences without a right, and ends with its user", () => {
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

it("keeps the schedules that were in line when its time fell back", () => {
  const { clock, of } = leading(...manyOfAnn(2_000, 60_000));
  clock.advance(60_000);
  clock.jump(-5_000);
  clock.advance(6_000);
  expect(of("ann")).toHaveLength(2_000);
});
