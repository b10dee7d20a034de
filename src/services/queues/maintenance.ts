/**
 * Schedules the leader's background work for consumers and shared subscriptions: it reads their backlogs into
 * their queues, and writes their dead letters. Both tasks need the message store, which the state machine lacks.
 */
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { JangadaError } from "../../base/errors.ts";
import type { Command } from "../../state-machine/command.ts";
import { type QueueParts, RETRY_MS, submit } from "./parts.ts";

/** The work for one kind of queue. */
export interface QueueWork<Queue> {
  /** Returns the queue with this id, if it needs messages or has dead letters to write. */
  inNeed(number: number): Queue | undefined;
  fill(queue: Queue): Promise<void>;
  bury(queue: Queue): Promise<void>;
  /** Returns the fields that identify the queue in a log line. */
  describe(queue: Queue): Readonly<Record<string, string>>;
}

/** How many queues are served at once. Both tasks load stored messages, so this bounds their memory use. */
const AT_ONCE_MAX = 8;

/** Error codes that are not logged here, because they are transient or are logged elsewhere. */
const UNLOGGED_ERRORS: ReadonlySet<string> = new Set([
  "consumer_not_found",
  "share_not_found",
  "no_leader",
  "not_ready",
  "outcome_unknown",
  "overloaded",
  "shutting_down",
]);

export class QueueMaintenance<Queue> {
  readonly #parts: QueueParts;
  readonly #work: QueueWork<Queue>;
  readonly #log: RateLimitedLog;
  /** The ids of the queues that wait to be served, in FIFO order. */
  readonly #queued = new Set<number>();
  /** The ids of the queues that are being served, or that wait for a retry after a failure. */
  readonly #busy = new Set<number>();
  #serving = 0;

  constructor(parts: QueueParts, work: QueueWork<Queue>) {
    this.#parts = parts;
    this.#work = work;
    this.#log = new RateLimitedLog(parts.logger, parts.clock);
  }

  /**
   * Schedules the work for the queue with the id `number`, if it needs any. Call it after every change to a
   * queue, and for all of them when this node becomes the leader.
   */
  look(number: number): void {
    if (this.#busy.has(number) || this.#inNeed(number) === undefined) return;
    this.#queued.add(number);
    this.#next();
  }

  #inNeed(number: number): Queue | undefined {
    return this.#parts.isLeader() ? this.#work.inNeed(number) : undefined;
  }

  #next(): void {
    for (const number of this.#queued) {
      if (this.#serving === AT_ONCE_MAX) return;
      this.#queued.delete(number);
      const queue = this.#inNeed(number);
      if (queue !== undefined) void this.#serve(number, queue);
    }
  }

  async #serve(number: number, queue: Queue): Promise<void> {
    this.#busy.add(number);
    this.#serving += 1;
    const outcomes = await Promise.allSettled([this.#work.fill(queue), this.#work.bury(queue)]);
    const errors = outcomes.flatMap((outcome) => (outcome.status === "rejected" ? [outcome.reason] : []));
    this.#serving -= 1;
    for (const error of errors) {
      if (error instanceof JangadaError && UNLOGGED_ERRORS.has(error.code)) continue;
      this.#log.warn(
        String(number),
        { ...this.#work.describe(queue), err: error },
        "a backlog could not be read, or dead letters could not be stored; the node tries again",
      );
    }
    const again = (): void => {
      this.#busy.delete(number);
      this.look(number);
    };
    if (errors.length === 0) again();
    else this.#parts.clock.after(RETRY_MS, again);
    this.#next();
  }
}

/** Submits a command of this work. One that was built for an outdated queue is simply built again. */
export async function submitWork(parts: QueueParts, command: Command): Promise<void> {
  const result = await submit(parts, command);
  if (result.kind === "failed" && result.code !== "consumer_changed")
    throw new JangadaError(result.code, result.detail);
}
