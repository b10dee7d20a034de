/**
 * Limits how many bytes of QoS 1 and 2 messages one client may have unacknowledged. On a slow network, a
 * response such as PINGRESP would otherwise wait a long time behind them. The limit starts small, grows while
 * acknowledgements come quickly, and shrinks when they do not.
 */
import { limits } from "../../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import type { Pump } from "./context.ts";
import type { ExchangeTable } from "./exchange-table.ts";

/**
 * A message whose acknowledgement is timed to measure the network's speed. Only one message is timed at once,
 * to save clock reads.
 */
interface Probe {
  readonly id: number;
  /** The total bytes that the client had yet to acknowledge when this timed message was sent. */
  readonly bytes: number;
  /**
   * The start time for measuring how long the client takes to acknowledge this message. It is the send time
   * at first, and is reset once, when the next acknowledgement of another message arrives. The wait until
   * then is network latency, which would distort this measurement of bandwidth.
   */
  sinceMs: number;
  hasMoved: boolean;
}

/** A measurement: the client took `ms` to acknowledge `bytes`. */
interface RateSample {
  readonly bytes: number;
  readonly ms: number;
}

/**
 * The maximum factor by which one speed measurement can raise the limit on a client's unacknowledged bytes. A
 * measurement can be far too high if a few acknowledgements arrive together by chance.
 */
const GROWTH_MAX = 8;

/**
 * Returns whether a client has enough unacknowledged bytes for a first measurement of its speed. Until then,
 * it needs no `CongestionWindow`.
 */
export function needsCongestionWindow({ unackedBytes }: ExchangeTable): boolean {
  return 2 * unackedBytes >= limits.lineBytesStart;
}

export class CongestionWindow {
  readonly #clock: Clock;
  readonly #exchanges: ExchangeTable;
  readonly #delivery: Pump;
  #bytesMax = limits.lineBytesStart;
  #probe: Probe | null = null;
  /**
   * The speed measurement taken when the client's acknowledgements first became slow, or `null` while they
   * are fast. Later measurements are compared with it to find the cause. If far fewer bytes take just as
   * long, the bottleneck is the client's processing rather than the network.
   */
  #slow: RateSample | null = null;
  /**
   * The time allowed for the client to process a message before acknowledging it. A delay of this length is
   * not blamed on the network, so it does not make the broker send less. It is 0 until slow processing is
   * detected.
   */
  #ownMs = 0;
  /**
   * Whether the client has reached its limit on unacknowledged bytes since its speed was last measured. A
   * fast client gets a higher limit only if so, because otherwise the current limit is enough.
   */
  #wasFull = false;
  /**
   * Whether the client has acknowledged any message since the last periodic check for a stall. Some clients
   * acknowledge only after receiving a whole batch. So if nothing was acknowledged, the check raises the
   * limit on unacknowledged bytes, to let the rest of a batch through.
   */
  #hasMoved: boolean;
  #cancelSilence: Cancel | null = null;

  /**
   * Creates the limit on one client's unacknowledged bytes. A timer can raise the limit, and then calls
   * `delivery.pump` to send more messages. `hasAcknowledged` says whether the client has acknowledged any
   * message on this connection.
   */
  constructor(clock: Clock, exchanges: ExchangeTable, delivery: Pump, hasAcknowledged: boolean) {
    this.#hasMoved = hasAcknowledged;
    this.#clock = clock;
    this.#exchanges = exchanges;
    this.#delivery = delivery;
  }

  /**
   * Whether the client's unacknowledged bytes are below their limit, so that another message may be sent.
   * That message's size is ignored, or one larger than the limit could never be sent.
   */
  get isOpen(): boolean {
    return this.#exchanges.unackedBytes < this.#bytesMax;
  }

  /** Records that a QoS 1 or 2 message was sent with the packet identifier `id`. */
  sent(id: number): void {
    const bytes = this.#exchanges.unackedBytes;
    if (this.#probe === null && 2 * bytes >= Math.min(limits.lineBytesStart, this.#bytesMax))
      this.#probe = { id, bytes, sinceMs: this.#clock.monotonicMs(), hasMoved: false };
    if (bytes < this.#bytesMax) return;
    this.#wasFull = true;
    this.#awaitSilence();
  }

  /**
   * Records the PUBACK or PUBREC for the packet identifier `id`. If that message was timed to measure the
   * client's speed, the limit on unacknowledged bytes is adjusted.
   */
  acknowledged(id: number): void {
    this.#hasMoved = true;
    const probe = this.#probe;
    if (probe === null || (probe.hasMoved && probe.id !== id)) return;
    const nowMs = this.#clock.monotonicMs();
    if (probe.id === id) {
      this.#probe = null;
      this.#resize({ bytes: probe.bytes, ms: nowMs - probe.sinceMs });
    } else {
      probe.sinceMs = nowMs;
      probe.hasMoved = true;
    }
  }

  close(): void {
    this.#cancelSilence?.();
  }

  /**
   * Adjusts the limit on unacknowledged bytes to the client's measured speed. The target is the amount that
   * the client can acknowledge within `limits.lineWaitMs` plus its own processing time.
   */
  #resize(sample: RateSample): void {
    const { bytes, ms } = sample;
    const wasFull = this.#wasFull;
    this.#wasFull = false;
    const msMax = this.#ownMs + limits.lineWaitMs;
    const inTime = (bytes * msMax) / ms;
    if (ms <= msMax) {
      this.#slow = null;
      if (wasFull) this.#bytesMax = Math.max(this.#bytesMax, Math.min(inTime, GROWTH_MAX * this.#bytesMax));
      return;
    }
    this.#slow ??= sample;
    if (isClientDelay(sample, this.#slow)) {
      // Acknowledgements are slow because the client takes time to process each message. Sending less would
      // not help, so remove the limit on unacknowledged bytes. In future measurements, allow twice this delay
      // for processing, since some messages take longer than others.
      this.#ownMs = 2 * ms;
      this.#bytesMax = Number.POSITIVE_INFINITY;
    } else this.#bytesMax = Math.min(this.#bytesMax, Math.max(limits.lineBytesMin, inTime));
  }

  /**
   * Starts a timer that doubles the limit on unacknowledged bytes if the client acknowledges nothing for a
   * while. A client that acknowledges in batches may be waiting for more messages than the limit allows.
   */
  #awaitSilence(): void {
    this.#cancelSilence ??= this.#clock.after(limits.lineSilenceMs, () => {
      this.#cancelSilence = null;
      if (!this.#hasMoved) this.#bytesMax = 2 * Math.max(this.#bytesMax, this.#exchanges.unackedBytes);
      this.#hasMoved = false;
      if (this.isOpen) this.#delivery.pump();
      else this.#awaitSilence();
    });
  }
}

/**
 * Returns whether acknowledgements are slow because of the client's processing rather than the network. It
 * compares the latest measurement, `sample`, with an earlier one, `before`. For example, if 100 KB and 25 KB
 * both took a second to acknowledge, bandwidth is not the bottleneck, and sending less would not help.
 */
function isClientDelay(sample: RateSample, before: RateSample): boolean {
  return 4 * sample.bytes <= before.bytes && 4 * sample.ms >= 3 * before.ms;
}
