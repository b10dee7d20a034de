/** Tests what `evict-topics` removes and keeps, and what the state remembers of an evicted topic. */
import { beforeEach, describe, expect, it } from "vitest";
import { importedTopicOf } from "../../../src/base/topic-names/imported-topic.ts";
import { mayMatchPattern, patternOf } from "../../../src/base/topic-names/name-pattern.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { PAST_TOPICS_MAX } from "../../../src/state-machine/topics/past-topics.ts";
import { encodeEnvelope, publishOf } from "../commands/arbitrary-command.ts";
import { delayOf } from "../state-machine/delay-script.ts";
import { appended, Driver, story } from "../state-machine/driver.ts";
import { setRule } from "../state-machine/retention-script.ts";
import { close, open, progress, subscribe } from "../state-machine/session-script.ts";
import { consumerOf } from "../state-machine/user-script.ts";

let driver: Driver;

function start(clusterVersion: number): void {
  driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion });
}

beforeEach(() => start(12));

function evict(...names: string[]): string {
  const topics = names.flatMap((name) => driver.machine.topics.byName(name) ?? []);
  return story(driver.apply({ kind: "evict-topics", topics }));
}

const ONE = publishOf("a/1", "x");
const QOS_0 = publishOf("a/1", "x", {}, { qos: 0 });
const offline = (filter: string, share = ""): Command[] => [
  open("c"),
  subscribe(1, 1, { filter, share }),
  close(1, 1),
];

describe("a topic", () => {
  it.each<[string, Command[]]>([
    ["a retained message", [publishOf("a/1", "x", {}, { retain: true })]],
    ["an idempotency key", [publishOf("a/1", "x", { idempotency: { key: "k", digest: "d" } })]],
    ["explicit creation", [{ kind: "create-topic", topic: "a/1", retention: {}, ifMissing: false }, ONE]],
    ["its own retention", [ONE, { kind: "update-topic", topic: "a/1", retention: { ageMs: 1_000 } }]],
    ["a rule", [ONE, setRule("a/#")]],
    [
      "imported readings",
      [ONE, { kind: "import", topic: "a/1", autoCreate: true, after: 0, messages: ONE.messages }],
    ],
    ["a delayed message", [ONE, delayOf("a/1", "k")]],
    ["an offline session's exact filter", [...offline("a/1"), ONE]],
    ["an offline session's wildcard", [...offline("+/1"), ONE, QOS_0]],
    ["a connected session that is behind", [open("c"), subscribe(1, 1, { filter: "#" }), ONE]],
    ["a shared subscription", [...offline("a/+", "group"), ONE]],
    ["a consumer, even at QoS 0", [consumerOf("work", { filters: ["a/#"] }), QOS_0]],
  ])("is protected by %s, also after a restart", (_, commands) => {
    for (const command of commands) expect(driver.result(command).kind).not.toBe("failed");
    expect(evict("a/1", importedTopicOf("a/1"))).toBe("");
    driver.checkpoint();
    driver.restart();
    expect(evict("a/1")).toBe("");
  });

  it.each<[string, Command[]]>([
    ["a rule and a session for other topics", [setRule("b/#"), ...offline("b/#"), ONE]],
    ["a session that subscribed later", [ONE, ...offline("a/#"), publishOf("a/2", "x")]],
    [
      "a session that has its messages",
      [open("c"), subscribe(1, 1, { filter: "#" }), ONE, progress(1, 1, { through: 1, sentThrough: 1 })],
    ],
    ["an offline session, if it has only QoS 0 messages", [...offline("a/#"), QOS_0]],
    ["a consumer that began later", [ONE, consumerOf("work", { filters: ["a/#"] }), publishOf("a/2", "x")]],
  ])("is not protected by %s", (_, commands) => {
    for (const command of commands) driver.apply(command);
    driver.checkpoint();
    driver.restart();
    expect(evict("a/1", "a/1")).toBe("~a/1");
  });

  it("is kept if it has had a message since it was listed", () => {
    driver.apply(ONE, ONE);
    expect(story(driver.apply({ kind: "evict-topics", topics: [{ id: 1, newestPosition: 1 }] }))).toBe("");
  });

  it("from before cluster version 12 is protected by a backlog, whatever QoS its messages had", () => {
    start(11);
    driver.apply(...offline("a/#"), QOS_0, { kind: "adopt-behaviour", clusterVersion: 12 }, QOS_0);
    expect(evict("a/1")).toBe("");
  });
});

