/**
 * Tests the MQTT delivery guarantees while clients lose connections and nodes crash at random. An independent checker
 * verifies that:
 * - QoS 1 messages arrive at least once, and their first deliveries are in order.
 * - QoS 2 messages arrive exactly once.
 * - No packet id refers to two messages at once. The runs have very few packet ids, so that collisions are frequent.
 */

import { expect, test, vi } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { filterMatches } from "../../../../src/base/topic-names/topic-name.ts";
import { OLDEST_SERVING_VERSION } from "../../../../src/state-machine/cluster-version.ts";
import type { SubscriptionOptions } from "../../../../src/state-machine/command.ts";
import { sample } from "../../../support/effort.ts";
import { type Client, identifierOf, OWN, type PastRun, REPLACED, type Seen, World } from "./support/lives.ts";
import { options } from "./support/session.ts";

vi.mock(import("../../../../src/base/limits/limits.ts"), async (original) => {
  const real = await original();
  const { scale } = await import("./support/scale.ts");
  const limits = { ...real.limits };
  Object.defineProperty(limits, "inflightMax", { get: () => scale.inflightMax });
  Object.defineProperty(limits, "unsettledMax", { get: () => scale.unsettledMax });
  return { ...real, limits };
});

const SEEDS = sample(25, 100);
const STEPS = 160;
const TOPICS = ["a", "b", "c/1", "c/2", "s"];
const FILTERS = ["a", "b", "c/+", "#"];

const STEPS_BY_WEIGHT: readonly (readonly [number, (world: World, client: Client) => void])[] = [
  [26, (world) => world.publish(world.pick(TOPICS))],
  [24, (world) => world.node.commit(1 + world.below(6))],
  [24, (world) => world.turn()],
  [8, (world) => world.state.clock.advance(world.below(60))],
  [24, (world, client) => client.read(1 + world.below(6))],
  [20, (world, client) => client.answer(1 + world.below(4))],
  [6, (_, client) => client.shuffle()],
  [3, (_, client) => client.stall(true)],
  [6, (_, client) => client.stall(false)],
  [5, (world, client) => client.subscribe(own(world.pick(FILTERS), world.pick([1, 2, 2])))],
  [2, (world, client) => client.unsubscribe(world.pick(FILTERS))],
  [1, (_, client) => client.subscribe(own("r/+", 2))],
  [2, (world, client) => client.subscribe(own(world.pick(["q/+", "q/1", "+/2"]), world.pick([1, 2, 2])))],
  [1, (_, client) => client.unsubscribe("q/+")],
  [4, (world) => world.publish(world.pick(world.replaced), true)],
  [1, (world) => world.deleteRetained(world.pick(world.replaced))],
  [1, (_, client) => client.repeatPubrec()],
  [2, (_, client) => client.disconnect()],
  [1, (_, client) => client.lost()],
  [8, (_, client) => reconnect(client)],
  [1, (world) => world.die()],
  [1, (world) => world.state.adopt(OLDEST_SERVING_VERSION)],
  [1, (_, client) => client.connect()],
];

const PAST_FILTERS = ["t/+", "q/3"];
/** Retention removes this topic's oldest messages at random times. After a failover, the new node may still have them. */
const TRIMMED = "t/old";

const STEPS_WITH_PAST: typeof STEPS_BY_WEIGHT = [
  ...STEPS_BY_WEIGHT,
  [8, (world) => world.publish(world.pick(["t/1", "q/3"]))],
  [
    10,
    (world, client) =>
      client.subscribeToPast(
        PAST_FILTERS.slice(world.below(2)),
        world.pick([1, 2, 2]),
        world.below(world.node.head + 1),
      ),
  ],
  [3, (world, client) => client.unsubscribe(world.pick(PAST_FILTERS))],
  [3, ({ state, node, below }) => state.store.trimmed.set(node.topics.get(TRIMMED)!.id, below(node.head))],
  [2, (world) => world.state.adopt(OLDEST_SERVING_VERSION)],
  [30, (world) => exchange(world)],
];

function own(filter: string, qos: 1 | 2): SubscriptionOptions {
  return options(filter, qos, { subscriptionId: identifierOf(filter) });
}

