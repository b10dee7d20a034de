/** Tests alarms in the state machine. A name in parentheses is a public bug report about the same problem in another system. */

import { describe, expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { ALARM_LIMITS } from "../../../src/state-machine/alarms/commands.ts";
import type { AlarmSettings, Command, LastReading } from "../../../src/state-machine/command.ts";
import { Chance } from "../../sim/world/chance.ts";
import { sample } from "../../support/effort.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { put } from "../consumers/script.ts";
import { expectSameRecords, inCurrentFormat, withGolden } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { Cluster, HOT, HOUR, MINUTE, mute, QUIET, reports, set, taken, WARM } from "./alarm-script.ts";
import { START_MS } from "./driver.ts";
import { PLAIN, RULES } from "./greedy-commands.ts";
import { close, open, TICK, willOf } from "./session-script.ts";

describe("a silence alarm", () => {
  it("is raised and retained at the timeout, and cleared by the next message", () => {
    const cluster = new Cluster(QUIET, reports(1), reports(1, "d/2"), reports(1, "other"));
    cluster.pass(HOUR).apply(reports(1, "d/2"));
    expect(cluster.pass(HOUR - 1).news()).toEqual([]);
    expect(cluster.pass(1).news()).toEqual(["raised d/1"]);
    expect(cluster.retained).toEqual(["$alarms/quiet/d/1"]);
    expect(cluster.news(reports(1))).toEqual(["cleared d/1"]);
    expect(cluster.retained).toEqual([]);
    expect(cluster.sent).toMatchObject([
      { text: "quiet: d/1 has been silent for 2 hours.", value: null, since: START_MS },
      { text: "quiet is cleared: d/1 reports again.", since: START_MS + 2 * HOUR },
    ]);
  });

  it("is raised again after it was cleared (PerformanceMonitor 2166)", () => {
    const cluster = new Cluster(QUIET, reports(1));
    cluster
      .pass(3 * HOUR)
      .stopFor(1)
      .apply(reports(1));
    expect(cluster.pass(9 * HOUR).news()).toEqual(["raised d/1", "cleared d/1", "raised d/1"]);
  });

  it("is not cleared by a will, or by the deletion of a retained message (rtlamr2mqtt 200)", () => {
    const cluster = new Cluster(
      QUIET,
      set("gone", { when: "= will" }),
      open("c", { will: willOf("d/1") }),
      reports(1),
    );
    cluster.pass(3 * HOUR).apply(close(1, 1, { withWill: true }), publishOf("d/1", "", {}, { retain: true }));
    expect(cluster.retained).toEqual(["$alarms/quiet/d/1", "$alarms/gone/d/1"]);
  });

  it("is not raised while the device keeps reporting a faulty value (uptime-kuma 5639)", () => {
    const cluster = new Cluster(QUIET, HOT);
    for (let hour = 0; hour < 9; hour += 1) cluster.pass(HOUR).apply(reports(9));
    expect(cluster.sent).toMatchObject([{ name: "$alarms/hot/d/1" }]);
  });

  it("is still raised for a topic that retention removed, but not for one that a user deleted or stopped watching", () => {
    const cluster = new Cluster(QUIET, reports(1), reports(1, "d/2"), reports(1, "d/3"));
    const { id, newestPosition } = cluster.machine.topics.byName("d/1")!;
    cluster.apply(
      { kind: "end-topics", topics: [{ id, newestPosition }] },
      { kind: "delete-topic", topic: "d/2" },
    );
    expect(cluster.machine.topics.byName("d/1")).toBeUndefined();
    expect(cluster.pass(3 * HOUR).news()).toEqual(["raised d/1", "raised d/3"]);
    expect(cluster.news({ kind: "forget-topic", name: "quiet", topic: "d/3" })).toEqual(["cleared d/3"]);
    expect(cluster.pass(9 * HOUR).news()).toEqual([]);
  });

  it("counts only the messages that match its where condition", () => {
    const cluster = new Cluster(set("quiet", { forMs: HOUR, where: ["t = 7"] }), reports(7));
    for (let n = 0; n < 4; n += 1) cluster.pass(20 * MINUTE).apply(reports(8));
    expect(cluster.news()).toEqual(["raised d/1"]);
  });

  it("for 10,000 devices at once is published in batches of 256", () => {
    const cluster = new Cluster(QUIET, ...Array.from({ length: 10_000 }, (_, n) => reports(1, `d/${n}`)));
    cluster.pass(2 * HOUR - 1).timeMs += 1;
    expect(cluster.news(TICK)).toHaveLength(256);
    expect(new Set(cluster.pass(0).news()).size).toBe(10_000 - 256);
  });
});

describe("a condition alarm", () => {
  it("is raised after its duration, even if only one reading arrived", () => {
    const cluster = new Cluster(WARM, reports(-12.5)).pass(HOUR);
    expect(cluster.sent).toMatchObject([
      {
        atMs: START_MS + 10 * MINUTE,
        text: "warm: t on d/1 has been above -15 for 10 minutes, and is -12.5.",
        value: -12.5,
        since: START_MS,
      },
    ]);
  });

  it("does not flap near its threshold (signoz 2811, grafana 87226)", () => {
    const cluster = new Cluster(WARM);
    for (const t of [-14, -16, -14, -16]) cluster.pass(6 * MINUTE).apply(reports(t));
    expect(cluster.news()).toEqual([]);
    for (const t of [-14, -14, -16, -14, -17, -14]) cluster.pass(HOUR).apply(reports(t));
    expect(cluster.news()).toEqual(["raised d/1"]);
    expect(cluster.news(reports(-18))).toEqual(["cleared d/1"]);
  });

  it("is not cleared by missing data, or by a value that cannot be read (kibana 146219)", () => {
    const cluster = new Cluster(HOT, reports(9), reports("n/a", "d/2")).pass(99 * HOUR);
    expect(cluster.news(reports(null), publishOf("d/1", "{"), publishOf("d/1", ""))).toEqual(["raised d/1"]);
    expect(cluster.machine.alarms.get("hot")?.counts).toMatchObject({ raised: 1, unreadable: 2 });
    expect(cluster.news(reports("3,5"))).toEqual(["cleared d/1"]);
    expect(cluster.machine.alarms.get("hot")?.counts).toMatchObject({ raised: 0, unreadable: 1 });
  });

  it("that tests equality ignores a missing value, unless it compares with null", () => {
    const cluster = new Cluster(
      set("leak", { when: "t = true" }),
      set("code", { when: "t != 0", filter: "d/2" }),
      reports(true),
    );
    cluster.apply(set("lost", { when: "t = null", filter: "d/3" }), reports(null, "d/3"));
    cluster.apply(reports(null), reports(""), publishOf("d/2", '{"t":NaN}'));
    expect(cluster.news()).toEqual(["raised d/1", "raised d/3"]);
  });

  it("has different texts when it is raised and when it is cleared (maintenant 67)", () => {
    const cluster = new Cluster(HOT, reports(9), reports(3));
    expect(cluster.sent.map(({ text }) => text)).toEqual([
      "hot: t on d/1 is 9, which is above 8.",
      "hot is cleared: t on d/1 is 3.",
    ]);
  });

  it("whose value crosses the threshold 1,000 times in one batch publishes only a few events, ending in the last state (kibana 49412)", () => {
    const flapping = Array.from({ length: 1_001 }, (_, n) => reports(n % 2 === 0 ? 9 : 1));
    const cluster = new Cluster(HOT, ...flapping);
    expect(cluster.news()).toEqual(
      Array.from({ length: 7 }, (_, n) => (n % 2 === 0 ? "raised d/1" : "cleared d/1")),
    );
    expect(cluster.retained).toHaveLength(1);
  });

  it("needs no extra log entry while readings are normal", () => {
    expect(new Cluster(WARM, reports(-20)).pass(9 * HOUR).entries).toBe(1);
  });

  it("sanitises a device's topic and value in its text, and supports the longest topic name", () => {
    const [topic, long] = ["d/<!channel> @all", `d/${"x".repeat(1_022)}`];
    const value = `[a](http://www.b.c) {{x}}\n\u202e${"y".repeat(900)}`;
    const cluster = new Cluster(
      set("odd", { when: "t != ok" }),
      reports(value, topic),
      reports("\ud800", long),
    );
    expect(cluster.sent[0]).toMatchObject({ topic, value: value.slice(0, 64) });
    expect(cluster.sent[0]?.text).not.toMatch(/[<>@[\]{}\n\u202e]|:\/\/|www\./);
    expect(cluster.sent[1]).toMatchObject({
      name: expect.stringMatching(/^\$alarms\/odd\/~\w+$/),
      topic: long,
      value: "\ufffd",
    });
  });

  it("is delivered to a waiting consumer in the same log entry", () => {
    const cluster = new Cluster(HOT);
    cluster.apply(put(cluster.machine, "phone", { filters: ["$alarms/#"] }));
    const consumer = cluster.machine.consumers.byName("phone")!.number;
    cluster.apply({ kind: "pull", consumer, pull: 1, max: 5, waitMs: 9_000 }, { kind: "node-up", mqtt: "" });
    expect(cluster.apply(reports(9)).effects.map(({ kind }) => kind)).toContain("leased");
  });
});

describe("during a cluster outage, the alarm logic", () => {
  const troubles: Record<string, (cluster: Cluster) => unknown> = {
    "a stop of a week": (cluster) => cluster.stopFor(168 * HOUR),
    "a leap of the clock, or a sleep"(cluster) {
      cluster.timeMs += 9_000 * HOUR;
      cluster.apply(TICK);
    },
    "a full disk"(cluster) {
      cluster.lacksCapacity = true;
      for (let n = 0; n < 600; n += 1, cluster.timeMs += 30_000) cluster.apply(TICK);
      cluster.lacksCapacity = false;
      cluster.apply(TICK);
    },
  };

  it.each(Object.entries(troubles))("pauses a silence timer without resetting it: %s", (_, trouble) => {
    const cluster = new Cluster(QUIET, reports(1)).pass(HOUR);
    trouble(cluster);
    expect(cluster.pass(HOUR - 1).news()).toEqual([]);
    expect(cluster.pass(1).news()).toEqual(["raised d/1"]);
  });

  it("uses real elapsed time while log time runs fast to catch up", () => {
    const cluster = new Cluster(QUIET, reports(1));
    cluster.lagMs = HOUR;
    expect(cluster.pass(2.1 * HOUR).news()).toEqual([]);
    expect(cluster.pass(MINUTE).news()).toEqual(["raised d/1"]);
  });

  it("waits five more minutes for devices to reconnect after a node fails, and at most fifteen after repeated failures", () => {
    const [once, often] = [0, 1].map(() => new Cluster(QUIET, reports(1)).pass(2 * HOUR - MINUTE)) as [
      Cluster,
      Cluster,
    ];
    const lose = (cluster: Cluster) => {
      cluster.applyFrom("2", { kind: "node-up", mqtt: "" });
      cluster.apply({ kind: "node-down", node: "2", incarnation: 1 });
    };
    lose(once);
    for (let n = 0; n < 30; n += 1, often.pass(MINUTE)) lose(often);
    const lateMs = [once.pass(HOUR), often].map(({ sent }) => sent[0]!.atMs - START_MS - 2 * HOUR);
    expect(lateMs).toEqual([4 * MINUTE, 15 * MINUTE]);
  });

  it("publishes each raise and clear exactly once across restarts (uptime-kuma 4085, simplemonitor 560, shinken 230)", () => {
    const cluster = new Cluster(WARM, reports(0)).pass(MINUTE).stopFor(HOUR).pass(HOUR).stopFor(HOUR);
    cluster.apply(reports(0));
    cluster.pass(HOUR).stopFor(HOUR).apply(reports(-20));
    expect(cluster.sent).toMatchObject([{ state: "raised", since: START_MS }, { state: "cleared" }]);
  });

  it("does not count a retained message as a new reading after a restart (home-assistant.io 40043)", () => {
    const cluster = new Cluster(QUIET, publishOf("d/1", "1", {}, { retain: true })).pass(3 * HOUR);
    expect(cluster.stopFor(MINUTE).pass(HOUR).news()).toEqual(["raised d/1"]);
  });

  it("delays alarm events while the disk is full", () => {
    const cluster = new Cluster(HOT);
    cluster.lacksCapacity = true;
    expect(cluster.news(reports(9))).toEqual([]);
    cluster.lacksCapacity = false;
    expect(cluster.stopFor(1).news()).toEqual(["raised d/1"]);
  });
});

describe("an alarm rule", () => {
  it("that is unmuted publishes only the alarms that began during the mute and still apply (uptime-kuma 7148)", () => {
    const cluster = new Cluster(HOT, reports(9), reports(9, "d/2"), mute("hot", HOUR));
    cluster.apply(reports(1, "d/2"), reports(9, "d/3"), reports(9, "d/4"), reports(1, "d/4"));
    expect(cluster.pass(HOUR - 1).news()).toEqual(["raised d/1", "raised d/2", "cleared d/2"]);
    expect(cluster.pass(1).news()).toEqual(["raised d/3"]);
  });

  it("keeps the alarms that still apply when it is edited, and clears all when it is removed", () => {
    const cluster = new Cluster(HOT, reports(9), reports(20, "d/2"), set("hot", { when: "t > 10" }));
    const last = (topic: string, verdict: LastReading["verdict"], position: number) => ({
      topic,
      verdict,
      position,
      value: "1",
      sinceMs: START_MS,
      countedFromMs: START_MS,
    });
    const { revision } = cluster.machine.alarms.get("hot")!;
    const watch = (readings: LastReading[], of = revision): Command => ({
      kind: "watch-topics",
      name: "hot",
      revision: of,
      troubleMs: 0,
      readings,
      isLast: false,
    });
    cluster.news();
    expect(
      cluster.news(watch([last("d/1", "ends", 1)], revision - 1), watch([last("d/2", "ends", 1)])),
    ).toEqual([]);
    expect(cluster.news(watch([last("d/1", "ends", 1), last("d/2", "holds", 2)]))).toEqual(["cleared d/1"]);
    expect(cluster.news({ kind: "remove-alarm", name: "hot" })).toEqual(["cleared d/2"]);
    cluster.checkpoint();
    expect(cluster.records().filter(({ key }) => key.startsWith("w/"))).toEqual([]);
  });

  it("counts silence from before its creation, but gives devices time to reconnect after a restart", () => {
    const cluster = new Cluster(...["d/1", "d/2", "d/3"].map((topic) => reports(1, topic))).pass(9 * HOUR);
    cluster.apply(QUIET);
    const nowMs = cluster.timeMs;
    const readings = [1, 1.5, 9].map((hours, at): LastReading => {
      const sinceMs = nowMs - hours * HOUR;
      return {
        topic: `d/${at + 1}`,
        position: at + 1,
        verdict: "none",
        value: "",
        sinceMs,
        countedFromMs: sinceMs,
      };
    });
    const { revision } = cluster.machine.alarms.get("quiet")!;
    cluster.apply({
      kind: "watch-topics",
      name: "quiet",
      revision,
      troubleMs: nowMs - MINUTE,
      readings,
      isLast: true,
    });
    expect(
      cluster.pass(2 * HOUR).sent.map(({ topic, atMs }) => `${topic} ${(atMs - nowMs) / MINUTE}`),
    ).toEqual(["d/3 4", "d/2 30", "d/1 60"]);
  });

  it("keeps its timer after a threshold change if the value exceeds both thresholds", () => {
    const cluster = new Cluster(WARM, reports(0), reports(-14, "d/2")).pass(9 * MINUTE);
    cluster.apply(set("warm", { when: "t > -10", forMs: 10 * MINUTE }));
    expect(cluster.pass(MINUTE).news()).toEqual(["raised d/1"]);
  });

  it("counts the memory of its watched topics and their alarms against the user who published to them", () => {
    const cluster = new Cluster(RULES, HOT, QUIET);
    const actor = { revision: cluster.machine.access.revision, identity: PLAIN };
    cluster.apply({ ...reports(9), actor }, { ...reports(1, "d/2"), actor });
    expect([...cluster.machine.holdings.all()]).toMatchObject([{ user: "plain", topics: 2, retained: 1 }]);
    expect(cluster.machine.holdings.of("plain").topicMemory).toBeGreaterThan(9_000);
    cluster.apply({ kind: "remove-alarm", name: "hot" }, { kind: "remove-alarm", name: "quiet" });
    for (const { name: topic } of [...cluster.machine.topics.all()])
      cluster.apply({ kind: "delete-topic", topic });
    expect([...cluster.machine.holdings.all()]).toEqual([]);
  });

  it("can be replaced but not added when the limit on rules is reached", () => {
    const cluster = new Cluster(
      ...Array.from({ length: ALARM_LIMITS.rulesMax }, (_, n) => set(`r${n}`, { when: "> 1" })),
    );
    expect(cluster.apply(HOT, set("r0", { when: "> 2" })).results).toMatchObject([
      { code: "too_many_alarms" },
      { kind: "done" },
    ]);
  });
});

it.each(Array.from({ length: sample(10, 300) }, (_, n) => n + 1))(
  "a node that restarts after every step publishes the same alarms as one that keeps running (seed %i)",
  (seed) => {
    const chance = new Chance(seed);
    const [running, restarting] = [new Cluster(), new Cluster()];
    const clusterVersion = [8, 9, 12][seed % 3]!;
    for (const cluster of [running, restarting]) cluster.apply({ kind: "adopt-behaviour", clusterVersion });
    const name = () => chance.pick(["a", "b", "c"]);
    const topic = () => `${chance.pick(["d", "e"])}/${chance.whole(0, 3)}`;
    const settings = (): Partial<AlarmSettings> => ({
      filter: chance.pick(["d/+", "#", "d/1"]),
      ...chance.pick([
        { forMs: 4_000 },
        { forMs: 9_000 },
        { when: "t > 5" },
        { when: "t is missing", forMs: 2_000 },
        { when: "t > 5", until: "t < 3", forMs: 2_000 },
      ]),
    });
    const commands: (() => Command)[] = [
      ...Array(12).fill(() => reports(chance.pick([1, 4, 9, null, "é\ud800", "9 W", "1 kW"]), topic())),
      ...Array(4).fill(() =>
        taken(chance.pick([1, 9, 9, null]), running.timeMs - chance.pick([0, 3_000, 70_000])),
      ),
      () => set(name(), settings()),
      () => {
        const [rule, last] = [running.machine.alarms.get(name()), running.machine.topics.byName(topic())];
        const sinceMs = running.timeMs - chance.pick([0, 300, 2_500, 9_000]);
        const reading = {
          topic: last?.name ?? "d/1",
          position: last?.newestPosition ?? 0,
          verdict: "holds",
          value: "9",
        } as const;
        const readings = [{ ...reading, sinceMs, countedFromMs: sinceMs }];
        return {
          kind: "watch-topics",
          name: rule?.name ?? "a",
          revision: rule?.revision ?? 0,
          troubleMs: 0,
          readings,
          isLast: false,
        };
      },
      () => (chance.of(0.3) ? { kind: "remove-alarm", name: name() } : mute(name(), chance.pick([0, 3_000]))),
      () =>
        chance.of(0.5)
          ? { kind: "forget-topic", name: name(), topic: topic() }
          : { kind: "delete-topic", topic: topic() },
    ];
    for (let step = 0; step < 300; step += 1) {
      const batch = Array.from({ length: chance.whole(1, 6) }, () => chance.pick(commands)());
      const [ms, isLost, lacksRoom] = [chance.pick([0, 300, 2_500]), chance.of(0.05), chance.of(0.05)];
      for (const cluster of [running, restarting]) {
        cluster.lacksCapacity = false;
        cluster.pass(ms).lacksCapacity = lacksRoom;
        cluster.apply(...batch);
        if (isLost) cluster.skip();
      }
      restarting.checkpoint();
      restarting.restart();
      const [one, other] = [running, restarting].map(({ machine }) => [
        machine.stateHash(),
        machine.size,
        machine.nextDueMs(),
      ]);
      expect(other).toEqual(one);
    }
    expect(restarting.sent).toEqual(running.sent);
    expect(running.sent.length).toBeGreaterThan(50);
    const states = new Map<string, string>();
    for (const { name, state } of running.sent) {
      expect(state).not.toBe(states.get(name) ?? "cleared");
      states.set(name, state);
    }
    expect(running.retained.sort()).toEqual(
      [...states].flatMap(([name, state]) => (state === "raised" ? name : [])).sort(),
    );
  },
);

describe("the stored formats of alarms", () => {
  const golden = readGolden("alarms-v8.txt");
  const reading = {
    topic: "d/é",
    position: 300,
    sinceMs: START_MS,
    countedFromMs: START_MS + 1,
    verdict: "holds",
    value: "9",
  } as const;

  it.each<[string, Command]>([
    ["set", set("warm", { where: ["id = 7"], when: "t > 8", until: "t < 6", forMs: 300 })],
    [
      "watch",
      { kind: "watch-topics", name: "warm", revision: 2, troubleMs: 5, readings: [reading], isLast: true },
    ],
    ["remove", { kind: "remove-alarm", name: "warm" }],
    ["mute", mute("warm", 300)],
    ["forget", { kind: "forget-topic", name: "warm", topic: "d/1" }],
  ])("match the golden bytes for the %s command", (name, command) => {
    expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(inCurrentFormat(golden.get(name)));
    expect(decodeEnvelope(golden.get(name)!).commands).toEqual([command]);
  });

  it("match the golden bytes for the records", () => {
    const cluster = new Cluster(HOT);
    cluster.lacksCapacity = true;
    cluster.apply(reports(9));
    cluster.checkpoint();
    const records = cluster.records().filter(({ key }) => key.startsWith("w/"));
    expect(records.map(({ key }) => key)).toEqual([...golden.keys()].filter((key) => key.startsWith("w/")));
    expectSameRecords(cluster.records(), withGolden(cluster.records(), golden));
  });
});
