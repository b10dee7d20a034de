/** Alarm rules, which tell when a topic falls silent or has a wrong value. */

import type { Optional, Settable } from "./consumer-types.js";
import { CANCELLABLE, type Cancellable, json, removed, rowsIn, type Send, signalOf } from "./managing.js";
import { checkOptions, type Declared } from "./options.js";
import { shaped } from "./shape.js";
import { orUnsupported } from "./stream-options.js";
import type * as Wire from "./wire.js";

/** A rule has `silent` or `when`. Times have a unit, such as `"10m"`, and conditions read like `"temperature > -15"`. */
export interface AlarmSettings
  extends Pick<Wire.AlarmSettings, "filter">,
    Optional<Omit<Wire.AlarmSettings, "filter" | "where">>,
    Settable<Pick<Wire.AlarmSettings, "where">> {}

export interface AlarmRule extends Wire.AlarmRule {}

/** The payload of a message on `$alarms/NAME/TOPIC`. */
export interface AlarmMessage {
  readonly state: "raised" | "cleared";
  /** A sentence for a person. */
  readonly text: string;
  readonly topic: string;
  readonly value: number | string | null;
  /** When the silence or the condition began, or when it ended, in milliseconds since 1970. */
  readonly since: number;
}

export interface AlarmTopic extends Wire.AlarmTopic {}

export interface Alarm extends Wire.Alarm {}

export interface AlarmChange extends Wire.AlarmChange {}

export interface SetAlarmOptions extends Cancellable {
  /** Only tells which alarms would be raised now. */
  readonly dryRun?: boolean | undefined;
}

export interface ListAlarmOptions extends Cancellable {
  /** The most topics that are listed for a rule. */
  readonly limit?: number | undefined;
}

const SET: Declared<SetAlarmOptions> = { ...CANCELLABLE, dryRun: "true or false" };
const ALARM = { name: "string", filter: "string", raised: "number", topics: "object" } as const;
/** The node reads the last message of every topic that matches. */
const SET_MS_MAX = 300_000;

const pathOf = (name: string): string => `alarms/${encodeURIComponent(name)}`;

/** All calls are for administrators. Those that name a rule throw `alarm_not_found`. */
export class Alarms {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = (request) => send(request).catch(orUnsupported("alarms"));
  }

  /** Adds a rule, or replaces it whole. */
  async set(name: string, settings: AlarmSettings, options: SetAlarmOptions = {}): Promise<AlarmChange> {
    checkOptions("alarms.set", options, SET);
    const { dryRun, signal } = options;
    const request = { path: pathOf(name), query: { dryRun }, signal, answerMsMax: SET_MS_MAX };
    const answer = await this.#send({ method: "PUT", ...request, ...json(settings) });
    return shaped<AlarmChange>(answer, {
      rule: "object",
      topics: "number",
      raised: "number",
      warnings: "object",
    });
  }

  async list({ limit, signal }: ListAlarmOptions = {}): Promise<Alarm[]> {
    return rowsIn<Alarm>(
      await this.#send({ method: "GET", path: "alarms", query: { limit }, signal }),
      "alarms",
      ALARM,
    );
  }

  async get(name: string, { limit, signal }: ListAlarmOptions = {}): Promise<Alarm> {
    return shaped<Alarm>(
      await this.#send({ method: "GET", path: pathOf(name), query: { limit }, signal }),
      ALARM,
    );
  }

  /** Clears the rule's alarms too. */
  async delete(name: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("alarms.delete", options, "removes");
    await removed(this.#send({ method: "DELETE", path: pathOf(name), signal }), "alarm_not_found");
  }

  /** Raises nothing for a time such as `"8h"`; `"0"` ends the muting. What is still wrong afterwards is raised then. */
  async mute(name: string, time: string, options: Cancellable = {}): Promise<Alarm> {
    const signal = signalOf("alarms.mute", options);
    const answer = await this.#send({
      method: "POST",
      path: `${pathOf(name)}/mute`,
      ...json({ for: time }),
      signal,
    });
    return shaped<Alarm>(answer, ALARM);
  }

  /** Clears the alarm of a topic, and stops watching it until its next message. Throws `topic_not_found`. */
  async forget(name: string, topic: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("alarms.forget", options, "removes");
    const request = { path: `${pathOf(name)}/forget`, ...json({ topic }), signal };
    await removed(this.#send({ method: "POST", ...request }), "topic_not_found");
  }
}
