/**
 * Compares alarms and their delivery to webhooks with a model, over seeded histories of two devices. The model
 * follows docs/devices/alarms.md, and shares no code with the product.
 */
import { expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import { OWN_TIMES_SINCE } from "../../../src/state-machine/replay-rules.ts";
import { Chance } from "../../sim/world/chance.ts";
import { sample } from "../../support/effort.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { put } from "../consumers/script.ts";
import { Cluster, MINUTE, set, timeProperty } from "./alarm-script.ts";

const FOR_MS = 10 * MINUTE;
const TOPICS = ["d/1", "d/2"];
/** Each payload with its power in watts. "none" says that there is no usable value, and "other" says nothing. */
const PAYLOADS: readonly (readonly [string, number | "none" | "other"])[] = [
  ['{"p":"1500 W"}', 1_500],
  ['{"p":"1.2 kW"}', 1_200],
  ['{"p":1100}', 1_100],
  ['{"p":"2 kW"}', 2_000],
  ['{"p":"950 W"}', 950],
  ['{"p":"0.5 kW"}', 500],
  ['{"p":"5000 mW"}', 5],
  ['{"p":"3000 V"}', "none"],
  ['{"p":null}', "none"],
  ["unavailable", "none"],
  ['{"battery":80}', "other"],
];

/** One topic under the rule "above 1 kW for 10 minutes, until below 900 W". */
class Device {
  isRaised = false;
  /** When the node received the first of the high readings, and that reading's own time. */
  heardMs: number | null = null;
  takenMs: number | null = null;
  clockMs = 0;

  /** Returns the change that a reading causes. */
  reports(watts: (typeof PAYLOADS)[number][1], nowMs: number): string | null {
    if (watts === "other") return null;
    if (watts === "none" || watts <= 1_000) this.takenMs = null;
    if (watts === "none") return null;
    if (watts <= 1_000) this.heardMs = null;
    if (this.isRaised) return watts < 900 ? this.#changes(false) : null;
    if (watts <= 1_000) return null;
    this.heardMs ??= nowMs;
    this.takenMs ??= this.clockMs;
    return this.clockMs - this.takenMs >= FOR_MS ? this.#changes(true) : null;
  }

  waitsUntil(nowMs: number): string | null {
    const isDue = !this.isRaised && this.heardMs !== null && nowMs - this.heardMs >= FOR_MS;
    return isDue ? this.#changes(true) : null;
  }

  #changes(isRaised: boolean): string {
    this.isRaised = isRaised;
    return isRaised ? "raised" : "cleared";
  }
}

it.each(Array.from({ length: sample(8, 300) }, (_, n) => n + 1))(
  "alarms follow the times and units of readings, and reach each webhook once (seed %i)",
  (seed) => {
    const chance = new Chance(seed);
    const cluster = new Cluster(
      { kind: "adopt-behaviour", clusterVersion: OWN_TIMES_SINCE },
      set("high", { when: "p > 1 kW", until: "p < 900 W", forMs: FOR_MS }),
    );
    const devices = new Map(TOPICS.map((topic) => [topic, new Device()]));
    for (const device of devices.values()) device.clockMs = cluster.timeMs - 30 * 24 * 60 * MINUTE;
    const webhooks = new Map<string, { readonly topics: Set<string>; readonly owed: string[] }>();
    let raisedByBacklog = 0;
    const expectNews = (changes: (readonly [string, string | null])[], ...commands: Command[]): void => {
      const due = changes.filter(([, change]) => change !== null);
      expect(cluster.news(...commands).sort()).toEqual(due.map(([topic, change]) => `${change} ${topic}`));
      for (const [topic] of due)
        for (const { topics, owed } of webhooks.values()) if (topics.has(topic)) owed.push(topic);
    };
    for (let step = 0; step < 300; step += 1) {
      const [topic, device] = chance.pick([...devices]);
      if (chance.of(0.85)) {
        const [payload, watts] = chance.pick(PAYLOADS);
        device.clockMs += chance.pick([1, 4, 5, 10]) * MINUTE;
        const change = device.reports(watts, cluster.timeMs);
        raisedByBacklog += Number(change === "raised");
        const properties = timeProperty(device.clockMs);
        expectNews([[topic, change]], publishOf(topic, payload, {}, { properties }));
      } else if (chance.of(0.5)) {
        const { timeMs } = cluster.pass(chance.pick([1, 6, 10]) * MINUTE);
        expectNews([...devices].map(([name, one]) => [name, one.waitsUntil(timeMs)]));
      } else {
        const name = `hook${chance.whole(0, 9)}`;
        const webhook = webhooks.getOrInsertComputed(name, () => ({ topics: new Set<string>(), owed: [] }));
        if (device.isRaised && !webhook.topics.has(topic)) webhook.owed.push(topic);
        const filters = [...webhook.topics.add(topic)].map((one) => `$alarms/high/${one}`);
        expectNews([], put(cluster.machine, name, { filters, destination: "{}", order: "none" }));
      }
      if (chance.of(0.2)) {
        cluster.checkpoint();
        cluster.restart();
      }
    }
    for (const [name, { owed }] of webhooks) {
      const consumer = cluster.machine.consumers.byName(name)!;
      const topics = Array.from({ length: consumer.nextNumber }, (_, number) => consumer.job(number))
        .flatMap((one) => (one ? [cluster.machine.topics.byId(one.topicId)!.name] : []))
        .sort();
      expect(topics).toEqual(owed.map((topic) => `$alarms/high/${topic}`).sort());
    }
    expect(raisedByBacklog).toBeGreaterThan(0);
  },
);
