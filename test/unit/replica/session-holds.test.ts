/** Tests which messages retention must keep because a session or a shared subscription still needs them. */

import { describe, expect, it } from "vitest";
import { Scheduler, systemScheduler } from "../../../common/scheduler.ts";
import { NeededMessages } from "../../../src/services/retention/needed-messages.ts";
import {
  NEWEST_CLUSTER_VERSION,
  OLDEST_SERVING_VERSION,
} from "../../../src/state-machine/cluster-version.ts";
import type { Command, SubscriptionOptions } from "../../../src/state-machine/command.ts";
import { change, deny, grant, loginOf, user } from "../access/changes.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { put } from "../consumers/script.ts";
import { Driver } from "../state-machine/driver.ts";
import { close, open, optionsOf, progress, subscribe, unsubscribe } from "../state-machine/session-script.ts";

type Subscriptions = readonly (Partial<SubscriptionOptions> & { filter: string })[];

class Story {
  readonly driver = new Driver();
  yields = 0;

  /** Connects a client, and returns its session number and epoch. */
  open(clientId: string, changes: Parameters<typeof open>[1] = {}): { session: number; epoch: number } {
    const result = this.driver.result(open(clientId, changes));
    if (result.kind !== "opened") throw new Error(JSON.stringify(result));
    return result;
  }

  /** Creates a session that subscribes at the current head and then disconnects. */
  offline(clientId: string, ...subscriptions: Subscriptions): { session: number; epoch: number } {
    const { session, epoch } = this.open(clientId);
    this.apply(subscribe(session, epoch, ...subscriptions), close(session, epoch));
    return { session, epoch };
  }

  apply(...commands: Command[]): void {
    this.driver.apply(...commands);
  }

  /** One message to each topic; returns the position of the last. */
  publish(...topics: string[]): number {
    this.apply(...topics.map((topic) => publishOf(topic, "x")));
    return this.driver.machine.head;
  }

  /** Returns the messages that sessions still need, given the position up to which retention would remove each topic. */
  async holds(wouldGo: Record<string, number>): Promise<NeededMessages> {
    const holds = new NeededMessages(() => this.driver.machine, systemScheduler);
    await holds.gather(this.byId(wouldGo));
    return holds;
  }

