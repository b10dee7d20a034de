/** Alarm rules, which tell when a topic falls silent or has a wrong value. */
import { CANCELLABLE, type Cancellable, json, removed, rowsIn, type Send, signalOf } from "./managing.js";
import { checkOptions, type Declared } from "./options.js";
import { shaped } from "./shape.js";
import { orUnsupported } from "./stream-options.js";

/** A rule has `silent` or `when`. Times have a unit, such as `"10m"`, and conditions read like `"temperature > -15"`. */
export interface AlarmSettings {
  readonly filter: string;
  /** Raises an alarm for a topic without a message for so long. */
  readonly silent?: string | null | undefined;
  /** Raises an alarm while this condition holds. */
  readonly when?: string | null | undefined;
  /** How long `when` has to hold. */
  readonly for?: string | null | undefined;
  /** Clears the alarm. Left out, it is cleared when `when` does not hold. */
  readonly until?: string | null | undefined;
  /** Only messages that meet all of these conditions count. */
  readonly where?: string | readonly string[] | undefined;
}

export interface AlarmRule {
  readonly name: string;
  readonly filter: string;
  readonly silent: string | null;
  readonly when: string | null;
  readonly for: string | null;
  readonly until: string | null;
  readonly where: readonly string[];
}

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

export interface AlarmTopic {
  readonly topic: string;
  /** "waiting": `when` holds, but not for long enough yet. */
  readonly state: "raised" | "waiting" | "normal";
  readonly since: number | null;
  readonly value: number | string | null;
  /** The last message had no value that the rule can compare. */
  readonly unreadable: boolean;
}

interface AlarmCounts {
  readonly raised: number;
  readonly waiting: number;
  readonly unreadable: number;
}

export interface Alarm extends AlarmRule, AlarmCounts {
  readonly mutedUntil: number | null;
  /** False if setting the rule was interrupted before it watched all present topics: set it again. */
  readonly complete: boolean;
  readonly watched: number;
  /** The raised ones, then the unreadable ones, then those that wait. */
  readonly topics: readonly AlarmTopic[];
}

export interface AlarmChange extends AlarmCounts {
  readonly dryRun: boolean;
  readonly rule: AlarmRule;
  readonly previous: AlarmRule | null;
  /** The present topics that the rule watches. */
  readonly topics: number;
  /** The first hundred. */
  readonly raisedTopics: readonly string[];
  readonly warnings: readonly string[];
}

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
