/**
 * A subscription brings the other broker's retained messages, also those that this bridge has sent earlier. Such a copy would be an
 * echo, and would replace a newer value that has yet to go out.
 */
import { type Consumer, publisherOf, unsentFrom } from "../../../state-machine/consumers/consumer-view.js";
import type { ConsumerParts } from "../parts.js";
import type { LinkMessage, LinkTerms } from "./link.js";

/** The copies come in a row. They are over after so long without one, and at the latest after the second time. */
const GAP_MS = 2_000;
const REPLAY_MS_MAX = 60_000;
/** A broker sends at least so many queued messages at once. If as many came before the SUBACK, more may be among the copies. */
export const QUEUED_AT_ONCE = 10;
const QUEUED_KEPT_MAX = 1_024;

function isEqual(one: Uint8Array | undefined, other: Uint8Array): boolean {
  return one?.length === other.length && one.every((byte, at) => byte === other[at]);
}

export class Replay {
  /** The other broker has brought a retained message that is here already, so it has not lost its data. */
  hasKnownCopy = false;
  /** The last message that was judged may be a copy of a retained one. */
  wasPerhapsCopy = false;
  readonly #parts: ConsumerParts;
  readonly #kind: LinkTerms["replay"];
  /** When the connection began, the messages from the first of these positions to the second had not gone out. */
  readonly #unsentFrom: number;
  readonly #head: number;
  readonly #beganMs: number;
  #lastMs: number;
  /** The local topics whose first retained message has come. */
  readonly #seen = new Set<string>();
  /** The newest retained payloads that the session had queued. They may not be committed yet when their copies come. */
  readonly #queued = new Map<string, Uint8Array>();
  #queuedCount = 0;
  /** A message has come that is neither a copy nor from the session's queue, so the row of copies is behind it. */
  #isLive = false;

  constructor(parts: ConsumerParts, kind: LinkTerms["replay"], consumer: Consumer) {
    this.#parts = parts;
    this.#kind = kind;
    this.#head = parts.broker.head;
    this.#unsentFrom = unsentFrom(consumer, this.#head);
    this.#beganMs = parts.clock.monotonicMs();
    this.#lastMs = this.#beganMs;
  }

  /** Takes every message that comes in. A "known" one is dropped, and a "plain" one is stored without its retain flag. */
  judge(consumer: Consumer, topic: string, message: LinkMessage): "known" | "plain" | "retained" {
    const { payload, retain } = message;
    const { machine, clock } = this.#parts;
    const wasQueued = message.wasQueued === true && this.#kind === "mixed";
    if (wasQueued) {
      this.#queuedCount += 1;
      this.#lastMs = clock.monotonicMs();
      if (retain && (this.#queued.size < QUEUED_KEPT_MAX || this.#queued.has(topic)))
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
    // Without a retained message, the topic's newest one may be the one that cleared it.
    const local = machine().topics.byName(topic);
    const position = ours?.position ?? local?.newestPosition ?? 0;
    const isWaiting = local !== undefined && position >= consumer.oldestOf(local.id);
    // The other side may be answering what this connection has sent.
    if (goesOut && position > this.#head && !isCopy && !this.#queued.has(topic)) return "retained";
    // No broker retains an empty message (MQTT-3.3.1-7), so a deletion is never a copy.
    const mayBeKnown = mayBeCopy && payload.length > 0 && (goesOut || this.#queuedCount < QUEUED_AT_ONCE);
    if (mayBeKnown && isEqual(this.#queued.get(topic) ?? ours?.payload, payload)) {
      this.hasKnownCopy = true;
      return "known";
    }
    if (!goesOut || (position < this.#unsentFrom && !isWaiting) || ours?.publisher === publisherOf(consumer))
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
