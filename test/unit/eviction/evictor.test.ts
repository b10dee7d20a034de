/** Tests that a process evicts idle topics instead of rejecting a command or a client, and only then. */
import { describe, expect, it, vi } from "vitest";
import { chargedBytesOf, limits } from "../../../src/base/limits/limits.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { delayOf } from "../state-machine/delay-script.ts";
import { setRule } from "../state-machine/retention-script.ts";
import { open } from "../state-machine/session-script.ts";
import { DAY_MS, doomedPublishOf, HOUR_MS, Stage, type StageOptions } from "./stage.ts";

const MIB = 2 ** 20;
const USERS = ["ana", "rui", "eva"];
const retained = (topic: string, body = "x"): Command => publishOf(topic, body, {}, { retain: true });
const smallPeer = () => new Map([["2", { limitBytes: MIB, stateBytes: 0, clientBytes: 0, appliedIndex: 0 }]]);

/** Returns a stage whose memory is as full of idle topics as it can be. */
function withFullMemory(): Stage {
  const stage = new Stage({ limitBytes: MIB });
  while (chargedBytesOf(stage.driver.machine.size) < MIB) stage.publish(`jobs/${stage.driver.machine.head}`);
  expect(stage.evicted).toEqual([]);
  return stage;
}

describe("a flood of topics that are used once", () => {
  it.each<[string, StageOptions, number]>([
    ["--max-topics", { topicsMax: 100 }, 1_500],
    ["--max-topics, among many topics", { topicsMax: 3_000 }, 9_000],
    ["its user's quota of topics", { topicsMax: 100, users: USERS }, 1_500],
    ["the memory limit", { limitBytes: MIB }, 2_000],
    ["its user's memory quota", { limitBytes: MIB, users: USERS }, 2_000],
    ["the memory limit of a smaller member", { peers: smallPeer }, 2_000],
  ])("is accepted beyond %s, and a thermometer and two meters stay", (_, options, count) => {
    const stage = new Stage(options);
    const user = options.users?.[0];
    stage.publish("meters/water", user);
    stage.wait(30 * DAY_MS);
    for (const topic of ["meters/water", "meters/gas", "attic/temperature"]) stage.publish(topic, user);
    stage.wait(20 * DAY_MS);
    stage.publish("attic/temperature", user);
    expect(stage.flood("jobs", count, { window: 1_000, ...(user && { user }) })).toEqual([]);
    expect(stage.evicted.length).toBeGreaterThan(count / 2);
    expect(stage.evicted).toEqual(stage.evicted.map((_, n) => `jobs/${n}`));
    expect(stage.driver.machine.topics.size).toBeLessThanOrEqual(options.topicsMax ?? 1_000);
    expect([...stage.kinds]).toEqual(["evict-topics"]);
  });

  it("shares each search among many topics, although earlier evictions are still in flight", () => {
    const stage = new Stage({ limitBytes: 6 * MIB, users: USERS });
    stage.flood("jobs", 5_000, { window: 500, user: "ana" });
    const search = vi.spyOn(stage.driver.machine, "evictionTest");
    for (let n = 0; n < 4_000; n += 1) {
      expect(stage.submit(publishOf(`jobs/n${n}`, "x"), "ana")).toBe("taken");
      if (n % 400 === 0 || stage.process.ledger.isCrowded) stage.commitOnce();
    }
    expect(search.mock.calls.length).toBeLessThan(20);
  });

  it("loses its oldest topics first, also after their eviction has timed out", () => {
    const stage = new Stage({ topicsMax: 100 });
    stage.flood("jobs", 100);
    stage.wait(HOUR_MS);
    for (const topic of ["jobs/100", "jobs/101"]) stage.submit(publishOf(topic, "x"));
    stage.fail();
    stage.publish("jobs/102");
    expect(stage.evicted[0]).toBe("jobs/0");
  });

  it("is accepted right after a search that found nothing idle but a meter", async () => {
    const stage = new Stage({ topicsMax: 3_000 });
    stage.publish("meters/gas");
    stage.wait(30 * DAY_MS);
    stage.publish("meters/gas");
    stage.flood("fleet", 2_500, { window: 100 });
    stage.wait(2 * DAY_MS);
    stage.flood("fleet", 2_500, { window: 100 });
    await stage.finish(stage.process.evictor.prepare());
    expect(stage.flood("jobs", 2_000, { window: 100 })).toEqual([]);
    expect(stage.evicted.filter((name) => !name.startsWith("jobs/"))).toEqual([]);
  });

  it("does not evict each new topic at once, when old topics with a longer span fill the node", () => {
    const stage = new Stage({ topicsMax: 100 });
    stage.flood("old", 100);
    stage.wait(HOUR_MS);
    stage.flood("old", 100);
    stage.wait(2 * DAY_MS);
    stage.flood("new", 50);
    expect(stage.evicted).toEqual(Array.from({ length: 50 }, (_, n) => `old/${n}`));
  });
});

