/**
 * Linearizable reads (Raft thesis, section 6.4): the leader confirms its leadership and returns its commit index, and the
 * asking node reads once it has applied that far. Followers ask by a call, not through the engine (engine rule 5). Reads
 * that arrive during an attempt share the next one.
 */

import { ClusterError } from "./base/errors.js";
import type { LogIndex, NodeId } from "./base/types.js";
import { type Calls, pause } from "./calls.js";
import { isCount } from "./log/snapshot-meta.js";
import type { CoreStatus } from "./raft-core.js";

export interface ReadsOptions {
  readonly id: NodeId;
  readonly calls: Calls;
  /** The election timeout; a long one extends the deadline of a request. */
  readonly electionMs?: number;
  readonly status: () => CoreStatus;
  /** Asks the core under a context; the answer comes through `confirmed`. */
  readonly readIndex: (context: string) => void;
  readonly after: (delayMs: number, task: () => void) => () => void;
  readonly monotonicMs: () => number;
}

/** The time between two attempts, and the deadline of all, which leaves time for an election. */
const ATTEMPT_MS = 500;
const PATIENCE_MS = 5_000;
const PAUSE_MS = 20;
const METHOD = "read-index";

/** An election begins within two timeouts, and again within two more after a split vote. */
function patienceMs({ electionMs = 0 }: ReadsOptions): number {
  return Math.max(PATIENCE_MS, 5 * electionMs);
}

interface Question {
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: Error) => void;
}

export class Reads {
  readonly #options: ReadsOptions;
  readonly #attempts = new Map<string, (index: LogIndex) => void>();
  #questions: Question[] = [];
  #isAsking = false;
  #attempt = 0;
  #waiting: { readonly index: LogIndex; readonly resolve: () => void }[] = [];
  #applied: LogIndex = 0;

  constructor(options: ReadsOptions) {
    this.#options = options;
    options.calls.handle(METHOD, async () => {
      if (options.status().role !== "leader") throw noLeader();
      return { params: { index: await this.#confirm(patienceMs(options)) } };
    });
  }

  /** Resolves when everything that was committed before the call is applied here. Rejects with `no_leader` after five seconds. */
  async barrier(): Promise<void> {
    const index = await new Promise<LogIndex>((resolve, reject) => {
      this.#questions.push({ resolve, reject });
      if (!this.#isAsking) void this.#askAll();
    });
    if (this.#applied >= index) return;
    await new Promise<void>((resolve, reject) => {
      const cancel = this.#options.after(patienceMs(this.#options), () => {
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

  /** Reads whose confirmed index is not applied here yet. */
  get waiting(): number {
    return this.#waiting.length;
  }

  /** The core's answer to a context. */
  confirmed(context: string, index: LogIndex): void {
    this.#attempts.get(context)?.(index);
  }

  /** Everything up to `index` is applied. */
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

  /** An attempt's answer counts even after the next has begun, or a busy cluster's answers would all come too late. */
  async #ask(): Promise<LogIndex> {
    const { monotonicMs, after } = this.#options;
    const deadlineMs = monotonicMs() + patienceMs(this.#options);
    let answer: (index: LogIndex) => void = () => undefined;
    const answered = new Promise<LogIndex>((resolve) => (answer = resolve));
    while (monotonicMs() < deadlineMs) {
      const attempt = this.#askLeader(deadlineMs - monotonicMs()).then(answer, (error) => {
        if (error instanceof ClusterError && error.code === "shutdown") throw error;
      });
      let cancel = (): void => undefined;
      const overdue = new Promise<void>((resolve) => (cancel = after(ATTEMPT_MS, resolve)));
      const index = await Promise.race([answered, attempt, overdue]).finally(cancel);
      if (isCount(index)) return index;
      // An answer that waited for the pause's end could let a read begin after the node has closed its stores.
      const lateIndex = await Promise.race([answered, pause(after, PAUSE_MS)]);
      if (isCount(lateIndex)) return lateIndex;
    }
    throw noLeader();
  }

  async #askLeader(timeoutMs: number): Promise<LogIndex> {
    const { role, leaderId } = this.#options.status();
    if (role === "leader") return this.#confirm(timeoutMs);
    if (leaderId === "") throw noLeader();
    const { index } = (await this.#options.calls.call(leaderId, METHOD, {}, { timeoutMs })).params;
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
