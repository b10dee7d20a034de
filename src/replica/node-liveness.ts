/**
 * Records in the log which nodes are up. Each node announces its own start. The leader declares silent nodes down, and
 * submits a tick when something in the state is due.
 */

import { RestingTimer } from "../../common/resting-timer.js";
import type { ErrorCode } from "../base/errors.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import type { Logger } from "../base/runtime/logger.js";
import type { Command } from "../state-machine/command.js";
import { isEdge, nodeOfWorker } from "../state-machine/effects.js";
import type { Done } from "./submitter.js";

export interface NodeUp {
  readonly node: string;
  readonly incarnation: number;
  /** Its address for MQTT clients; "" if it announced none. */
  readonly mqtt: string;
}

export interface NodeLivenessOptions {
  readonly nodeId: string;
  readonly submit: (command: Command, done: Done) => void;
  readonly nodesUp: () => Iterable<NodeUp>;
  /** As `Machine.nextDueMs`. */
  readonly nextDueMs: () => number;
  readonly isLeader: () => boolean;
  /** A leader that hears no majority is cut off itself. Its verdicts would be committed after its return, and end healthy connections. */
  readonly hearsMajority?: () => boolean;
  /** Something was heard from the peer within the last second, or a member vouches for the edge. */
  readonly isAlive: (node: string) => boolean;
  /** A node that is silent this long is declared down. Must exceed a pause of its garbage collector or disk. */
  readonly goneAfterMs: number;
  /** The same for an edge, which must have time to take another member. */
  readonly edgeGoneAfterMs?: number;
  /** `nowMs` is the log's time. */
  readonly clock: Clock;
  readonly logger: Logger;
}

const PERIOD_MS = 250;
/** The log's time can step ahead of a timer, for example when the machine was suspended. */
const REST_MS_MAX = 5_000;
/** The least time between two ticks, each of which is a write to the disk. Due times within it share one. */
const TICK_GAP_MS = 10;
/** How long a refused announcement waits before it is tried again. */
const RETRY_MS = 250;

export class NodeLiveness {
  readonly #options: NodeLivenessOptions;
  /** By node, on the monotonic clock. */
  #silentSinceMs: ReadonlyMap<string, number> = new Map();
  /** Nodes with a pending `node-down` command. */
  readonly #ending = new Set<string>();
  #isTicking = false;
  /** On the monotonic clock. */
  #tickedMs = Number.NEGATIVE_INFINITY;
  /** Set while a due time is nearer than the periods can tell. */
  #wakeUp: { readonly dueMs: number; readonly cancel: Cancel } | null = null;
  #timer: RestingTimer | null = null;
  #isStopped = false;

  constructor(options: NodeLivenessOptions) {
    this.#options = options;
  }

  /**
   * Tells the group that this process serves clients at `mqtt` ("" if unknown), retrying until that is applied. With
   * `disk_full`, which may last, it resolves early and retries in the background.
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
    this.#timer = new RestingTimer({
      clock: this.#options.clock,
      periodMs: PERIOD_MS,
      task: () => this.#look(),
      restMs: () => this.#restMs(),
    });
  }

  /** Called after each envelope, which may bring a node or an earlier due time. */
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

  /** A leader without other nodes waits for the next due time. */
  #restMs(): number {
    const { nodeId, nodesUp, nextDueMs, isLeader, clock } = this.#options;
    if (!isLeader() || [...nodesUp()].some(({ node }) => node !== nodeId)) return 0;
    const dueMs = nextDueMs();
    return dueMs === 0 ? REST_MS_MAX : Math.min(REST_MS_MAX, dueMs - clock.nowMs());
  }

  #look(): void {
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
      // A paused member still vouches for its workers, but they cannot report the end of their connections.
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
    const { submit, logger } = this.#options;
    submit({ kind: "node-down", node, incarnation }, ({ kind }) => {
      this.#ending.delete(node);
      if (kind !== "failed")
        logger.info({ node }, "a node does not answer, so the cluster treats its clients as disconnected");
    });
  }

  /** A backlog is drained tick after tick, since `applied` follows each. A refused tick is repeated after a period. */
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
