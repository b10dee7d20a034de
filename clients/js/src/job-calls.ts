/** What a worker sends for one job: publishes that need its lease, and its answer, in the order of the calls. */
import type { Delayed } from "./delays.js";
import { hasCode, JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import { type Answer, throughOutage } from "./leases.js";
import type { CallOptions, Published } from "./publishing.js";
import type { HeldJob } from "./pulling.js";
import {
  type Ask,
  commit,
  onlyResult,
  type Receipt,
  type Transaction,
  type TransactionMessage,
  transactionRequest,
} from "./transactions.js";

export class JobCalls {
  readonly #held: HeldJob;
  readonly #receipt: Receipt;
  readonly #ask: Ask;
  readonly #stopping: AbortSignal | undefined;
  /** The newest call, until it has ended. */
  #last: Promise<unknown> | undefined;
  #isAnswered = false;
  #isLeft = false;

  constructor(held: HeldJob, consumer: string, ask: Ask, stopping: AbortSignal | undefined) {
    this.#held = held;
    this.#receipt = { consumer, receipt: held.receipt };
    this.#ask = ask;
    this.#stopping = stopping;
  }

  async publish(message: TransactionMessage & CallOptions): Promise<Published | Delayed> {
    const request = transactionRequest({ if: [this.#receipt], publish: [message] }, message);
    return onlyResult(
      await this.#fenced(request, "if[0]", (ready) => commit(this.#ask, ready, message.timeoutMs)),
    );
  }

  /** Answers `done` within a transaction. If that is refused, the job still has no answer. */
  finish(parts: Omit<Transaction, "done">): Promise<boolean> {
    const isOver = (): boolean => this.#isLeft || this.#stopping?.aborted === true;
    const request = transactionRequest({ ...parts, done: [this.#receipt] }, {});
    const namesOthers = parts.if?.some((it) => "consumer" in it && it.consumer !== this.#receipt.consumer);
    return this.#fenced(
      request,
      "done[0]",
      async (ready) => {
        await this.#held.finish(() => throughOutage(() => commit(this.#ask, ready), isOver));
        this.#isAnswered = true;
        return true;
      },
      namesOthers,
    ).catch(this.#falseIfLost);
  }

  answer(answer: Answer): Promise<boolean> {
    const send = (): Promise<boolean> => {
      this.#isAnswered = true;
      return this.#held.answer(answer);
    };
    if (this.#last === undefined) return send();
    // A job whose publish has failed is not done, but it may be retried or given up.
    const onFailure = answer.outcome === "done" ? undefined : send;
    return this.#asLast(this.#last.then(send, onFailure)).catch(this.#falseIfLost);
  }

  /** The loop goes on. Resolves when the calls that were not awaited have ended, since they need the lease. */
  async leave(): Promise<void> {
    this.#isLeft = true;
    await this.#last?.catch(() => undefined);
  }

  /** `receiptPart` is where the request has this job's receipt. With `namesOthers`, a missing consumer may be another job's. */
  #fenced<Result>(
    request: Promise<Request>,
    receiptPart: string,
    send: (request: Request) => Promise<Result>,
    namesOthers = false,
  ): Promise<Result> {
    // Its failure is reported when its turn comes.
    request.catch(() => undefined);
    const inTurn = async (): Promise<Result> => {
      // A failure passes to the calls that wait behind it, so that they leave no hole in the job's messages.
      await this.#last;
      this.#held.lost.throwIfAborted();
      if (this.#isAnswered)
        throw new JangadaError(
          "invalid_request",
          "the job has its answer already: publish before done, or in it",
        );
      try {
        return await send(await request);
      } catch (failure) {
        if (!(failure instanceof JangadaError)) throw failure;
        const isLost = failure.code === "lease_lost" && failure.part === receiptPart;
        if (!isLost && (namesOthers || failure.code !== "consumer_not_found")) throw failure;
        this.#held.lose();
        throw isLost ? failure : this.#held.lost.reason;
      }
    };
    return this.#asLast(inTurn());
  }

  #asLast<Result>(call: Promise<Result>): Promise<Result> {
    const last: Promise<Result> = call.finally(() => {
      if (this.#last === last) this.#last = undefined;
    });
    this.#last = last;
    return last;
  }

  readonly #falseIfLost = (failure: unknown): false => {
    if (hasCode(failure, "lease_lost") && this.#held.lost.aborted) return false;
    throw failure;
  };
}