describe("after many evictions", () => {
  function churn(nameOf: (n: number) => string, count: number): void {
    for (let from = 0; from < count; from += 1_000) {
      const names = Array.from({ length: 1_000 }, (_, n) => nameOf(from + n));
      driver.apply(...names.map((name) => publishOf(name, "x")));
      evict(...names);
    }
    const hash = driver.machine.stateHash();
    driver.checkpoint();
    driver.restart();
    expect(driver.machine.stateHash()).toBe(hash);
  }
  const gapOf = (filter: string): number => driver.machine.pastTopics.forgottenThroughOf([filter]);

  it("no offset is reused, and only subscribers that may have missed a message have a gap", () => {
    churn((n) => `home/jobs/${n}`, PAST_TOPICS_MAX + 1_000);
    expect(appended(driver.apply(publishOf("home/jobs/0", "x")))[0]?.offset).toBe(1);
    expect(["home/jobs/7", "home/+/7", "home/#", "#"].map(gapOf)).toEqual([1_000, 1_000, 1_000, 1_000]);
    expect(["home/attic", "home/+", "home/jobs/all", "sensors/#"].map(gapOf)).toEqual([0, 0, 0, 0]);
  });

  it("names without a common pattern take bounded room, and still give a gap", () => {
    const letters = (n: number): string => `${n}`.replace(/\d/g, (digit) => "abcdefghij"[Number(digit)]!);
    churn((n) => `jobs/${letters(n)}`, PAST_TOPICS_MAX + 1_000);
    expect(gapOf("jobs/b")).toBeGreaterThanOrEqual(2);
    expect(gapOf("jobs/jjj")).toBe(1_000);
    expect(driver.records().find(({ key }) => key === "e/00000000")?.value.length).toBeLessThan(1_000);
  });
});

it("a filter that matches a name may match its pattern", () => {
  const pattern = patternOf("a/7/abcdefghijklmnop/");
  expect(pattern).toBe("a/+/+/");
  for (const filter of ["a/7/abcdefghijklmnop/", "a/+/+/+", "+/7/#", "a/7/+//#"])
    expect(mayMatchPattern(filter, pattern), filter).toBe(true);
});

describe("the formats", () => {
  const hexOf = (key: string): string => {
    driver.checkpoint();
    return Buffer.from(driver.records().find((it) => it.key === key)!.value).toString("hex");
  };

  it("of a topic's record change only with cluster version 12", () => {
    start(11);
    driver.apply(ONE);
    expect(hexOf("t/00000001")).toMatchInlineSnapshot(`"020003612f3180d8c1a28c340101"`);
    driver.apply({ kind: "adopt-behaviour", clusterVersion: 12 }, QOS_0);
    expect(hexOf("t/00000001")).toMatchInlineSnapshot(`"0c0003612f3180d8c1a28c3402020080d8c1a28c3401"`);
  });

  it("of the command are fixed", () => {
    const commands: Command[] = [{ kind: "evict-topics", topics: [{ id: 7, newestPosition: 300 }] }];
    const envelope = { origin: "1", incarnation: 1, sequence: 1, timeMs: 1, commands };
    const bytes = encodeEnvelope(envelope);
    expect(Buffer.from(bytes).toString("hex")).toMatchInlineSnapshot(
      `"0c00010000000100000000000000010000000000000001000000000000000131a8010107ac02"`,
    );
    expect(decodeEnvelope(bytes)).toEqual(envelope);
  });
});

it("a checkpoint ends although more topics come and go between its slices than a slice has", () => {
  let created = 0;
  const churn = (): void => {
    const names = Array.from({ length: 100 }, () => `jobs/${created++}`);
    driver.apply(...names.map((name) => publishOf(name, "x")));
    evict(...names);
  };
  churn();
  while (!driver.machine.takeSomeChanges(20).isLast && created < 5_000) churn();
  expect(created).toBeLessThan(5_000);
});