  async above(wouldGo: Record<string, number>): Promise<Record<string, number>> {
    const holds = await this.holds(wouldGo);
    const held = Object.keys(wouldGo).map((name) => [name, holds.above(this.#id(name), "sessions")] as const);
    return Object.fromEntries(held.filter(([, position]) => position !== Number.POSITIVE_INFINITY));
  }

  byId(positions: Record<string, number>): ReadonlyMap<number, number> {
    return new Map(Object.entries(positions).map(([name, position]) => [this.#id(name), position]));
  }

  #id(name: string): number {
    return this.driver.machine.topics.byName(name)!.id;
  }
}

describe("the protection of a persistent session's undelivered messages from retention", () => {
  it("covers its subscribed topics, from its cursor on", async () => {
    const story = new Story();
    story.publish("a", "b", "c");
    story.offline("one", { filter: "a" }, { filter: "b/#" });
    story.publish("a", "b", "c", "b/x");
    expect(await story.above({ a: 4, b: 5, c: 6, "b/x": 7 })).toEqual({ a: 3, b: 3, "b/x": 3 });
  });

  it("leaves out the topics that are denied to it, unless another session needs them", async () => {
    const story = new Story();
    const rules = [user("u"), user("v"), grant("@users", "read", "#"), deny("u", "read", "a/camera")];
    story.apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION }, change(...rules));
    const subscribed = (name: string) => {
      const { session, epoch } = story.open(name, { identity: loginOf(name) });
      story.apply(subscribe(session, epoch, { filter: "a/#" }), close(session, epoch));
    };
    subscribed("u");
    story.publish("a/camera", "a/light");
    expect(await story.above({ "a/camera": 1, "a/light": 2 })).toEqual({ "a/light": 0 });
    subscribed("v");
    story.publish("a/camera");
    expect(await story.above({ "a/camera": 3, "a/light": 2 })).toEqual({ "a/camera": 2, "a/light": 0 });
  });

  it("also covers the history that it requested", async () => {
    const story = new Story();
    story.apply({ kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION });
    story.publish("a", "a", "b", "a");
    const { session, epoch } = story.open("one");
    const subscriptions = [optionsOf({ filter: "a" }), optionsOf({ filter: "b", qos: 0 })];
    story.apply({ kind: "subscribe", session, epoch, subscriptions, historyAfter: 1 });
    expect(await story.above({ a: 4, b: 3 })).toEqual({ a: 1 });
    story.apply(progress(session, epoch, { source: 1, through: 2 }));
    expect(await story.above({ a: 4 })).toEqual({ a: 2 });
    story.apply(unsubscribe(session, epoch, "a"));
    expect(await story.above({ a: 4 })).toEqual({});
  });

  it("is reported only for messages that retention would otherwise remove", async () => {
    const story = new Story();
    story.publish("a");
    story.offline("one", { filter: "a" });
    story.publish("a");
    story.publish("b");
    expect(await story.above({ a: 1 })).toEqual({});
    expect(await story.above({ a: 1, b: 3 })).toEqual({});
    expect(await story.above({})).toEqual({});
  });

  it("starts at the lowest cursor when several sessions share a topic", async () => {
    const story = new Story();
    story.publish("a");
    const late = story.offline("late", { filter: "a", qos: 2 });
    story.publish("a");
    story.offline("later", { filter: "a" });
    story.publish("a");
    expect(await story.above({ a: 3 })).toEqual({ a: 1 });
    const { session, epoch } = story.open("late");
    expect(session).toBe(late.session);
    story.apply(progress(session, epoch, { through: 3 }));
    expect(await story.above({ a: 3 })).toEqual({ a: 2 });
    story.publish("a");
    expect(await story.above({ a: 4 })).toEqual({ a: 2 });
    story.offline("last", { filter: "a" }, { filter: "+" });
    story.publish("a");
    expect(await story.above({ a: 5 })).toEqual({ a: 2 });
  });

  it("starts where each subscription began, if that is after the cursor", async () => {
    const story = new Story();
    const { session, epoch } = story.open("one");
    story.apply(subscribe(session, epoch, { filter: "a" }));
    story.publish("a", "b");
    story.apply(subscribe(session, epoch, { filter: "b" }));
    story.publish("a", "b");
    expect(await story.above({ a: 3, b: 4 })).toEqual({ a: 0, b: 2 });
  });

  it("covers an ended subscription until the cursor has passed it", async () => {
    const story = new Story();
    const { session, epoch } = story.open("one");
    story.apply(subscribe(session, epoch, { filter: "a" }));
    story.publish("a");
    story.apply(unsubscribe(session, epoch, "a"));
    story.publish("a");
    expect(await story.above({ a: 2 })).toEqual({ a: 0 });
    story.apply(progress(session, epoch, { through: 1 }));
    expect(await story.above({ a: 2 })).toEqual({});
  });

  it("does not exist for a QoS 0 subscription or a non-persistent session", async () => {
    const story = new Story();
    story.offline("careless", { filter: "a", qos: 0 });
    const { session, epoch } = story.open("clean", { cleanStart: true, expirySeconds: 0 });
    story.apply(subscribe(session, epoch, { filter: "a" }));
    story.publish("a");
    expect(await story.above({ a: 1 })).toEqual({});
  });

  it("covers a shared subscription's backlog while the subscription has a member", async () => {
    const story = new Story();
    story.publish("jobs/1");
    story.offline("worker", { filter: "jobs/+", share: "g" });
    story.publish("jobs/1", "jobs/1");
    expect(await story.above({ "jobs/1": 3 })).toEqual({ "jobs/1": 1 });
    const { session, epoch } = story.open("worker", { cleanStart: true });
    story.apply(close(session, epoch));
    expect(await story.above({ "jobs/1": 3 })).toEqual({});
  });
});

describe("the count of sessions that lose messages", () => {
  it("includes each session once, and only if a lost message was still pending for it", async () => {
    const story = new Story();
    story.publish("a", "b", "c");
    story.offline("both", { filter: "a" }, { filter: "+" });
    story.offline("one", { filter: "b" });
    story.publish("a", "b", "c");
    story.offline("later", { filter: "#" }, { filter: "+" });
    story.offline("share", { filter: "a", share: "g" });
    story.publish("a", "b", "c");
    const holds = await story.holds({ a: 7, b: 8, c: 9 });
    const count = (lost: Record<string, number>): number => holds.sessionsThatLose(story.byId(lost));
    expect(count({})).toBe(0);
    expect(count({ a: 4 })).toBe(1);
    expect(count({ b: 5 })).toBe(2);
    expect(count({ a: 4, b: 5, c: 6 })).toBe(2);
    expect(count({ c: 9 })).toBe(2);
    expect(count({ a: 7, b: 8 })).toBe(3);
  });
});

it("QoS 0 messages are protected from retention only for job consumers, not for MQTT sessions", async () => {
  const story = new Story();
  story.apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION });
  story.offline("viewer", { filter: "cam/#" });
  story.apply(put(story.driver.machine, "archive", { filters: ["cam/picture"] }));
  story.publish("cam/event", "cam/picture");
  const wouldGo = { "cam/event": 1, "cam/picture": 2 };
  const holds = await story.holds(wouldGo);
  const topicIds = [...story.byId(wouldGo).keys()];
  expect(topicIds.map((id) => holds.above(id, "consumers"))).toEqual([Number.POSITIVE_INFINITY, 1]);
  const bytes = Float64Array.of(100, 0, 0, 500_000);
  const ranks = await holds.rank({ topicIds, ends: [1, 2], bytes, sessionRows: 1 });
  expect([ranks[0], ranks[3]]).toEqual([100, 500_100]);
});

it("finding the undelivered messages of many sessions yields to other work, and then sees the latest state", async () => {
  const story = new Story();
  for (let i = 0; i < 500; i += 1) {
    story.offline(`c${i}`, ...Array.from({ length: 10 }, (_, at) => ({ filter: `t/${i}/${at}` })));
  }
  story.publish("t/499/9");
  let nowMs = 0;
  const holds = new NeededMessages(
    () => story.driver.machine,
    new Scheduler({
      monotonicMs: () => (nowMs += 0.01),
      soon: (task) =>
        setImmediate(() => {
          story.yields += 1;
          story.driver.checkpoint();
          story.driver.restart();
          task();
        }),
    }),
  );
  await holds.gather(story.byId({ "t/499/9": 1 }));
  expect(story.yields).toBeGreaterThanOrEqual(2);
  expect(holds.above(story.driver.machine.topics.byName("t/499/9")!.id, "sessions")).toBe(0);
});
