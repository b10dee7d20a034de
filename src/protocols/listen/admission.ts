/** `--admission-rate`: a limit on the connections that one port lets in each second. The others wait for their turn. */

import type { RateLimitedLog } from "../../../common/rate-limited-log.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import { WaitingLine } from "./waiting-line.js";

/** Unused turns are saved up for this time, so that a late timer does not lower the rate. */
const SAVED_MS = 100;
/** Some clients give up after this time. */
const LONG_WAIT_SECONDS = 10;
const LONG_WAIT = "many MQTT clients wait to connect: raise --admission-rate, or leave it out for no limit";

export interface Admissions {
  readonly plain: Admission;
  readonly tls: Admission;
}

export interface AdmissionOptions {
  readonly clock: Clock;
  readonly log: RateLimitedLog;
  readonly perSecond: number;
}

/** One for each port, so that a flood of handshakes does not keep local clients out. */
export function createAdmissions(options: AdmissionOptions): Admissions {
  return { plain: new Admission(options), tls: new Admission(options) };
}

export class Admission {
  readonly #options: AdmissionOptions;
  readonly #line: WaitingLine;
  readonly #turnsPerMs: number;
  #isStepping = false;
  #turns = 0;
  #earnedAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: AdmissionOptions) {
    this.#options = options;
    this.#line = new WaitingLine(options.clock);
    this.#turnsPerMs = options.perSecond / 1_000;
  }

  /** True if a connection may enter at once, which uses up a turn. */
  takeTurn(): boolean {
    if (this.#isStepping || !this.#hasTurn()) return false;
    this.#turns -= 1;
    return true;
  }

  /** Calls `enter` in the connection's turn, which may be before this returns. */
  add(enter: () => void): Cancel {
    const { log, perSecond } = this.#options;
    const cancel = this.#line.add(enter);
    const waiting = this.#line.size;
    if (waiting > perSecond * LONG_WAIT_SECONDS) log.warn("admission", { waiting, perSecond }, LONG_WAIT);
    if (!this.#isStepping) this.#step();
    return cancel;
  }

  /** Forgets the waiting connections. */
  stop(): void {
    this.#line.clear();
  }

  /** Lets at most one connection in, so that saved turns do not make a long turn of the event loop. */
  readonly #step = (): void => {
    const { clock } = this.#options;
    const enter = this.#hasTurn() ? this.#line.take() : undefined;
    if (enter !== undefined) this.#turns -= 1;
    this.#isStepping = this.#line.size > 0;
    if (this.#isStepping) {
      if (this.#turns >= 1) clock.soon(this.#step);
      else clock.after(Math.ceil((1 - this.#turns) / this.#turnsPerMs), this.#step);
    }
    enter?.();
  };

  #hasTurn(): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    const earned = (nowMs - this.#earnedAtMs) * this.#turnsPerMs;
    this.#earnedAtMs = nowMs;
    this.#turns = Math.min(1 + SAVED_MS * this.#turnsPerMs, this.#turns + earned);
    return this.#turns >= 1;
  }
}
