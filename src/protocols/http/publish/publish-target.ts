/** Parses the URL of a publish request into its topic and options. */

import * as z from "zod";
import { readDuration } from "../../../../common/units.ts";
import { invalid } from "../../../base/errors.ts";
import { isReplyTopic } from "../../../base/topic-names/topic-name.ts";
import { refuseAmbiguous } from "../../duration-rules.ts";
import { checkedEventName, type Marks } from "../message/marks.ts";
import { type Delay, delayOf, delayQuery } from "../request/delay.ts";
import { flag, flagAlias, Query } from "../request/query.ts";
import { topicNameOf } from "../request/topic-path.ts";

/** The longest time to live that MQTT 5 can express (Message Expiry Interval, 3.3.2.3.3). */
export const EXPIRES_SECONDS_MAX = 4_294_967_295;
const PUBLISH_URL = /^\/topics\/[^/?#]+\/messages(?:\?|$)/;
const TARGETS_MAX = 4_096;
/** The maximum length of a cached publish URL, which bounds the cache's memory. */
const TARGET_LENGTH_MAX = 512;

export interface PublishTarget {
  readonly name: string;
  /** The topic name, encoded as a JSON string. */
  readonly json: string;
  /** Whether `json` is pure ASCII, so that its length equals its size in bytes. */
  readonly isAscii: boolean;
  /** Whether the topic is a Response Topic that a node generated for request-reply. See `isReplyTopic`. */
  readonly isReply: boolean;
  readonly retain: boolean;
  /** The message expiry interval in seconds, or 0 for no expiry. */
  readonly expiresSeconds: number;
  readonly qos: 0 | 1 | 2;
  /**
   * Whether the response waits for the commit. With `?ack=none` it is sent as soon as the publish is queued.
   */
  readonly acknowledged: boolean;
  /** The delay or schedule, or `null` for an immediate publish. */
  readonly delay: Delay | null;
  /**
   * How the published message appears to SSE subscribers: `?event=` sets its event name, and `?end=true`
   * marks it as the end of the stream. It is `null` if the URL has neither.
   */
  readonly marks: Marks | null;
  /** The warnings from parsing the URL. They are cached so that every request with this URL receives them. */
  readonly warnings: readonly string[];
}

function marksOf(query: Query): Marks | null {
  const event = query.one("event");
  const end = query.flag("end");
  if (event === undefined && !end) return null;
  return { event: event === undefined ? null : checkedEventName(event, "?event="), end };
}

function expiresSecondsOf(query: Query): number {
  const text = query.one("expires");
  if (text === undefined) return 0;
  const ms = readDuration(
    text,
    { plain: "s", mostMs: EXPIRES_SECONDS_MAX * 1_000 },
    refuseAmbiguous("?expires="),
  );
  if (ms && ms % 1_000 === 0 && text === text.trim()) return ms / 1_000;
  throw invalid(
    `?expires= is a whole number from 1 to ${EXPIRES_SECONDS_MAX}, or whole seconds with a unit, such as 10m`,
  );
}

/**
 * The warning for `?key=` without a delay. It is not an error, because existing programs may send an
 * unrelated `key` parameter.
 */
const LONE_KEY =
  "?key= names a delayed message, and does nothing here; to repeat a publish safely, send the header Idempotency-Key";

function qosOf(query: Query): 0 | 1 | 2 {
  const qos = query.integer("qos", 0, 2);
  return qos === 0 || qos === 2 ? qos : 1;
}

function isAcknowledged(query: Query): boolean {
  const ack = query.one("ack");
  if (ack !== undefined && ack !== "none") {
    throw invalid("?ack= is either none or left out");
  }
  return ack === undefined;
}

/**
 * The schemas of a publish's query parameters, for the OpenAPI document. Requests are not parsed with them,
 * but by the faster, handwritten `publishTargetOf`. Its speed matters when publishers use more distinct URLs
 * than fit in the cache of parsed URLs.
 */
export const publishQuery = {
  retain: z
    .boolean()
    .optional()
    .describe("Makes this the topic's retained message. An empty body deletes the retained message."),
  retained: flagAlias("retain"),
  expires: z
    .int()
    .min(1)
    .optional()
    .describe(
      "The message's TTL in seconds, after which it is no longer delivered. A duration such as `10m` is also accepted.",
    ),
  qos: z
    .int()
    .min(0)
    .max(2)
    .default(1)
    .describe("The maximum QoS with which MQTT subscribers receive the message."),
  ack: z
    .enum(["none"])
    .optional()
    .describe(
      "Set to `none` to get a 202 response as soon as the publish is queued, without waiting for the commit.",
    ),
  event: z
    .string()
    .optional()
    .describe(
      "The SSE event name, used by streams with `event=name`. In a batch, it applies to every message without its own name. The names gap, deleted, binary, position, end, error and open are reserved.",
    ),
  end: flag.describe(
    "Ends streams that use `until=end` after this message, or after the last message of a batch.",
  ),
  ...delayQuery,
};

/** Parses a publish URL into its topic and options. Throws `invalid_topic` or `invalid_request`. */
export function publishTargetOf(url: string): PublishTarget {
  const name = topicNameOf(url);
  const query = new Query(url);
  const json = JSON.stringify(name);
  const warnings: string[] = [];
  const delay = delayOf(query, (warning) => warnings.push(warning));
  if (delay === null && query.all("key").length > 0) warnings.push(LONE_KEY);
  return {
    name,
    json,
    isAscii: Buffer.byteLength(json) === json.length,
    isReply: isReplyTopic(name),
    retain: query.flag("retain", "retained"),
    expiresSeconds: expiresSecondsOf(query),
    qos: qosOf(query),
    acknowledged: isAcknowledged(query),
    delay,
    marks: marksOf(query),
    warnings,
  };
}

/** Caches parsed publish URLs, because publishers use the same URLs repeatedly. */
export class PublishTargets {
  readonly #known = new Map<string, PublishTarget>();

  has(url: string): boolean {
    return this.#known.has(url);
  }

  /**
   * Returns whether `url` is a valid URL for `POST /topics/:topic/messages`. It parses the URL unless the
   * result is already cached.
   */
  isValid(url: string): boolean {
    if (this.#known.has(url)) return true;
    if (!PUBLISH_URL.test(url)) return false;
    try {
      this.of(url);
      return true;
    } catch {
      return false;
    }
  }

  /**
   * Returns the topic and options of a publish URL, from the cache if possible. Throws `invalid_topic` or
   * `invalid_request`.
   */
  of(url: string): PublishTarget {
    const known = this.#known.get(url);
    if (known !== undefined) return known;
    const target = publishTargetOf(url);
    // Do not cache the URL of a topic that was generated to receive one request's reply. Such URLs are used
    // only once, and would push frequently used ones out of the cache.
    if (url.length <= TARGET_LENGTH_MAX && !target.isReply) {
      if (this.#known.size >= TARGETS_MAX) this.#known.clear();
      this.#known.set(url, target);
    }
    return target;
  }
}
