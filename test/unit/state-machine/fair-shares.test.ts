/** Tests per-user accounting in the state machine, and which user's data is dropped at a limit. */

import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { sharedCounts } from "../../support/counts.ts";
import { delayOf } from "./delay-script.ts";
import type { Driver } from "./driver.ts";
import { publish } from "./fleet-commands.ts";
import { close, open, subscribe, willOf } from "./session-script.ts";
import { by, consumerOf, loginOf, presenceOf, sixthGoldenDriver, withUsers } from "./user-script.ts";

const times = <Item>(count: number, make: (n: number) => Item): Item[] =>
  Array.from({ length: count }, (_, n) => make(n));
const keyed = (user: string, n: number): Command => by(user, publish(user, {}, `key-${n}`));

describe("a full table of idempotency keys", () => {
  it("evicts the oldest key of the user with the most keys", () => {
    const driver = withUsers({ idempotencyKeysMax: 100, idempotencyAgeMs: 1_000 });
    const ofAna = times(5, (n) => keyed("ana", n));
    driver.apply(...ofAna);
    driver.checkpoint();
    driver.restart();
    driver.apply(...times(1_000, (n) => keyed("greedy", n)));
    expect(driver.apply(...ofAna).results).toMatchObject(times(5, () => ({ replayed: true })));
    expect(driver.apply(keyed("greedy", 905), keyed("greedy", 904)).results).toMatchObject([
      { replayed: true },
      { replayed: false },
    ]);
    driver.timeMs += 1_000;
    driver.apply({ kind: "tick" });
    expect(driver.machine.idempotency.size).toBe(0);
  });

  it("evicts the oldest key overall in cluster version 6", () => {
    const driver = withUsers({ idempotencyKeysMax: 3 }, undefined, 6);
    driver.apply(keyed("ana", 0), ...times(3, (n) => keyed("greedy", n)));
    expect(driver.result(keyed("ana", 0))).toMatchObject({ replayed: false });
  });
});

describe("the shared subscriptions of all users", () => {
  const join = (driver: Driver): void =>
    void driver.apply(
      open("g", { identity: loginOf("greedy") }),
      subscribe(1, 1, ...times(20, (n) => ({ filter: "greedy", share: `g${n}` }))),
      open("a", { identity: loginOf("ana") }),
      subscribe(2, 1, { filter: "ana", share: "a" }),
    );

  it("below cluster version 12, drop waiting messages from the user with the most, even if each of its subscriptions is small", () => {
    const driver = withUsers({ sharedWaitingMax: 100 }, undefined, 11);
    join(driver);
    driver.apply(close(1, 1), close(2, 1));
    driver.apply(
      ...times(10, () => publish("greedy")),
      ...times(30, () => publish("ana")),
      ...times(10, () => publish("greedy")),
    );
    expect([...driver.machine.shares.byNumber.values()].at(-1)?.waiting).toBe(30);
    const { waiting, lost } = sharedCounts(driver.machine);
    expect(waiting).toBeLessThanOrEqual(100);
    expect(waiting + lost).toBe(430);
  });

  it("keep delivering to other users when one user's subscribers reach the limit on unacknowledged messages", () => {
    const driver = withUsers({ sharedHeldMax: 20 });
    join(driver);
    driver.apply(publish("greedy"), publish("ana"));
    expect(driver.machine.sessions.byNumber(2)?.shared).toHaveLength(1);
  });
});

it("wills, delayed messages, presences and client events are charged to the user that caused them", () => {
  const driver = withUsers();
  driver.apply(
    { kind: "announce-clients", isOn: true },
    open("a", { identity: loginOf("ana"), will: willOf("will", { retain: true }) }),
    by("ana", delayOf("later", "k", {}, { retain: true })),
    by("ana", presenceOf("here", 1)),
  );
  expect(driver.machine.holdings.of("ana")).toMatchObject({
    topics: 3,
    systemTopics: 1,
    retained: 2,
    delayed: 1,
    sessions: 1,
  });
  driver.timeMs += 1_000;
  driver.apply(
    close(1, 1, { withWill: true, expirySeconds: 0 }),
    by("rui", publish("here", { retain: true })),
  );
  expect(driver.machine.holdings.of("ana")).toMatchObject({
    topics: 3,
    systemTopics: 1,
    retained: 3,
    delayed: 0,
    sessions: 0,
  });
  driver.apply(
    ...[...driver.machine.topics.all()].map(({ name }): Command => ({ kind: "delete-topic", topic: name })),
  );
  expect([...driver.machine.holdings.all()]).toEqual([]);
});

