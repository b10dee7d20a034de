/**
 * Checks ordered shared subscriptions in the state machine against a seeded model of these rules:
 *
 * 1. A key's unacknowledged messages are all with one worker.
 * 2. A message is assigned only after every earlier message of its key that is not acknowledged.
 * 3. While the connected workers stay the same, a key stays with its worker.
 * 4. A message waits only for its own key or its own worker.
 * 5. A node that restarts assigns messages exactly as one that keeps running.
 */
import { expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import { dropAt } from "../../../src/state-machine/drops.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import type { MachineOptions } from "../../../src/state-machine/machine.ts";
import { Chance } from "../../sim/world/chance.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, Driver } from "./driver.ts";
import { close, open, progress, subscribe, unsubscribe } from "./session-script.ts";

const SHARE = { filter: "devices/#", share: "ingest" };
const setShare = (order: "none" | "topic", levels = 0): Command => ({
  kind: "set-share",
  name: "ingest",
  order,
  levels,
});
const reading = (topic: string, qos: 0 | 1 | 2 = 1) => publishOf(topic, "m", {}, { qos });
const assignedIn = ({ effects }: Applied) =>
  effects.flatMap((it) =>
    it.kind === "shared-assigned" ? it.items.map((item) => ({ session: it.session, ...item })) : [],
  );

/** Runs each command on two state machines, of which only the second ever restarts. */
class Group {
  readonly steady: Driver;
  readonly restarting: Driver;
  /** The topic of each message, by position. */
  readonly topics = new Map<number, string>();
  /** The client id that was last assigned a message of each topic. */
  readonly lastWorker = new Map<string, string>();

  constructor(levels = 0, options: MachineOptions = {}) {
    this.steady = new Driver(options);
    this.restarting = new Driver(options);
    this.apply({ kind: "adopt-behaviour", clusterVersion: 11 }, setShare("topic", levels));
  }

  get shared() {
    return [...this.steady.machine.shares.byNumber.values()][0];
  }

  apply(...commands: Command[]) {
    const applied = this.steady.apply(...commands);
    const assigned = assignedIn(applied);
    expect(assignedIn(this.restarting.apply(...commands))).toEqual(assigned);
    for (const { position, topic } of appended(applied)) this.topics.set(position, topic.name);
    const named = assigned.map((it) => ({
      ...it,
      worker: this.steady.machine.sessions.byNumber(it.session)!.clientId,
    }));
    for (const { position, worker } of named) this.lastWorker.set(this.topics.get(position)!, worker);
    return named;
  }

  restart(): void {
    this.restarting.checkpoint();
    this.restarting.restart();
    expect(this.restarting.machine.stateHash()).toBe(this.steady.machine.stateHash());
    expect(this.restarting.machine.size.memoryBytes).toBe(this.steady.machine.size.memoryBytes);
  }

  session(name: string) {
    return this.steady.machine.sessions.byClientId(name);
  }

  /** Returns the session number and epoch with which a worker's commands begin. */
  at(name: string): [number, number] {
    return [this.session(name)!.number, this.session(name)!.epoch];
  }

  held(name: string): number[] {
    return this.session(name)?.shared.map(({ position }) => position) ?? [];
  }

  report(name: string, news: Parameters<typeof progress>[2]): Command {
    return progress(...this.at(name), { source: this.shared?.number ?? 0, ...news });
  }

  join(name: string, window = 256, qos: 0 | 1 | 2 = 1, expirySeconds = 1e6) {
    return [
      ...this.apply(open(name, { cleanStart: false, expirySeconds })),
      ...this.apply(subscribe(...this.at(name), { ...SHARE, qos })),
      ...this.apply(this.report(name, { window })),
    ];
  }

  /** Publishes one message with QoS 0 to each topic, and returns the workers that got them. */
  owners(topics: readonly string[]): string[] {
    this.apply(...topics.map((topic) => reading(topic, 0)));
    return topics.map((topic) => this.lastWorker.get(topic)!);
  }
}

const devices = (count: number) => Array.from({ length: count }, (_, at) => `devices/${at}`);

function run(seed: number): number {
  const chance = new Chance(seed);
  const group = new Group(2, { sharedBacklogMax: chance.pick([30, 100_000]) });
  const names = ["a", "b", "c", "d"];
  const windows = new Map<string, number>();
  const keyOf = (position: number) => group.topics.get(position)!.split("/", 2).join("/");
  const isConnected = (name: string) => group.session(name)?.owner != null;
  const isWorking = (name: string) => isConnected(name) && group.session(name)!.subscriptions.length > 0;
  const isWaiting = (position: number) => group.shared?.queue.backlog.has(position) === true;
  let owners = new Map<string, string>();
  let moves = 0;

  const commandOf = (name: string): Command => {
    const held = group.held(name);
    const dice = chance.whole(1, 100);
    if (dice <= 45)
      return reading(
        `devices/${chance.whole(1, 8)}/${chance.pick(["x", "y"])}`,
        chance.pick([1, 1, 1, 2] as const),
      );
    if (!isConnected(name) || dice <= 47)
      return open(name, { cleanStart: chance.of(0.2), expirySeconds: chance.pick([0, 1e6]) });
    if (!isWorking(name) && dice <= 80)
      return subscribe(...group.at(name), { ...SHARE, qos: chance.pick([1, 2] as const) });
    if (dice <= 49) return close(...group.at(name));
    if (dice <= 51) return { ...unsubscribe(...group.at(name)), filters: [SHARE] } as Command;
    if (dice <= 54) return group.report(name, { begun: held.slice(0, chance.whole(0, held.length)) });
    if (dice <= 62) return group.report(name, { window: chance.pick([0, 1, 3, 20]) });
    return group.report(name, { done: held.filter(() => chance.of(0.5)) });
  };

  for (let step = 0; step < 400; step += 1) {
    const where = `seed ${seed}, step ${step}`;
    const commands = Array.from({ length: chance.whole(1, 4) }, () => commandOf(chance.pick(names)));
    if (commands.some(({ kind }) => kind !== "publish" && kind !== "progress")) owners = new Map();
    const isSteady = commands.every(({ kind }) => kind === "publish" || kind === "progress");
    for (const { position, worker } of group.apply(...commands)) {
      const key = keyOf(position);
      if (isSteady) expect(owners.get(key) ?? worker, where).toBe(worker);
      if (isSteady) owners.set(key, worker);
    }
    const holders = new Map<string, string>();
    for (const name of names) {
      windows.set(name, group.session(name)?.memberships[0]?.window ?? 0);
      for (const position of group.held(name)) {
        expect(holders.get(keyOf(position)) ?? name, where).toBe(name);
        holders.set(keyOf(position), name);
      }
      const unsent =
        group
          .session(name)
          ?.shared.filter(({ received }) => !received)
          .map(({ position }) => position) ?? [];
      for (const [at, position] of unsent.entries())
        expect(
          unsent.slice(at).filter((it) => it < position && keyOf(it) === keyOf(position)),
          where,
        ).toEqual([]);
    }
    const held = names.flatMap((name) => group.held(name));
    for (const position of [...group.topics.keys()].filter(isWaiting)) {
      const key = keyOf(position);
      const passed = held.filter((it) => it > position && keyOf(it) === key);
      expect(passed, where).toEqual([]);
      const owner = owners.get(key);
      if (owner === undefined) continue;
      expect(group.held(owner).length, where).toBeGreaterThanOrEqual(windows.get(owner)!);
    }
    moves += [...holders].filter(([, name]) => !isWorking(name)).length;
    if (chance.of(0.1)) group.restart();
  }

  for (const name of names) group.join(name, 20);
  for (let rounds = 0; names.some((name) => group.held(name).length > 0) && rounds < 1_000; rounds += 1)
    for (const name of names) group.apply(group.report(name, { done: group.held(name) }));
  expect(group.steady.machine.shares.counts, `seed ${seed}`).toMatchObject({ held: 0, waiting: 0 });
  group.restart();
  return moves;
}

it("an ordered subscription follows its rules in seeded runs", () => {
  const moves = Array.from({ length: 12 }, (_, at) => run(at + 1));
  expect(Math.max(...moves)).toBeGreaterThan(0);
});

it.each([2, 3, 4, 8])(
  "%i workers share 1,000 keys evenly, and a new one takes only about its share",
  (count) => {
    const group = new Group();
    const topics = devices(1_000);
    for (let at = 1; at < count; at += 1) group.join(`worker-${at}`);
    const before = group.owners(topics);
    group.join("new");
    const after = group.owners(topics);
    const moved = after.filter((name, at) => name !== before[at]);
    expect(new Set(moved)).toEqual(new Set(["new"]));
    for (const name of new Set(after))
      expect(after.filter((it) => it === name).length).toBeLessThan((1.3 * 1_000) / count);
    group.apply(close(...group.at("new")));
    expect(group.owners(topics)).toEqual(before);
  },
);

it("a key moves to a new worker only when the old one has acknowledged its messages", () => {
  const group = new Group();
  const topics = devices(20);
  group.join("old");
  group.apply(...topics.map((topic) => reading(topic)));
  group.join("new");
  const second = group.apply(...topics.map((topic) => reading(topic)));
  expect(new Set(second.map(({ worker }) => worker))).toEqual(new Set(["old"]));
  expect(new Set(group.owners(topics))).toEqual(new Set(["old"]));
  const moved = group.apply(group.report("old", { done: group.held("old") }));
  expect(new Set(moved.map(({ worker }) => worker))).toEqual(new Set(["new"]));
  expect(second.length + moved.length).toBe(20);
});

it("the keys of a worker with unacknowledged QoS 2 messages wait until it returns or its session ends", () => {
  const group = new Group();
  group.join("gone", 256, 2);
  group.apply(
    reading("devices/1", 1),
    reading("devices/1", 2),
    reading("devices/1", 1),
    reading("devices/2", 1),
  );
  group.apply(close(...group.at("gone")));
  expect(group.join("other").map(({ position }) => position)).toEqual([4]);
  expect(group.held("gone")).toEqual([1, 2]);
  const ended = group.apply(open("gone", { cleanStart: true }));
  expect(ended.map(({ position }) => position)).toEqual([1, 3]);
});

it("drops are counted by cause, beyond what the list of drops keeps, and survive a restart", () => {
  const group = new Group(0, { sharedBacklogMax: 10 });
  group.join("exact", 2, 2, 0);
  group.join("away");
  group.apply(close(...group.at("away")));
  group.apply(...devices(512).map((topic) => reading(topic, 2)));
  const [first] = group.held("exact");
  const rejection = group.report("exact", { done: [first!], drops: [dropAt(first!, "rejected", true, 0)] });
  group.apply(rejection);
  // A node may report the same progress twice.
  group.apply(rejection);
  group.apply(close(...group.at("exact")));
  group.apply(reading("devices/1", 0));
  group.restart();
  const dropped = { backlogFull: 500, noWorker: 1, workerLeft: 2, undeliverable: 1, skipped: 0 };
  for (const { machine } of [group.steady, group.restarting])
    expect([...machine.shares.byNumber.values()][0]?.outcomes.dropped).toEqual(dropped);
});

it.each(["before", "after"])(
  "a new worker gets what the last one left when it unsubscribed and disconnected, if the order was set %s that",
  (when) => {
    const group = new Group();
    if (when === "after") group.apply(setShare("none"));
    group.join("old");
    group.apply(reading("devices/1"), reading("devices/1"));
    group.apply({ ...unsubscribe(...group.at("old")), filters: [SHARE] } as Command);
    group.apply(close(...group.at("old")));
    group.restart();
    group.join("new");
    group.apply(setShare("topic"));
    group.apply(reading("devices/1"));
    expect(group.held("new")).toEqual([1, 2, 3]);
    group.restart();
  },
);

it("a stalled worker fills the backlog with its own keys, and the others lose nothing", () => {
  const group = new Group(0, { sharedBacklogMax: 1_000 });
  const topics = devices(100);
  group.join("stalled", 1);
  group.join("quick", 100);
  const own = group.owners(topics).filter((name) => name === "quick").length;
  for (let round = 0; round < 40; round += 1) {
    expect(
      group.apply(...topics.map((topic) => reading(topic))).filter(({ worker }) => worker === "quick"),
    ).toHaveLength(own);
    group.apply(group.report("quick", { done: group.held("quick") }));
  }
  expect(group.shared!.queue.backlog.size).toBe(1_000);
  group.restart();
});

it("the order can be turned on and off while messages wait, also those of a deleted topic", () => {
  const group = new Group();
  group.apply(setShare("none"));
  group.join("a", 1);
  group.join("b", 1);
  group.apply(...[1, 1, 1, 1, 2].map((at) => reading(`devices/${at}`)), {
    kind: "delete-topic",
    topic: "devices/2",
  });
  group.apply(setShare("topic"));
  group.restart();
  const ofFirst = (assigned: { position: number }[]) =>
    assigned.map(({ position }) => position).filter((it) => it < 5);
  // Both workers have a message of the first key, so its next one waits for at least the other worker.
  const next = ["a", "b"].flatMap((name) => group.apply(group.report(name, { done: [1, 2], window: 10 })));
  expect(ofFirst(next)).toEqual([3, 4]);
  expect(new Set(next.filter(({ position }) => position < 5).map(({ worker }) => worker)).size).toBe(1);
  group.apply(setShare("none"));
  group.restart();
  expect(
    new Set(group.apply(reading("devices/1"), reading("devices/1")).map(({ worker }) => worker)).size,
  ).toBe(2);
});

it.each([
  ["a", "b", "c"],
  ["c", "a", "b"],
  ["b", "c", "a"],
])(
  "a key that several workers had before the order was set waits for the others (%s, %s, %s)",
  (...names) => {
    const group = new Group();
    group.apply(setShare("none"));
    for (const name of ["a", "b", "c"]) group.join(name);
    group.apply(...Array.from({ length: 6 }, () => reading("devices/1")), setShare("topic"));
    group.join("new");
    group.apply(reading("devices/1"));
    const moved = names.flatMap((name) => {
      group.restart();
      const assigned = group.apply(group.report(name, { done: group.held(name).filter((it) => it < 7) }));
      const holders = names.filter((it) => group.held(it).length > 0);
      for (const { worker } of assigned) expect(holders.filter((it) => it !== worker)).toEqual([]);
      return assigned;
    });
    expect(moved.map(({ position }) => position)).toEqual([7]);
  },
);

it("keys take memory only while they have a message", () => {
  const group = new Group();
  group.join("a");
  const memory = () => group.steady.machine.memoryParts.sessionMemory;
  const before = memory();
  group.apply(...devices(2_000).map((topic) => reading(topic)));
  expect(memory()).toBeGreaterThan(before);
  while (group.held("a").length > 0) group.apply(group.report("a", { done: group.held("a") }));
  expect(memory()).toBe(before);
});

it("the setting is refused for an invalid name", () => {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 11 });
  for (const name of ["", "a/b", "+", "x".repeat(257)])
    expect(driver.result({ kind: "set-share", name, order: "topic", levels: 0 })).toMatchObject({
      code: "invalid_request",
    });
});
