/** The node's phase, readiness and fatal error, shared by all its parts. */

import { type ErrorCode, PAUSED } from "../base/errors.js";
import { limits } from "../base/limits/limits.js";
import type { Clock } from "../base/runtime/clock.js";
import type { Readiness } from "../replica/broker.js";
import type { Command } from "../state-machine/command.js";

const CUT_OFF = "this node is cut off from its cluster or far behind it: use another node";

/** The node was told to stop before it served. */
export class StoppedEarly extends Error {
  constructor() {
    super("told to stop before it served");
    this.name = "StoppedEarly";
  }
}

export class Lifecycle {
  /** Resolves when the node has to stop by itself. */
  readonly failed: Promise<Error>;
  readonly fail: (error: Error) => void;
  /**
   * "starting" until the stream has its identity and the node has caught up, then "serving"; "leaving" while clients' open
   * operations finish; "stopping" once no command is accepted, and at once after a failure.
   */
  phase: "starting" | "serving" | "leaving" | "stopping" = "starting";
  /** Ends the sentence "waiting for ..." while the node starts. */
  awaited: () => string = () => "its data directory to be read, then for a majority of its cluster";
  /** Why no leader is known, if the reason is not that the cluster has none. */
  leaderless: () => string | null = () => null;
  /** Called when the member pauses for lack of room. */
  onPause: () => void = () => undefined;
  /** Called when the node finds itself cut off, and from time to time while it stays so. */
  onCutOff: (reason: string) => void = () => undefined;
  /** How long commands wait for a leader before they are refused. */
  leaderlessMsMax: number;
  #isPaused = false;
  #isCutOff = false;
  /** When the start began, in ISO 8601. */
  readonly #since: string;
  readonly #startedMs: number;
  readonly #clock: Clock;
  /** Since when no leader is known; `null` while one is. */
  #leaderlessSinceMs: number | null;

  constructor(clock: Clock, electionTimeoutMs: number = limits.electionTimeoutMs) {
    this.#clock = clock;
    // After a split vote the next attempt comes within two timeouts.
    this.leaderlessMsMax = Math.max(limits.leaderlessMsMax, 2 * electionTimeoutMs);
    this.#since = new Date(clock.nowMs()).toISOString();
    this.#startedMs = clock.monotonicMs();
    this.#leaderlessSinceMs = clock.monotonicMs();
    let resolveFailed: (error: Error) => void = () => undefined;
    this.failed = new Promise((resolve) => {
      resolveFailed = resolve;
    });
    this.fail = (error) => {
      this.phase = "stopping";
      resolveFailed(error);
    };
  }

  /** Aborts a start, which could otherwise wait for peers for ever. */
  stopAsked(): void {
    if (this.phase === "starting") this.fail(new StoppedEarly());
  }

  /** Resolves like `work`, but rejects as soon as the node fails or is told to stop. */
  unlessFailed<Result>(work: Promise<Result>): Promise<Result> {
    return Promise.race([work, this.failed.then((error) => Promise.reject(error))]);
  }

  /** The leader changed; "" when there is none. */
  leaderIs(leaderId: string): void {
    this.#leaderlessSinceMs = leaderId === "" ? this.#clock.monotonicMs() : null;
  }

  get knowsLeader(): boolean {
    return this.#leaderlessSinceMs === null;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  pausedIs(isPaused: boolean): void {
    this.#isPaused = isPaused;
    if (isPaused) this.onPause();
  }

  get isCutOff(): boolean {
    return this.#isCutOff;
  }

  /** See `ContactWatch`. */
  cutOffIs(isCutOff: boolean): void {
    this.#isCutOff = isCutOff;
    if (isCutOff) this.onCutOff(CUT_OFF);
  }

  /** For the log and GET /readyz of a node that is starting. */
  waiting(): string {
    const seconds = Math.round((this.#clock.monotonicMs() - this.#startedMs) / 1_000);
    return `waiting since ${this.#since} (${seconds} s) for ${this.#isPaused ? "room on its disk" : this.awaited()}`;
  }

  readiness(): Readiness {
    const not = (reason: string, canRead = false): Readiness => ({ ready: false, reason, canRead });
    if (this.phase === "starting") return not("the node is starting");
    if (this.phase === "leaving" || this.phase === "stopping") return not("the node is stopping");
    if (this.#isPaused) return not(PAUSED);
    if (this.#isLeaderless()) return not(this.leaderless() ?? "the cluster has no leader", true);
    return this.#isCutOff ? not(CUT_OFF, true) : { ready: true };
  }

  /** The code with which commands are refused now, or `null`. */
  refusal(command?: Command): ErrorCode | null {
    if (this.phase === "stopping") return "shutting_down";
    // By a tick the node may learn that it is not cut off any more.
    if (this.#isCutOff && command?.kind !== "tick") return "no_leader";
    return this.#isLeaderless() ? "no_leader" : null;
  }

  /** Commands wait out an election, but not a lost majority. */
  #isLeaderless(): boolean {
    const since = this.#leaderlessSinceMs;
    return since !== null && this.#clock.monotonicMs() - since > this.leaderlessMsMax;
  }
}

/** A pause of a start or a stop. Like every timer of `Clock`, it does not keep the process alive. */
export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => clock.after(delayMs, resolve));
}
