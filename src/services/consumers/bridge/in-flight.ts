/** The messages of one connection that wait for their PUBACK. It ends the connection when the oldest one gets none. */
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import type { BridgeLink, LinkEnd, LinkMessage } from "./link.js";

interface InFlightParts<Item> {
  readonly clock: Clock;
  readonly link: BridgeLink;
  readonly fail: (end: LinkEnd) => void;
  /** Gets the link's answers in the order of the messages: if an earlier one has to go again, so do the later ones. */
  readonly answered: (item: Item, refusal: string, isCertain: boolean) => void;
  readonly sendMore: () => void;
}

interface Sent<Item> {
  readonly item: Item;
  /** Set once the link has answered. */
  refusal: string | null;
  isCertain: boolean;
}

/** A broker that has read a message and not acknowledged it after twice this time, or more on a slow line, has discarded it. */
const DISCARD_MS = 1_000;
/** Below so many messages a second, a missing PUBACK is not put down to a rate limit. */
const PEAK_MIN = 5;

export class InFlight<Item> {
  /** The messages that the other broker has accepted, and the most of them within one second. */
  delivered = 0;
  peak = 0;
  /** Oldest first. A Set would pass over all its deleted entries to find the oldest one, for every PUBACK. */
  readonly sent: Sent<Item>[] = [];
  readonly #parts: InFlightParts<Item>;
  #second = { beganMs: Number.NEGATIVE_INFINITY, delivered: 0 };
  /** How long the first answer took; `null` until then. */
  #roundTripMs: number | null = null;
  #cancelAckWait: Cancel | null = null;
  #cancelDiscardCheck: Cancel | null = null;
  #isStopped = false;

  constructor(parts: InFlightParts<Item>) {
    this.#parts = parts;
  }

  send(message: LinkMessage, item: Item): void {
    const { clock, link, answered, sendMore } = this.#parts;
    const sent: Sent<Item> = { item, refusal: null, isCertain: false };
    const sentMs = this.#roundTripMs === null ? clock.monotonicMs() : 0;
    this.sent.push(sent);
    link.send(message, (refusal, isCertain = false) => {
      this.#roundTripMs ??= clock.monotonicMs() - sentMs;
      sent.refusal = refusal;
      sent.isCertain = isCertain;
      for (let oldest = this.sent[0]; oldest?.refusal != null; oldest = this.sent[0]) {
        this.sent.shift();
        if (oldest.refusal === "") this.#countDelivery(clock.monotonicMs());
        answered(oldest.item, oldest.refusal, oldest.isCertain);
      }
      sendMore();
    });
  }

  /** Starts the time-outs, unless they are running. */
  watch(ackWaitMs: number): void {
    if (this.#cancelAckWait === null) this.#awaitAck(ackWaitMs);
    if (this.#cancelDiscardCheck === null) this.#checkForDiscards();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelAckWait?.();
    this.#cancelDiscardCheck?.();
  }

  #countDelivery(nowMs: number): void {
    if (nowMs - this.#second.beganMs >= 1_000) this.#second = { beganMs: nowMs, delivered: 0 };
    this.delivered += 1;
    this.#second.delivered += 1;
    this.peak = Math.max(this.peak, this.#second.delivered);
  }

  /** Some services discard what exceeds their rate, without an answer. A ping tells that from a slow or broken line. */
  #checkForDiscards(): void {
    const { clock, link, fail } = this.#parts;
    const oldest = this.sent[0];
    this.#cancelDiscardCheck = null;
    if (oldest === undefined || this.#isStopped || link.ping === undefined || this.peak < PEAK_MIN) return;
    const waitMs = Math.max(DISCARD_MS, 4 * (this.#roundTripMs ?? 0));
    const ifUnanswered = (next: () => void) => (): void => {
      if (this.#isStopped) return;
      if (this.sent[0] === oldest && this.sent.length > 1) next();
      else this.#checkForDiscards();
    };
    const after = (next: () => void): void => {
      this.#cancelDiscardCheck = clock.after(waitMs, ifUnanswered(next));
    };
    const reason = "the other broker has read messages and not acknowledged them";
    const end = (): void => fail({ reason, mayBeRefusal: false, wasTooFast: true });
    after(() => link.ping?.(ifUnanswered(() => after(end))));
  }

  /** Some brokers of MQTT 3.1.1 refuse a message by never answering it. */
  #awaitAck(ackWaitMs: number): void {
    const oldest = this.sent[0];
    this.#cancelAckWait = null;
    if (oldest === undefined || this.#isStopped) return;
    this.#cancelAckWait = this.#parts.clock.after(ackWaitMs, () => {
      const reason = `the other broker did not acknowledge a message within ${ackWaitMs / 1_000} s; on a slow line, raise ackWaitSeconds`;
      if (this.sent[0] === oldest) this.#parts.fail({ reason, mayBeRefusal: true });
      else this.#awaitAck(ackWaitMs);
    });
  }
}
