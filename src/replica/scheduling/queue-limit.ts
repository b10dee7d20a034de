/**
 * Decides how much work may wait for its commit. A light client's write waits behind all of it, so the limit is
 * what the cluster commits within a short target time. A slow disk or network raises that target, because
 * it needs more work in flight to stay busy.
 */

/** The target for a command's wait is this, plus `ROUND_TRIPS` commits of an idle node. */
const QUEUEING_MS = 15;
const ROUND_TRIPS = 4;
const WORK_MIN = 128 * 1024;
/** The limit at startup, which lets a burst of a thousand small messages share one commit. */
const WORK_AT_FIRST = 1024 * 1024;
/**
 * The commit latency of an idle node is estimated from the batches that met a short queue. One slow batch raises the
 * estimate by at most this factor, so that a stall does not lengthen the queue. A faster batch lowers it at once.
 */
const RISE_FACTOR = 1.05;

export class QueueLimit {
  work: number;
  readonly #workMin: number;
  readonly #workMax: number;
  #idleCommitMs: number | null = null;

  constructor(workMax: number) {
    this.#workMax = workMax;
    this.#workMin = Math.min(WORK_MIN, workMax);
    this.work = Math.min(WORK_AT_FIRST, workMax);
  }

  get targetMs(): number {
    return QUEUEING_MS + ROUND_TRIPS * (this.#idleCommitMs ?? 0);
  }

  /** Adapts the limit to a batch that waited for `waitMs`. `queuedWork` is its own work and that ahead of it. */
  measured(queuedWork: number, waitMs: number): void {
    if (queuedWork <= this.#workMin / 2) {
      const raisedMs = RISE_FACTOR * Math.max(1, this.#idleCommitMs ?? waitMs);
      this.#idleCommitMs = Math.min(waitMs, raisedMs);
    }
    const fitting = (queuedWork * this.targetMs) / Math.max(1, waitMs);
    // A short queue that waited long shows an election or a pause, and nothing about the capacity.
    const isEvidence = waitMs > this.targetMs ? queuedWork > this.#workMin : fitting > this.work;
    if (isEvidence) this.work = Math.max(this.#workMin, Math.min(this.#workMax, (this.work + fitting) / 2));
  }
}