describe("nothing is evicted", () => {
  it("while the topics fit", () => {
    const stage = new Stage({ topicsMax: 100 });
    expect(stage.flood("fleet", 100, { window: 50 })).toEqual([]);
    stage.wait(30 * DAY_MS);
    expect(stage.flood("fleet", 100, { window: 50 })).toEqual([]);
    expect(stage.evicted).toEqual([]);
  });

  it("while all topics are in use, and the refusals share one search", () => {
    const stage = new Stage({ topicsMax: 100 });
    stage.flood("fleet", 100);
    stage.wait(HOUR_MS);
    stage.flood("fleet", 100);
    stage.wait(HOUR_MS);
    const search = vi.spyOn(stage.driver.machine, "evictionTest");
    expect(new Set(stage.flood("jobs", 500, { window: 1_000 }))).toEqual(new Set(["too_many_topics"]));
    expect([stage.evicted, search.mock.calls.length]).toEqual([[], 1]);
    expect(stage.process.evictor.mayMakeRoom({ of: "topics", amount: 1 })).toBe(false);
    stage.wait(HOUR_MS);
    expect(stage.publish("jobs/1")).toBe("taken");
  });

  it("for a command that would not fit even then", () => {
    const stage = withFullMemory();
    expect(stage.process.evictor.makeRoom({ of: "memory", amount: 2 * MIB }, () => true)).toBe(false);
    stage.commit();
    expect(stage.evicted).toEqual([]);
  });

  it("without a leader, which the client is told instead of the limit", () => {
    const stage = new Stage({ topicsMax: 10 });
    stage.flood("jobs", 10);
    stage.outage = "no_leader";
    expect(stage.publish("more")).toBe("no_leader");
    stage.outage = null;
    expect([stage.publish("more"), stage.evicted]).toEqual(["taken", ["jobs/0"]]);
  });

  it("for a command that a later check rejects", () => {
    const stage = new Stage({ topicsMax: 20 });
    stage.flood("jobs", 20);
    stage.disk = { ...stage.disk, refuses: "growth" };
    expect([stage.publish("more"), stage.evicted]).toEqual(["disk_full", []]);
  });

  it("for a command that lacks more memory than all idle topics have, after its topic would have fit", () => {
    const stage = new Stage({ topicsMax: 20, limitBytes: MIB });
    stage.flood("jobs", 20);
    expect([stage.perform(retained("more", "x".repeat(5 * MIB))), stage.evicted]).toEqual([
      "memory_full",
      [],
    ]);
  });

  it("for the status topic of a client that is then rejected", () => {
    const stage = withFullMemory();
    expect(stage.process.admission.allowsTopic("$clients/a", undefined)).toBe(true);
    stage.outage = "no_leader";
    expect([stage.perform(open("a")), stage.evicted, stage.process.ledger.evicting.size]).toEqual([
      "no_leader",
      [],
      0,
    ]);
  });

  it("for a burst of commands whose preconditions fail", () => {
    const stage = withFullMemory();
    for (let n = 0; n < 10; n += 1) expect(stage.submit(doomedPublishOf(`more/${n}`))).toBe("taken");
    stage.commit();
    expect([stage.evicted, stage.process.ledger.evicting.size]).toEqual([[], 0]);
  });

  it("that gets a message before the command that needs its room has succeeded", () => {
    const stage = new Stage({ topicsMax: 20 });
    stage.flood("jobs", 20);
    stage.submit(publishOf("jobs/20", "x"));
    expect([stage.publish("jobs/0"), stage.evicted]).toEqual(["taken", []]);
    stage.publish("jobs/21");
    expect(stage.evicted).toEqual(["jobs/1", "jobs/2"]);
  });

  it("that has become protected since it was listed", () => {
    const stage = new Stage({ topicsMax: 3_000 });
    stage.flood("jobs", 3_001, { window: 50 });
    const next = `jobs/${stage.evicted.length}`;
    stage.driver.apply(setRule(next));
    expect(stage.flood("more", 100)).toEqual([]);
    expect(stage.has(next)).toBe(true);
  });
});

