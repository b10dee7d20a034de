/** Tests which user a node rejects near a shared limit, and whose undelivered messages it drops first. */

import { describe, expect, it } from "vitest";
import { systemScheduler } from "../../../common/scheduler.ts";
import { chargedBytesOf } from "../../../src/base/limits/limits.ts";
import { NeededMessages } from "../../../src/services/retention/needed-messages.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { MachineOptions } from "../../../src/state-machine/machine.ts";
import { admissionOf, type TestAdmission } from "../../support/admission.ts";
import { delayOf } from "../state-machine/delay-script.ts";
import type { Driver } from "../state-machine/driver.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { open, subscribe, willOf } from "../state-machine/session-script.ts";
import { by, consumerOf, loginOf, presenceOf, withUsers } from "../state-machine/user-script.ts";

const LIMIT = 2 ** 19;
const payload = new Uint8Array(1_000);
type Make = (user: string, n: number) => Command;

const topic: Make = (user, n) => publish(`${user}/${n}`);
const retained: Make = (user, n) => publish(`${user}/${n}`, { retain: true, payload });
const delayed: Make = (user, n) => delayOf(user, `${n}`, {}, { payload });
const session: Make = (user, n) => open(`${user}${n}`, { identity: loginOf(user) });
const will: Make = (user, n) =>
  open(`${user}${n}`, { identity: loginOf(user), expirySeconds: 0, will: willOf("wills", { payload }) });
const filter: Make = (user, n) =>
  subscribe(user === "greedy" ? 1 : 2, 1, { filter: `${n}`.padEnd(900, "x") });

function watched(options: MachineOptions = {}, users = ["greedy", "ana"]) {
  const driver = withUsers(options, users);
  driver.apply(publish("wills", { retain: true }), ...users.map((user) => session(user, -1)));
  const machine = () => driver.machine;
  const small = admissionOf(machine, { limitBytes: LIMIT });
  return { driver, small, memory: small.memory, pools: admissionOf(machine) };
}

function isAdmitted({ admit }: TestAdmission, command: Command): boolean {
  return admit(command, loginOf("greedy")).kind === "reserved";
}

/** Submits until the first refusal. */
function fill(driver: Driver, { admission }: TestAdmission, user: string, make: Make) {
  const outcome = { taken: 0, refusal: "" };
  while (outcome.refusal === "" && outcome.taken < 5_000) {
    const command = by(user, make(user, outcome.taken));
    const reservation = admission.reserve(command, loginOf(user));
    const result = reservation.kind === "failed" ? reservation : driver.result(command);
    if (result.kind === "failed") outcome.refusal = `${result.code}: ${result.detail}`;
    else outcome.taken += 1;
  }
  return outcome;
}

describe("the per-user memory quota", () => {
  it.each<[string, string, Make]>([
    ["topics", "topics", topic],
    ["retained messages", "retained messages", retained],
    ["delayed messages", "delayed messages", delayed],
    ["persistent sessions", "sessions", session],
    ["wills", "sessions", will],
    ["subscriptions", "sessions", filter],
    ["unread retained passes", "sessions", () => subscribe(1, 1, { filter: `${"x".repeat(900)}/#` })],
    ["presences", "topics", (user, n) => presenceOf(`${user}/${n}`, n)],
    ["keys", "idempotency keys", (user, n) => publish(user, {}, `${n}`)],
  ])(
    "leaves memory for others when one user fills it with %s, unless that is the only user",
    (_, named, make) => {
      const { driver, small, memory } = watched();
      expect(fill(driver, small, "greedy", make).refusal).toMatch(
        new RegExp(`^memory_full.*quota.*its ${named}`),
      );
      expect(chargedBytesOf(driver.machine.size)).toBeGreaterThan(0.89 * LIMIT);
      expect(memory.advisedUses()[0]?.advice).toMatch(new RegExp(`^${named}.*"greedy"`));
      expect(fill(driver, small, "ana", topic).taken).toBeGreaterThan(8);

      const alone = watched({}, ["greedy"]);
      expect(fill(alone.driver, alone.small, "greedy", make).refusal).toContain(`is full; ${named}`);
      expect(chargedBytesOf(alone.driver.machine.size)).toBeGreaterThanOrEqual(LIMIT);
    },
  );

  it("still lets a user at its quota replace a delayed message, send an idempotency key and connect", () => {
    const { driver, small } = watched();
    fill(driver, small, "greedy", delayed);
    const renewal = delayOf("greedy", "0", {}, { payload: new Uint8Array(1_100) });
    for (const command of [renewal, publish("wills", {}, "key"), session("greedy", -1)])
      expect(isAdmitted(small, command)).toBe(true);
  });

  it("keeps one user's burst from filling the memory", () => {
    const { driver, small, memory } = watched();
    const burst = Array.from({ length: 1_000 }, (_, n) => by("greedy", topic("greedy", n)));
    driver.apply(...burst.filter((command) => isAdmitted(small, command)));
    expect([memory.hasCapacityFor("greedy"), memory.hasCapacityFor("ana")]).toEqual([false, true]);
  });

  it("keeps one user's simultaneous large commands on all members from filling the memory", () => {
    const driver = withUsers({}, ["greedy", "ana"]);
    const report = { limitBytes: LIMIT, stateBytes: 0, clientBytes: 0, appliedIndex: 0 };
    const peers = () => new Map(["2", "3"].map((id) => [id, report]));
    const member = (): TestAdmission => admissionOf(() => driver.machine, { limitBytes: LIMIT, peers });
    for (const share of [0.4, 0.1, 0.1, 0.1]) {
      const large = { retain: true, payload: new Uint8Array(Math.floor((share * LIMIT) / 2)) };
      const commands = ["a", "b", "c"].map((name) =>
        by("greedy", publish(`greedy/${share}/${name}/${driver.machine.head}`, large)),
      );
      driver.apply(...commands.filter((it) => isAdmitted(member(), it)));
    }
    expect(chargedBytesOf(driver.machine.size)).toBeGreaterThan(LIMIT / 2);
    expect(member().memory.hasCapacityFor("ana")).toBe(true);
  });

  it("rejects a single command that is larger than all remaining memory", () => {
    const { driver, small } = watched({}, ["greedy"]);
    const shares = Array.from({ length: 2_000 }, (_, n) => ({ filter: "a", share: `g${n}` }));
    expect(fill(driver, small, "greedy", () => subscribe(1, 1, ...shares))).toEqual({
      taken: 0,
      refusal: expect.stringContaining("more than is left"),
    });
  });
});

