/**
 * Limits the unacknowledged bytes of QoS 1 and 2 to one client. A reply such as PINGRESP cannot overtake bytes in the socket's buffer, which
 * takes long on a slow network. So the window starts small, grows while acknowledgements come quickly, and shrinks when they do not.
 */
import { limits } from "../../../base/limits/limits.js";
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import type { Pump } from "./context.js";
import type { ExchangeTable } from "./exchange-table.js";

/** A message whose acknowledgement measures the network's speed. There is one at a time, to save clock reads. */
interface Probe {
  readonly id: number;
  /** Unacknowledged bytes when the probe was sent. */
  readonly bytes: number;
  /** The time of sending, then of the next acknowledgement, which excludes the round trip. */
  sinceMs: number;
  hasMoved: boolean;
}

/** A measurement: the client took `ms` to acknowledge `bytes`. */
interface RateSample {
  readonly bytes: number;
  readonly ms: number;
}

/** The largest factor of one step: a few acknowledgements may arrive together by chance. */
const GROWTH_MAX = 8;

export class CongestionWindow {
  readonly #clock: Clock;
  readonly #exchanges: ExchangeTable;
  readonly #delivery: Pump;
  #bytesMax = limits.lineBytesStart;
  #probe: Probe | null = null;
  /** The first of a run of slow measurements. */
  #slow: RateSample | null = null;
  /** The client's own processing time, which does not depend on the bytes sent. */
  #ownMs = 0;
  /** The window was full since the last probe. */
  #wasFull = false;
  /** An acknowledgement came since the wait for one began. */
  #hasMoved = false;
  #cancelSilence: Cancel | null = null;

  /** `delivery` is pumped when more may be sent although nothing was acknowledged. */
  constructor(clock: Clock, exchanges: ExchangeTable, delivery: Pump) {
    this.#clock = clock;
    this.#exchanges = exchanges;
    this.#delivery = delivery;
  }

  /** The last message may exceed the window, so that a large one is never stuck. */
  get isOpen(): boolean {
    return this.#exchanges.unackedBytes < this.#bytesMax;
  }

  /** A message of QoS 1 or 2 was sent. */
  sent(id: number): void {
    const bytes = this.#exchanges.unackedBytes;
    if (this.#probe === null && 2 * bytes >= Math.min(limits.lineBytesStart, this.#bytesMax))
      this.#probe = { id, bytes, sinceMs: this.#clock.monotonicMs(), hasMoved: false };
    if (bytes < this.#bytesMax) return;
    this.#wasFull = true;
    this.#awaitSilence();
  }

  /** PUBACK or PUBREC came. */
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
      // Doubled, because the client's jobs vary in length.
      this.#ownMs = 2 * ms;
      this.#bytesMax = Number.POSITIVE_INFINITY;
    } else this.#bytesMax = Math.min(this.#bytesMax, Math.max(limits.lineBytesMin, inTime));
  }

  /** Doubles a full window after a silence: the client may acknowledge in batches and be waiting for more messages. */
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
 * The client is slow, and not the network, if a quarter of the bytes takes nearly as long. Without this test a worker that acknowledges after
 * each job would get ever fewer jobs.
 */
function isClientDelay(sample: RateSample, before: RateSample): boolean {
  return 4 * sample.bytes <= before.bytes && 4 * sample.ms >= 3 * before.ms;
}