describe("idle topics make room", () => {
  it("for a command that counted on the eviction for one that has failed", () => {
    const stage = new Stage({ topicsMax: 1_000 });
    stage.flood("jobs", 1_000, { window: 50 });
    stage.submit(doomedPublishOf("more/1"));
    expect(stage.publish("more/2")).toBe("taken");
    expect(stage.driver.machine.topics.size).toBeLessThanOrEqual(1_000);
  });

  it("before the command, if the state machine could not hold one topic more", () => {
    const stage = new Stage({ topicsMax: 20 });
    stage.flood("jobs", 20);
    stage.wait(HOUR_MS);
    const size = vi
      .spyOn(stage.driver.machine.topics, "size", "get")
      .mockReturnValue(limits.topicsInStateMax);
    stage.submit(publishOf("more", "x"));
    size.mockRestore();
    stage.commitOnce();
    expect(stage.evicted).toEqual(["jobs/0"]);
  });

  it.each<[string, (n: number) => Command]>([
    ["retained messages", (n) => retained(`state/${n}`, "x".repeat(1_000))],
    ["persistent sessions", (n) => open(`client-${n}`)],
    ["delayed messages", (n) => delayOf("later", `${n}`, { delayMs: DAY_MS })],
  ])("for %s", (_, make) => {
    const stage = withFullMemory();
    expect(stage.process.memory.isFull(stage.process.memory.uses()[0])).toBe(false);
    for (let n = 0; n < 50; n += 1) expect(stage.perform(make(n))).toBe("taken");
    expect(stage.evicted.length).toBeGreaterThan(10);
    expect(stage.evicted.length).toBeLessThan(400);
  });

  it("for connections, once they have used their allowance", () => {
    const stage = withFullMemory();
    const { memory } = stage.process;
    memory.clientBytes = () => 0.15 * MIB;
    expect(memory.lackFor("")).toBeNull();
    stage.commit();
    expect(stage.evicted).toEqual([]);
    memory.clientBytes = () => 0.5 * MIB;
    expect(memory.lackFor("")).toBeNull();
    stage.commit();
    expect(stage.evicted.length).toBeGreaterThan(250);
    memory.clientBytes = () => 2 * MIB;
    expect(memory.lackFor("")).not.toBeNull();
  });

  it("for a client's status topic, in the memory and among the system topics", () => {
    expect(withFullMemory().process.admission.allowsTopic("$clients/a", undefined)).toBe(true);
    const stage = new Stage({ topicsMax: 10 });
    stage.driver.apply({ kind: "announce-clients", isOn: true });
    stage.flood("jobs", 10);
    for (let n = 0; n < 10; n += 1) stage.perform(open(`c${n}`, { expirySeconds: 0 }));
    expect(stage.process.admission.allowsTopic("$clients/new", undefined)).toBe(false);
    for (let n = 0; n < 10; n += 1) stage.driver.apply(retained(`$clients/c${n}`, ""));
    expect(stage.process.admission.allowsTopic("$clients/new", undefined)).toBe(true);
    stage.perform(open("new"));
    expect(stage.evicted).toEqual(["$clients/c0"]);
  });
});

describe("with several users", () => {
  it("the one with the most idle topics loses them, whoever needs the room", () => {
    const stage = new Stage({ topicsMax: 200, users: USERS });
    stage.flood("eva", 10, { user: "eva" });
    stage.flood("ana", 160, { user: "ana" });
    expect(stage.flood("rui", 60, { user: "rui" })).toEqual([]);
    expect(new Set(stage.evicted.map((name) => name.slice(0, 3)))).toEqual(new Set(["ana"]));
  });

  it("one who fills its quota with protected topics does not evict a smaller user's recent ones", () => {
    const stage = new Stage({ topicsMax: 200, users: USERS });
    stage.flood("eva", 20, { user: "eva" });
    const outcomes = Array.from({ length: 200 }, (_, n) => stage.perform(retained(`ana/${n}`), "ana"));
    expect([outcomes.at(-1), stage.evicted]).toEqual(["too_many_topics", []]);
    // Release 1.3.0 would have freed them by now.
    stage.wait(DAY_MS);
    expect(stage.perform(retained("ana/more"), "ana")).toBe("taken");
  });
});

describe("after a restart", () => {
  it("the order is the same", async () => {
    const stage = new Stage({ topicsMax: 60 });
    const publishTo = (from: number): void => {
      for (let n = from; n < from + 20; n += 1) stage.publish(`t/${n}`);
    };
    publishTo(100);
    stage.wait(2 * HOUR_MS);
    publishTo(100);
    publishTo(200);
    stage.wait(20_000);
    publishTo(200);
    for (let n = 0; n < 3; n += 1) publishTo(300);
    stage.wait(2 * DAY_MS);
    await stage.restart();
    for (let n = 0; n < 60; n += 1) expect(stage.perform(retained(`state/${n}`))).toBe("taken");
    expect(stage.evicted).toEqual(
      [300, 200, 100].flatMap((it) => Array.from({ length: 20 }, (_, n) => `t/${it + n}`)),
    );
  });
});
