/**
 * Parses delayed publishes. A message sent to `$delayed/SECONDS/topic` is published to `topic` after that
 * delay.
 */

import type { Warn } from "../../../common/units.ts";
import { ERROR_CODES, invalid, JangadaError } from "../../base/errors.ts";
import type { Random } from "../../base/runtime/random.ts";
import { isTopicName } from "../../base/topic-names/topic-name.ts";
import { readMessageProperties } from "../../state-machine/message-properties.ts";
import {
  DELAY_RULE,
  type DelayTiming,
  delayMsOf,
  isDelayKey,
  KEY_RULE,
  scheduleOf,
  timingAt,
} from "../delay-rules.ts";
import type { MessageFault } from "./packets/publish.ts";

export const DELAYED_PREFIX = "$delayed/";
const KEY_PROPERTY = "jangada-key";
/**
 * The maximum number of characters in the delay of a `$delayed` topic. No delay needs more, and parsing time
 * grows with the length.
 */
const DELAY_LENGTH_MAX = 64;
/**
 * A delayed message gets a generated key if its publisher gave none. This is the length of the key's random
 * prefix, in characters from [a-z0-9]. It is long enough to avoid collisions between nodes and across
 * restarts.
 */
const KEY_PREFIX_LENGTH = 14;

export interface DelayedTopic {
  readonly topic: string;
  readonly delayMs: number;
}

const INVALID_TOPIC: MessageFault = { code: "invalid_topic", detail: ERROR_CODES.invalid_topic };
const MALFORMED: MessageFault = {
  code: "invalid_topic",
  detail: `a delayed publish goes to $delayed/DELAY/topic, where DELAY is ${DELAY_RULE}`,
};
const BAD_KEY: MessageFault = {
  code: "invalid_request",
  detail: `the user property ${KEY_PROPERTY} is given once, and is ${KEY_RULE}`,
};

/**
 * Parses `$delayed/DELAY/topic` into its delay and target topic. Returns a `MessageFault` for any other name,
 * so it must not be called for ordinary topic names.
 */
export function delayedTopicOf(name: string, warn: Warn): DelayedTopic | MessageFault {
  if (!name.startsWith(DELAYED_PREFIX)) return INVALID_TOPIC;
  const slash = name.indexOf("/", DELAYED_PREFIX.length);
  const isLevel = slash !== -1 && slash <= DELAYED_PREFIX.length + DELAY_LENGTH_MAX;
  const delayMs = isLevel
    ? delayMsOf(name.slice(DELAYED_PREFIX.length, slash), "the delay of $delayed", warn)
    : undefined;
  if (delayMs === undefined) return MALFORMED;
  const topic = name.slice(slash + 1);
  return isTopicName(topic) ? { topic, delayMs } : INVALID_TOPIC;
}

/**
 * Returns the key of a delayed message from its `jangada-key` user property: `null` if there is none, or a
 * `MessageFault` if the key is invalid or repeated.
 */
export function delayKeyOf(properties: Uint8Array): string | MessageFault | null {
  const keys = readMessageProperties(properties).userProperties.filter(([name]) => name === KEY_PROPERTY);
  const key = keys[0]?.[1];
  if (key === undefined) return null;
  return keys.length === 1 && isDelayKey(key) ? key : BAD_KEY;
}

/**
 * Returns when a delayed message is due, from its delay and any recurring schedule in its user properties.
 * `nowMs` is the cluster's current wall-clock time.
 */
export function timingOf(
  { delayMs }: DelayedTopic,
  properties: Uint8Array,
  nowMs: number,
  warn: Warn,
): DelayTiming | MessageFault {
  const { userProperties } = readMessageProperties(properties);
  const label = (name: string): string => `the user property jangada-${name}`;
  const option = (name: string): string | undefined => {
    const [first, second] = userProperties.filter(([other]) => other === `jangada-${name}`);
    if (second !== undefined) throw invalid(`${label(name)} is given once`);
    return first?.[1];
  };
  try {
    const schedule = scheduleOf(option, label, delayMs, warn);
    return timingAt({ delayMs, atMs: 0, ...(schedule && { schedule }) }, nowMs);
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    return { code: "invalid_request", detail: error.message };
  }
}

/**
 * Generates keys for delayed messages that have none. A key is a fixed random prefix plus a counter, because
 * a fully random key would cost many times as much as a publish.
 */
export class DelayKeyGenerator {
  readonly #random: Random;
  #prefix = "";
  #count = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  next(): string {
    this.#prefix ||= this.#random.tag(KEY_PREFIX_LENGTH);
    this.#count += 1;
    return `${this.#prefix}-${this.#count}`;
  }
}
