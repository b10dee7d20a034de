/**
 * A subscription brings the other broker's retained messages, also those that this bridge has sent earlier. Such a copy would be an
 * echo, and would replace a newer value that has yet to go out.
 */
import { type Consumer, publisherOf } from "../../state-machine/consumers/consumer-view.js";
import type { ConsumerParts } from "../parts.js";
import type { LinkTerms } from "./link.js";

/** The copies come in a row. They are over after so long without one, and at the latest after the second time. */
const GAP_MS = 2_000;
const REPLAY_MS_MAX = 60_000;

export class Replay {
  readonly #parts: ConsumerParts;
  readonly #kind: LinkTerms["replay"];
  /** When the connection began, the messages from the first of these positions to the second had not gone out. */
  readonly #unsentFrom: number;
  readonly #head: number;
  readonly #beganMs: number;
  #lastMs: number;
  /** The local topics whose first retained message has come. */
  readonly #seen = new Set<string>();

  constructor(parts: ConsumerParts, kind: LinkTerms["replay"], { open, backlog }: Consumer) {
    this.#parts = parts;
    this.#kind = kind;
    this.#head = parts.broker.head;
    this.#unsentFrom = (backlog?.after ?? this.#head) + 1;
    for (const { position } of open) this.#unsentFrom = Math.min(this.#unsentFrom, position);
    this.#beganMs = parts.clock.monotonicMs();
    this.#lastMs = this.#beganMs;
  }

  /** Takes every message that comes in. A "known" one is dropped, and a "plain" one is stored without its retain flag. */
  judge(
    consumer: Consumer,
    topic: string,
    payload: Uint8Array,
    retain: boolean,
  ): "known" | "plain" | "retained" {
    const mayBeCopy = this.#mayBeCopy(topic, retain);
    if (!retain) return "plain";
    if (!mayBeCopy || !consumer.reads(topic)) return "retained";
    const { machine, clock } = this.#parts;
    const isCopy = this.#kind === "flagged";
    const ours = machine().retained(topic, clock.nowMs());
    // Without a retained message, the topic's newest one may be the one that cleared it.
    const position = ours?.position ?? machine().topicByName(topic)?.newestPosition ?? 0;
    // The other side may be answering what this connection has sent.
    if (position > this.#head && !isCopy) return "retained";
    if (ours?.payload.length === payload.length && ours.payload.every((byte, at) => byte === payload[at]))
      return "known";
    if (position < this.#unsentFrom || ours?.publisher === publisherOf(consumer)) return "retained";
    return isCopy && ours !== undefined ? "known" : "plain";
  }

  #mayBeCopy(topic: string, retain: boolean): boolean {
    if (this.#kind === "none" || this.#kind === "flagged") return this.#kind === "flagged";
    const nowMs = this.#parts.clock.monotonicMs();
    if (nowMs - this.#lastMs > GAP_MS || nowMs - this.#beganMs > REPLAY_MS_MAX) {
      if (this.#seen.size > 0) this.#seen.clear();
      return false;
    }
    const isFirst = retain && !this.#seen.has(topic);
    if (isFirst) this.#seen.add(topic);
    if (isFirst || this.#kind === "mixed") this.#lastMs = nowMs;
    return isFirst;
  }
}
