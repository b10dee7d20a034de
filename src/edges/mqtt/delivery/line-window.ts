/**
 * How many bytes of QoS 1 and 2 may be under way to one client. An answer cannot overtake bytes that the system has taken, and over a slow line it waits
 * for all of them: so the window begins small, grows while the acknowledgements follow each other quickly, and shrinks when they do not.
 */
import { limits } from "../../../limits.js";
import type { Cancel, Clock } from "../../../runtime/clock.js";
import type { ExchangeTable } from "./exchange-table.js";

/** A message whose acknowledgement tells how quick the line is. One at a time: a clock is not read for each. */
interface Probe {
  readonly id: number;
  /** Under way with it. */
  readonly bytes: number;
  /** When it was sent; then when the next acknowledgement came, which leaves out the way there and back. */
  sinceMs: number;
  hasMoved: boolean;
}

/** So many bytes were under way, and the client took so long for them. */
interface Pace {
  readonly bytes: number;
  readonly ms: number;
}

/** In one step: a few acknowledgements may come together by chance. */
const GROWTH_MAX = 8;

export class LineWindow {
  readonly #clock: Clock;
  readonly #exchanges: ExchangeTable;
  readonly #onWider: () => void;
  #bytesMax = limits.lineBytesStart;
  #probe: Probe | null = null;
  /** The first of the slow ones in a row. */
  #slow: Pace | null = null;
  /** The client itself takes so long, however little it is sent. */
  #ownMs = 0;
  /** Since the last probe. */
  #wasFull = false;
  /** An acknowledgement came since the wait for one began. */
  #hasMoved = false;
  #cancelSilence: Cancel | null = null;

  /** `onWider` is called when more may be sent although nothing was acknowledged. */
  constructor(clock: Clock, exchanges: ExchangeTable, onWider: () => void) {
    this.#clock = clock;
    this.#exchanges = exchanges;
    this.#onWider = onWider;
  }

  /** A message may be begun. The last one may go beyond the window: a large one goes all the same. */
  get isOpen(): boolean {
    return this.#exchanges.unheardBytes < this.#bytesMax;
  }

  /** A message of QoS 1 or 2 was sent. */
  sent(id: number): void {
    const bytes = this.#exchanges.unheardBytes;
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
      this.#judge({ bytes: probe.bytes, ms: nowMs - probe.sinceMs });
    } else {
      probe.sinceMs = nowMs;
      probe.hasMoved = true;
    }
  }

  close(): void {
    this.#cancelSilence?.();
  }

  /** The window becomes as much as the client takes in time, where it was too small or too large. */
  #judge(pace: Pace): void {
    const { bytes, ms } = pace;
    const wasFull = this.#wasFull;
    this.#wasFull = false;
    const msMax = this.#ownMs + limits.lineWaitMs;
    const inTime = (bytes * msMax) / ms;
    if (ms <= msMax) {
      this.#slow = null;
      if (wasFull) this.#bytesMax = Math.max(this.#bytesMax, Math.min(inTime, GROWTH_MAX * this.#bytesMax));
      return;
    }
    this.#slow ??= pace;
    if (isItsOwn(pace, this.#slow)) {
      // One job is not as long as another.
      this.#ownMs = 2 * ms;
      this.#bytesMax = Number.POSITIVE_INFINITY;
    } else this.#bytesMax = Math.min(this.#bytesMax, Math.max(limits.lineBytesMin, inTime));
  }

  /** A client may acknowledge many messages at once, and wait for more of them: it gets more. */
  #awaitSilence(): void {
    this.#cancelSilence ??= this.#clock.after(limits.lineSilenceMs, () => {
      this.#cancelSilence = null;
      if (!this.#hasMoved) this.#bytesMax = 2 * Math.max(this.#bytesMax, this.#exchanges.unheardBytes);
      this.#hasMoved = false;
      if (this.isOpen) this.#onWider();
      else this.#awaitSilence();
    });
  }
}

/**
 * Whether it is the client that takes its time, and not the line: a quarter of the bytes takes nearly as long. A worker that acknowledges when its job is
 * done would be given ever fewer jobs.
 */
function isItsOwn(pace: Pace, before: Pace): boolean {
  return 4 * pace.bytes <= before.bytes && 4 * pace.ms >= 3 * before.ms;
}
