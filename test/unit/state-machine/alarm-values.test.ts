/** Tests how alarms treat backlogs, units and words for no value from cluster version 12, and not before. */
import { describe, expect, it } from "vitest";
import { currentTextOf } from "../../../src/state-machine/alarms/alarm-message.ts";
import type { AlarmSettings, Command } from "../../../src/state-machine/command.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { readGolden } from "../golden/read-golden.ts";
import { Cluster, HOT, HOUR, MINUTE, mute, reports, set, taken, timeProperty, WARM } from "./alarm-script.ts";
import { START_MS } from "./driver.ts";

const at = (clusterVersion: number, ...commands: Command[]) =>
  new Cluster({ kind: "adopt-behaviour", clusterVersion }, ...commands);
const RAISED = ["raised d/1"];
const CLEARED = ["cleared d/1"];
const watchOf = ({ machine }: Cluster) => [...machine.alarms.all()][0]!.watches.get("d/1")!;
/** Returns readings that were taken five minutes apart, from just after `START_MS`. */
const backlog = (...values: unknown[]) =>
  values.map((value, nth) => taken(value, START_MS + (nth + 1) * 5 * MINUTE));

describe("a freezer that uploads its backlog", () => {
  const offline = (version = 12, rule = WARM) => at(version, rule, reports(-20)).pass(3 * HOUR);

  it.each([
    [11, []],
    [12, [...RAISED, ...CLEARED]],
  ])("gives, in cluster version %i, %j", (version, news) => {
    expect(offline(version).news(...backlog(-20, -10, -5, -2, -1, -20))).toEqual(news);
  });

  it("reports when the thaw began, and when its reading was taken", () => {
    const cluster = offline();
    cluster.apply(...backlog(-20, -10, -5, -2));
    expect(cluster.sent).toMatchObject([
      { value: -2, since: START_MS + 10 * MINUTE, readingTime: START_MS + 20 * MINUTE },
    ]);
  });

  it.each<[string, Command[]]>([
    ["was warm for too short a time", backlog(-10, -5, -20)],
    ["was cold in between", backlog(-10, -5, -16, -5, -5, -20)],
    ["had no value in between", backlog(-10, -5, "unavailable", -5, -5, -20)],
    ["sends a current reading first", [reports(-20), ...backlog(-10, -5, -5, -5, -20)]],
    ["has a muted rule", [mute("warm", HOUR), ...backlog(-10, -5, -5, -5, -20)]],
  ])("raises nothing if it %s", (_, commands) => {
    const cluster = offline();
    expect([cluster.news(...commands), cluster.pass(2 * HOUR).news()]).toEqual([[], []]);
  });

  it("does not count the readings before an edit of the threshold", () => {
    const stricter = set("warm", { when: "t > -8", forMs: 10 * MINUTE });
    const [first, second, ...rest] = backlog(-10, -5, -5, -5);
    expect(offline().news(first!, second!, stricter, ...rest)).toEqual([]);
  });

  it("raises an alarm for a missing field, unless its readings are late", () => {
    const probe = set("probe", { when: "t is missing", forMs: 10 * MINUTE });
    const failure = backlog(null, null, null, -20);
    expect(offline(12, probe).news(...failure)).toEqual([...RAISED, ...CLEARED]);
    expect(offline(12, probe).news(reports(-20), ...failure)).toEqual([]);
  });

  it("needs its readings to be on disk before they can raise the alarm", () => {
    const message = { payload: Buffer.from('{"t":0}'), retain: false, properties: timeProperty(START_MS) };
    const { alarms } = offline().machine as unknown as {
      alarms: { mayNotify(...given: unknown[]): boolean };
    };
    const untimed = { ...message, properties: new Uint8Array(0) };
    expect([alarms.mayNotify("d/1", message), alarms.mayNotify("d/1", untimed)]).toEqual([true, false]);
  });
});

it("an outage between two readings without times still does not count", () => {
  expect(at(12, WARM, reports(0)).stopFor(HOUR).news(reports(0))).toEqual([]);
});

