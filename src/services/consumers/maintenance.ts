/**
 * The leader's background work for consumers: it refills their delivery queues with stored messages, and
 * writes their dead letters. Both tasks need to read the message store.
 */
import { RateLimitedLog } from "../../../common/rate-limited-log.js";
import { JangadaError } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import type { Command } from "../../state-machine/command.js";
import type { Consumer, ConsumerJob } from "../../state-machine/consumers/consumer-view.js";
import { letterOf } from "./dead-letter.js";
import { readFill, readLanes } from "./fills.js";
import { originalAt, readJobs } from "./job-reader.js";
import { type ConsumerParts, RETRY_MS, submit } from "./parts.js";

/**
 * For how many consumers at once the leader refills the delivery queue or writes dead letters. Both tasks
 * load stored messages, so this bounds their memory use.
 */
const AT_ONCE_MAX = 8;
const LETTERS_MAX = 256;
const JOBS_MEMORY_FULL =
  "its waiting jobs take half of the free memory, so its other messages wait too: discard or finish some, or give the nodes more memory";

export class ConsumerMaintenance {
  readonly #parts: ConsumerParts;
  readonly #log: RateLimitedLog;
  /**
   * The numeric ids of the consumers that are waiting to have their backlog read or their dead letters
   * written, in FIFO order.
   */
  readonly #queued = new Set<number>();
  /**
   * The numeric ids of the consumers whose backlog is being read or whose dead letters are being written. A
   * consumer stays here while it waits to retry after a failure.
   */
  readonly #busy = new Set<number>();
  #serving = 0;

  constructor(parts: ConsumerParts) {
    this.#parts = parts;
    this.#log = new RateLimitedLog(parts.logger, parts.clock);
  }

  /**
   * Schedules the leader's background work for the consumer with id `number`, if its delivery queue needs
   * refilling or it has dead letters to write. Called after every change to a consumer, and for all consumers
   * when this node becomes the leader.
   */
  look(number: number): void {
    if (this.#busy.has(number) || this.#inNeed(number) === undefined) return;
    this.#queued.add(number);
    this.#next();
  }

  #inNeed(number: number): Consumer | undefined {
    const consumer = this.#parts.isLeader() ? this.#parts.machine().consumers.byNumber(number) : undefined;
    if (consumer === undefined) return undefined;
    return consumer.wanted + consumer.hungry.size + consumer.dying.size > 0 ? consumer : undefined;
  }

  #next(): void {
    for (const number of this.#queued) {
      if (this.#serving === AT_ONCE_MAX) return;
      this.#queued.delete(number);
      const consumer = this.#inNeed(number);
      if (consumer !== undefined) void this.#serve(consumer);
    }
  }

  async #serve(consumer: Consumer): Promise<void> {
    const { number, name } = consumer;
    this.#busy.add(number);
    this.#serving += 1;
    const outcomes = await Promise.allSettled([this.#fill(consumer), this.#bury(consumer)]);
    const errors = outcomes.flatMap((outcome) => (outcome.status === "rejected" ? [outcome.reason] : []));
    this.#serving -= 1;
    for (const error of errors) {
      if (error instanceof JangadaError && UNLOGGED_ERRORS.has(error.code)) continue;
      this.#log.warn(
        name,
        { consumer: name, err: error },
        "a consumer's backlog could not be read, or its dead letters could not be stored; the node tries again",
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

  /**
   * Reads a consumer's next messages from the store, and submits commands that queue them for delivery. Each
   * command is applied before the next is built, because it changes the queue on which the next one is based.
   */
  async #fill(consumer: Consumer): Promise<void> {
    const parts = this.#parts;
    const lanes = consumer.hungry.size > 0 ? await readLanes(parts, consumer) : null;
    if (lanes !== null) await this.#submit(lanes);
    for (const isRedrive of [true, false]) {
      if (consumer.wanted === 0) return;
      if (!this.#mayGrow(consumer)) {
        // There is no memory to queue more messages for this consumer. If this call has already made some
        // progress (`lanes !== null`), return normally, so that the next call is not delayed. Otherwise
        // throw, which makes the caller back off.
        if (lanes !== null) return;
        throw new JangadaError("memory_full", JOBS_MEMORY_FULL);
      }
      const fill = await readFill(parts, consumer, isRedrive);
      if (fill !== null) await this.#submit(fill);
    }
  }

  /**
   * Returns whether there is enough memory to add messages to this consumer's delivery queue. Only a queue
   * that has outgrown its normal length (`isPastWindow`) is restricted: it must be smaller than the cluster's
   * remaining free memory. So when memory runs low, the largest queue stops growing first.
   */
  #mayGrow({ isPastWindow, memoryBytes }: Consumer): boolean {
    return !isPastWindow || memoryBytes < this.#parts.spareBytes();
  }

  async #bury({ number, dying }: Consumer): Promise<void> {
    const jobs: ConsumerJob[] = [];
    let bytes = 0;
    for (const job of dying) {
      if (jobs.length === LETTERS_MAX || bytes >= limits.fillBytesMax) break;
      jobs.push(job);
      bytes += job.bytes;
    }
    const messages = await readJobs(this.#parts, jobs);
    await Promise.all(
      jobs.map((job) => {
        const message = messages.get(job.position);
        const letter =
          message === undefined
            ? null
            : letterOf(originalAt(this.#parts, job, message), job, this.#parts.broker.state.calendar);
        return this.#submit({ kind: "bury", consumer: number, job: job.number, letter });
      }),
    );
  }

  async #submit(command: Command): Promise<void> {
    const result = await submit(this.#parts, command);
    if (result.kind === "failed" && result.code !== "consumer_changed")
      throw new JangadaError(result.code, result.detail);
  }
}

/** Error codes that are not logged here, because they are transient or are logged elsewhere. */
const UNLOGGED_ERRORS: ReadonlySet<string> = new Set([
  "consumer_not_found",
  "no_leader",
  "not_ready",
  "outcome_unknown",
  "overloaded",
  "shutting_down",
]);
