/**
 * Detects whether this process is cut off from its cluster, by running a Raft ReadIndex check periodically.
 * Knowing a leader is not enough: the network may work in only one direction, the disk may be stalled, or an
 * edge server may be following a member that is far behind. The check fails in each of these cases.
 *
 * The check's small messages pass a link that drops large packets. So each period also asks `CommitProgress` whether
 * writes are stuck. The submitter resends a batch until it is applied, so that state ends without a client's request.
 */
import { IdleAwareTimer } from "../../../common/idle-aware-timer.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { NodeStatus } from "../broker.ts";
import type { Submitter } from "../submitting/submitter.ts";

export interface ContactWatchOptions {
  /** Resolves when this process has applied all that was committed before the call. */
  readonly barrier: () => Promise<unknown>;
  readonly submitter: Pick<Submitter, "submit" | "pendingCommands" | "progress">;
  readonly status: () => NodeStatus;
  readonly stalls: { overloadMs(): number | null };
  /** Returns whether the cluster has no other member that clients could connect to. */
  readonly isAlone: () => boolean;
  readonly lifecycle: {
    readonly isPaused: boolean;
    readonly knowsLeader: boolean;
    cannotCommit: boolean;
    cutOffIs(isCutOff: boolean): void;
  };
  /**
   * The heartbeat interval between Raft members and edge servers, which scales with the election timeout.
   * This process checks that it can reach the cluster once every `BEATS_PER_PERIOD` such intervals.
   */
  readonly beatMs: number;
  readonly clock: Clock;
  readonly logMs: () => number;
  readonly logger: Logger;
}

const BEATS_PER_PERIOD = 2;
/**
 * A node periodically checks with ReadIndex that it can reach the cluster. After this many checks without
 * success, it also tries to commit a `tick` command. On a slow network, ReadIndex can time out while commands
 * still commit.
 */
const TICK_PERIODS = 2;
/**
 * After this many failed connectivity checks in a row, a node warns its edge servers that it may be cut off.
 * They reach the cluster only through this node, and must switch to another before the leader declares them
 * down.
 */
const DOUBT_PERIODS = 3;
/**
 * After this many failed connectivity checks in a row, a node considers itself cut off from the cluster, and
 * disconnects its clients. That allows time for several elections, and for an attempted commit to succeed or
 * time out.
 */
const CUT_OFF_PERIODS = 15;
/**
 * A node that is cut off from the cluster disconnects its clients. It does so again after every this many
 * failed connectivity checks, because new SSE clients can still connect in the meantime.
 */
const REPEAT_PERIODS = 5;
const IDLE_PERIOD_MS = 10_000;

export class ContactWatch {
  readonly #options: ContactWatchOptions;
  /**
   * The number of periodic connectivity checks since this process last reached the cluster. If elapsed time
   * were used instead, a process that was frozen would consider itself cut off as soon as it woke up.
   */
  #unconfirmedPeriods = 0;
  #isTicking = false;
  #currentAtMs = 0;
  #timer: IdleAwareTimer | null = null;

  constructor(options: ContactWatchOptions) {
    this.#options = options;
  }

  /**
   * Whether this process has failed to reach the cluster for several checks in a row, and so may be cut off.
   */
  get isInDoubt(): boolean {
    return this.#unconfirmedPeriods >= DOUBT_PERIODS;
  }

  /**
   * A time up to which this node is known to have applied every committed entry, on the cluster's replicated
   * clock. It is the start of the last successful ReadIndex check, or 0 before the first. A single-node
   * cluster cannot be behind, so there it is the current time.
   */
  get currentAtMs(): number {
    return this.#options.isAlone() ? this.#options.logMs() : this.#currentAtMs;
  }

  start(): void {
    const { clock, beatMs, isAlone } = this.#options;
    this.#timer = new IdleAwareTimer({
      clock,
      periodMs: BEATS_PER_PERIOD * beatMs,
      task: () => this.#check(),
      restMs: () => (isAlone() ? IDLE_PERIOD_MS : 0),
    });
  }

  stop(): void {
    this.#timer?.stop();
  }

  #check(): void {
    const { barrier, isAlone, lifecycle, logger } = this.#options;
    this.#checkCommits();
    // Skip checking whether this node can reach the cluster if the result would change nothing. A cut-off
    // node disconnects its clients so that they move to another node. That is pointless if there is no other
    // node, or if a full disk has already made this node disconnect them.
    if (isAlone() || lifecycle.isPaused) {
      this.#reset();
      return;
    }
    this.#unconfirmedPeriods += 1;
    const askedAtMs = this.#options.logMs();
    const passed = (): void => {
      this.#currentAtMs = askedAtMs;
      this.#confirmed();
    };
    barrier().then(passed, () => undefined);
    if (this.#unconfirmedPeriods >= TICK_PERIODS && lifecycle.knowsLeader) this.#tick();
    const overdue = this.#unconfirmedPeriods - CUT_OFF_PERIODS;
    if (overdue === 0)
      logger.warn(
        {},
        "this node is cut off from its cluster or far behind it, and sends its clients away; check that a majority of the members runs, the network in both directions, and the disk",
      );
    if (overdue >= 0 && overdue % REPEAT_PERIODS === 0) lifecycle.cutOffIs(true);
  }

  #checkCommits(): void {
    const { status, submitter, isAlone, stalls, lifecycle, logger } = this.#options;
    const { appliedIndex, commitIndex, members } = status();
    // Overload usually hits all nodes at once, and a load balancer must not lose them all to it.
    const isJudged = !isAlone() && !lifecycle.isPaused && stalls.overloadMs() === null;
    const hasCommands = submitter.pendingCommands > 0;
    const hasEntries = Math.max(commitIndex, ...members.map(({ matchIndex }) => matchIndex)) > appliedIndex;
    const isStuck = submitter.progress.checkStuck(
      appliedIndex,
      isJudged && hasCommands,
      isJudged && hasEntries,
    );
    if (isStuck === lifecycle.cannotCommit) return;
    lifecycle.cannotCommit = isStuck;
    if (isStuck)
      logger.warn({}, "this node cannot commit writes, and is not ready; `jangada doctor` names the cause");
    else if (isJudged) logger.info({}, "this node commits writes again");
  }

  #tick(): void {
    if (this.#isTicking) return;
    this.#isTicking = true;
    this.#options.submitter.submit({ kind: "tick" }, ({ kind }) => {
      this.#isTicking = false;
      if (kind !== "failed") this.#confirmed();
    });
  }

  #confirmed(): void {
    if (this.#unconfirmedPeriods >= CUT_OFF_PERIODS)
      this.#options.logger.info({}, "this node has caught up with its cluster, and serves again");
    this.#reset();
  }

  #reset(): void {
    this.#unconfirmedPeriods = 0;
    this.#options.lifecycle.cutOffIs(false);
  }
}