it("a restart at any point changes no result, and the per-user totals match the state", async () => {
  const makers: readonly ((user: string, n: number, machine: Machine) => Command)[] = [
    keyed,
    (user, n) => by(user, publish(`t${n}`, { retain: true, payload: new Uint8Array(300 * n) }, user)),
    (user, n) => by(user, publish(`t${n}`)),
    (user, n) => by(user, delayOf(`t${n}`, user, { idempotency: { key: user, digest: "00" } })),
    (user, n) => by(user, presenceOf(`t${n}`, n)),
    (user, n) => by(user, { kind: "create-topic", topic: `t${n}`, retention: {}, ifMissing: false }),
    (_, n) => ({ kind: "delete-topic", topic: `t${n}` }),
    (user, n) => consumerOf(`t${n}`, { workers: [user] }),
    (user, n) => open(user, { identity: loginOf(user), cleanStart: n === 0, will: willOf(`t${n}`) }),
    (user, n, machine) => {
      const { number = 0, epoch = 0 } = machine.sessions.byClientId(user) ?? {};
      return n === 0
        ? close(number, epoch)
        : subscribe(number, epoch, { filter: "#" }, { filter: "#", share: `g${n}` });
    },
  ];
  const step = fc.tuple(
    fc.constantFrom(...makers),
    fc.constantFrom("greedy", "ana", "rui"),
    fc.nat(3),
    fc.boolean(),
  );
  const sums = ({ holdings }: Machine) =>
    ["greedy", "ana", "rui"].map((user) => {
      // Skip the totals that a restart may change. For example, the state does not store which user a new topic is charged to.
      const { user: _, items, topics, delayMemory, ...exact } = holdings.of(user);
      return exact;
    });
  await fc.assert(
    fc.property(fc.array(step, { minLength: 60, maxLength: 90 }), (steps) => {
      const options = {
        idempotencyKeysMax: 4,
        idempotencyAgeMs: 4_000,
        sharedWaitingMax: 5,
        sharedHeldMax: 2,
      };
      const [running, restarted] = [withUsers(options), withUsers(options)];
      for (const [make, user, n, restarts] of steps) {
        const command = make(user, n, running.machine);
        for (const driver of [running, restarted]) driver.timeMs += 100;
        expect(restarted.result(command)).toEqual(running.result(command));
        restarted.checkpoint();
        if (restarts) restarted.restart();
      }
      restarted.restart();
      expect(restarted.machine.stateHash()).toBe(running.machine.stateHash());
      expect(sums(restarted.machine)).toEqual(sums(running.machine));
      for (const { machine } of [running, restarted]) {
        const total = (of: "topics" | "delayMemory") =>
          [...machine.holdings.all()].reduce((sum, it) => sum + it[of], 0);
        expect(total("topics")).toBe(machine.topics.size + machine.topics.expectedCount);
        expect(total("delayMemory")).toBe(machine.memoryParts.delayMemory);
      }
    }),
    { numRuns: 25 },
  );
});

describe("the state of cluster version 6", () => {
  const lines = readFileSync(new URL("../golden/state-behaviour-6.txt", import.meta.url), "utf8")
    .trim()
    .split("\n");

  it("loads from the bytes that its release wrote", () => {
    const driver = sixthGoldenDriver();
    driver.checkpoint();
    const records = lines
      .map((line) => line.split(" "))
      .map(([hex, key]) => ({ key: key!, value: Buffer.from(hex!, "hex") }));
    const hash = driver.machine.stateHash();
    driver.machine = Machine.load(records);
    expect(driver.machine.stateHash()).toBe(hash);
    driver.apply({ kind: "adopt-behaviour", clusterVersion: 7 }, by("ana", publish("a", { retain: true })));
    expect(driver.result(by("ana", publish("a", { retain: true }, "key")))).toMatchObject({ replayed: true });
    expect(driver.machine.holdings.of("")).toMatchObject({ topics: 3, retained: 1 });
    expect(driver.machine.holdings.of("ana")).toMatchObject({ delayed: 1, retained: 1 });
  });
});