it.each<[string, unknown[], string]>([
  ["t > 1000 W", ["1.2 kW"], "raised"],
  ["t > 1 kW", ["950 W"], "normal"],
  ["t > 1100 W", ["1.1 kW"], "normal"],
  ["t > 1 kW", ["5000 mW"], "normal"],
  ["t > 1 kW", ["1 MW"], "raised"],
  ["t > 1 kW", ["5 kWh"], "unreadable"],
  ["t > 1 kW", [2], "raised"],
  ["t = 1 kW", ["1 W"], "normal"],
  ["t > 1000", ["950 W", "1.2 kW"], "raised"],
  ["t > 30", ["21 °C", "70 °F"], "unreadable"],
  ["t > 30 C", ["31 °C"], "raised"],
  ["t > 1 day", ["2 days"], "raised"],
])("under the rule %s, the values %j are %s", (when, values, state) => {
  const watch = watchOf(at(12, set("r", { when }), ...values.map((value) => reports(value))));
  expect(watch.isUnreadable ? "unreadable" : watch.phase).toBe(state);
});

it("a where condition respects units", () => {
  const cluster = at(12, set("r", { when: "t > 8", where: ["p > 1 kW"] }));
  const news = ["950 W", "2000 W"].map((p) => cluster.news(publishOf("d/1", JSON.stringify({ t: 9, p }))));
  expect(news).toEqual([[], RAISED]);
});

it("cluster version 11 ignores units, lets unavailable clear an alarm, and writes no record of version 12", () => {
  const cluster = at(11, set("r", { when: "t > 1 kW" }), set("s", { when: "t = wet" }));
  const news = ["wet", "unavailable", "950 W"].map((value) => cluster.news(reports(value)));
  expect(news).toEqual([RAISED, CLEARED, RAISED]);
  cluster.checkpoint();
  expect(cluster.records().filter(({ key, value }) => key.startsWith("w/") && value[0]! > 10)).toEqual([]);
});

it.each<[Partial<AlarmSettings>, string, string[]]>([
  [{ when: "t = wet" }, "unavailable", []],
  [{ when: "t = wet", until: "t != wet" }, "unknown", []],
  [{ when: "t = wet" }, "none", CLEARED],
  [{ when: "t = wet", until: "t = unknown" }, "unknown", CLEARED],
])("an alarm of the rule %j answers the word %s with %j", (settings, word, news) => {
  const cluster = at(12, set("r", settings));
  expect([cluster.news(reports("wet")), cluster.news(reports(word))]).toEqual([RAISED, news]);
});

it("a whole payload for no value reaches a rule with a where condition, and a late one is ignored", () => {
  const cluster = at(12, set("r", { when: "t > 8", where: ["id = 7"] }), publishOf("d/1", '{"id":7,"t":1}'));
  cluster.apply(publishOf("d/1", "unavailable", {}, { properties: timeProperty(START_MS - HOUR) }));
  expect(watchOf(cluster)).toMatchObject({ isUnreadable: false, unusable: "" });
  cluster.apply(publishOf("d/1", "unavailable"));
  expect(watchOf(cluster)).toMatchObject({ isUnreadable: true, unusable: "unavailable" });
});

it("an alarm that is raised after its sensor has failed does not give the last value as current", () => {
  const cluster = at(12, WARM, reports(-3), publishOf("d/1", "unavailable")).pass(10 * MINUTE);
  expect(cluster.sent[0]?.text).toBe("warm: t on d/1 has been above -15 for 10 minutes, and was last -3.");
});

it.each<[Command[], string]>([
  [[reports(12)], "is 12, which is above 8"],
  [[set("hot", { when: "t > 5" })], "is 9, which is above 5"],
  [[set("hot", { when: "t > 8", until: "t < 6" }), reports(7)], "is 7, and not yet below 6"],
  [[publishOf("d/1", "unavailable"), publishOf("d/1", '{"battery":80}')], "is unavailable"],
  [[publishOf("d/1", '{"battery":80}')], "is 9, which is above 8"],
  [[reports("9 W"), reports("1 kW")], "is 1 kW, which is above 8 W"],
  [[reports("9 W"), reports("1 V")], "is 1 V, which the rule cannot compare"],
])("the current text of a raised alarm follows its value and its rule (%#)", (commands, text) => {
  const cluster = at(12, HOT, reports(9), ...commands);
  cluster.checkpoint();
  cluster.restart();
  expect(currentTextOf(watchOf(cluster), 12)).toBe(`hot: t on d/1 ${text}.`);
});

it("the records of version 12 match their golden bytes", () => {
  const cluster = at(12, WARM, taken("-5 °C", START_MS - HOUR), publishOf("d/2", "unavailable"));
  cluster.checkpoint();
  const records = cluster.records().filter(({ key, value }) => key.startsWith("w/") && value[0] === 12);
  expect(records.map(({ value }) => Buffer.from(value).toString("hex"))).toEqual(
    [...readGolden("alarms-v12.txt").values()].map((bytes) => bytes.toString("hex")),
  );
});
