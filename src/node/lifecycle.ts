/** The node's phase, readiness and fatal error, shared by all its parts. */

import { CANNOT_COMMIT, type ErrorCode, PAUSED } from "../base/errors.ts";
import { limits } from "../base/limits/limits.ts";
import type { Clock } from "../base/runtime/clock.ts";
import type { Readiness } from "../replica/broker.ts";
import type { Command } from "../state-machine/command.ts";

const CUT_OFF = "this node is cut off from its cluster or far behind it: use another node";

/** The error that aborts startup when shutdown is requested before the node serves clients. */
export class StoppedEarly extends Error {
  constructor() {
    super("the node was stopped before it finished starting");
    this.name = "StoppedEarly";
  }
}

export type StartupProgress = Readonly<
  Pick<Lifecycle, "phase" | "awaited" | "lacksPeers" | "rejection" | "fail">
>;

export interface StartupObserver {
  /** Called early in startup with a live view of its progress, and again if startup begins anew. */
  readonly onStarting?: (progress: StartupProgress) => void;
}

export class Lifecycle {
  /** Resolves with the error that forces the node to stop. */
  readonly failed: Promise<Error>;
  readonly fail: (error: Error) => void;
  /**
   * The node's current phase.
   *
   * - "starting": until the cluster is initialized and this node has caught up with its log.
   * - "serving": normal operation.
   * - "leaving": shutdown has begun, and the clients' open operations are finishing.
   * - "stopping": no more commands are accepted. A fatal error leads here immediately.
   */
  phase: "starting" | "serving" | "leaving" | "stopping" = "starting";
  /** Describes what startup is currently waiting for. The text completes the sentence "waiting for ...". */
  awaited: () => string = () => "its data directory to be read, then for a majority of its cluster";
  /** Returns whether startup cannot continue until other nodes are running. */
  lacksPeers: () => boolean = () => false;
  /** Set if a member has rejected this node's cluster secret or cluster id, and none has accepted them. */
  rejection: Error | null = null;
  /**
   * Returns the reason that GET /readyz gives when this node knows no Raft leader, for example that it has no
   * connection to any member. Returns `null` to use the default, "the cluster has no leader".
   */
  leaderless: () => string | null = () => null;
  /** Called when the member pauses replication because its disk is full. */
  onPause: () => void = () => undefined;
  /** Called when the node detects that it is cut off from the cluster, and periodically while that lasts. */
  onCutOff: (reason: string) => void = () => undefined;
  /**
   * How long this node can be without a known Raft leader before it rejects new commands with `no_leader`.
   */
  leaderlessMsMax: number;
  /** Whether writes are stuck, as detected by `CommitProgress`. The node still accepts them, but is not ready. */
  cannotCommit = false;
  #isPaused = false;
  #isCutOff = false;
  /** The time at which startup began, in ISO 8601 format. */
  readonly #since: string;
  readonly #startedMs: number;
  readonly #clock: Clock;
  /** The monotonic time since which no leader has been known, or `null` while there is a leader. */
  #leaderlessSinceMs: number | null;

  constructor(clock: Clock, electionTimeoutMs: number = limits.electionTimeoutMs) {
    this.#clock = clock;
    // Tolerate a missing leader for at least two election timeouts before rejecting writes. After a split
    // vote, the next election can take that long to start, and clients should not get errors just because of
    // that.
    this.leaderlessMsMax = Math.max(limits.leaderlessMsMax, 2 * electionTimeoutMs);
    this.#since = new Date(clock.nowMs()).toISOString();
    this.#startedMs = clock.monotonicMs();
    this.#leaderlessSinceMs = clock.monotonicMs();
    const failure = Promise.withResolvers<Error>();
    this.failed = failure.promise;
    this.fail = (error) => {
      this.phase = "stopping";
      failure.resolve(error);
    };
  }

  /** Aborts a startup in progress, which could otherwise wait for peers indefinitely. */
  stopAsked(): void {
    if (this.phase === "starting") this.fail(new StoppedEarly());
  }

  /**
   * Waits for `work`, but rejects early if the node has a fatal error, or is told to stop while it is still
   * starting.
   */
  unlessFailed<Result>(work: Promise<Result>): Promise<Result> {
    return Promise.race([work, this.failed.then((error) => Promise.reject(error))]);
  }

  /** Records a change of leader. `leaderId` is "" if there is no leader. */
  setLeader(leaderId: string): void {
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

  /** Records whether the node is cut off from its cluster, as detected by `ContactWatch`. */
  cutOffIs(isCutOff: boolean): void {
    this.#isCutOff = isCutOff;
    if (isCutOff) this.onCutOff(CUT_OFF);
  }

  /** The time since startup began. */
  get runningMs(): number {
    return this.#clock.monotonicMs() - this.#startedMs;
  }

  /** Describes what startup is waiting for and since when. The text appears in the log and in GET /readyz. */
  waiting(): string {
    const seconds = Math.round(this.runningMs / 1_000);
    const prefix = `waiting since ${this.#since} (${seconds} s) for`;
    if (this.#isPaused) return `${prefix} free space on its disk`;
    // Members that reject this node look absent, so the usual advice about a lost quorum would mislead.
    if (this.rejection !== null) return `${prefix} its cluster, but ${this.rejection.message}`;
    return `${prefix} ${this.awaited()}`;
  }

  readiness(): Readiness {
    const not = (reason: string, canRead = false): Readiness => ({ ready: false, reason, canRead });
    if (this.phase === "starting") return not("the node is starting");
    if (this.phase === "leaving" || this.phase === "stopping") return not("the node is stopping");
    if (this.#isPaused) return not(PAUSED);
    if (this.#isLeaderless()) return not(this.leaderless() ?? "the cluster has no leader", true);
    if (this.#isCutOff) return not(CUT_OFF, true);
    return this.cannotCommit ? not(CANNOT_COMMIT, true) : { ready: true };
  }

  /**
   * Returns why this node cannot submit `command` to Raft right now (`shutting_down` or `no_leader`), or
   * `null` if it can.
   */
  refusal(command?: Command): ErrorCode | null {
    if (this.phase === "stopping") return "shutting_down";
    // Reject commands while this node has lost contact with the cluster, except `tick`. The node uses `tick`
    // as a probe: if one commits, contact is restored.
    if (this.#isCutOff && command?.kind !== "tick") return "no_leader";
    return this.#isLeaderless() ? "no_leader" : null;
  }

  /**
   * Returns whether this node has been without a Raft leader for longer than `leaderlessMsMax`. A shorter gap
   * is probably an election, which commands can wait out. A longer one suggests a lost quorum, so commands
   * are rejected.
   */
  #isLeaderless(): boolean {
    const since = this.#leaderlessSinceMs;
    return since !== null && this.#clock.monotonicMs() - since > this.leaderlessMsMax;
  }
}

/**
 * Waits for `delayMs` during startup or shutdown. Like every `Clock` timer, it does not keep the process
 * alive.
 */
export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => clock.after(delayMs, resolve));
}
