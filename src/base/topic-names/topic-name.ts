/**
 * Validation and matching of topic names and filters (MQTT 3.1.1, 4.7). The limits on length and depth are
 * our own.
 */
import { limits } from "../limits/limits.ts";

const SLASH = 0x2f;
const PLUS = 0x2b;
const HASH = 0x23;
const DOLLAR = 0x24;

/** Returns the UTF-8 length of `text` without encoding it. `text` must not contain unpaired surrogates. */
export function utf8Bytes(text: string): number {
  let bytes = 0;
  for (let i = 0; i < text.length; i += 1) {
    const unit = text.charCodeAt(i);
    if (unit < 0x80) bytes += 1;
    else if (unit < 0x800) bytes += 2;
    else if (unit >= 0xd800 && unit < 0xdc00) {
      bytes += 4;
      i += 1;
    } else bytes += 3;
  }
  return bytes;
}

export function levels(text: string): number {
  let count = 1;
  for (let i = text.indexOf("/"); i !== -1; i = text.indexOf("/", i + 1)) count += 1;
  return count;
}

/** Control characters, including NUL, and Unicode noncharacters. */
const UNPRINTABLE = /[\p{Cc}\p{Noncharacter_Code_Point}]/u;

/**
 * Returns whether a topic name is free of control characters and Unicode noncharacters. An MQTT client may
 * disconnect when it receives those (MQTT 5.0, 1.5.4), so they are forbidden even in topics created over
 * HTTP. Characters such as line breaks would also corrupt logs, event streams and access lists.
 */
export function isPrintable(name: string): boolean {
  return !UNPRINTABLE.test(name);
}

/**
 * Checks the rules common to topic names and filters: length, number of levels, no unprintable characters
 * (MQTT-1.5.3-2) and no unpaired surrogates (MQTT-1.5.3-1).
 */
function isPlausible(text: string): boolean {
  if (text.length === 0 || text.length > limits.topicBytesMax) return false;
  if (!isPrintable(text) || !text.isWellFormed()) return false;
  // Skip counting bytes and levels for names too short to exceed the limits. A UTF-16 code unit takes at most
  // three bytes.
  const fits = 3 * text.length <= limits.topicBytesMax || utf8Bytes(text) <= limits.topicBytesMax;
  return fits && (text.length < limits.topicLevelsMax || levels(text) <= limits.topicLevelsMax);
}

/**
 * Returns whether clients may publish to `name`. It must have no wildcards (MQTT-3.3.2-2). Names that start
 * with `$` are reserved for the broker, except for a bridge's state topic.
 */
export function isTopicName(name: string): boolean {
  return isPlausible(name) && !isWildcard(name) && (!name.startsWith("$") || bridgeOf(name) !== null);
}

/**
 * Returns whether a stored topic may have this name. That includes the topics that clients publish to, and
 * the read-only topics for dead letters, alarms, client connection events, dashboard pins and the stream key.
 */
export function isStoredName(name: string): boolean {
  return (
    isTopicName(name) ||
    isDeadTopic(name) ||
    isOwnTopic(name, CLIENTS_PREFIX) ||
    isPinsTopic(name) ||
    isAlarmTopic(name) ||
    name === STREAM_KEY_TOPIC
  );
}

/** The topic whose retained message is the key with which apps sign event ids. */
export const STREAM_KEY_TOPIC = "$streams/key";
/** The topic that holds that key before cluster version 12. Grants on this name still decide who gets the key. */
export const OLD_STREAM_KEY_TOPIC = "jangada/fastify/secret";

export const CLIENTS_PREFIX = "$clients/";

export const PINS_PREFIX = "$pins/";

