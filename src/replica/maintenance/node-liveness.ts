/**
 * Records in the Raft log which nodes are running. Each node announces its own startup. The leader declares
 * unresponsive nodes down, and submits a `tick` command when a timed action in the state is due.
 */

import { IdleAwareTimer } from "../../../common/idle-aware-timer.ts";
import type { ErrorCode } from "../../base/errors.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Command } from "../../state-machine/command.ts";
import { isEdge, nodeOfWorker } from "../../state-machine/effects.ts";
import type { Done } from "../submitting/batch.ts";

export interface LiveNode {
  readonly node: string;
  readonly incarnation: number;
  /** The node's address for MQTT clients, or "" if it announced none. */
  readonly mqtt: string;
}

export interface NodeLivenessOptions {
  readonly nodeId: string;
  readonly submit: (command: Command, done: Done) => void;
  readonly nodesUp: () => Iterable<LiveNode>;
  /**
   * Returns when the state machine's next timed action, such as an expiry or a delayed publish, is due on the
   * cluster's replicated clock. Returns 0 if there is none. See `Machine.nextDueMs`.
   */
  readonly nextDueMs: () => number;
  readonly isLeader: () => boolean;
  /**
   * Returns whether a majority of the voters is reachable. If not, the leader itself is cut off and must not
   * declare nodes down: those commands would commit after it reconnects, and close healthy connections.
   */
  readonly hearsMajority?: () => boolean;
  /**
   * Returns whether the node is a peer that sent something within the last second, or an edge that some
   * member reports as connected.
   */
  readonly isAlive: (node: string) => boolean;
  /**
   * How long a node may be unresponsive before it is declared down. It must exceed a garbage collection pause
   * or a disk stall.
   */
  readonly goneAfterMs: number;
  /**
   * How long an edge may be unreachable before it is declared down. It must leave time to switch to another
   * member.
   */
  readonly edgeGoneAfterMs?: number;
  /** Called when this node has declared another one down. */
  readonly onDeclaredDown?: (node: string) => void;
  /** A clock whose `nowMs` must return the cluster-wide time that is recorded in Raft log entries. */
  readonly clock: Clock;
  readonly logger: Logger;
}

const PERIOD_MS = 250;
/**
 * The longest time that an idle node sleeps between checks for due expiries and other timed actions. A limit
 * is needed because the cluster's replicated clock can jump ahead of a local timer, for example after the
 * host was suspended.
 */
const REST_MS_MAX = 5_000;
/**
 * The minimum interval between two `tick` commands, each of which costs a disk write. Actions that are due
 * within one interval share a tick.
 */
const TICK_GAP_MS = 10;
/**
 * How long a node waits before it tries again to announce its startup to the cluster (the `node-up` command).
 */
const RETRY_MS = 250;

export class NodeLiveness {
  readonly #options: NodeLivenessOptions;
  /** The monotonic time since which each unresponsive node has been silent, keyed by node id. */
  #silentSinceMs: ReadonlyMap<string, number> = new Map();
  /**
   * The unresponsive nodes that the leader is currently declaring down. Tracking them avoids submitting a
   * second `node-down` command while the first is pending.
   */
  readonly #ending = new Set<string>();
  #isTicking = false;
  /** The monotonic time at which the last `tick` command was submitted. */
  #tickedMs = Number.NEGATIVE_INFINITY;
  /**
   * A timer for the next timed action, such as a session expiry. It is set when the action is due so soon
   * that the regular polling would trigger it late.
   */
  #wakeUp: { readonly dueMs: number; readonly cancel: Cancel } | null = null;
  #timer: IdleAwareTimer | null = null;
  #isStopped = false;

  constructor(options: NodeLivenessOptions) {
    this.#options = options;
  }

