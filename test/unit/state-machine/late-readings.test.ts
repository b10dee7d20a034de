/** Tests that alarms ignore readings that arrive out of order, and keep working when a device's clock is wrong. */
import { describe, expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import { LATE_READINGS_SINCE, RECENT_READINGS_SINCE } from "../../../src/state-machine/replay-rules.ts";
import {
  Cluster,
  HOT,
  HOUR,
  MINUTE,
  QUIET,
  reports,
  set,
  taken,
  timeProperty,
  WARM,
} from "./alarm-script.ts";
import { START_MS } from "./driver.ts";
import { close, open, willOf } from "./session-script.ts";

const adopt = (clusterVersion: number): Command => ({ kind: "adopt-behaviour", clusterVersion });
const UPGRADE = adopt(LATE_READINGS_SINCE);
const RAISED = ["raised d/1"];
const CLEARED = ["cleared d/1"];
const YEAR = 365 * 24 * HOUR;

/** Builds the command that tells the alarm rule "hot" whether the stored message at `position` meets its condition. */
function lastReading(cluster: Cluster, position: number, verdict: "holds" | "ends"): Command {
  const { revision } = cluster.machine.alarms.get("hot")!;
  const readings = [
    { topic: "d/1", position, verdict, value: "9", sinceMs: START_MS, countedFromMs: START_MS },
  ];
  return { kind: "watch-topics", name: "hot", revision, troubleMs: 0, readings, isLast: true };
}

describe.each(
  [LATE_READINGS_SINCE, RECENT_READINGS_SINCE].flatMap((version) =>
    [false, true].map((restarts) => ({ version, restarts })),
  ),
)(
  "alarms and out-of-order readings (cluster version $version, restart before each reading: $restarts)",
  ({ version, restarts }) => {
    const UPGRADE = adopt(version);

    function send(cluster: Cluster, command: Command): string[] {
      cluster.checkpoint();
      if (restarts) cluster.restart();
      return cluster.news(command);
    }

    it.each([
      ["with a timestamp", (value: number) => taken(value, START_MS)],
      ["without a timestamp", (value: number) => reports(value)],
    ])("an older reading neither raises nor clears an alarm after a current reading %s", (_, live) => {
      const cluster = new Cluster(UPGRADE, HOT, live(1));
      expect(send(cluster, taken(9, START_MS - MINUTE))).toEqual([]);
      expect(send(cluster, live(9))).toEqual(RAISED);
      expect(send(cluster, taken(1, new Date(START_MS - MINUTE).toISOString()))).toEqual([]);
      expect(send(cluster, live(1))).toEqual(CLEARED);
    });

    it.each([
      ["oldest first", MINUTE],
      ["newest first", -MINUTE],
    ])("old readings that a device uploads over ten minutes, %s, do not change the alarm", (_, stepMs) => {
      const cluster = new Cluster(UPGRADE, HOT);
      expect(send(cluster, reports(9))).toEqual(RAISED);
      for (let nth = 0; nth < 60; nth += 1) {
        expect(send(cluster.pass(10_000), taken(nth % 12, START_MS - 2 * HOUR + nth * stepMs))).toEqual([]);
        if (nth === 40) expect(send(cluster, reports(1))).toEqual(CLEARED);
      }
    });

    it("old readings that alternate with current readings raise no alarm", () => {
      const cluster = new Cluster(UPGRADE, HOT);
      for (let nth = 0; nth < 5; nth += 1) {
        send(cluster.pass(2 * MINUTE), reports(1));
        expect(send(cluster, taken(9, cluster.timeMs - HOUR))).toEqual([]);
      }
    });

    it("buffered readings that arrive in order are evaluated (ThingsBoard 8191)", () => {
      const cluster = new Cluster(UPGRADE, HOT, reports(1)).pass(HOUR);
      send(cluster, reports("no value"));
      expect(send(cluster, taken(9, START_MS + MINUTE))).toEqual(RAISED);
      expect(send(cluster, taken(1, START_MS + 2 * MINUTE))).toEqual(CLEARED);
    });

    it.each<[string, number, (nowMs: number) => number | string]>([
      ["is reset to 1970", 0, (nowMs) => new Date(nowMs - START_MS).toISOString()],
      ["gives no valid time", 0, () => "soon"],
      ["jumps ahead by 70 years", 0, (nowMs) => nowMs + 70 * YEAR],
      ["stops", 0, () => START_MS],
      ["is set back by an hour", 3, (nowMs) => nowMs - HOUR],
      ["is set back by 26 years", 3, (nowMs) => nowMs - 26 * YEAR],
      ["is stuck in 2000", 3, () => "2000-01-01"],
    ])(
      "when a device's clock %s, the alarm ignores %i readings (at three per minute) and then works again",
      (_, missed, clock) => {
        const cluster = new Cluster(UPGRADE, HOT, taken(1, START_MS));
        const next = (value: number) => send(cluster.pass(20_000), taken(value, clock(cluster.timeMs)));
        for (let nth = 0; nth < missed; nth += 1) expect(next(9)).toEqual([]);
        expect(next(9)).toEqual(RAISED);
        expect(next(1)).toEqual(CLEARED);
        expect(send(cluster, taken(9, cluster.timeMs - 1_000))).toEqual(RAISED);
      },
    );

    it.each([10_000, 24 * HOUR])(
      "one reading from a device whose clock was set back still raises the alarm, if it comes %i ms after the previous one",
      (ms) => {
        const cluster = new Cluster(UPGRADE, HOT, taken(1, START_MS)).pass(ms);
        expect(send(cluster, taken(9, cluster.timeMs - YEAR))).toEqual([]);
        expect(send(cluster.pass(5 * MINUTE), reports("no value"))).toEqual([]);
        expect(cluster.pass(MINUTE).news()).toEqual(RAISED);
        expect(cluster.sent).toMatchObject([{ value: 9, since: START_MS + ms }]);
        expect(send(cluster, taken(1, cluster.timeMs - YEAR))).toEqual(CLEARED);
      },
    );

    describe("an alarm that a late reading raised", () => {
      const LEAK_MS = START_MS - YEAR;
      const will = willOf("d/1", { payload: Buffer.from('{"t":9}') });

      function leaking(): Cluster {
        const cluster = new Cluster(UPGRADE, HOT, open("c", { will }), taken(1, START_MS), taken(9, LEAK_MS));
        expect(cluster.pass(6 * MINUTE).news()).toEqual(RAISED);
        return cluster;
      }

      it("is cleared by a newer late reading, and is not raised again by the late readings that follow", () => {
        const cluster = leaking();
        expect(send(cluster, reports("no value"))).toEqual([]);
        expect(send(cluster, taken(1, LEAK_MS + HOUR))).toEqual(CLEARED);
        expect(send(cluster, taken(9, LEAK_MS + 2 * HOUR))).toEqual([]);
      });

      it("is cleared only by a reading that is newer than every reading that met the condition", () => {
        const cluster = leaking();
        expect(send(cluster, taken(1, LEAK_MS - HOUR))).toEqual([]);
        expect(send(cluster, taken(9, LEAK_MS + 2 * HOUR))).toEqual([]);
        expect(send(cluster, taken(1, LEAK_MS + HOUR))).toEqual([]);
        expect(send(cluster, taken(1, LEAK_MS + 3 * HOUR))).toEqual(CLEARED);
      });

      it.each([
        ["a current reading", reports(9)],
        ["a will message", close(1, 1, { withWill: true })],
      ])("is not cleared by a late reading once %s has also met the alarm's condition", (_, confirmation) => {
        const cluster = leaking();
        expect(send(cluster, confirmation)).toEqual([]);
        expect(send(cluster, taken(1, LEAK_MS + HOUR))).toEqual([]);
      });
    });

    it("after a device's clock is set back, a brief fault is reported as raised and cleared once the fault ends", () => {
      const cluster = new Cluster(UPGRADE, HOT, taken(1, START_MS), taken(9, START_MS - HOUR)).pass(
        2 * MINUTE,
      );
      expect(send(cluster, taken(1, cluster.timeMs - HOUR))).toEqual([...RAISED, ...CLEARED]);
    });

    it.each([
      ["a current reading", reports(1)],
      ["the rest of its backlog", taken(1, START_MS - MINUTE)],
    ])("a late reading raises no alarm if it is followed by %s", (_, next) => {
      const cluster = new Cluster(UPGRADE, HOT, reports(1), taken(9, START_MS - HOUR)).pass(5 * MINUTE);
      expect([send(cluster, next), cluster.pass(HOUR).news()]).toEqual([[], []]);
    });

    it("readings are evaluated from a device whose clock resets to the year 2000 before each one", () => {
      const cluster = new Cluster(UPGRADE, HOT, taken(1, "2000-01-01T00:00:09Z"));
      send(cluster.pass(HOUR), taken(9, "2000-01-01T00:00:05Z"));
      expect(send(cluster.pass(HOUR), taken(9, "2000-01-01T00:00:03Z"))).toEqual(RAISED);
    });
  },
);

describe.each([false, true])(
  "a late reading that is recent (restart before each reading: %s)",
  (restarts) => {
    /** Returns a cluster whose topic has just had a current reading with this value. */
    function withReading(value: number, version = RECENT_READINGS_SINCE, rule = HOT): Cluster {
      const cluster = new Cluster(adopt(version), rule, taken(value, START_MS));
      cluster.news();
      return cluster;
    }

    function send(cluster: Cluster, value: number, ageMs: number): string[] {
      cluster.checkpoint();
      if (restarts) cluster.restart();
      return cluster.news(taken(value, cluster.timeMs - ageMs));
    }

    it.each([
      [RECENT_READINGS_SINCE - 1, []],
      [RECENT_READINGS_SINCE, [...RAISED, ...CLEARED]],
    ])(
      "from a second sensor whose clock is 3 s behind gives, in cluster version %i, %j",
      (version, expected) => {
        const cluster = withReading(1, version);
        const news = [1, 1, 9, 1, 1].flatMap((value) => [
          ...send(cluster.pass(1_000), 1, 0),
          ...send(cluster, value, 3_000),
        ]);
        expect([...news, ...cluster.pass(HOUR).news()]).toEqual(expected);
      },
    );

    it("raises an alarm only if it is less than a minute old", () => {
      expect([send(withReading(1), 9, MINUTE - 1), send(withReading(1), 9, MINUTE)]).toEqual([RAISED, []]);
    });

    it("does not clear an alarm that a current reading raised", () => {
      const cluster = withReading(9);
      expect([send(cluster, 9, 4_000), send(cluster, 1, 3_000)]).toEqual([[], []]);
    });

    it("raises an alarm that its own sensor can clear and raise again, but not with an older reading", () => {
      const cluster = withReading(1);
      expect(send(cluster, 9, 30_000)).toEqual(RAISED);
      expect(send(cluster, 1, 31_000)).toEqual([]);
      expect(send(cluster, 1, 29_000)).toEqual(CLEARED);
      expect(send(cluster, 9, 28_000)).toEqual(RAISED);
    });

    it("starts the usual timer of a rule with a duration", () => {
      const cluster = withReading(1, RECENT_READINGS_SINCE, set("hot", { when: "t > 7", forMs: MINUTE }));
      expect([send(cluster, 9, 3_000), cluster.pass(MINUTE - 1_000).news()]).toEqual([[], []]);
      expect(cluster.pass(1_000).news()).toEqual(RAISED);
    });

    it.each([
      [1, []],
      [9, ["$alarms/hot/d/1"]],
    ])("decides the final state of an alarm that flaps in one batch, with the value %i", (last, retained) => {
      const cluster = withReading(1);
      const values = [...Array.from({ length: 21 }, (_, nth) => (nth % 2 === 0 ? 9 : 1)), last];
      cluster.apply(...values.map((value, nth) => taken(value, START_MS - 30_000 + nth)));
      expect(cluster.retained).toEqual(retained);
    });
  },
);

it("a late reading clears a silence alarm, but does not stop the timer of a condition alarm", () => {
  const cluster = new Cluster(UPGRADE, WARM, QUIET, reports(0), taken(-20, START_MS - HOUR));
  cluster.pass(3 * HOUR).apply(taken(-20, START_MS - YEAR));
  expect(cluster.sent).toHaveLength(3);
  expect(cluster.retained).toEqual(["$alarms/warm/d/1"]);
});

it("alarm rules evaluate a will message whatever its timestamp", () => {
  const will = willOf("d/1", { payload: Buffer.from('{"t":9}'), properties: timeProperty(START_MS) });
  const cluster = new Cluster(UPGRADE, HOT, open("c", { will })).pass(HOUR);
  expect(cluster.news(reports(1), taken(9, START_MS), close(1, 1, { withWill: true }))).toEqual(RAISED);
});

it("a new alarm rule ignores readings older than the topic's last stored message", () => {
  const cluster = new Cluster(UPGRADE, reports(9), HOT);
  expect(cluster.news(lastReading(cluster, 1, "holds"))).toEqual(RAISED);
  expect(cluster.news(taken(1, START_MS - HOUR))).toEqual([]);
});

it("an alarm rule still ignores a late reading after the rule is edited", () => {
  const cluster = new Cluster(
    UPGRADE,
    HOT,
    reports(9),
    taken(1, START_MS - HOUR),
    set("hot", { when: "t > 7" }),
  );
  expect(cluster.news(lastReading(cluster, 2, "ends"))).toEqual(RAISED);
});

it("alarm rules evaluate a message even if its properties are malformed", () => {
  expect(new Cluster(UPGRADE, HOT, taken(9, 0, Uint8Array.of(0xff))).news()).toEqual(RAISED);
});

it("normal readings without timestamps cause an alarm rule's record of the topic to be rewritten only every ten minutes", () => {
  const cluster = new Cluster(UPGRADE, HOT, ...Array(20).fill(reports(1)));
  cluster.checkpoint();
  const keys = Array.from({ length: 60 }, () => {
    cluster.pass(MINUTE).apply(reports(1));
    return cluster.checkpoint();
  });
  expect(keys.flat().filter((key) => /^w\/0*[^0]/.test(key))).toHaveLength(6);
});

it("in cluster version 8, alarm rules evaluate late readings too", () => {
  const cluster = new Cluster(HOT, taken(9, START_MS), taken(1, START_MS - HOUR));
  expect(cluster.news()).toEqual([...RAISED, ...CLEARED]);
});
