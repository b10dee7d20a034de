/** Reads a publish to `$delayed/SECONDS/topic`, which is published to `topic` after so many seconds. */

import { ERROR_CODES, invalid, JangadaError } from "../../base/errors.js";
import type { Random } from "../../base/runtime/random.js";
import { isTopicName } from "../../base/topic-names/topic-name.js";
import type { Warn } from "../../config/units.js";
import { readMessageProperties } from "../../state-machine/message-properties.js";
import {
  DELAY_RULE,
  delayMsOf,
  isDelayKey,
  KEY_RULE,
  scheduleOf,
  type Timing,
  timingAt,
} from "../delay-rules.js";
import type { MessageFault } from "./packets/publish.js";

export const DELAYED_PREFIX = "$delayed/";
const KEY_PROPERTY = "jangada-key";
/** No delay needs more characters, and the parser's work grows with them. */
const DELAY_LENGTH_MAX = 64;
/** In characters of [a-z0-9]: too many for two nodes, or two starts of one, to draw the same. */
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

/** Reads a well-formed name that is not itself a topic: it is a delayed topic, or else it is refused. */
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

/** The key in a message's properties; `null` if it has none. */
export function delayKeyOf(properties: Uint8Array): string | MessageFault | null {
  const keys = readMessageProperties(properties).userProperties.filter(([name]) => name === KEY_PROPERTY);
  const key = keys[0]?.[1];
  if (key === undefined) return null;
  return keys.length === 1 && isDelayKey(key) ? key : BAD_KEY;
}

/** Adds the schedule in a message's properties to its delay. `nowMs` is the log's time. */
export function timingOf(
  { delayMs }: DelayedTopic,
  properties: Uint8Array,
  nowMs: number,
  warn: Warn,
): Timing | MessageFault {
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

/** Keys for messages that have none: one random prefix and a count, because drawing a whole key costs many times a publish. */
export class MadeKeys {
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
