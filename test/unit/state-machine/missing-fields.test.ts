/** Tests that a field which disappears from a device's messages is listed as a problem, and can raise an alarm. */
import { describe, expect, it } from "vitest";
import { missingFieldProblems } from "../../../src/services/overview/health/missing-fields.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { MISSING_FIELDS_SINCE } from "../../../src/state-machine/replay-rules.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Cluster, HOT, HOUR, MINUTE, mute, QUIET, reports, set, WARM } from "./alarm-script.ts";
import { close, open, willOf } from "./session-script.ts";

const UPGRADE: Command = { kind: "adopt-behaviour", clusterVersion: MISSING_FIELDS_SINCE };
const MISSING = { when: "t is missing", forMs: 30 * MINUTE };
const PROBE = set("probe", MISSING);
const VALUE = '{"t":-20}';
const BATTERY = '{"battery":90}';
const FAILED = [
  BATTERY,
  '{"t":null}',
  '{"t":NaN}',
  '{"t":nan}',
  '{"t":"unavailable"}',
  '{"t":""}',
  "offline",
];

const problemsOf = ({ machine, timeMs }: Cluster) => [...missingFieldProblems(machine.alarms.all(), timeMs)];

describe.each([false, true])("missing-field detection (restart after each message: %s)", (restarts) => {
  /** Publishes `payload` every five minutes, `count` times. Returns the topics that then have a problem. */
  function send(cluster: Cluster, payload: string, count = 1): string[] {
    for (let nth = 0; nth < count; nth += 1) {
      cluster.pass(5 * MINUTE).apply(publishOf("d/1", payload));
      cluster.checkpoint();
      if (restarts) cluster.restart();
    }
    return problemsOf(cluster).flatMap(({ topics }) => topics);
  }

  it.each(FAILED)(
    "a sensor that starts sending %s is listed as a problem until it sends a value",
    (payload) => {
      const cluster = new Cluster(UPGRADE, WARM, QUIET);
      send(cluster, VALUE, 3);
      expect(send(cluster, payload, 2)).toEqual([]);
      expect(send(cluster, payload)).toEqual(["d/1"]);
      expect(send(cluster, VALUE)).toEqual([]);
      expect(cluster.news()).toEqual([]);
    },
  );

  it.each([
    [10, "NULL", 1],
    [10, "UNDEF", 0],
    [11, "NULL", 1],
    [11, "UNDEF", 1],
  ])("at cluster version %i, openHAB's %s raises %i alarms", (clusterVersion, word, alarms) => {
    const cluster = new Cluster({ kind: "adopt-behaviour", clusterVersion }, PROBE, reports(1));
    send(cluster, `{"t":"${word}"}`, 9);
    expect(cluster.sent).toHaveLength(alarms);
  });

  it.each(FAILED)("a sensor that starts sending %s raises one alarm", (payload) => {
    const cluster = new Cluster(UPGRADE, PROBE, reports(1));
    expect(send(cluster, payload, 6)).toEqual([]);
    expect(send(cluster, payload, 3)).toEqual(["d/1"]);
    expect(send(cluster, VALUE)).toEqual([]);
    expect(cluster.sent).toMatchObject([
      { text: "probe: t on d/1 has been missing for 30 minutes.", value: null },
      { text: "probe is cleared: t on d/1 is back, and is -20.", value: -20 },
    ]);
  });

  it.each([BATTERY, '{"t":null}'])(
    "a topic that only ever sent %s causes no problem or alarm (Ruuvi Station 686)",
    (payload) => {
      const cluster = new Cluster(UPGRADE, HOT, PROBE);
      expect([send(cluster, payload, 10), cluster.news()]).toEqual([[], []]);
    },
  );

  it("a topic whose messages only sometimes have the field is listed as a problem only if the field is null", () => {
    const cluster = new Cluster(UPGRADE, HOT);
    for (const count of [1, 2, 12, 4]) {
      send(cluster, VALUE, count);
      expect(send(cluster, BATTERY, 4 * count)).toEqual([]);
    }
    expect(send(cluster, '{"t":null}')).toEqual(["d/1"]);
  });

  it("a sensor is listed as a problem after a lasting dropout, but not after brief ones (Tasmota 1036)", () => {
    const cluster = new Cluster(UPGRADE, HOT);
    send(cluster, VALUE, 20);
    for (const payload of [BATTERY, VALUE, BATTERY, VALUE]) expect(send(cluster, payload)).toEqual([]);
    expect(send(cluster, BATTERY, 3)).toEqual(["d/1"]);
  });

  it('a sensor that sends "unavailable" is listed as a problem for a rule that compares text', () => {
    const cluster = new Cluster(UPGRADE, set("leak", { when: "= wet" }));
    send(cluster, "dry");
    expect(send(cluster, "unavailable", 3)).toEqual(["d/1"]);
  });

  it.each<[string, Command, string[]]>([
    ["a new threshold", set("hot", { when: "t > 9" }), ["d/1"]],
    ["another field", set("hot", { when: "u > 8" }), []],
    ["muting", mute("hot", HOUR), []],
    ["forgetting", { kind: "forget-topic", name: "hot", topic: "d/1" }, []],
  ])("the list of missing-field problems is updated after %s", (_, command, topics) => {
    const cluster = new Cluster(UPGRADE, HOT, reports(1));
    send(cluster, '{"t":null}', 3);
    cluster.apply(command);
    expect(send(cluster, BATTERY, 3)).toEqual(topics);
  });

  it("cluster version 8 does not track missing fields", () => {
    const cluster = new Cluster(HOT, reports(1));
    expect(send(cluster, '{"t":null}', 3)).toEqual([]);
  });
});

it.each([0, false, "off", { inner: 1 }])(
  "the field value %j does not count as missing for an alarm rule",
  (value) => {
    expect(new Cluster(UPGRADE, PROBE, reports(1), reports(value)).pass(HOUR).news()).toEqual([]);
  },
);

it("a missing-field alarm rule for one exact topic fires even if the field never had a value (ThingsBoard 13284)", () => {
  const rule = set("probe", { ...MISSING, filter: "d/1", when: "is missing" });
  expect(new Cluster(UPGRADE, rule, publishOf("d/1", "nan")).pass(HOUR).sent).toMatchObject([
    { text: "probe: the value on d/1 has been missing for 30 minutes." },
  ]);
});

it("a device's will message does not raise a missing-field alarm", () => {
  const will = willOf("d/1", { payload: Buffer.from("offline") });
  const cluster = new Cluster(UPGRADE, PROBE, open("c", { will }));
  cluster.apply(reports(1), close(1, 1, { withWill: true }));
  expect(cluster.pass(HOUR).news()).toEqual([]);
});

it("editing a missing-field rule's duration keeps its timer running, and changing its condition clears the alarm", () => {
  const cluster = new Cluster(UPGRADE, PROBE, reports(1), reports(null)).pass(20 * MINUTE);
  expect(cluster.news(set("probe", { ...MISSING, forMs: 15 * MINUTE }))).toEqual(["raised d/1"]);
  expect(cluster.news(set("probe", { when: "t > 8" }))).toEqual(["cleared d/1"]);
  expect(problemsOf(cluster)).toEqual([]);
});

it("a field can be compared with the text 'is missing'", () => {
  const comparison = set("text", { when: "t = is missing" });
  const cluster = new Cluster(comparison);
  expect(cluster.news(reports("is missing"))).toEqual(["raised d/1"]);
});
