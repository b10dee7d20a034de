/**
 * Converts between refused messages and their dead letters. Such a letter is like a consumer's (letter-format.ts). So
 * that it can be published again, these user properties follow the publisher's own:
 *
 *     [jangada-obstacle] jangada-qos jangada-retain
 *
 * A letter from before cluster version 13 lacks the last two, and is redriven at QoS 1 without the retain flag.
 */
import { createMessage, type OutgoingMessage, type StoredMessage } from "../message.ts";
import {
  buildMessageProperties,
  readMessageProperties,
  TIME_PROPERTY,
  timePropertyIn,
  withUserProperty,
} from "../message-properties.ts";

/** Says why a letter can never be redriven. */
const OBSTACLE = "jangada-obstacle";
const QOS = "jangada-qos";
const RETAIN = "jangada-retain";
/** On a redriven message, the stream position at which it was refused. */
const REFUSED_AT = "jangada-refused-at";
/** How much of a payload that is too large its letter keeps. */
const CUT_BYTES = 1024;

/** Returns a message whose letter says that it cannot be redriven. `obstacle` continues "because". */
export function withObstacle(message: OutgoingMessage, obstacle: string): OutgoingMessage {
  const own = readMessageProperties(message.properties);
  const userProperties = [...own.userProperties, [OBSTACLE, obstacle] as const];
  // The payload may not be the UTF-8 that it is said to be, and a subscriber may disconnect for that.
  const properties = buildMessageProperties({ ...own, payloadFormat: 0, userProperties });
  return createMessage({ ...message, properties });
}

/** Returns what to keep of a message that a node has found to be invalid in itself. */
export function unfitMessage(message: OutgoingMessage, isTooLarge: boolean): OutgoingMessage {
  if (!isTooLarge) return withObstacle(message, "it is not a valid publish");
  const cut = { ...message, payload: message.payload.subarray(0, CUT_BYTES) };
  return withObstacle(cut, "it was too large, and only the first kilobyte of its payload was kept");
}

/** Returns a message whose properties record its QoS and retain flag, which a letter does not have. */
export function withDelivery(message: OutgoingMessage): OutgoingMessage {
  const own = readMessageProperties(message.properties);
  const added = [[QOS, String(message.qos)] as const, [RETAIN, String(message.retain)] as const];
  const properties = buildMessageProperties({ ...own, userProperties: [...own.userProperties, ...added] });
  return createMessage({ ...message, properties });
}

export interface RefusedMessage {
  readonly message: OutgoingMessage;
  /** Why the message can never be redriven, or `null`. */
  readonly obstacle: string | null;
}

/** Reconstructs a refused message from the result of `originalOf`. */
export function refusedMessageOf(original: StoredMessage): RefusedMessage {
  const all = readMessageProperties(original.properties);
  const userProperties = [...all.userProperties];
  const take = (name: string): string | undefined =>
    userProperties.at(-1)?.[0] === name ? userProperties.pop()?.[1] : undefined;
  const retain = take(RETAIN) === "true";
  const qos = ([0, 1, 2] as const)[Number(take(QOS))] ?? 1;
  const obstacle = take(OBSTACLE) ?? null;
  const properties = buildMessageProperties({ ...all, userProperties });
  return { message: createMessage({ ...original, qos, retain, properties }), obstacle };
}

/**
 * Returns a message as a redrive stores it. It says when it was refused, as a date for charts and alarms, and as a
 * stream position for `publishedAt`.
 */
export function asRedriven(message: OutgoingMessage, position: number, dateMs: number): OutgoingMessage {
  const hasTime = timePropertyIn(message.properties) !== null;
  const timed = hasTime
    ? message.properties
    : withUserProperty(message.properties, TIME_PROPERTY, String(dateMs));
  return createMessage({ ...message, properties: withUserProperty(timed, REFUSED_AT, String(position)) });
}

/** Returns the stream position at which a message was first published. For a redriven one, that is before its own. */
export function publishedAt({ properties }: Pick<OutgoingMessage, "properties">, position: number): number {
  try {
    const value = readMessageProperties(properties).userProperties.findLast(([name]) => name === REFUSED_AT);
    return Math.min(position, Number(value?.[1]) || position);
  } catch {
    // This runs while a Raft log entry is applied, where an error would stop every member.
    return position;
  }
}
