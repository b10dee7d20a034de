/** Tests that an auto-created topic is removed once it is empty, and that a new topic of that name reuses no id or offset. */
import { beforeEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { ForgottenNames } from "../../../src/state-machine/topics/forgotten-names.ts";
import { PAST_TOPICS_MAX } from "../../../src/state-machine/topics/past-topics.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { readGolden } from "../golden/read-golden.ts";
import { appended, Driver, story } from "./driver.ts";

let driver: Driver;

beforeEach(() => {
  driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 2 });
});

/** Applies the command that the leader proposes when these topics have no stored messages left. */
function end(...names: string[]): string {
  const topics = names.flatMap((name) => driver.machine.topics.byName(name) ?? []);
  return story(driver.apply({ kind: "end-topics", topics }));
}

const names = (): string[] => driver.machine.topics.page("", null, 100).map(({ name }) => name);
const create = (topic: string): Command => ({
  kind: "create-topic",
  topic,
  retention: {},
  ifMissing: false,
});

describe("an empty auto-created topic", () => {
  it("is removed together with its record", () => {
    driver.apply(publishOf("reply/1", "x"), publishOf("reply/2", "y"));
    driver.checkpoint();
    expect(end("reply/1")).toBe("~reply/1");
    expect(names()).toEqual(["reply/2"]);
    expect(driver.checkpoint()).toEqual(["m", "-t/00000001", "e/00000001", "o/1"]);
  });

  it("is kept if a message was published after the leader's check", () => {
    driver.apply(publishOf("a", "x"));
    const before = driver.machine.topics.byName("a")!;
    const topics = [{ id: before.id, newestPosition: before.newestPosition }];
    driver.apply(publishOf("a", "y"));
    expect(story(driver.apply({ kind: "end-topics", topics }))).toBe("");
    expect(names()).toEqual(["a"]);
  });

  it.each<[string, () => void]>([
    ["was created explicitly", () => driver.apply(create("a"), publishOf("a", "x"))],
    [
      "was also created explicitly after its first publish",
      () => driver.apply(publishOf("a", "x"), create("a")),
    ],
    [
      "has its own retention settings",
      () =>
        driver.apply(publishOf("a", "x"), { kind: "update-topic", topic: "a", retention: { ageMs: 1_000 } }),
    ],
    ["has a retained message", () => driver.apply(publishOf("a", "x", {}, { retain: true }))],
    [
      "has an idempotency key",
      () => driver.apply(publishOf("a", "x", { idempotency: { key: "k", digest: "d" } })),
    ],
  ])("is kept if it %s", (_name, make) => {
    make();
    expect(end("a")).toBe("");
    driver.checkpoint();
    driver.restart();
    expect(end("a")).toBe("");
    expect(names()).toEqual(["a"]);
  });

  it("is removed once its retained message and its idempotency key have expired", () => {
    const idempotency = { key: "k", digest: "d" };
    const expiresAtMs = driver.timeMs + 1_000;
    driver.apply(publishOf("a", "x", { idempotency }, { retain: true, expiresAtMs }));
    expect(end("a")).toBe("");
    driver.timeMs += limits.idempotencyAgeMs;
    expect(end("a")).toBe("~a");
    expect(driver.machine.retained.count).toBe(0);
  });
});

describe("the name of a removed topic", () => {
  it("continues after its last offset when a new topic reuses the name, even after a restart", () => {
    driver.apply(publishOf("a", "0"), publishOf("a", "1"));
    end("a");
    driver.checkpoint();
    driver.restart();
    expect(appended(driver.apply(publishOf("a", "2"), publishOf("b", "0")))).toMatchObject([
      { offset: 2, topic: { name: "a", id: 2 } },
      { offset: 0, topic: { name: "b" } },
    ]);
    end("a");
    expect(appended(driver.apply(publishOf("a", "3")))).toMatchObject([{ offset: 3 }]);
  });

  it("is remembered with its last position, so that a reader that is behind can detect missing messages", () => {
    driver.apply(publishOf("room/1", "x"), publishOf("room/2", "y"), publishOf("other", "z"));
    end("room/1", "room/2");
    const { machine } = driver;
    expect(machine.pastThrough(["room/1"])).toBe(1);
    expect(machine.pastThrough(["room/+"])).toBe(2);
    expect(machine.pastThrough(["other", "room"])).toBe(0);
    expect(machine.pastThrough(["room/+"], ["+/2"])).toBe(1);
  });
});

it("when too many removed topics are remembered, the oldest are dropped and only their highest position and offset are kept", () => {
  driver.apply(publishOf("first", "0"), publishOf("first", "1"), publishOf("first", "2"));
  end("first");
  const publish = (from: number, count: number): string[] => {
    const topics = Array.from({ length: count }, (_, i) => `reply/${from + i}`);
    driver.apply(...topics.map((topic) => publishOf(topic, "x")));
    return topics;
  };
  end(...publish(0, PAST_TOPICS_MAX - 1));
  expect(driver.machine.pastTopics.forgottenThrough).toBe(0);
  end(...publish(PAST_TOPICS_MAX, 5));
  const hash = driver.machine.stateHash();
  driver.checkpoint();
  driver.restart();
  const { machine } = driver;
  expect(machine.stateHash()).toBe(hash);
  // The five oldest removed topics are no longer remembered: "first" and four of the reply topics.
  expect(machine.pastTopics.forgottenThrough).toBe(7);
  expect([machine.pastThrough(["first"]), machine.pastThrough(["reply/3"])]).toEqual([0, 0]);
  expect(machine.pastThrough(["reply/4"])).toBe(8);
  expect(appended(driver.apply(publishOf("new", "x")))).toMatchObject([{ offset: 3 }]);
  expect(driver.records().filter(({ key }) => key.startsWith("e/"))).toHaveLength(PAST_TOPICS_MAX + 1);
});

it("from cluster version 7, the name of a long-removed topic can still be told apart from a name that never existed", () => {
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 7 });
  const topics = Array.from({ length: 2 * PAST_TOPICS_MAX }, (_, nth) => `answers/${nth}`);
  driver.apply(...topics.map((topic) => publishOf(topic, "x")));
  end(...topics);
  const before = [driver.machine.stateHash(), driver.machine.size.outsideBytes];
  driver.checkpoint();
  driver.restart();
  const { machine } = driver;
  expect([machine.stateHash(), machine.size.outsideBytes]).toEqual(before);
  expect(machine.pastTopics.forgottenThrough).toBe(PAST_TOPICS_MAX);
  expect(topics.filter((topic, nth) => machine.pastThrough([topic]) !== nth + 1)).toEqual([]);
  expect(topics.filter((topic) => machine.pastThrough([`${topic}0000x`]) !== 0)).toEqual([]);
});

it("the stored records and name hashes of long-removed topics match the golden bytes", () => {
  const golden = readGolden("forgotten-names-v7.txt");
  // The first two names are chosen so that their hashes are stored in the same record.
  const names = ["answers/0", "answers/3017", "sala/é/🌡"];
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 7 });
  const topics = [...names, ...Array.from({ length: PAST_TOPICS_MAX }, (_, nth) => `later/${nth}`)];
  driver.apply(...topics.map((topic) => publishOf(topic, "x")));
  end(...topics);
  driver.checkpoint();
  const records = driver.records().filter(({ key }) => key.startsWith("f/"));
  expect(new Map(records.map(({ key, value }) => [key, Buffer.from(value)]))).toEqual(golden);
  const loaded = new ForgottenNames();
  for (const [key, value] of golden) loaded.load({ key, value });
  expect(names.map((name) => loaded.positionOf(name))).toEqual([1, 2, 3]);
});