function reconnect(client: Client): void {
  if (!client.isConnected) client.connect();
}

function chosen(steps: typeof STEPS_BY_WEIGHT, dice: number): (typeof STEPS_BY_WEIGHT)[number][1] {
  let left = dice;
  for (const [weight, step] of steps) {
    left -= weight;
    if (left < 0) return step;
  }
  throw new Error("the dice show too much");
}

function live(seed: number, isNarrow: boolean, hasPast: boolean): World {
  const world = new World(seed, isNarrow);
  const steps = hasPast ? STEPS_WITH_PAST : STEPS_BY_WEIGHT;
  if (hasPast) {
    for (let round = 0; round < 6; round += 1)
      for (const topic of [TRIMMED, "t/1", "q/3"]) world.publish(topic);
    world.node.commit();
    if (world.below(4) > 0) world.state.adopt(OLDEST_SERVING_VERSION);
  }
  const total = steps.reduce((sum, [weight]) => sum + weight, 0);
  for (let step = 0; step < STEPS; step += 1) {
    chosen(steps, world.unit() * total)(world, world.pick(world.clients));
  }
  calm(world);
  return world;
}

/** Runs one round trip between clients and node, so that later faults can hit a history replay that is well under way. */
function exchange(world: World): void {
  world.state.clock.advance(1);
  world.node.commit();
  for (const client of world.clients) {
    client.answer(world.below(6));
    client.read(world.below(6));
  }
}

/** Commits, reads and acknowledges everything, until delivery is quiescent. */
function calm(world: World): void {
  for (let round = 0; round < 400; round += 1) {
    for (const client of world.clients) {
      reconnect(client);
      client.stall(false);
      client.read(100);
      client.answer(100);
    }
    world.node.commit();
    world.state.clock.advance(limits.progressPeriodMs);
  }
}

function check(world: World): void {
  for (const client of world.clients) {
    const state = world.node.state.sessions.byNumber(client.session)!;
    expect(state.shared).toEqual([]);
    expect(state.passes).toEqual([]);
    expect(state.live).toMatchObject({ done: [], received: [] });
    expect(client.unreleased, "wait for PUBREL").toEqual([]);
    expect(state.inflight ?? []).toEqual([]);
    for (const subscriptionId of OWN) checkLive(world, client, subscriptionId);
    checkRetained(world, client);
    for (const run of client.runs) checkPast(world, client, run);
  }
  checkShared(world);
}

/** Returns whether a shared subscription also delivers this topic. A client may confuse such copies, so they are counted together. */
function isShared({ topic }: { topic: string }): boolean {
  return topic === "s";
}

function isWanted(client: Client, topic: string, position: number, id: number): boolean {
  return client.spans.some(
    ({ filter, since, until, subscriptionId }) =>
      subscriptionId === id && since < position && position <= until && filterMatches(filter, topic),
  );
}

function checkLive(world: World, client: Client, id: number): void {
  const seen = client.seen.filter(({ kind, subscriptionId }) => kind === "live" && subscriptionId === id);
  const counts = countsOf(seen);
  const wanted: number[] = [];
  for (const [index, message] of world.published.entries()) {
    const position = index + 1;
    if (isShared(message)) continue;
    const count = counts.get(position) ?? 0;
    if (!isWanted(client, message.topic, position, id))
      expect(count, `${position} was not asked for`).toBe(0);
    else if (message.qos === 0) expect(count).toBeLessThanOrEqual(1);
    else if (!message.isExcused && (count > 0 || !client.forgone.has(position))) {
      wanted.push(position);
      expect(count, `${position} is missing`).toBeGreaterThanOrEqual(1);
    }
  }
  const live = seen.filter(({ qos }) => qos > 0);
  const own = live.filter(({ position }) => !isShared(world.published[position - 1]!));
  for (const { position, qos } of own) {
    if (qos === 2) expect(counts.get(position), `${position} came more than once`).toBe(1);
  }
  const inOrder = own.filter(({ position }) => !world.published[position - 1]!.isExcused);
  expect([...new Set(inOrder.map(({ position }) => position))]).toEqual(wanted);
}

