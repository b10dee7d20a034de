/** Takes the writes of one client or view through their steps: the token, the request, the turn and the attempts. */

import type { Backlog } from "../base/lifetime.ts";
import type { RequestLocal } from "../base/request-local.ts";
import { isUnloading, keepaliveBudget } from "../browser/page-unload.ts";
import { Author } from "../credentials/author.ts";
import type { Callers } from "../credentials/callers.ts";
import { type AskWithFailover, askAt, TIMEOUT_MS } from "../requests/ask.ts";
import { byteLength, type Request } from "../requests/exchange.ts";
import type { Nodes } from "../requests/nodes.ts";
import { type AttemptSignals, Retries } from "./retries.ts";
import { unsentReason, type Write, type WriteOptions } from "./write.ts";
import type { WriteQueue } from "./write-queue.ts";

export interface WaitOptions {
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs?: number | undefined;
  readonly ordered?: boolean | undefined;
}

type Body = Pick<Request, "body">;

interface Preparation<Prepared> extends Pick<WriteOptions, "isIgnored"> {
  /** Builds the request. The write already has its place, so a slow validator or file does not change the order. */
  prepare(): Prepared | Promise<Prepared>;
  /** Decides how long a failing token function is retried. The default is the call's timeout. */
  identify?(tryFor: (timeoutMs: number) => Promise<void>): Promise<unknown>;
}

/** The steps of a write that has a request of its own. */
interface Steps<Prepared, Result> extends Preparation<Prepared> {
  send(ask: AskWithFailover, request: Prepared, leftMs: number, author: Author): Promise<Result>;
}

/** The steps of a call that only waits for earlier writes. It runs application code, which may itself publish. */
export const AFTER_EARLIER = { isIgnored: true, prepare: () => ({}) } as const;

export class Writer {
  readonly nodes: Nodes;
  readonly #queue: RequestLocal<WriteQueue>;
  readonly #callers: Callers;

  constructor(nodes: Nodes, queue: RequestLocal<WriteQueue>, callers: Callers) {
    this.nodes = nodes;
    this.#queue = queue;
    this.#callers = callers;
  }

  get busyTopics(): readonly string[] {
    return this.#queue.current.busyTopics;
  }

  /** Returns a writer for other callers, whose writes join the same queue. */
  as(callers: Callers): Writer {
    return new Writer(this.nodes, this.#queue, callers);
  }

  /** Returns the unfinished writes: those of a view, or all if this is the client's own writer. */
  backlog(): Backlog {
    const callers = this.#callers;
    return this.#queue.current.backlog(({ author }) => !callers.isView || author.callers === callers);
  }

  /** Sends a write in its turn, in a request of its own. */
  run<Prepared extends Body, Result>(
    topics: readonly string[],
    options: WaitOptions,
    steps: Steps<Prepared, Result>,
  ): Promise<Result> {
    return this.enqueue(topics, options, steps, async (write, request, queue) => {
      // Bytes are limited only while they wait, because a request that starts at once is the network's concern.
      if (!steps.isIgnored) queue.reserve(write, write.isBehind ? write.bytes : 0);
      await write.turn();
      if (write.isOver) throw unsentReason(write.signal);
      write.start();
      return steps.send(this.#askAs(write), request, write.endsAtMs - performance.now(), write.author);
    });
  }

  /** Gives a write its place, and calls `deliver` once it has its token and its request. */
  async enqueue<Prepared extends Body, Result>(
    topics: readonly string[],
    options: WaitOptions,
    { prepare, identify, isIgnored = false }: Preparation<Prepared>,
    deliver: (write: Write, request: Prepared, queue: WriteQueue) => Promise<Result>,
  ): Promise<Result> {
    const { signal = new AbortController().signal, timeoutMs = TIMEOUT_MS } = options;
    signal.throwIfAborted();
    const queue = this.#queue.current;
    const write = queue.add({
      author: new Author(this.#callers),
      topics: isOrdered(options) ? [...new Set(topics.map(String))] : [],
      signal,
      timeoutMs: Number(timeoutMs),
      isStrict: isStrict(options),
      isIgnored,
    });
    try {
      const tryFor = (ms: number): Promise<void> => this.#identify(write, ms);
      const identified = write.author.isIdentified
        ? undefined
        : (identify?.(tryFor) ?? tryFor(write.timeoutMs));
      // The failure is reported below, unless `prepare` fails first.
      identified?.catch(() => undefined);
      const request = await prepare();
      write.endsAtMs = performance.now() + write.timeoutMs;
      await identified;
      write.onReady(request.body?.length ?? 0);
      queue.onReady(write);
      return await deliver(write, request, queue);
    } catch (failure) {
      throw signal.aborted && write.startedAtMs === undefined ? unsentReason(signal) : failure;
    } finally {
      write.end();
    }
  }

  async #identify(write: Write, timeoutMs: number): Promise<void> {
    const retries = new Retries(this.nodes);
    const attempt = async (): Promise<void> => {
      if (!write.isOver) await write.author.identify(write.signal);
    };
    write.retries = retries;
    write.onEnd(() => retries.resend());
    await retries.run(attempt, performance.now() + timeoutMs, write.signal);
    write.retries = undefined;
  }

  /** Returns a function that sends a write's requests as its author. */
  #askAs(write: Write): AskWithFailover {
    const { author, signal } = write;
    return (request, timeoutMs = TIMEOUT_MS) => {
      const retries = new Retries(this.nodes);
      const sendTo = (node: URL, signals: AttemptSignals): Promise<unknown> =>
        author.send(
          (credentials) => askAt(node, { ...request, credentials, signal: signals.connection }),
          signals.attempt,
        );
      const attempt = (): Promise<unknown> => {
        if (isUnloading()) keepaliveBudget.spend(byteLength(request.body), [write]);
        return retries.attempt(sendTo, signal);
      };
      write.retries = retries;
      return retries.run(attempt, performance.now() + Number(timeoutMs), signal);
    };
  }
}

function isOrdered({ ordered }: WaitOptions): boolean {
  return String(ordered) !== "false";
}

function isStrict({ ordered }: WaitOptions): boolean {
  return String(ordered) === "true";
}