  /**
   * Records in the Raft log that this process is running, and retries until that succeeds. `mqtt` is its
   * address for MQTT clients, or "" if unknown.
   *
   * Resolves with `null` on success. A disk may stay full for a long time, so in that case it resolves with
   * `disk_full` and keeps retrying in the background.
   */
  announce(mqtt: string): Promise<ErrorCode | null> {
    return new Promise((resolve) => {
      const tell = (): void => {
        if (this.#isStopped) {
          resolve("shutting_down");
          return;
        }
        this.#options.submit({ kind: "node-up", mqtt }, (result) => {
          if (result.kind !== "failed") {
            resolve(null);
            return;
          }
          if (result.code === "disk_full") resolve(result.code);
          this.#options.clock.after(RETRY_MS, tell);
        });
      };
      tell();
    });
  }

  start(): void {
    this.#timer = new IdleAwareTimer({
      clock: this.#options.clock,
      periodMs: PERIOD_MS,
      task: () => this.#check(),
      restMs: () => this.#restMs(),
    });
  }

  /**
   * Updates the timers that detect unresponsive nodes and trigger timed actions such as expiries. Call this
   * after applying each batch of commands, because it may have added a node or an action that is due sooner.
   */
  applied(): void {
    if (this.#timer === null) return;
    this.#timer.wake();
    this.#tickWhenDue();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.stop();
    this.#wakeUp?.cancel();
  }

  /** The MQTT address of another live node, for redirecting clients; `null` if none is known. */
  otherNode(): string | null {
    const { nodeId, nodesUp, isAlive } = this.#options;
    for (const { node, mqtt } of nodesUp()) if (node !== nodeId && mqtt !== "" && isAlive(node)) return mqtt;
    return null;
  }

  /**
   * Returns how long this node may suspend its polling for unresponsive nodes and due expiries. A leader that
   * is the only running node has no peers to watch, so it may sleep until the next timed action. Any other
   * node gets 0 and keeps polling.
   */
  #restMs(): number {
    const { nodeId, nodesUp, nextDueMs, isLeader, clock } = this.#options;
    if (!isLeader() || [...nodesUp()].some(({ node }) => node !== nodeId)) return 0;
    const dueMs = nextDueMs();
    return dueMs === 0 ? REST_MS_MAX : Math.min(REST_MS_MAX, dueMs - clock.nowMs());
  }

  #check(): void {
    if (!this.#options.isLeader()) {
      this.#silentSinceMs = new Map();
      return;
    }
    this.#endSilentNodes();
    this.#tickWhenDue();
  }

  #endSilentNodes(): void {
    const { nodeId, nodesUp, isAlive, clock, goneAfterMs, edgeGoneAfterMs = goneAfterMs } = this.#options;
    const nowMs = clock.monotonicMs();
    const silent = new Map<string, number>();
    for (const { node, incarnation } of nodesUp()) {
      // If a cluster member is unavailable, declare its worker processes down too, even if they are still
      // running. Workers reach the Raft log only through their member. If its disk is full, for example, they
      // cannot record disconnects, and their clients would seem to stay connected.
      const member = nodeOfWorker(node) ?? nodeId;
      const isOrphan = member !== nodeId && !isAlive(member);
      if (node === nodeId || (!isOrphan && isAlive(node))) continue;
      if (this.#options.hearsMajority?.() === false) break;
      const sinceMs = this.#silentSinceMs.get(node) ?? nowMs;
      silent.set(node, sinceMs);
      if (nowMs - sinceMs >= (isEdge(node) && !isOrphan ? edgeGoneAfterMs : goneAfterMs))
        this.#end(node, incarnation);
    }
    this.#silentSinceMs = silent;
  }

  #end(node: string, incarnation: number): void {
    if (this.#ending.has(node)) return;
    this.#ending.add(node);
    const { submit, logger, onDeclaredDown } = this.#options;
    submit({ kind: "node-down", node, incarnation }, ({ kind }) => {
      this.#ending.delete(node);
      if (kind === "failed") return;
      logger.info({ node }, "a node does not respond, so the cluster treats its clients as disconnected");
      onDeclaredDown?.(node);
    });
  }

  /**
   * Submits a `tick` command if a timed action, such as a session expiry, is due. The command makes the state
   * machine perform due actions. If some remain afterwards, another `tick` follows. A rejected command is
   * retried at the next periodic check.
   */
  #tickWhenDue(): void {
    const { nextDueMs, isLeader, clock, submit } = this.#options;
    const dueMs = nextDueMs();
    if (dueMs === 0 || this.#isTicking || this.#isStopped || !isLeader()) return;
    const waitMs = Math.max(dueMs - clock.nowMs(), this.#tickedMs + TICK_GAP_MS - clock.monotonicMs());
    if (waitMs > 0) {
      if (waitMs < 2 * PERIOD_MS) this.#setWakeUp(dueMs, waitMs);
      return;
    }
    this.#isTicking = true;
    this.#tickedMs = clock.monotonicMs();
    submit({ kind: "tick" }, () => {
      this.#isTicking = false;
    });
  }

  #setWakeUp(dueMs: number, waitMs: number): void {
    if (this.#wakeUp !== null && this.#wakeUp.dueMs <= dueMs) return;
    this.#wakeUp?.cancel();
    const cancel = this.#options.clock.after(Math.ceil(waitMs), () => {
      this.#wakeUp = null;
      this.#tickWhenDue();
    });
    this.#wakeUp = { dueMs, cancel };
  }
}
