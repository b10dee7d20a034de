/**
 * Tests alarms with a sensor that falls silent, a freezer that gets warm, one that stays warm throughout, and a rule
 * that is added and removed. Each device waits for its alarm before it continues, so the expected alarm messages are
 * known despite faults. Each must arrive once and not early. No other alarm message may arrive, and raised alarms must
 * be retained.
 */

import type { HistoryRecord } from "../../../lib/http-client.ts";
import { delay } from "../../../lib/support.ts";
import { until } from "../../harness/campaign.ts";
import { stopCleanly } from "../../harness/node-ends.ts";
import { SLOTS } from "../site.ts";
import { counterIn, type Feature, type Stage } from "../stage.ts";
import { expectWaited, Timetable } from "../timetable.ts";

const FILTER = "$alarms/+/alarms/#";
const WAIT_MS = 2_000;
const RULES = {
  quiet: { filter: "alarms/quiet/+", silent: `${WAIT_MS}ms` },
  warm: { filter: "alarms/warm/+", when: "t > -15", for: `${WAIT_MS}ms`, until: "t < -17" },
  lasting: { filter: "alarms/lasting/+", when: "t > -15" },
  // This rule must never raise an alarm, even when the members boot with clocks that are a year ahead.
  patient: { filter: "alarms/#", silent: "30d" },
} as const;
const PASSING = { filter: "alarms/passing/+", when: "t > -15" } as const;

/** How long the alarm rules wait in this feature's final scenario. The outages in that scenario last longer than this. */
const LONG_WAIT_MS = 10_000;
const OUTAGE_MS = LONG_WAIT_MS + 1_000;
/** How long a leader may keep writing entries before it notices that it is cut off. */
const STEP_DOWN_MS = 3_000;
const DEVICES = 1_000;

/** An expected alarm message: its state and value, and the time that must pass before it is published. */
type Expected = readonly [change: string, waitMs: number];

export async function begin(stage: Stage): Promise<Feature> {
  await stage.grant(stage.login.name, ["read"], FILTER);
  for (const [name, rule] of Object.entries(RULES)) await stage.manage("PUT", `/alarms/${name}`, rule);
  /** The alarm messages that are still expected, by the alarm's topic. */
  const due = new Map<string, { readonly sinceMs: number; readonly left: Expected[] }>();
  const raised = new Set<string>();
  const compareMembers = await stage.follow(FILTER, (payload, topic) => {
    const { state, value } = JSON.parse(payload) as { state: string; value: number | null };
    const { sinceMs = 0, left = [] } = due.get(topic) ?? {};
    const [change = "nothing", waitMs = 0] = left.shift() ?? [];
    if (change === `${state} ${value}`) expectWaited(stage.report, `${topic} was ${state}`, sinceMs, waitMs);
    else stage.report("phantom", `${topic} has ${payload} in place of ${change}`);
    if (state === "raised") raised.add(topic);
    else raised.delete(topic);
  });
  const work: Record<string, number> = {};
  const alarmOf = (rule: string, count = counterIn(work, `changes of ${rule}`)) => {
    return async (cause: () => Promise<unknown>, ...left: Expected[]): Promise<void> => {
      due.set(`$alarms/${rule}/alarms/${rule}/1`, { sinceMs: performance.now(), left });
      await cause();
      await until(`the alarm of ${rule} changes`, () => left.length === 0);
      count();
    };
  };
  let readings = 0;
  const read = (rule: string, t: number | string): Promise<void> =>
    stage.publish(`alarms/${rule}/1`, JSON.stringify({ t, number: readings++ }));

  const [quiet, warm, passing] = [alarmOf("quiet"), alarmOf("warm"), alarmOf("passing")];
  const lasting = alarmOf("lasting", () => undefined);
  await lasting(() => read("lasting", -10), ["raised -10", 0]);
  stage.repeat(300, (number) => {
    const cleared: Expected[] = number === 0 ? [] : [["cleared null", 0]];
    return quiet(() => read("quiet", 0), ...cleared, ["raised null", WAIT_MS]);
  });
  stage.repeat(300, async () => {
    await warm(() => read("warm", -10), ["raised -10", WAIT_MS]);
    for (const decoy of [-16, "error", -9]) await read("warm", decoy);
    await warm(() => read("warm", -20), ["cleared -20", 0]);
  });
  stage.repeat(1_500, async () => {
    await read("passing", -10);
    await passing(() => stage.manage("PUT", "/alarms/passing", PASSING), ["raised -10", 0]);
    await stage.manage("POST", "/alarms/passing/mute", { for: "1h" });
    await passing(() => stage.remove("/alarms/passing"), ["cleared null", 0]);
  });
  return {
    work: () => work,
    close: () => outlastOutages(stage),
    async check() {
      // If a restart or an upgrade had lost the alarm's state, the first reading would raise it again.
      await read("lasting", -9);
      await lasting(() => read("lasting", -20), ["cleared -20", 0]);
      await compareMembers();
      for (const node of SLOTS.map((slot) => stage.nodeAt(slot))) {
        const { messages } = await stage.ask<{ messages: HistoryRecord[] }>(
          ["GET", `/retained?topic=${encodeURIComponent(FILTER)}`],
          () => stage.http(node),
        );
        const retained = messages.map(({ topic }) => topic);
        if (String(retained) !== String([...raised].sort()))
          stage.report(
            "wrong_answer",
            `node ${node.id} retains [${retained}], but [${[...raised]}] are raised`,
          );
      }
    },
  };
}

/**
 * Devices report a high value and fall silent. Then all links are cut, or all members are stopped. An outage does not
 * count towards a rule's wait, so each alarm must be raised once, delayed by the length of the outage.
 */
async function outlastOutages(stage: Stage): Promise<void> {
  const { cluster, testbed } = stage.site;
  const outages = {
    async cut() {
      for (const { id } of cluster.nodes) await testbed.cut(id, "both");
      await delay(STEP_DOWN_MS + OUTAGE_MS);
      await testbed.heal();
    },
    async stop() {
      await Promise.all(cluster.nodes.map((node) => stopCleanly(node, stage.report)));
      await delay(OUTAGE_MS);
      await Promise.all(cluster.nodes.map((node) => node.start()));
    },
  };
  for (const [name, outage] of Object.entries(outages)) {
    const wait = `${LONG_WAIT_MS}ms`;
    const rules = { [`${name}-quiet`]: { silent: wait }, [`${name}-warm`]: { when: "> 0", for: wait } };
    const topics = Array.from({ length: DEVICES }, (_, nth) => `${name}/${nth}`);
    const timetable = new Timetable(stage.report);
    const compareMembers = await stage.follow(
      `$alarms/+/${name}/+`,
      (_, topic) => timetable.take(topic),
      () => stage.anyNode().http,
    );
    for (const [rule, settings] of Object.entries(rules))
      await stage.manage("PUT", `/alarms/${rule}`, { ...settings, filter: `${name}/+` });
    for (const rule of Object.keys(rules))
      for (const topic of topics)
        timetable.add(`$alarms/${rule}/${topic}`, LONG_WAIT_MS + OUTAGE_MS).fate = "due";
    await stage.manage("POST", "/transactions", {
      publish: topics.map((topic) => ({ topic, payload: "1" })),
    });
    await outage();
    await timetable.check().then(compareMembers);
  }
}
