/**
 * Paces the costly step of TLS handshakes, the answer to a ClientHello, which runs on the thread that also serves clients and Raft. It gets a
 * share of the time: one handshake and a pause where turns are short, several in a row where other work makes them long.
 */
import { limits } from "../../limits.js";
import type { Cancel, Clock } from "../../runtime/clock.js";
import { WaitingLine } from "./waiting-line.js";

export class HandshakeQueue {
  readonly #clock: Clock;
  /** The lanes take turns, so that a health check over HTTPS does not wait behind thousands of MQTT devices. */
  readonly #lanes = new Map<string, WaitingLine>();
  #isRunning = false;
  /** Time that handshakes may take now; negative when they have had more than their share. */
  #creditMs = 0;
  #creditAtMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs `begin` in its turn. The time until the next tick counts as its cost, because Node reads the ClientHello there. */
  add(lane: string, begin: () => void, onCost?: (costMs: number) => void): Cancel {
    const line = this.#lanes.get(lane) ?? new WaitingLine(this.#clock);
    this.#lanes.set(lane, line);
    if (!this.#isRunning) {
      this.#isRunning = true;
      // Idle time pays debts and saves nothing up.
      this.#earn(0);
      this.#clock.soon(this.#turn);
    }
    return line.add(() => this.#run(begin, onCost));
  }

  #earn(creditMsMax: number): void {
    const nowMs = this.#clock.monotonicMs();
    const earnedMs = (nowMs - this.#creditAtMs) * limits.tlsTimeShare;
    this.#creditMs = Math.min(creditMsMax, this.#creditMs + earnedMs);
    this.#creditAtMs = nowMs;
  }

  readonly #turn = (): void => {
    this.#earn(limits.tlsTurnMsMax);
    this.#spend();
  };

  #spend(): void {
    if (this.#creditMs < 0) {
      this.#clock.after(Math.ceil(-this.#creditMs), this.#turn);
      return;
    }
    const run = this.#next();
    this.#isRunning = run !== null;
    run?.();
  }

  #run(begin: () => void, onCost?: (costMs: number) => void): void {
    const startMs = this.#clock.monotonicMs();
    begin();
    process.nextTick(() => {
      // A pause of the whole process must not become a long debt.
      const costMs = Math.min(this.#clock.monotonicMs() - startMs, 2 * limits.tlsTurnMsMax);
      this.#creditMs -= costMs;
      onCost?.(costMs);
      this.#spend();
    });
  }

  #next(): (() => void) | null {
    for (const [lane, line] of this.#lanes) {
      const run = line.take();
      if (run === undefined) continue;
      this.#lanes.delete(lane);
      this.#lanes.set(lane, line);
      return run;
    }
    return null;
  }
}