/** Checks that retained, replayed and live messages form one sequence without gaps or duplicates. */
function checkPast({ published }: World, client: Client, { filter, ids, after, until }: PastRun): void {
  const seen = client.seen.filter(
    ({ subscriptionId, position }) =>
      ids.includes(subscriptionId) && filterMatches(filter, published[position - 1]!.topic),
  );
  const counts = countsOf(seen);
  for (const { position, qos, kind } of seen) {
    if (qos !== 1) expect(counts.get(position), `${position} came more than once`).toBe(1);
    expect(position > after || kind === "retained", `${position} is too old`).toBe(true);
    expect(position).toBeLessThanOrEqual(until);
  }
  const owed = published.flatMap(({ topic, qos, isExcused }, index) =>
    index >= after && qos > 0 && !isExcused && topic !== TRIMMED && filterMatches(filter, topic)
      ? [index + 1]
      : [],
  );
  const got = [...counts.keys()].filter((position) => owed.includes(position));
  expect(got).toEqual(Number.isFinite(until) ? owed.filter((position) => counts.has(position)) : owed);
}

/** Checks that each SUBSCRIBE delivered every retained message, unless it was replaced, expired, or lost at QoS 0. */
function checkRetained(world: World, client: Client): void {
  for (const [index, { topic, qos, retain }] of world.published.entries()) {
    const copies = client.seen.filter((it) => it.kind === "retained" && it.position === index + 1);
    if (!retain) expect(copies).toEqual([]);
    else if (qos > 0 && !REPLACED.includes(topic)) {
      expect(copies.length).toBeGreaterThanOrEqual(client.retainedWanted);
    }
    const once = copies.filter((it) => it.qos !== 1).length;
    expect(once, `${index + 1}, retained`).toBeLessThanOrEqual(client.asked.get(index + 1) ?? 0);
  }
}

/** A shared subscription delivers each message to one member. A client with its own matching subscription gets another copy. */
function checkShared(world: World): void {
  for (const [index, message] of world.published.entries()) {
    if (!isShared(message)) continue;
    const position = index + 1;
    const ofPosition = world.clients.flatMap(({ seen }) => seen.filter((it) => it.position === position));
    const wanting = world.clients.filter((client) =>
      isWanted(client, message.topic, position, identifierOf("#")),
    );
    const copies = wanting.length + 1;
    const once = ofPosition.filter(({ qos }) => qos !== 1).length;
    expect(once, `copies of ${position}`).toBeLessThanOrEqual(copies);
    if (message.qos === 0 || message.isExcused) continue;
    const mayLack = wanting.filter(({ forgone }) => forgone.has(position)).length;
    expect(ofPosition.length, `copies of ${position}`).toBeGreaterThanOrEqual(copies - mayLack);
  }
}

function countsOf(seen: readonly Seen[]): Map<number, number> {
  const counts = new Map<number, number>();
  for (const { position } of seen) counts.set(position, 1 + (counts.get(position) ?? 0));
  return counts;
}

test.each([
  ["the default limit on unsettled messages", false, false],
  ["a low limit on unsettled messages, and many replaced retained messages", true, false],
  ["history replay", false, true],
  ["history replay and a low limit on unsettled messages", true, true],
])(`with %s, ${SEEDS} random runs keep the QoS 1, QoS 2 and packet id guarantees`, (_, isNarrow, hasPast) => {
  let deaths = 0;
  let copies = 0;
  let stored = 0;
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    try {
      const world = live(seed, isNarrow, hasPast);
      check(world);
      deaths += world.deaths;
      for (const client of world.clients) copies += client.seen.length;
      for (const { seen, runs } of world.clients)
        stored += seen.filter((it) =>
          runs.some(({ ids, asOf }) => ids[0] === it.subscriptionId && it.position <= asOf),
        ).length;
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error });
    }
  }
  expect(deaths).toBeGreaterThan(SEEDS / 2);
  expect(copies).toBeGreaterThan(20 * SEEDS);
  if (hasPast) expect(stored).toBeGreaterThan(10 * SEEDS);
});
