/**
 * Tracks whether the writes of this process commit, and draws two conclusions.
 *
 * The batches in flight are lost, and are proposed again, after a timeout, or if a later batch or a probe reaches the
 * log first.
 *
 * The process is stuck if one of two conditions has held for `STUCK_PERIODS`. Slow progress meets neither.
 *
 * 1. Commands or log entries are waiting, and it applies no entry at all.
 * 2. It applies none of its own batches, and they are lost, and not just waiting in a long queue.
 */

import { Wait } from "../../../common/wait.ts";
import { EnvelopeEncoder } from "../../commands/encode.ts";
import type { Applied } from "../../state-machine/effects.ts";
import type { SubmitterOptions } from "./submitter-options.ts";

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
const PROBE_SEQUENCE = 2 ** 52;
/**
 * The minimum time between two resends for batches that reach the log out of order. If batch 6 appears right after
 * batch 4, then 5 was lost, and batches 7 and 8 will reveal the same loss again.
 */
const OUT_OF_ORDER_MS = 20;
/** A period is one second at the default election timeout, so this allows for several elections. */
const STUCK_PERIODS = 15;

type Options = Pick<SubmitterOptions, "clock" | "origin" | "propose">;

export class CommitProgress {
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
  /** Probes below this number are out of date, because batches have been applied or resent since. */
  #firstProbe = 0;
  /** Whether a later batch or a probe has reached the log before the oldest batch in flight. */
  #isOvertaken = false;
  readonly #nextEntry = new Wait<number>();
  readonly #nextBatch = new Wait<true>();

  /** `resend` proposes the batches in flight again, and calls `resent`. */
  constructor(options: Options, resend: () => void) {
    this.#options = options;
    this.#resend = resend;
  }

  /** Starts the resend timeout, because a batch was proposed while no other was in flight. */
  proposed(nowMs: number): void {
    this.#movedMs = nowMs;
  }

  /** Records that the oldest batch in flight has been applied or abandoned. */
  finished(): void {
    this.#movedMs = this.#options.clock.monotonicMs();
    this.#isOvertaken = false;
    this.#nextBatch.set(null);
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

  /** Resends if one of this process's entries shows a loss. `oldest` is the number of the oldest batch in flight. */
  arrived({ sequence, outcome }: Pick<Applied, "sequence" | "outcome">, oldest: number | undefined): void {
    if (oldest !== undefined && sequence > oldest) this.#isOvertaken = true;
    const showsLoss =
      sequence > PROBE_SEQUENCE
        ? this.#probedMs > this.#movedMs && sequence >= this.#firstProbe
        : outcome === "out-of-order" && this.#options.clock.monotonicMs() - this.#resentMs > OUT_OF_ORDER_MS;
    if (showsLoss) this.#resend();
  }

  /** Counts a period in which own commands or log entries may be waiting, and returns whether the process is stuck. */
  checkStuck(appliedIndex: number, hasCommands: boolean, hasEntries: boolean): boolean {
    const entryPeriods = this.#nextEntry.tick(hasCommands || hasEntries ? appliedIndex + 1 : null);
    const batchPeriods = this.#nextBatch.tick(hasCommands ? true : null);
    return entryPeriods >= STUCK_PERIODS || (batchPeriods >= STUCK_PERIODS && this.#isOvertaken);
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
