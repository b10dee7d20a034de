/**
 * Detects the copies of retained messages that the remote broker sends when a bridge subscribes. They include
 * messages that the bridge itself sent earlier. Storing such a copy would echo the message, and could
 * overwrite a newer local value that has not been forwarded yet.
 */
import {
  type Consumer,
  sessionNumberOf,
  unsentFrom,
} from "../../../state-machine/consumers/consumer-view.ts";
import type { ConsumerParts } from "../parts.ts";
import type { LinkMessage, LinkTerms } from "./link.ts";

/**
 * The idle time after which the remote broker is assumed to have finished resending its retained messages,
 * which arrive back to back. `REPLAY_MS_MAX` limits the total time.
 */
const GAP_MS = 2_000;
const REPLAY_MS_MAX = 60_000;
/**
 * How many queued messages a remote broker is assumed to send in one burst when a bridge resumes its session.
 * If fewer arrive before the SUBACK, the bridge concludes that the session's queue is empty. Otherwise, later
 * messages may still come from that queue.
 */
export const QUEUED_AT_ONCE = 10;
const QUEUED_CACHED_MAX = 1_024;

function isEqual(one: Uint8Array | undefined, other: Uint8Array): boolean {
  return one?.length === other.length && one.every((byte, at) => byte === other[at]);
}

export class Replay {
  /**
   * Whether the remote broker has sent a retained message that this cluster already stores. That shows that
   * the remote broker has not lost its retained messages.
   */
  hasKnownCopy = false;
  /**
   * Whether the latest incoming message may be an old retained message, which the remote broker sent only
   * because the bridge subscribed. Set by `judge`.
   */
  wasPerhapsCopy = false;
  readonly #parts: ConsumerParts;
  readonly #kind: LinkTerms["replay"];
  /**
   * The sequence number of the oldest local message that the bridge had not yet forwarded when it connected.
   * If a topic was updated here at or after this number, the remote broker's retained message for that topic
   * may be outdated.
   */
  readonly #unsentFrom: number;
  readonly #head: number;
  readonly #beganMs: number;
  #lastMs: number;
  /** The local topics for which a retained message has already arrived on this connection. */
  readonly #seen = new Set<string>();
  /**
   * Used to drop a duplicate when the bridge reconnects. A retained message published while it was offline
   * arrives twice: from its session's queue, and in response to its SUBSCRIBE. The first copy may not be
   * stored yet when the second arrives, so its payload is remembered here, keyed by topic.
   */
  readonly #queued = new Map<string, Uint8Array>();
  #queuedCount = 0;
  /**
   * Whether a newly published message has arrived on this connection. After a SUBSCRIBE, the remote broker
   * sends its existing retained messages first, so a new message shows that all of those have arrived.
   */
  #isLive = false;

  constructor(parts: ConsumerParts, kind: LinkTerms["replay"], consumer: Consumer) {
    this.#parts = parts;
    this.#kind = kind;
    this.#head = parts.broker.head;
    this.#unsentFrom = unsentFrom(consumer, this.#head);
    this.#beganMs = parts.clock.monotonicMs();
    this.#lastMs = this.#beganMs;
  }

  /**
   * Classifies an incoming message, and must be called for every one. A "known" message is dropped as a
   * duplicate, a "plain" message is stored without the retain flag, and a "retained" message is stored with
   * it.
   */
  judge(consumer: Consumer, topic: string, message: LinkMessage): "known" | "plain" | "retained" {
    const { payload, retain } = message;
    const { machine, clock } = this.#parts;
    const wasQueued = message.wasQueued === true && this.#kind === "mixed";
    if (wasQueued) {
      this.#queuedCount += 1;
      this.#lastMs = clock.monotonicMs();
      if (retain && (this.#queued.size < QUEUED_CACHED_MAX || this.#queued.has(topic)))
        this.#queued.set(topic, payload);
    }
    const mayBeCopy = !wasQueued && this.#mayBeCopy(topic, retain);
    this.wasPerhapsCopy = mayBeCopy && retain;
    if (!retain) {
      this.#isLive ||= !wasQueued && this.#queuedCount < QUEUED_AT_ONCE && this.#kind !== "flagged";
      return "plain";
    }
    if (!mayBeCopy && !wasQueued) return "retained";
    const isCopy = this.#kind === "flagged";
    const goesOut = consumer.reads(topic);
    const ours = machine().retainedOf(topic, clock.nowMs());
    // Find out when this topic's retained value last changed locally. If there is no retained message, it may
    // have been cleared, so use the position of the topic's newest message.
    const local = machine().topics.byName(topic);
    const position = ours?.position ?? local?.newestPosition ?? 0;
    const isWaiting = local !== undefined && position >= consumer.oldestOf(local.id);
    // The bridge forwards this topic (`goesOut`), and a local message was published on it after the bridge
    // connected (`position > #head`). The remote broker's message may well be a response to that, so store it
    // as the new retained message. The last two tests rule out signs that it is just an old message being
    // repeated.
    if (goesOut && position > this.#head && !isCopy && !this.#queued.has(topic)) return "retained";
    // Decide whether this may be an old retained message, which the remote broker sent only because the
    // bridge subscribed. An empty message cannot be one, because brokers do not retain those (MQTT-3.3.1-7).
    //
    // If many messages were queued for the bridge while it was offline (`#queuedCount`), this may be one more
    // of those. It is then suspected only if the bridge also forwards its topic (`goesOut`).
    const mayBeKnown = mayBeCopy && payload.length > 0 && (goesOut || this.#queuedCount < QUEUED_AT_ONCE);
    if (mayBeKnown && isEqual(this.#queued.get(topic) ?? ours?.payload, payload)) {
      this.hasKnownCopy = true;
      return "known";
    }
    if (
      !goesOut ||
      (position < this.#unsentFrom && !isWaiting) ||
      ours?.sessionNumber === sessionNumberOf(consumer)
    )
      return "retained";
    if (this.#isLive && !isWaiting && position <= (consumer.backlog?.after ?? position)) return "retained";
    if (ours === undefined && position > this.#head && !isCopy) return "retained";
    return isCopy && ours !== undefined ? "known" : "plain";
  }

  #mayBeCopy(topic: string, retain: boolean): boolean {
    if (this.#kind === "none" || this.#kind === "flagged") return this.#kind === "flagged";
    const nowMs = this.#parts.clock.monotonicMs();
    if (nowMs - this.#lastMs > GAP_MS || nowMs - this.#beganMs > REPLAY_MS_MAX) {
      if (this.#seen.size > 0) this.#seen.clear();
      if (this.#queued.size > 0) this.#queued.clear();
      return false;
    }
    const isFirst = retain && !this.#seen.has(topic);
    if (isFirst) this.#seen.add(topic);
    if (isFirst || this.#kind === "mixed") this.#lastMs = nowMs;
    return isFirst;
  }
}
