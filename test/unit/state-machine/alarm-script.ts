/** Commands and a driver for the tests of alarms. */

import type { AlarmSettings, Command } from "../../../src/state-machine/command.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import { TIME_PROPERTY, withUserProperty } from "../../../src/state-machine/message-properties.ts";
import { CORRECTIONS_SINCE } from "../../../src/state-machine/replay-rules.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, Driver } from "./driver.ts";
import { TICK } from "./session-script.ts";

export const MINUTE = 60_000;
export const HOUR = 3_600_000;

export const set = (name: string, settings: Partial<AlarmSettings>): Command => ({
  kind: "set-alarm",
  name,
  settings: { filter: "d/+", where: [], when: "", until: "", forMs: 0, ...settings },
});
export const QUIET = set("quiet", { forMs: 2 * HOUR });
export const WARM = set("warm", { when: "t > -15", until: "t < -17", forMs: 10 * MINUTE });
export const HOT = set("hot", { when: "t > 8" });
export const reports = (t: unknown, topic = "d/1") => publishOf(topic, JSON.stringify({ t }));
export const mute = (name: string, forMs: number): Command => ({ kind: "mute-alarm", name, forMs });

export const timeProperty = (time: number | string) =>
  withUserProperty(new Uint8Array(0), TIME_PROPERTY, String(time));

export function taken(value: unknown, time: number | string, properties = timeProperty(time)): Command {
  const command = reports(value);
  return { ...command, messages: [{ ...command.messages[0]!, properties }] };
}

export class Cluster extends Driver {
  readonly sent: {
    name: string;
    atMs: number;
    state: string;
    text: string;
    topic: string;
    value: unknown;
    since: number;
    readingTime?: number;
  }[] = [];
  entries = 0;
  lacksCapacity = false;
  lagMs = 0;
  #told = 0;

  constructor(...commands: Command[]) {
    super();
    this.apply({ kind: "adopt-behaviour", clusterVersion: CORRECTIONS_SINCE }, ...commands);
  }

  override applyEnvelope(envelope: Parameters<Driver["applyEnvelope"]>[0]): Applied {
    const applied = super.applyEnvelope({
      ...envelope,
      lagMs: this.lagMs,
      ...(this.lacksCapacity && { lacksCapacity: true }),
    });
    this.entries += 1;
    for (const { topic, payload } of appended(applied))
      if (topic.name.startsWith("$alarms/"))
        this.sent.push({
          name: topic.name,
          atMs: this.timeMs,
          ...JSON.parse(Buffer.from(payload).toString()),
        });
    return applied;
  }

  /** Advances time, applying a tick at each due time as a healthy leader would. */
  pass(ms: number): this {
    const endMs = this.timeMs + ms;
    for (
      let dueMs = this.machine.nextDueMs();
      dueMs !== 0 && dueMs <= endMs;
      dueMs = this.machine.nextDueMs()
    ) {
      this.timeMs = Math.max(this.timeMs, dueMs);
      this.apply(TICK);
    }
    this.timeMs = endMs;
    return this;
  }

  stopFor(ms: number): this {
    this.checkpoint();
    this.restart();
    this.timeMs += ms;
    this.skip();
    this.apply(TICK);
    return this;
  }

  /** Applies the commands, and returns the alarm events published since the last call. */
  news(...commands: Command[]): string[] {
    if (commands.length > 0) this.apply(...commands);
    const fresh = this.sent.slice(this.#told);
    this.#told = this.sent.length;
    return fresh.map(({ state, topic }) => `${state} ${topic}`);
  }

  get retained(): string[] {
    return this.machine.retained.matching(["$alarms/#"], this.timeMs).map(({ topic }) => topic.name);
  }
}