it.each<[MachineOptions, string, Make]>([
  [{ topicsMax: 100 }, "too_many_topics", topic],
  [{ topicsMax: 100 }, "too_many_topics", (user, n) => delayOf(`${user}/${n}`, "k")],
  [{ retainedMessagesMax: 100 }, "retained_full", retained],
  [{ retainedBytesMax: 100_000 }, "retained_full", retained],
  [{ delayedMessagesMax: 100 }, "delayed_full", delayed],
  [{ delayedBytesMax: 102_000 }, "delayed_full", delayed],
  [{ sessionsMax: 100 }, "too_many_sessions", session],
  [{ willBytesMax: 100_000 }, "too_many_sessions", will],
  [{ subscriptionsMax: 100 }, "too_many_subscriptions", filter],
])(
  "each user may take nine tenths of the capacity that other users leave, under the limit %j",
  (options, code, make) => {
    const { driver, pools } = watched(options);
    const { taken, refusal } = fill(driver, pools, "greedy", make);
    expect(refusal).toContain(`${code}: this user has reached its quota`);
    expect(taken).toBeOneOf([88, 89, 90]);
    expect(fill(driver, pools, "ana", make).taken).toBeOneOf([8, 9]);
  },
);

it("a user who has reached its quotas can still resume a session and slightly enlarge a retained message", () => {
  const { driver, pools } = watched({ topicsMax: 100, retainedBytesMax: 100_000 });
  fill(driver, pools, "greedy", retained);
  driver.apply(by("ana", retained("ana", 0)), by("ana", retained("ana", 1)));
  const connect = (id: string) => open(id, { identity: loginOf("greedy"), will: willOf("new") });
  const store = (bytes: number) => publish("greedy/0", { retain: true, payload: new Uint8Array(bytes) });
  const commands = [connect("greedy-1"), store(1_010), connect("another"), store(2_000)];
  const kinds = commands.map((command) => pools.admission.reserve(command, loginOf("greedy")).kind);
  expect(kinds).toEqual(["reserved", "reserved", "failed", "failed"]);
});

describe("when undelivered messages must be dropped for space", () => {
  /** Ranks undelivered messages for eviction. Each reader is [user, filter], and `bytes` gives each topic's [older, newer] sizes. */
  async function ranked(
    readers: readonly (readonly [string, string])[],
    bytes: Record<string, number[]>,
  ): Promise<number[]> {
    const driver = withUsers();
    const names = Object.keys(bytes);
    driver.apply(...readers.map(([user, filter], n) => consumerOf(`c${n}`, { user, filters: [filter] })));
    driver.apply(...[...names, ...names].map((name) => publish(name)));
    const topicIds = names.map((name) => driver.machine.topics.byName(name)!.id);
    const holds = new NeededMessages(() => driver.machine, systemScheduler);
    await holds.gather(new Map(topicIds.map((id) => [id, driver.machine.head])));
    const ends = [names.length, 2 * names.length];
    const cells = Float64Array.from(Object.values(bytes).flat());
    return [...(await holds.rank({ topicIds, sessionRows: 0, ends, bytes: cells }))];
  }

  it("a user with many small backlogs loses messages before a user with one larger backlog but a smaller total", async () => {
    const ranks = await ranked(
      [
        ["greedy", "a"],
        ["greedy", "b"],
        ["ana", "c"],
      ],
      { a: [4, 4], b: [4, 4], c: [5, 5] },
    );
    expect(ranks).toEqual([16, 8, 16, 8, 10, 5]);
  });

  it("the largest backlog loses messages first, if all belong to the same user", async () => {
    expect(
      await ranked(
        [
          ["", "a"],
          ["", "b"],
        ],
        { a: [50, 50], b: [1, 1] },
      ),
    ).toEqual([102, 52, 2, 1]);
  });

  it("a message that several users need is charged to the user with the smallest backlog", async () => {
    const ranks = await ranked(
      [
        ["greedy", "#"],
        ["ana", "b"],
        ["ana", "b"],
      ],
      { a: [50, 50], b: [1, 1] },
    );
    expect(ranks).toEqual([102, 51, 2, 1]);
  });
});

it("an expired retained message does not disable the per-user quota on retained messages", () => {
  const { driver, pools } = watched({ retainedMessagesMax: 200 });
  driver.apply(by("greedy", publish("old", { retain: true, payload, expiresAtMs: driver.timeMs + 1 })));
  driver.timeMs += 1;
  expect(fill(driver, pools, "greedy", retained).refusal).toMatch(/^retained_full.*quota/);
  expect(fill(driver, pools, "ana", retained).taken).toBeGreaterThan(10);
});
