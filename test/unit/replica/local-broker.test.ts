/** Reads through the broker interface, on a real state machine and a real store that caches either nothing or everything. */

import { afterEach, describe, expect, it } from "vitest";
import { systemScheduler } from "../../../common/scheduler.ts";
import { AccessEvents } from "../../../src/replica/client-events.ts";
import { LocalBroker } from "../../../src/replica/local-broker.ts";
import { topicsOf } from "../../../src/replica/topic-directory.ts";
import { BASE_FORMAT_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { SAFE_ACCESS_SINCE } from "../../../src/state-machine/replay-rules.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { TopicBrokers } from "../../../src/topics/registry.ts";
import { admissionOf } from "../../support/admission.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { StoppableWrites } from "../../support/stoppable-writes.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { EMPTY_MARK, FOREVER, policy, show } from "../contracts/message-store.stream.ts";
import { delayOf } from "../state-machine/delay-script.ts";
import { appended, Driver } from "../state-machine/driver.ts";

const unused = (): never => {
  throw new Error("not asked here");
};

class Home {
  readonly driver = new Driver();
  readonly store: SegmentStore;
  readonly broker: LocalBroker;
  wallOffsetMs = 0;

  constructor(recentBytesMax: number) {
    this.store = new SegmentStore({
      dir: "/d",
      disk: new SimulatedDisk(),
      segmentBytes: 4_000,
      recentBytesMax,
    });
    const { driver, store } = this;
    driver.apply({ kind: "adopt-behaviour", clusterVersion: BASE_FORMAT_VERSION });
    this.broker = new LocalBroker({
      scheduler: systemScheduler,
      schemas: { revision: 0, checked: (command) => command, refused: (command) => command },
      replica: {
        accessEvents: new AccessEvents(),
        get machine() {
          return driver.machine;
        },
      },
      store,
      brokers: new TopicBrokers({
        store,
        topics: topicsOf(() => driver.machine),
        clock: new ManualClock(),
        head: () => store.lastPosition,
        metrics: { deliverySeconds: { observe: unused } },
        onError: unused,
      }),
      submitter: {
        submit: (command, done) => done(driver.result(command)),
        writes: new StoppableWrites(),
      },
      sessions: { listen: unused },
      liveness: { otherNode: unused },
      eventIds: unused,
      readiness: unused,
      status: unused,
      nowMs: () => driver.timeMs,
      wallMs: () => driver.timeMs + this.wallOffsetMs,
      historyBytesMax: 1e6,
      ...admissionOf(() => driver.machine),
    });
  }

  /** Publishes one message to each topic, each in its own entry and its own sync. */
  async publish(...topics: string[]): Promise<StoredMessage[]> {
    const all: StoredMessage[] = [];
    for (const topic of topics) {
      this.driver.timeMs += 1_000;
      const messages = appended(
        this.driver.apply(publishOf(topic, `to ${topic}`, {}, { properties: Buffer.from([1, 1]) })),
      );
      this.store.append(messages);
      await this.store.sync();
      all.push(...messages);
    }
    return all;
  }

  id(topic: string): number {
    return this.driver.machine.topics.byName(topic)!.id;
  }

  /** Removes all current messages of a topic. */
  async trim(topic: string): Promise<void> {
    const id = this.id(topic);
    const topicPolicy = (of: number) => (of === id ? { ...FOREVER, ageMs: 0 } : FOREVER);
    await this.store.retain(policy({ nowMs: this.driver.timeMs + 1, topic: topicPolicy }));
  }
}

const homes: Home[] = [];
afterEach(async () => {
  for (const { store } of homes.splice(0)) await store.close();
});

async function homeWith(recentBytesMax: number): Promise<Home> {
  const home = new Home(recentBytesMax);
  await home.store.open(EMPTY_MARK, (id) => home.driver.machine.topics.byId(id)?.ref);
  homes.push(home);
  return home;
}

describe.each([
  ["in memory", 1e6],
  ["on disk", 0],
])("reading one message by topic and position, %s", (_, recentBytesMax) => {
  it("returns it with all its fields", async () => {
    const home = await homeWith(recentBytesMax);
    const messages = await home.publish("a", "b", "a", "a", "b");
    for (const message of messages) {
      const found = await home.broker.messages.at(message.topic.id, message.position);
      expect(show(found!)).toBe(show(message));
    }
  });

  it("returns null for another topic's position, a future one, a trimmed message or a deleted topic", async () => {
    const home = await homeWith(recentBytesMax);
    await home.publish("a", "b", "a");
    expect(await home.broker.messages.at(home.id("a"), 2)).toBeNull();
    expect(await home.broker.messages.at(home.id("a"), 4)).toBeNull();
    await home.trim("a");
    expect(await home.broker.messages.at(home.id("a"), 1)).toBeNull();
    expect(await home.broker.messages.at(home.id("b"), 2)).not.toBeNull();
    home.store.forget(home.id("b"));
    expect(await home.broker.messages.at(home.id("b"), 2)).toBeNull();
  });
});

it("a cached message is returned synchronously", async () => {
  const home = await homeWith(1e6);
  await home.publish("a");
  expect(home.broker.messages.at(home.id("a"), 1)).toMatchObject({ position: 1 });
});

it("the broker reports the highest position that retention has removed from the topics that match given filters", async () => {
  const home = await homeWith(0);
  const trimmed = (...filters: string[]): number =>
    home.broker.messages.trimmedThrough(
      new FilterSet(filters.map((filter) => ({ filter, qos: 1 as const }))),
      0,
    );
  await home.publish("a/1", "a/2", "b/1", "a/1", "b/1");
  expect(trimmed("#")).toBe(0);
  await home.trim("a/1");
  await home.trim("b/1");
  expect(trimmed("#")).toBe(5);
  expect(trimmed("a/+")).toBe(4);
  expect(trimmed("a/1", "nothing")).toBe(4);
  expect(trimmed("a/2", "+")).toBe(0);
  expect(trimmed("a/2", ...Array.from({ length: 20 }, (_, i) => `b/${i}/#`))).toBe(5);
  expect(trimmed()).toBe(0);
  expect(home.broker.messages.trimmedThrough(new FilterSet([{ filter: "a/+", qos: 1 }]), 4)).toBe(0);
});

it.each([
  [7, 1_008],
  [3_600_000, 1_101],
  [-3_600_000, 1_001],
])(
  "with the wall clock %i ms ahead of log time, a one-second delay is due after %i ms",
  (offsetMs, afterMs) => {
    const home = new Home(0);
    const { driver, broker } = home;
    const results: unknown[] = [];
    home.wallOffsetMs = offsetMs;
    broker.submit(delayOf("t", "k"), (result) => results.push(result));
    expect(results).toMatchObject([{ dueMs: driver.timeMs + afterMs }]);
  },
);

it("a command that an older member could not read is rejected with upgrade_pending", () => {
  const { driver, broker } = new Home(0);
  const results: unknown[] = [];
  const cancel = { kind: "cancel-delay", topic: "t", key: "k", user: "ann" } as const;
  broker.submit(cancel, (result) => results.push(result));
  driver.apply({ kind: "adopt-behaviour", clusterVersion: SAFE_ACCESS_SINCE });
  broker.submit(cancel, (result) => results.push(result));
  expect(results).toMatchObject([{ code: "upgrade_pending" }, { code: "delayed_not_found" }]);
});
