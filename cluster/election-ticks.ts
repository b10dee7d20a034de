/**
 * Extends the election timeout of a member whose own disk is slow, by passing fewer ticks to Raft. A member sends no
 * heartbeat, response or vote during a write. With a fixed timeout, a cluster whose disks are all slow would therefore
 * keep losing its leader, or never elect one. Members with fast disks keep their timeout, so they still replace
 * a slow leader.
 */

/** The timeout lasts at least this many writes. An append that begins a new log file takes three. */
const WRITES_PER_TIMEOUT = 5;
/** The longest timeout that a slow disk causes. Publishes time out after the same time. */
const EXTENDED_MS_MAX = 10_000;

export class ElectionTicks {
  readonly #electionMs: number;
  /** The fraction of a Raft tick that has passed. */
  #passed = 0;

  constructor(electionMs: number) {
    this.#electionMs = electionMs;
  }

  /** Counts a tick of the timer, and returns whether Raft gets it. `writeMs` is how long the disk takes to write. */
  passes(writeMs: number): boolean {
    const timeoutMs = Math.max(this.#electionMs, Math.min(WRITES_PER_TIMEOUT * writeMs, EXTENDED_MS_MAX));
    this.#passed += this.#electionMs / timeoutMs;
    if (this.#passed < 1) return false;
    this.#passed -= 1;
    return true;
  }
}
