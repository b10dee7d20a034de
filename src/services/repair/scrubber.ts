/**
 * Schedules scrubbing: rate-limited background passes that read a member's files to detect corruption, with
 * long pauses in between.
 */
import type { Pace } from "../../../common/disk.ts";
import { asError } from "../../../common/errors.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";

export interface ScrubLimits {
  readonly firstAfterMs: number;
  readonly bytesPerSecond: number;
  /**
   * The pause between two background checks for corrupt files, as a multiple of the last check's duration.
   * The pause stays between `restMsMin` and `restMsMax`.
   */
  readonly restFactor: number;
  readonly restMsMin: number;
  readonly restMsMax: number;
}

export interface ScrubberOptions {
  readonly clock: Clock;
  readonly limits: ScrubLimits;
  /**
   * Checks the node's files for corruption once, using `pace` to limit the read rate. If `followsStart` is
   * true, it may skip the files that were just read at startup.
   */
  readonly pass: (pace: Pace, followsStart: boolean) => Promise<void>;
  readonly onFailed: (error: Error) => void;
}

/**
 * The background check for corrupt files sleeps between reads to limit its read rate. This is the shortest
 * such sleep. Shorter delays are added up until they reach it.
 */
const WAIT_MS_MIN = 25;

export class Scrubber {
  /** The number of bytes that the background check for corrupt files has read since startup. */
  bytes = 0;
  /**
   * The wall-clock time at which the last complete check for corrupt files finished, or `null` if none has.
   */
  checkedAt: number | null = null;
  readonly #options: ScrubberOptions;
  #running: Promise<void> | null = null;
  /**
   * How many times a check of all files for corruption has been requested. A check is still owed while this
   * exceeds `#completed`. A request made during a check needs a new one, since the running check has already
   * passed some files.
   */
  #requested = 0;
  #completed = 0;
  #isStopped = true;
  #pendingDelayMs = 0;
  /**
   * Interrupts the current wait of the background check for corrupt files. That is either the long pause
   * between two checks, or a short sleep that limits the read rate during one.
   */
  #interrupt: Cancel = () => undefined;

  constructor(options: ScrubberOptions) {
    this.#options = options;
  }

  get isAsked(): boolean {
    return this.#requested > this.#completed;
  }

  start(): void {
    this.#isStopped = false;
    this.#rest(this.#options.limits.firstAfterMs);
  }

  /**
   * Requests a check of all of this node's files for corruption. It starts now, or after the check in
   * progress.
   */
  ask(): void {
    this.#requested += 1;
    if (this.#running !== null) return;
    this.#interrupt();
    this.#rest(0);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#interrupt();
    await this.#running;
  }

  #rest(restMs: number): void {
    if (this.#isStopped) return;
    this.#interrupt = this.#options.clock.after(restMs, () => {
      this.#running = this.#pass();
    });
  }

  async #pass(): Promise<void> {
    const { clock, limits, pass, onFailed } = this.#options;
    const asked = this.#requested;
    const bytesBefore = this.bytes;
    try {
      await pass((bytes) => this.#pace(bytes), this.checkedAt === null && asked === 0);
      this.checkedAt = clock.nowMs();
    } catch (error) {
      if (!this.#isStopped) onFailed(asError(error));
    }
    this.#completed = asked;
    this.#running = null;
    const restMs = Math.max(limits.restMsMin, limits.restFactor * this.#msFor(this.bytes - bytesBefore));
    this.#rest(this.isAsked ? 0 : Math.min(limits.restMsMax, restMs));
  }

  #msFor(bytes: number): number {
    return (1_000 * bytes) / this.#options.limits.bytesPerSecond;
  }

  async #pace(bytes: number): Promise<void> {
    this.bytes += bytes;
    this.#pendingDelayMs += this.#msFor(bytes);
    if (this.#pendingDelayMs >= WAIT_MS_MIN && !this.#isStopped) {
      await new Promise<void>((resolve) => {
        const cancel = this.#options.clock.after(Math.ceil(this.#pendingDelayMs), resolve);
        this.#interrupt = () => {
          cancel();
          resolve();
        };
      });
      this.#pendingDelayMs = 0;
    }
    if (this.#isStopped) throw new Error("the node is stopping");
  }
}
