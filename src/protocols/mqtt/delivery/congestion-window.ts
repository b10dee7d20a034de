/**
 * Limits the unacknowledged bytes of QoS 1 and 2 to one client. A reply such as PINGRESP cannot overtake
 * bytes in the socket's buffer, which takes long on a slow network. So the window starts small, grows while
 * acknowledgements come quickly, and shrinks when they do not.
 */
import { limits } from "../../../base/limits/limits.js";
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import type { Pump } from "./context.js";
import type { ExchangeTable } from "./exchange-table.js";

/**
 * A message whose acknowledgement is timed to measure the network's speed. Only one message is timed at once,
 * to save clock reads.
 */
interface Probe {
  readonly id: number;
  /** The number of unacknowledged bytes when the probe message was sent. */
  readonly bytes: number;
  /**
   * The start time of the measurement. It is first the send time, and is then moved to the next
   * acknowledgement to exclude the round-trip time.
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
 * The maximum factor by which the window grows in one step. It is limited because a few acknowledgements may
 * arrive together by chance.
 */
const GROWTH_MAX = 8;

export class CongestionWindow {
  readonly #clock: Clock;
  readonly #exchanges: ExchangeTable;
  readonly #delivery: Pump;
  #bytesMax = limits.lineBytesStart;
  #probe: Probe | null = null;
  /**
   * The first of the current series of slow measurements, or `null` if the last measurement was fast enough.
   */
  #slow: RateSample | null = null;
  /** The client's own processing time, which does not depend on the bytes sent. */
  #ownMs = 0;
  /** Whether the window has been full since the last measurement. */
  #wasFull = false;
  /** Whether an acknowledgement has arrived since the silence timer last fired. */
  #hasMoved = false;
  #cancelSilence: Cancel | null = null;

  /**
   * Creates the window. It calls `delivery.pump` when a timeout, rather than an acknowledgement, allows more
   * messages to be sent.
   */
  constructor(clock: Clock, exchanges: ExchangeTable, delivery: Pump) {
    this.#clock = clock;
    this.#exchanges = exchanges;
    this.#delivery = delivery;
  }

  /**
   * Whether another message may be sent. That message may exceed the window, so a large message is never
   * blocked permanently.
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

  /** Records a PUBACK or PUBREC, and resizes the window if this completes a measurement. */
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

  /** Resizes the window to the bytes that the client acknowledges within the allowed time. */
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
      // Allow twice the measured processing time, because the client's jobs vary in duration.
      this.#ownMs = 2 * ms;
      this.#bytesMax = Number.POSITIVE_INFINITY;
    } else this.#bytesMax = Math.min(this.#bytesMax, Math.max(limits.lineBytesMin, inTime));
  }

  /**
   * Starts a timer that doubles a full window if no acknowledgement arrives. The client may acknowledge in
   * batches and be waiting for more messages.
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
 * Returns whether the client, rather than the network, causes the delay: a quarter of the bytes took nearly
 * as long as before. Without this test, a client that acknowledges after each job would receive fewer and
 * fewer jobs.
 */
function isClientDelay(sample: RateSample, before: RateSample): boolean {
  return 4 * sample.bytes <= before.bytes && 4 * sample.ms >= 3 * before.ms;
}
