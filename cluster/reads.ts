/**
 * Implements linearizable reads with Raft's ReadIndex (Raft thesis, section 6.4). The leader confirms its
 * leadership and returns its commit index. The requesting node reads once it has applied that index. Reads
 * that arrive while a request to the leader is in flight are batched into the next request.
 *
 * Followers ask the leader by RPC, because the Raft engine's own forwarding can return a stale index for a
 * repeated request.
 */

import { ClusterError } from "./base/errors.ts";
import type { LogIndex, NodeId } from "./base/types.ts";
import { type Calls, pause } from "./calls.ts";
import type { CoreStatus } from "./engine/raft-core.ts";
import { isCount } from "./log/snapshot-meta.ts";

export interface ReadsOptions {
  readonly id: NodeId;
  readonly calls: Calls;
  /** The Raft election timeout. A read is retried for at least five times this long. */
  readonly electionMs?: number;
  readonly status: () => CoreStatus;
  /**
   * Requests a read index from the Raft core. The result is passed to `Reads.confirmed` with the same
   * `context`.
   */
  readonly readIndex: (context: string) => void;
  readonly after: (delayMs: number, task: () => void) => () => void;
  readonly monotonicMs: () => number;
}

/** How long to wait for the leader's read index before starting another attempt. */
const ATTEMPT_MS = 500;
const TIMEOUT_MS = 5_000;
const PAUSE_MS = 20;
export const READ_INDEX_METHOD = "read-index";

/**
 * Returns the total timeout of a linearizable read. It is at least five election timeouts, so that a read
 * survives the loss of the leader. Starting an election can take two election timeouts, and a split vote can
 * add two more.
 */
function readTimeoutMs({ electionMs = 0 }: ReadsOptions): number {
  return Math.max(TIMEOUT_MS, 5 * electionMs);
}

interface PendingRead {
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: Error) => void;
}

export class Reads {
  readonly #options: ReadsOptions;
  readonly #attempts = new Map<string, (index: LogIndex) => void>();
  #questions: PendingRead[] = [];
  #isAsking = false;
  #attempt = 0;
  #waiting: { readonly index: LogIndex; readonly resolve: () => void }[] = [];
  #applied: LogIndex = 0;

  constructor(options: ReadsOptions) {
    this.#options = options;
    options.calls.handle(READ_INDEX_METHOD, async () => {
      if (options.status().role !== "leader") throw noLeader();
      return { params: { index: await this.#confirm(readTimeoutMs(options)) } };
    });
  }

  /**
   * Resolves once this node has applied every entry that was committed before the call. It gets the leader's
   * commit index, and then waits until that index is applied. Rejects with `no_leader` if either step times
   * out. Each step may take five seconds or five election timeouts, whichever is longer.
   */
  async barrier(): Promise<void> {
    const index = await new Promise<LogIndex>((resolve, reject) => {
      this.#questions.push({ resolve, reject });
      if (!this.#isAsking) void this.#askAll();
    });
    if (this.#applied >= index) return;
    await new Promise<void>((resolve, reject) => {
      const cancel = this.#options.after(readTimeoutMs(this.#options), () => {
        this.#waiting = this.#waiting.filter((other) => other !== waiting);
        reject(noLeader());
      });
      const done = (): void => {
        cancel();
        resolve();
      };
      const waiting = { index, resolve: done };
      this.#waiting.push(waiting);
    });
  }

  /** The number of reads that are waiting for this node to apply their read index. */
  get waiting(): number {
    return this.#waiting.length;
  }

  /** Completes the read index request identified by `context` with the index that Raft confirmed. */
  confirmed(context: string, index: LogIndex): void {
    this.#attempts.get(context)?.(index);
  }

  /** Records that the log is applied up to `index`, and releases the reads that were waiting for it. */
  applied(index: LogIndex): void {
    this.#applied = index;
    if (this.#waiting.length === 0) return;
    const due = this.#waiting.filter((waiting) => waiting.index <= index);
    this.#waiting = this.#waiting.filter((waiting) => waiting.index > index);
    for (const { resolve } of due) resolve();
  }

  async #askAll(): Promise<void> {
    this.#isAsking = true;
    while (this.#questions.length > 0) {
      const questions = this.#questions;
      this.#questions = [];
      try {
        const index = await this.#ask();
        for (const { resolve } of questions) resolve(index);
      } catch (error) {
        for (const { reject } of questions) reject(error instanceof Error ? error : noLeader());
      }
    }
    this.#isAsking = false;
  }

  /**
   * Gets a read index from the leader, retrying until the deadline. A late response to an earlier attempt is
   * still accepted. Otherwise a read could never succeed while the leader's responses take longer than the
   * retry interval.
   */
  async #ask(): Promise<LogIndex> {
    const { monotonicMs, after } = this.#options;
    const deadlineMs = monotonicMs() + readTimeoutMs(this.#options);
    const { promise: firstResponse, resolve: onResponse } = Promise.withResolvers<LogIndex>();
    while (monotonicMs() < deadlineMs) {
      const attempt = this.#askLeader(deadlineMs - monotonicMs()).then(onResponse, (error) => {
        if (error instanceof ClusterError && error.code === "shutdown") throw error;
      });
      let cancel = (): void => undefined;
      const overdue = new Promise<void>((resolve) => (cancel = after(ATTEMPT_MS, resolve)));
      const index = await Promise.race([firstResponse, attempt, overdue]).finally(cancel);
      if (isCount(index)) return index;
      // Pause before retrying the ReadIndex request, but end the pause if a late response to an earlier
      // attempt arrives. During a shutdown, waiting any longer could delay the read until the node's storage
      // is closed.
      const lateIndex = await Promise.race([firstResponse, pause(after, PAUSE_MS)]);
      if (isCount(lateIndex)) return lateIndex;
    }
    throw noLeader();
  }

  async #askLeader(timeoutMs: number): Promise<LogIndex> {
    const { role, leaderId } = this.#options.status();
    if (role === "leader") return this.#confirm(timeoutMs);
    if (leaderId === "") throw noLeader();
    const { index } = (await this.#options.calls.call(leaderId, READ_INDEX_METHOD, {}, { timeoutMs })).params;
    if (isCount(index)) return index;
    throw noLeader();
  }

  #confirm(timeoutMs: number): Promise<LogIndex> {
    this.#attempt += 1;
    const context = `${this.#options.id}.${this.#attempt}`;
    return new Promise((resolve, reject) => {
      const cancel = this.#options.after(timeoutMs, () => {
        this.#attempts.delete(context);
        reject(noLeader());
      });
      this.#attempts.set(context, (index) => {
        cancel();
        this.#attempts.delete(context);
        resolve(index);
      });
      this.#options.readIndex(context);
    });
  }
}

function noLeader(): ClusterError {
  return new ClusterError(
    "no_leader",
    "no leader could confirm the read in time; retry, or ask for ?consistency=local",
  );
}
