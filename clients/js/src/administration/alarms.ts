/**
 * Manages alarm rules, which raise an alarm when a topic stops receiving messages or its value meets a
 * condition.
 */

import { checkOptions, type OptionChecks } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import {
  awaitRemoval,
  CANCELLABLE,
  type Cancellable,
  json,
  rowsIn,
  type Send,
  signalOf,
} from "../requests/managing.ts";
import type * as Wire from "../wire.ts";
import type { Optional, Settable } from "./consumer-types.ts";

/**
 * The settings of an alarm rule. Set either `silent`, a duration such as `"10m"`, or `when`, a condition such
 * as `"temperature > -15"`. All durations need a unit.
 */
export interface AlarmSettings
  extends Pick<Wire.AlarmSettings, "filter">,
    Optional<Omit<Wire.AlarmSettings, "filter" | "where">>,
    Settable<Pick<Wire.AlarmSettings, "where">> {}

export interface AlarmRule extends Wire.AlarmRule {}

/** The payload of a message on `$alarms/NAME/TOPIC`. */
export interface AlarmMessage {
  readonly state: "raised" | "cleared";
  /** A human-readable description of the alarm. */
  readonly text: string;
  readonly topic: string;
  readonly value: number | string | null;
  /**
   * When the cause of the alarm, such as a missing message or a high value, began, in Unix milliseconds. For
   * a cleared alarm, it is when that cause ended.
   */
  readonly since: number;
  /** When the reading that gave `value` was taken, in Unix milliseconds. It is present only if that is old. */
  readonly readingTime?: number;
}

export interface AlarmTopic extends Wire.AlarmTopic {}

export interface Alarm extends Wire.Alarm {}

export interface AlarmChange extends Wire.AlarmChange {}

export interface SetAlarmOptions extends Cancellable {
  /** Whether to only report which alarms the rule would raise now, without saving it. */
  readonly dryRun?: boolean | undefined;
}

export interface ListAlarmOptions extends Cancellable {
  /** The maximum length of each alarm rule's `topics` list in the result. */
  readonly limit?: number | undefined;
}

const SET: OptionChecks<SetAlarmOptions> = { ...CANCELLABLE, dryRun: "true or false" };
const ALARM = { name: "string", filter: "string", raised: "number", topics: "object" } as const;
/**
 * The response timeout for setting a rule. It is long because the node reads the last message of every
 * matching topic.
 */
const SET_MS_MAX = 300_000;

const pathOf = (name: string): string => `alarms/${encodeURIComponent(name)}`;

/**
 * Manages alarm rules. All methods require an administrator. Methods that need an existing rule throw
 * `alarm_not_found` if it is missing.
 */
export class Alarms {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /** Creates an alarm rule, or replaces all settings of an existing one. */
  async set(name: string, settings: AlarmSettings, options: SetAlarmOptions = {}): Promise<AlarmChange> {
    checkOptions("alarms.set", options, SET);
    const { dryRun, signal } = options;
    const request = { path: pathOf(name), query: { dryRun }, signal, responseMsMax: SET_MS_MAX };
    const response = await this.#send({ method: "PUT", ...request, ...json(settings) });
    return shaped<AlarmChange>(response, {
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

  /** Deletes an alarm rule and clears its alarms. */
  async delete(name: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("alarms.delete", options, "removes");
    await awaitRemoval(this.#send({ method: "DELETE", path: pathOf(name), signal }), "alarm_not_found");
  }

  /**
   * Stops a rule from raising alarms for a duration such as `"8h"`. Pass `"0"` to unmute. Alarms whose cause
   * persists are raised when the duration ends.
   */
  async mute(name: string, time: string, options: Cancellable = {}): Promise<Alarm> {
    const signal = signalOf("alarms.mute", options);
    const response = await this.#send({
      method: "POST",
      path: `${pathOf(name)}/mute`,
      ...json({ for: time }),
      signal,
    });
    return shaped<Alarm>(response, ALARM);
  }

  /**
   * Clears the alarm that the rule `name` raised for `topic`. The rule then ignores that topic until its next
   * message. Throws `topic_not_found`.
   */
  async forget(name: string, topic: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("alarms.forget", options, "removes");
    const request = { path: `${pathOf(name)}/forget`, ...json({ topic }), signal };
    await awaitRemoval(this.#send({ method: "POST", ...request }), "topic_not_found");
  }
}
