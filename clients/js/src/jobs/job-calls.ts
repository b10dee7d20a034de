/**
 * Sends the requests of one job's methods, such as `job.publish` and `job.done`, one at a time and in the
 * order in which the worker called them.
 */

import { hasCode, JangadaError } from "../base/errors.ts";
import type { Lifetime } from "../base/lifetime.ts";
import type { Delayed } from "../publishing/delays.ts";
import type { CallOptions, Published } from "../publishing/publishing.ts";
import {
  type Ask,
  commit,
  onlyResult,
  type Receipt,
  type Transaction,
  type TransactionMessage,
  transactionRequest,
} from "../publishing/transactions.ts";
import { TIMEOUT_MS } from "../requests/ask.ts";
import type { Request } from "../requests/exchange.ts";
import type { Writer } from "../writes/writer.ts";
import { type JobAck, retryThroughOutage } from "./leases.ts";
import type { HeldJob } from "./pulling.ts";

export class JobCalls {
  readonly #held: HeldJob;
  readonly #receipt: Receipt;
  readonly #lifetime: Lifetime;
  readonly #writer: Writer;
  readonly #stopping: AbortSignal | undefined;
  /**
   * The promise of the latest request made for this job, such as `job.publish` or `job.done`. The next
   * request awaits it, which keeps the requests in order. It is `undefined` if none is in flight.
   */
  #last: Promise<unknown> | undefined;
  #isAcknowledged = false;
  #isLeft = false;

  constructor(
    held: HeldJob,
    consumer: string,
    lifetime: Lifetime,
    writer: Writer,
    stopping: AbortSignal | undefined,
  ) {
    this.#held = held;
    this.#receipt = { consumer, receipt: held.receipt };
    this.#lifetime = lifetime;
    this.#writer = writer;
    this.#stopping = stopping;
  }

  async publish(message: TransactionMessage & CallOptions): Promise<Published | Delayed> {
    const parts = { if: [this.#receipt], publish: [message] };
    return onlyResult(await this.#fenced(parts, message, "if[0]", commit));
  }

  /**
   * Acknowledges the job as done, in one transaction with the conditions and publishes in `parts`. If the
   * transaction is rejected, the job remains unacknowledged.
   */
  async finish(parts: Omit<Transaction, "done">): Promise<boolean> {
    const namesOthers = parts.if?.some((it) => "consumer" in it && it.consumer !== this.#receipt.consumer);
    return this.#fenced(
      { ...parts, done: [this.#receipt] },
      { timeoutMs: Number.POSITIVE_INFINITY },
      "done[0]",
      async (ask, ready) => {
        await this.#held.finish(() => retryThroughOutage(() => commit(ask, ready), this.#isOver));
        this.#isAcknowledged = true;
        return true;
      },
      namesOthers,
    ).catch(this.#falseIfLost);
  }

  acknowledge(ack: JobAck): Promise<boolean> {
    const send = (): Promise<boolean> => {
      this.#isAcknowledged = true;
      return this.#held.acknowledge(ack);
    };
    if (this.#last === undefined) return send();
    // Send the acknowledgement only after the job's pending `job.publish` has finished. If that publish
    // fails, do not acknowledge the job as "done", because its output is missing. The outcomes "retry" and
    // "dead" report a failure anyway, so they are still sent.
    const onFailure = ack.outcome === "done" ? undefined : send;
    return this.#asLast(this.#last.then(send, onFailure)).catch(this.#falseIfLost);
  }

  /**
   * Waits for calls such as `job.publish` and `job.done` that the application started but may not have
   * awaited. The `consume` loop does this before it gives up the job's lease, because those calls would fail
   * without the lease.
   */
  async leave(): Promise<void> {
    this.#isLeft = true;
    await this.#last?.catch(() => undefined);
  }

  /**
   * Sends a transaction that commits only if this worker still holds the job's lease. It first
   * waits for the job's earlier requests. Two errors mark the lease as lost:
   *
   * - The lease check failed. Errors name the part of the transaction that failed, and `receiptPart` is the
   *   name of that check, such as `if[0]`.
   * - The consumer was not found. This does not count if the transaction also involves other consumers
   *   (`namesOthers`), because the missing one could be any of them.
   */
  #fenced<Result>(
    parts: Transaction,
    options: CallOptions,
    receiptPart: string,
    send: (ask: Ask, request: Request, leftMs: number) => Promise<Result>,
    namesOthers = false,
  ): Promise<Result> {
    if (this.#held.lost.aborted) return Promise.reject(this.#held.lost.reason);
    const request = transactionRequest(parts, options);
    // Prevent an unhandled rejection. The error is reported when `request` is awaited below.
    request.catch(() => undefined);
    const prepare = async (): Promise<Request> => {
      // Wait for this job's previous request. If it failed, fail this one too, so that subscribers never see
      // a job's later messages with an earlier one missing.
      await this.#last;
      this.#held.lost.throwIfAborted();
      if (this.#isAcknowledged)
        throw new JangadaError(
          "invalid_request",
          "the job is already acknowledged: publish before done, or in it",
        );
      return request;
    };
    const sendFenced: typeof send = async (ask, ready, leftMs) => {
      try {
        return await send(ask, ready, leftMs);
      } catch (failure) {
        if (!(failure instanceof JangadaError)) throw failure;
        const isLost = failure.code === "lease_lost" && failure.part === receiptPart;
        if (!isLost && (namesOthers || failure.code !== "consumer_not_found")) throw failure;
        this.#held.lose();
        throw isLost ? failure : this.#held.lost.reason;
      }
    };
    // A call without a timeout stops retrying a failing token function when the job is over.
    const identify = (tryFor: (timeoutMs: number) => Promise<void>): Promise<unknown> =>
      options.timeoutMs === Number.POSITIVE_INFINITY
        ? retryThroughOutage(() => tryFor(TIMEOUT_MS), this.#isOver)
        : tryFor(Number(options.timeoutMs ?? TIMEOUT_MS));
    const steps = { identify, prepare, send: sendFenced };
    // The write names no topics, because a job has an order of its own and waits for no other call.
    const run = (signal: AbortSignal): Promise<Result> => this.#writer.run([], { ...options, signal }, steps);
    return this.#asLast(this.#lifetime.run(options.signal, run));
  }

  #asLast<Result>(call: Promise<Result>): Promise<Result> {
    const last: Promise<Result> = call.finally(() => {
      if (this.#last === last) this.#last = undefined;
    });
    this.#last = last;
    return last;
  }

  readonly #isOver = (): boolean => this.#isLeft || this.#stopping?.aborted === true;

  readonly #falseIfLost = (failure: unknown): false => {
    if (hasCode(failure, "lease_lost") && this.#held.lost.aborted) return false;
    throw failure;
  };
}