/** Escapes text for use as one topic level, by percent-encoding `%`, `/`, `+` and `#`. */
const levelOf = (text: string): string => text.replace(/[%/+#]/g, encodeURIComponent);

export function clientTopicOf(clientId: string): string {
  return CLIENTS_PREFIX + levelOf(clientId);
}

/**
 * Returns the topic that stores the items that `user` has pinned on the dashboard. Unauthenticated clients
 * all share `$pins/@everyone`. No real user can have that topic, because user names never start with `@`.
 */
export function pinsTopicOf(user: string): string {
  return PINS_PREFIX + levelOf(user || "@everyone");
}

export function isPinsTopic(name: string): boolean {
  return isOwnTopic(name, PINS_PREFIX);
}

export const ALARMS_PREFIX = "$alarms/";

/** Returns whether `name` is a valid alarm topic of the form `$alarms/RULE/TOPIC`. */
export function isAlarmTopic(name: string): boolean {
  return name.startsWith(ALARMS_PREFIX) && levels(name) > 2 && isPlausible(name) && !isWildcard(name);
}

function isOwnTopic(name: string, prefix: string): boolean {
  return name.startsWith(prefix) && levels(name) === 2 && isPlausible(name) && !isWildcard(name);
}

export const REPLY_PREFIX = "$reply/";

/**
 * Returns whether `name` has the form `$reply/...`. A responder publishes to such a name to answer a
 * request-reply call. The reply goes to the waiting caller, and no topic is created for it.
 */
export function isReplyTopic(name: string): boolean {
  return name.charCodeAt(0) === DOLLAR && /^\$reply\/[\w-]{1,64}$/.test(name);
}

/**
 * Replaces `$reply/SECRET` with `$reply/...` in text that will be logged. Knowing the full topic name is
 * enough to answer a pending request-reply call, so a reader of the log could otherwise forge the reply.
 */
export function withoutReplySecret(text: string): string {
  return text.replace(/((?:\$|%24)reply(?:\/|%2F))[\w-]+/gi, "$1...");
}

/**
 * In a list of deleted topics, a name that ends in this character stands for all topics with that prefix, as
 * in `sensors/#`. This is unambiguous, because topic names cannot contain `#`.
 */
export const ANY_SUFFIX = "#";

export const DEAD_PREFIX = "$dead/";
/** The name that stands for a consumer's, where the dead letters of refused publishes are listed and handled. */
export const REFUSED_QUEUE = "$schema";
/** The topic of the dead letters of refused publishes. A schema is only the most common reason for them. */
export const DEAD_TOPIC_OF_SCHEMAS = `${DEAD_PREFIX}${REFUSED_QUEUE}`;

/**
 * Returns whether a topic's messages may be cached, which is true except for dead-letter topics.
 *
 * A dead letter is a copy of a failed message from another topic. If that other topic is deleted, the copy's
 * payload must become unreadable too. The message store checks for this when it reads the copy, but a cache
 * would keep serving the payload.
 */
export function isCacheable({ name }: { readonly name: string }): boolean {
  return !name.startsWith(DEAD_PREFIX);
}

export function isConsumerName(name: string): boolean {
  return /^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$/.test(name);
}

/** The name of the consumer whose dead letters a topic holds; `null` for any other topic. */
export function consumerOfDeadTopic(topic: string): string | null {
  const name = topic.startsWith(DEAD_PREFIX) ? topic.slice(DEAD_PREFIX.length) : "";
  return isConsumerName(name) ? name : null;
}

const GROUP_DEAD_PREFIX = `${DEAD_PREFIX}$share/`;
const GROUP_DEAD_TOPIC = /^\$dead\/\$share\/[^/+#]+\/([1-9]\d{0,14})(\/final)?$/;
/** The length at which a share name is cut in the name of a dead-letter topic, so that the name is never too long. */
const SHARE_NAME_LENGTH_MAX = 200;

/**
 * Returns the topic of a shared subscription's dead letters. Clients choose share names, so it includes the
 * subscription's number. It ends in `/final` if the subscription itself reads dead letters.
 */
export function deadTopicOfGroup(group: {
  readonly number: number;
  readonly share: string;
  readonly filter: string;
}): string {
  const name = group.share.slice(0, SHARE_NAME_LENGTH_MAX).toWellFormed();
  return `${GROUP_DEAD_PREFIX}${name}/${group.number}${group.filter.startsWith(DEAD_PREFIX) ? "/final" : ""}`;
}

/** The number of the shared subscription whose dead letters a topic holds; `null` for any other topic. */
export function groupOfDeadTopic(topic: string): number | null {
  const number =
    topic.startsWith(GROUP_DEAD_PREFIX) && isPlausible(topic) ? GROUP_DEAD_TOPIC.exec(topic)?.[1] : undefined;
  return number === undefined ? null : Number(number);
}

/** Returns whether a topic holds the dead letters of a consumer, of a shared subscription or of schemas. */
export function isDeadTopic(topic: string): boolean {
  return (
    topic === DEAD_TOPIC_OF_SCHEMAS || consumerOfDeadTopic(topic) !== null || groupOfDeadTopic(topic) !== null
  );
}

/**
 * Returns whether a topic holds a shared subscription's dead letters of dead letters. No consumer or shared
 * subscription gets those, or two that refuse every message would make dead letters without end.
 */
export function isFinalDeadTopic(topic: string): boolean {
  return groupOfDeadTopic(topic) !== null && topic.endsWith("/final");
}

const BRIDGE_STATE = /^\$SYS\/broker\/connection\/([^/]+)\/state$/;

/**
 * Returns the client id in `$SYS/broker/connection/ID/state`, the topic on which a mosquitto bridge reports
 * whether it is connected. Returns `null` for any other topic.
 */
export function bridgeOf(name: string): string | null {
  return BRIDGE_STATE.exec(name)?.[1] ?? null;
}

/**
 * Whether `filter` may be subscribed to: `#` last and alone in its level, `+` alone in its level
 * (MQTT-4.7.1-2, 4.7.1-3).
 */
export function isTopicFilter(filter: string): boolean {
  return isPlausible(filter) && !MISPLACED_WILDCARD.test(filter);
}

/** Matches a `#` or `+` that is not alone in its level, or a `#` that is not the last level. */
export const MISPLACED_WILDCARD = /[^/][#+]|[#+][^/]|#\//;

/**
 * Whether a shared subscription may have this name: not empty, without a separator or a wildcard
 * (MQTT-4.8.2-1, MQTT-4.8.2-2).
 */
export function isShareName(name: string): boolean {
  return isPlausible(name) && !isWildcard(name) && !name.includes("/");
}

/** Whether the filter has a wildcard, so that it may match several topics. */
export function isWildcard(filter: string): boolean {
  return filter.includes("+") || filter.includes("#");
}

/**
 * Returns whether an MQTT topic filter matches a topic name. Both must be valid. Wildcards do not match a
 * first level that begins with `$` (MQTT-4.7.2-1). The function avoids allocations, because it runs for each
 * message and filter during delivery to subscribers.
 */
export function filterMatches(filter: string, name: string): boolean {
  let f = 0;
  let n = 0;
  if (name.charCodeAt(0) === DOLLAR && filter.charCodeAt(0) !== DOLLAR) return false;
  while (f < filter.length) {
    const unit = filter.charCodeAt(f);
    if (unit === HASH) return true;
    if (unit === PLUS) {
      while (n < name.length && name.charCodeAt(n) !== SLASH) n += 1;
      f += 1;
    } else if (n < name.length && unit === name.charCodeAt(n)) {
      f += 1;
      n += 1;
    } else {
      // "sport/#" matches "sport" too: `#` stands for the parent level as well (4.7.1.2).
      return n === name.length && unit === SLASH && filter.charCodeAt(f + 1) === HASH;
    }
  }
  return n === name.length;
}

/**
 * Returns the name prefixes to scan in order to find all topics that match one of `filters` and start with
 * `prefix`. The result is sorted, and no topic falls under two of its entries.
 *
 * For example, `a/b/+` gives `a/b/`. The filter `a/#` gives `a`, because it also matches the topic `a`.
 */
export function stemsOf(filters: readonly string[], prefix: string): readonly string[] {
  const all = filters
    .map((filter) => filter.replace(/(?:\+.*|\/?#)$/s, ""))
    .map((stem) => (prefix.startsWith(stem) ? prefix : stem))
    .filter((stem) => stem.startsWith(prefix));
  const stems: string[] = [];
  for (const stem of all.sort()) {
    const last = stems.at(-1);
    if (last === undefined || !stem.startsWith(last)) stems.push(stem);
  }
  return stems;
}
