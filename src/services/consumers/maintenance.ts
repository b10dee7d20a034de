/**
 * The leader's background work for consumers: it refills their delivery queues with stored messages, and
 * writes their dead letters. Both tasks need to read the message store.
 */
import { JangadaError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Consumer, ConsumerJob } from "../../state-machine/consumers/consumer-view.ts";
import { letterOf } from "../../state-machine/dead-letters/letter-format.ts";
import { type QueueWork, submitWork } from "../queues/maintenance.ts";
import { originalAt, readJobs } from "../queues/reading.ts";
import { readFill, readLanes } from "./fills.ts";
import type { ConsumerParts } from "./parts.ts";

const LETTERS_MAX = 256;
const JOBS_MEMORY_FULL =
  "its waiting jobs take half of the free memory, so its other messages wait too: discard or finish some, or give the nodes more memory";

export class ConsumerWork implements QueueWork<Consumer> {
  readonly #parts: ConsumerParts;

  constructor(parts: ConsumerParts) {
    this.#parts = parts;
  }

  inNeed(number: number): Consumer | undefined {
    const consumer = this.#parts.machine().consumers.byNumber(number);
    if (consumer === undefined) return undefined;
    return consumer.wanted + consumer.hungry.size + consumer.dying.size > 0 ? consumer : undefined;
  }

  describe({ name }: Consumer): Record<string, string> {
    return { consumer: name };
  }

  /**
   * Reads a consumer's next messages from the store, and submits commands that queue them for delivery. Each
   * command is applied before the next is built, because it changes the queue on which the next one is based.
   */
  async fill(consumer: Consumer): Promise<void> {
    const parts = this.#parts;
    const lanes = consumer.hungry.size > 0 ? await readLanes(parts, consumer) : null;
    if (lanes !== null) await submitWork(this.#parts, lanes);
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
      if (fill !== null) await submitWork(this.#parts, fill);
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

  async bury({ number, dying }: Consumer): Promise<void> {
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
        return submitWork(this.#parts, { kind: "bury", consumer: number, job: job.number, letter });
      }),
    );
  }
}
