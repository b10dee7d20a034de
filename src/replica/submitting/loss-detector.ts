/**
 * Decides when the batches in flight have been lost on the way to the leader, and have to be proposed again. The
 * evidence is a timeout, or a later batch or a probe that reaches the log first.
 */

import { EnvelopeEncoder } from "../../commands/encode.js";
import type { SubmitterOptions } from "./submitter-options.js";

/**
 * The initial time to wait for a proposed batch of commands to be applied before proposing it to Raft again.
 *
 * The wait doubles with each resend. It is at least twice as long as the last batch took, so that a slow link
 * is not loaded with duplicates. `RESEND_MS_MAX` caps it, so that a batch is resent before its callers time
 * out.
 */
const RESEND_MS = 500;
const RESEND_MS_MAX = 8_000;
const RESEND_FACTOR = 2;
/** How often `check` is to be called while batches are pending. */
export const CHECK_MS = RESEND_MS / 2;
/**
 * How often a follower tests whether its pending batches of commands were lost on the way to the leader. It
 * does so by proposing an empty batch. If that appears in the Raft log first, the earlier batches were lost,
 * and are resent without waiting for their timeout.
 */
const PROBE_MS = 1_000;
/**
 * Sequence numbers above this value identify empty test batches (probes). A follower proposes one to find out
 * whether its earlier batches of commands were lost on the way to the leader. Real batches never reach such a
 * number.
 */
export const PROBE_SEQUENCE = 2 ** 52;
/** The minimum time between two resends for batches that reach the log out of order. */
const OUT_OF_ORDER_MS = 20;

type Options = Pick<SubmitterOptions, "clock" | "origin" | "propose">;

export class LossDetector {
  /**
   * The monotonic time at which one of this node's batches of commands was last applied or resent. The resend
   * timeout counts from here.
   */
  #movedMs = 0;
  /** How long the last batch took from its proposal until it was applied, or 0 after a change of leader. */
  #latencyMs = 0;
  /** How often the resend timeout has expired since `#latencyMs` was set. */
  #timeouts = 0;
  readonly #options: Options;
  readonly #resend: () => void;
  #resentMs = Number.NEGATIVE_INFINITY;
  #probedMs = Number.NEGATIVE_INFINITY;
  #lastProbe = PROBE_SEQUENCE;
  /**
   * A follower whose commands are slow to commit sends numbered, empty Raft proposals, called probes. If a
   * probe commits first, the commands were lost and are resent.
   *
   * Probes numbered below this value are ignored. They are out of date, because commands have been applied or
   * resent since.
   */
  #firstProbe = 0;

  /** `resend` proposes the batches in flight again, and calls `resent`. */
  constructor(options: Options, resend: () => void) {
    this.#options = options;
    this.#resend = resend;
  }

  /** Restarts the resend timeout, because a first batch was proposed or a batch was applied. */
  moved(nowMs: number): void {
    this.#movedMs = nowMs;
  }

  /** Bases the resend timeout on the latency of the last batch, which is 0 after a change of leader. */
  measured(latencyMs: number): void {
    this.#latencyMs = latencyMs;
    this.#timeouts = 0;
  }

  /** Resends if the timeout has expired, and otherwise sends a probe if one is due. */
  check(nowMs: number, incarnation: number): void {
    const firstMs = Math.max(RESEND_MS, RESEND_FACTOR * this.#latencyMs);
    if (nowMs - this.#movedMs >= Math.min(firstMs * 2 ** this.#timeouts, RESEND_MS_MAX)) {
      this.#timeouts += 1;
      this.#resend();
    } else if (nowMs - Math.max(this.#movedMs, this.#probedMs) >= PROBE_MS) this.#probe(incarnation);
  }

  /** Resends if the probe with this number has overtaken the batches in flight. */
  probeArrived(sequence: number): void {
    if (this.#probedMs > this.#movedMs && sequence >= this.#firstProbe) this.#resend();
  }

  /**
   * Resends after a batch has reached the log out of order. For example, if batch 6 appears right after batch 4,
   * then 5 was lost. Batches 7 and 8 will reveal the same loss again, so this resends at most once per
   * `OUT_OF_ORDER_MS`.
   */
  arrivedOutOfOrder(): void {
    if (this.#options.clock.monotonicMs() - this.#resentMs > OUT_OF_ORDER_MS) this.#resend();
  }

  /** Records that the batches in flight are being proposed again. */
  resent(): void {
    this.#movedMs = this.#options.clock.monotonicMs();
    this.#resentMs = this.#movedMs;
  }

  #probe(incarnation: number): void {
    const { clock, origin, propose } = this.#options;
    const encoder = new EnvelopeEncoder(0);
    encoder.begin(origin, incarnation);
    this.#lastProbe += 1;
    if (this.#probedMs <= this.#movedMs) this.#firstProbe = this.#lastProbe;
    this.#probedMs = clock.monotonicMs();
    propose(encoder.finish(this.#lastProbe, clock.nowMs()));
  }
}
