/** Runs the passes in which a member reads its files to find damage: at a bounded rate, and with long rests in between. */
import type { Pace } from "../../../common/disk.js";
import { asError } from "../../../common/errors.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";

export interface ScrubLimits {
  readonly firstAfterMs: number;
  readonly bytesPerSecond: number;
  /** A rest is this many times as long as the pass before it, within the two bounds. */
  readonly restFactor: number;
  readonly restMsMin: number;
  readonly restMsMax: number;
}

export interface ScrubberOptions {
  readonly clock: Clock;
  readonly limits: ScrubLimits;
  /** `followsStart`: the pass may leave out the files that a start reads. */
  readonly pass: (pace: Pace, followsStart: boolean) => Promise<void>;
  readonly onFailed: (error: Error) => void;
}

/** Shorter waits are added up. */
const WAIT_MS_MIN = 25;

export class Scrubber {
  /** Read since the start. */
  bytes = 0;
  /** The end of the last complete pass, by the wall clock. */
  checkedAt: number | null = null;
  readonly #options: ScrubberOptions;
  #running: Promise<void> | null = null;
  /** Calls of `ask`, and how many of them came before the beginning of the last pass that has ended. */
  #asked = 0;
  #answered = 0;
  #isStopped = true;
  #owedMs = 0;
  /** Cancels a rest, or ends a wait within a pass. */
  #interrupt: Cancel = () => undefined;

  constructor(options: ScrubberOptions) {
    this.#options = options;
  }

  get isAsked(): boolean {
    return this.#asked > this.#answered;
  }

  start(): void {
    this.#isStopped = false;
    this.#rest(this.#options.limits.firstAfterMs);
  }

  /** A whole pass begins now, or after the one that is under way. */
  ask(): void {
    this.#asked += 1;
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
    const asked = this.#asked;
    const bytesBefore = this.bytes;
    try {
      await pass((bytes) => this.#pace(bytes), this.checkedAt === null && asked === 0);
      this.checkedAt = clock.nowMs();
    } catch (error) {
      if (!this.#isStopped) onFailed(asError(error));
    }
    this.#answered = asked;
    this.#running = null;
    const restMs = Math.max(limits.restMsMin, limits.restFactor * this.#msFor(this.bytes - bytesBefore));
    this.#rest(this.isAsked ? 0 : Math.min(limits.restMsMax, restMs));
  }

  #msFor(bytes: number): number {
    return (1_000 * bytes) / this.#options.limits.bytesPerSecond;
  }

  async #pace(bytes: number): Promise<void> {
    this.bytes += bytes;
    this.#owedMs += this.#msFor(bytes);
    if (this.#owedMs >= WAIT_MS_MIN && !this.#isStopped) {
      await new Promise<void>((resolve) => {
        const cancel = this.#options.clock.after(Math.ceil(this.#owedMs), resolve);
        this.#interrupt = () => {
          cancel();
          resolve();
        };
      });
      this.#owedMs = 0;
    }
    if (this.#isStopped) throw new Error("the node is stopping");
  }
}
