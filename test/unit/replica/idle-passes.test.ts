/**
 * Tests that retention and the removal of empty topics skip the topics for which nothing can be due, and still
 * give the results of a pass over all topics.
 */
import { expect, it } from "vitest";
import { EmptyTopicRemover } from "../../../src/replica/maintenance/empty-topic-remover.ts";
import { RuleKeeper } from "../../../src/services/retention/rule-keeper.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { fixedTerms, sizeServices } from "../../support/retention-services.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { started } from "../consumers/script.ts";
import { EMPTY_MARK } from "../contracts/message-store.stream.ts";
import { opened } from "../store/store-on-disk.ts";

const AGE_MS = 60_000;
const LOOK_MS = 1_000;

/** Returns a state machine with a store. With `mayNotSkip`, each run of retention examines every topic. */
async function member({ mayNotSkip = false, bytes = 1e9 } = {}) {
  const [driver, clock] = [started(), new ManualClock()];
  const { machine } = driver;
  const resolve = (id: number) => machine.topics.byId(id)?.ref;
  const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes: 20_000, resolve });
  const apply = (...commands: Command[]) => {
    for (const effect of driver.apply(...commands).effects) {
      if (effect.kind === "append") store.append(effect.messages);
      if (effect.kind === "topic-deleted" || effect.kind === "topic-ended") store.forget(effect.topic.id);
    }
  };
  const rules = new RuleKeeper({
    ...fixedTerms({ ageMs: AGE_MS, bytes }, () => driver.timeMs),
    ...sizeServices(store, machine, clock),
    ...{ store, clock, machine: () => machine, disks: () => new Map(), isLeader: () => true, submit: apply },
  });
  /** Runs retention, and returns the number of topics whose limits it looked up. */
  const retain = async () => {
    await store.sync();
    const { ordinary, ...policy } = rules.beginRound(false);
    const examined = new Set<number>();
    const topic = (id: number) => examined.add(id) && policy.topic(id);
    await store.retain({ ...policy, topic, ...(!mayNotSkip && ordinary && { ordinary }) });
    return examined.size;
  };
  const looked = new Set<number>();
  new EmptyTopicRemover({
    ...{ clock, machine: () => machine, isLeader: () => true, emptyMs: LOOK_MS, periodMs: LOOK_MS },
    store: {
      stats: (id) => looked.add(id) && store.stats(id),
      get emptiedVersion() {
        return store.emptiedVersion;
      },
    },
    submit: (command, done) => {
      apply(command);
      done({ kind: "done" });
    },
    emptyEverywhere: async (topics) => topics,
  }).start();
  /** Lets the remover check once, and returns the number of topics that it examined. */
  const look = async () => {
    looked.clear();
    clock.advance(LOOK_MS);
    for (let turn = 0; turn < 20; turn += 1) await Promise.resolve(clock.advance(0));
    return looked.size;
  };
  const publish = (from: number, count: number) =>
    apply(...Array.from({ length: count }, (_, nth) => publishOf(`t/${from + nth}`, "x")));
  const contents = () => Array.from(machine.topics.all(), ({ id, name }) => ({ name, ...store.stats(id) }));
  return { driver, machine, rules, apply, retain, look, publish, contents };
}

it("retention examines only new, configured and old topics", async () => {
  const { driver, apply, retain, publish, contents } = await member();
  publish(0, 10);
  driver.timeMs += AGE_MS / 2;
  publish(10, 2_000);
  expect(await retain()).toBe(2_010);
  publish(2_000, 13);
  expect(await retain()).toBe(3);
  expect(await retain()).toBe(0);
  apply({ kind: "update-topic", topic: "t/500", retention: { ageMs: 1_000 } });
  expect(await retain()).toBe(2_013);
  expect(await retain()).toBe(1);
  driver.timeMs += AGE_MS / 2 + 1;
  expect(await retain()).toBeLessThanOrEqual(33);
  expect(contents().filter(({ messages }) => messages === 0)).toHaveLength(11);
});

it.each([1, 2, 3, 4])("retention removes the same messages as with full passes (seed %i)", async (seed) => {
  const bytes = seed % 2 === 0 ? 20_000 : 1e9;
  const members = [await member({ bytes }), await member({ bytes, mayNotSkip: true })];
  const random = seededRandom(seed);
  const below = (end: number) => Math.floor(random.unit() * end);
  const examined = [0, 0];
  for (let round = 0; round < 80; round += 1) {
    const [from, count, ms, action] = [below(300), below(40), below(8_000), below(24)];
    const [topic, filter] = [`t/${from}`, round % 2 === 0 ? "t/#" : `t/${from}`];
    const changes: Command[] = [
      { kind: "update-topic", topic, retention: { ageMs: 1_000 } },
      { kind: "update-topic", topic, retention: { ageMs: 10 * AGE_MS } },
      { kind: "update-topic", topic, retention: { ageMs: null, bytes: 1 } },
      { kind: "delete-topic", topic },
      { kind: "set-retention", rule: { filter, last: 1, whenFull: "drop" } },
      { kind: "remove-retention", filter: "t/#" },
      { kind: "remove-retention", filter: "t/#" },
    ];
    for (const [at, { driver, machine, rules, apply, retain, publish }] of members.entries()) {
      driver.timeMs += ms;
      publish(from, count);
      apply(changes[action] ?? { kind: "tick" });
      if (action === 7 && machine.topics.byName(topic)) await rules.previewOwn(topic, { ageMs: 1 });
      if (round % 3 === 0) await rules.rules();
      examined[at]! += await retain();
    }
    expect(members[0]?.contents()).toEqual(members[1]?.contents());
  }
  expect(examined[0]).toBeLessThan(examined[1]!);
});

it("the remover examines only new and empty topics, until another topic becomes empty", async () => {
  const { driver, machine, apply, retain, look, publish } = await member();
  apply({ kind: "create-topic", topic: "named", retention: {}, ifMissing: false });
  publish(0, 10);
  driver.timeMs += AGE_MS / 2;
  publish(10, 1_000);
  expect(await look()).toBe(1_011);
  publish(1_000, 13);
  await retain();
  expect(await look()).toBe(4);
  expect(await look()).toBe(1);
  driver.timeMs += AGE_MS / 2 + 1;
  await retain();
  expect(await look()).toBe(1_014);
  publish(0, 1);
  expect(await look()).toBe(11);
  expect(machine.topics.size).toBe(1_005);
  expect(await look()).toBe(1);
});
