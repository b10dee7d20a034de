/**
 * Tests that the indexes for a client with many subscriptions change nothing that it can observe. A client with few
 * has its filters and its session's list built from scratch for every change, and serves as the reference.
 */
import { expect, test } from "vitest";
import { seededRandom } from "../../../../load/lib/support.ts";
import { subscriptionsCost } from "../../../../src/state-machine/sessions/costs.ts";
import { sample } from "../../../support/effort.ts";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

const TOPICS = ["a", "b", "c/1", "c/2"];
const FILTERS = [...TOPICS, "c/+"];

const padding = (count: number) => Array.from({ length: count }, (_, at) => options(`pad/${at}`, 1));

/** Runs a random client that has `unused` more subscriptions, and returns its packets and its session's states. */
function run(seed: number, isPersistent: boolean, unused: number): string[] {
  const random = seededRandom(seed);
  const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(random() * items.length)]!;
  const nodes = new Succession();
  const connect = () => {
    const connected = nodes.connect({ isPersistent, receiveMax: pick([1, 3, 100]) });
    connected.subscribe(...padding(unused));
    return connected;
  };
  let peer = connect();
  let open: number[] = [];
  const log: string[] = [];
  const publish = (): unknown => nodes.node.publish(pick(TOPICS), { retain: random() < 0.2 });
  const anyOptions = () =>
    options(pick(FILTERS), pick([0, 1, 1]), {
      share: pick(["", "", "", "g"]),
      subscriptionId: pick([0, 0, 1]),
    });
  const subscribe = (): void => peer.subscribe(anyOptions());
  const unsubscribe = (): void => peer.unsubscribe(pick(FILTERS), pick(["", "", "", "g"]));
  const acknowledge = (): void => peer.puback(...open.splice(0, pick([1, 100])));
  const subscribeBeforePublish = (): void => {
    if (!isPersistent) return;
    const command = { kind: "subscribe" as const, ...peer.speaker, subscriptions: [anyOptions()] };
    nodes.node.submit(command, () => peer.delivery.subscriptionsChanged());
    publish();
  };
  const reconnect = (): void => {
    if (random() < 0.7) return;
    if (random() < 0.5) peer.disconnect();
    else nodes.die();
    peer = connect();
    open = [];
  };
  const commit = (): void => nodes.commitProgress();
  const steps = [publish, publish, publish, subscribe, subscribe, unsubscribe, acknowledge, acknowledge];
  for (let step = 0; step < 300; step += 1) {
    pick([...steps, subscribeBeforePublish, reconnect, commit])();
    const packets = peer.receive();
    open.push(...packets.flatMap((words) => /id=(\d+)/.exec(words)?.slice(1).map(Number) ?? []));
    const { subscriptions, activeCount, subscriptionCount } = peer.state;
    const used = subscriptions.filter(({ filter }) => !filter.startsWith("pad/"));
    log.push(
      ...packets,
      used.map((it) => `${it.share} ${it.filter} ${it.qos} ${it.since} ${it.until}`).join(),
    );
    expect(subscriptionCount).toBe(subscriptions.length);
    expect(activeCount).toBe(subscriptions.filter(({ until }) => until === Number.POSITIVE_INFINITY).length);
    expect(peer.state).toHaveProperty("subscriptionsBytes", subscriptionsCost(subscriptions));
  }
  expect(peer.failures).toEqual([]);
  return log;
}

const SEEDS = Array.from({ length: sample(8, 200) }, (_, seed) => seed + 1);

test.each(SEEDS)("a persistent session behaves the same with many unused subscriptions (seed %i)", (seed) => {
  expect(run(seed, true, seed % 2 === 0 ? 100 : 60)).toEqual(run(seed, true, 2));
});

test.each(SEEDS)("a clean session behaves the same with many unused subscriptions (seed %i)", (seed) => {
  expect(run(seed, false, seed % 2 === 0 ? 100 : 31)).toEqual(run(seed, false, 2));
});

test.each([true, false])(
  "clients that made equal subscriptions one by one come to share a queue",
  (isPersistent) => {
    const nodes = new Succession();
    const peers = ["one", "two"].map((clientId) => nodes.connect({ clientId, isPersistent }));
    for (const subscription of padding(40)) for (const peer of peers) peer.subscribe(subscription);
    expect(nodes.node.brokers.stats().brokers).toBe(2);
    for (const count of [200, 10]) {
      nodes.node.publish("pad/39", { count });
      for (const peer of peers) expect(peer.receive()).toHaveLength(count);
      expect(nodes.node.brokers.stats().brokers).toBe(1);
    }
  },
);
