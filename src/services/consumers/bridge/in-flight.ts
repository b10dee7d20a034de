/**
 * Tracks the messages on a bridge connection that are awaiting a PUBACK, and closes the connection if the
 * oldest message is not acknowledged in time.
 */
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import type { BridgeLink, LinkEnd, LinkMessage } from "./link.ts";

interface InFlightParts<Item> {
  readonly clock: Clock;
  readonly link: BridgeLink;
  readonly fail: (end: LinkEnd) => void;
  /**
   * Called with the remote broker's response to each message. `refusal` is the reason for a rejection, or ""
   * on success. `isCertain` means that a retry cannot help, for example because the message is too large.
   *
   * Calls are made in send order, so that a message is not treated as delivered while an earlier one may
   * still need resending.
   */
  readonly onResult: (item: Item, refusal: string, isCertain: boolean) => void;
  readonly sendMore: () => void;
}

interface Sent<Item> {
  readonly item: Item;
  /**
   * The reason why the message was rejected, "" if it was accepted, or `null` while no response has arrived.
   */
  refusal: string | null;
  isCertain: boolean;
}

/**
 * The delay used to detect that the remote broker silently discards messages. When a PUBACK is missing, the
 * bridge waits this long, pings, and waits this long again after the response. A message that is still
 * unacknowledged counts as discarded. The waits are longer on a slow connection.
 */
const DISCARD_MS = 1_000;
/**
 * The send rate, in messages per second, that a connection must have reached before the bridge suspects rate
 * limiting when a PUBACK is missing. Some remote brokers enforce their rate limit by silently discarding
 * messages.
 */
const PEAK_MIN = 5;

export class InFlight<Item> {
  /**
   * The number of messages that the remote broker has accepted. `peak` is the highest count in one second.
   */
  delivered = 0;
  peak = 0;
  /**
   * The messages in flight, oldest first. This is an array because a Set would scan its deleted entries to
   * find the oldest message on every PUBACK.
   */
  readonly sent: Sent<Item>[] = [];
  readonly #parts: InFlightParts<Item>;
  #second = { beganMs: Number.NEGATIVE_INFINITY, delivered: 0 };
  /** The round-trip time of the first acknowledgement, or `null` until it arrives. */
  #roundTripMs: number | null = null;
  #cancelAckWait: Cancel | null = null;
  #cancelDiscardCheck: Cancel | null = null;
  #isStopped = false;

  constructor(parts: InFlightParts<Item>) {
    this.#parts = parts;
  }

  send(message: LinkMessage, item: Item): void {
    const { clock, link, onResult, sendMore } = this.#parts;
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
        onResult(oldest.item, oldest.refusal, oldest.isCertain);
      }
      sendMore();
    });
  }

  /**
   * Starts two timers for the messages awaiting a PUBACK, unless they are already running. One closes the
   * connection if a PUBACK takes longer than `ackWaitMs`. The other checks whether the remote broker is
   * silently discarding messages.
   */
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

  /**
   * Closes the connection if the remote broker responds to a ping but leaves earlier messages unacknowledged.
   * Some services silently discard messages above their rate limit, and the ping distinguishes that from a
   * slow or broken connection.
   */
  #checkForDiscards(): void {
    const { clock, link, fail } = this.#parts;
    const oldest = this.sent[0];
    this.#cancelDiscardCheck = null;
    if (oldest === undefined || this.#isStopped || link.ping === undefined || this.peak < PEAK_MIN) return;
    const waitMs = Math.max(DISCARD_MS, 4 * (this.#roundTripMs ?? 0));
    const ifUnacknowledged = (next: () => void) => (): void => {
      if (this.#isStopped) return;
      if (this.sent[0] === oldest && this.sent.length > 1) next();
      else this.#checkForDiscards();
    };
    const after = (next: () => void): void => {
      this.#cancelDiscardCheck = clock.after(waitMs, ifUnacknowledged(next));
    };
    const reason = "the other broker has read messages and not acknowledged them";
    const end = (): void => fail({ reason, mayBeRefusal: false, wasTooFast: true });
    after(() => link.ping?.(ifUnacknowledged(() => after(end))));
  }

  /**
   * Closes the connection if the oldest message is not acknowledged within `ackWaitMs`. Some MQTT 3.1.1
   * brokers reject a message by never acknowledging it.
   */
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
