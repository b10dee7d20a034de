/**
 * Keeps each user's writes to a topic in call order, and limits how many may wait. Concurrent HTTP requests
 * could otherwise overtake each other.
 */
import { type AskWithFailover, TIMEOUT_MS } from "./ask.js";
import { type Caller, Callers, type User } from "./caller.js";
import type { Credentials } from "./credentials.js";
import { JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import { type Backlog, TIMER_MS_MAX } from "./lifetime.js";
import { page } from "./page.js";
import { isUnloading, unloadListeners } from "./page-unload.js";
import { warn } from "./warnings.js";
import { type Link, type Placement, Write } from "./write.js";

/** The maximum number of one user's unfinished writes to a topic. */
export const WAITING_MAX = 100_000;
const WAITING_BYTES_MAX = 256 * 1_024 * 1_024;
/** The shortest timeout in a queue. It lets a call with `timeoutMs: 0` still make its one attempt. */
const WAIT_MS_MIN = 1_000;

export interface WaitOptions {
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs?: number | undefined;
  readonly ordered?: boolean | undefined;
}

/** The steps of a write that has a request of its own. */
interface Steps<Prepared, Result> extends Pick<Placement, "isConcurrent"> {
  /** How long a failing token function is retried before `send` takes over. Defaults to the timeout. */
  readonly tokenRetryMs?: number;
  prepare(): Prepared | Promise<Prepared>;
  send(ask: AskWithFailover, request: Prepared, leftMs: number): Promise<Result>;
}

interface Usage {
  writes: number;
  bytes: number;
}

export class WriteOrder {
  readonly #ask: AskWithFailover;
  readonly #callers: Callers;
  readonly #writes = new Set<Write>();
  readonly #lastLinks = new Map<string, Link>();
  /** What each user has waiting for each topic. */
  readonly #usage = new Map<User, Map<string, Usage>>();

  constructor(ask: AskWithFailover, credentials: Credentials) {
    this.#ask = ask;
    this.#callers = new Callers(credentials, (old, current) => {
      for (const write of this.#writes) if (write.user === old) write.setUser(current);
    });
  }

  get isIdle(): boolean {
    return this.#writes.size === 0;
  }

  /**
   * Gives a write its place, and starts to identify its user. It is called before the request is prepared, so
   * that a slow validator or file does not change the order. The caller must end the write.
   */
  enter(
    topics: readonly string[],
    placement: Placement,
    { signal, timeoutMs = TIMEOUT_MS }: WaitOptions,
  ): { readonly write: Write; readonly identified: Promise<Caller> } {
    const names = topics.map(String);
    const write = new Write(this.#lastLinks, names.length === 1 ? names : [...new Set(names)], placement);
    this.#writes.add(write);
    if (page.document !== undefined) unloadListeners.add(this.#releaseAll);
    write.onEnd(() => {
      this.#writes.delete(write);
      if (this.isIdle) unloadListeners.delete(this.#releaseAll);
    });
    if (isUnloading()) write.release();
    return { write, identified: this.#callers.identify(write, signal, Number(timeoutMs)) };
  }

  /** Counts an identified write against its user's limits until it ends. Throws `queue_full`. */
  reserve(write: Write, bytes: number): void {
    const { user, topics } = write;
    const byTopic = this.#usage.get(user) ?? new Map<string, Usage>();
    for (const topic of topics) {
      const usage = byTopic.get(topic) ?? { writes: 0, bytes: 0 };
      if (usage.writes >= WAITING_MAX || usage.bytes + bytes > WAITING_BYTES_MAX) throw queueFull();
      this.#usage.set(user, byTopic.set(topic, usage));
      usage.writes += 1;
      usage.bytes += bytes;
      write.onEnd(() => {
        usage.writes -= 1;
        usage.bytes -= bytes;
        if (usage.writes === 0) byTopic.delete(topic);
        if (byTopic.size === 0) this.#usage.delete(user);
      });
    }
  }

  /** Returns the number of topics that a user is writing to. */
  topicCount(user: User): number {
    return this.#usage.get(user)?.size ?? 0;
  }

  /** Returns a function that sends a write's requests with its caller's credentials. */
  askAs(write: Write, { credentials }: Caller): AskWithFailover {
    return (request, timeoutMs) => {
      const isFinal = (failure: JangadaError): boolean => {
        write.onFailedAttempt(failure);
        return request.isFinal?.(failure) ?? false;
      };
      return this.#ask({ ...request, credentials, isFinal }, timeoutMs);
    };
  }

  /**
   * Sends a write in its turn. By default it is concurrent unless `ordered` is true, because one request at a
   * time would limit a topic to one call for each round trip.
   */
  async run<Prepared extends Pick<Request, "body">, Result>(
    topics: readonly string[],
    options: WaitOptions,
    { prepare, send, tokenRetryMs, isConcurrent = !isStrict(options) }: Steps<Prepared, Result>,
  ): Promise<Result> {
    const { signal, timeoutMs = TIMEOUT_MS } = options;
    if (!isOrdered(options) || topics.length === 0) return send(this.#ask, await prepare(), timeoutMs);
    const placement = { isConcurrent, isStrict: isStrict(options) };
    const { write, identified } = this.enter(topics, placement, {
      signal,
      timeoutMs: tokenRetryMs ?? timeoutMs,
    });
    try {
      const request = await prepare();
      const endsAtMs = performance.now() + Number(timeoutMs);
      const caller = await identified;
      const { mustWait } = write;
      this.reserve(write, mustWait ? (request.body?.length ?? 0) : 0);
      if (mustWait) await waitFor(write, signal, endsAtMs);
      write.startedAtMs = performance.now();
      return await send(this.askAs(write, caller), request, endsAtMs - performance.now());
    } finally {
      write.end();
    }
  }

  /**
   * Waits for the user's earlier writes to some topics, or to all, and returns what is left of the timeout. It
   * does not delay later writes, because the calls that use it run application code, which may itself publish.
   */
  async afterEarlier(
    options: WaitOptions,
    topics: readonly string[] = [...this.#lastLinks.keys()],
  ): Promise<number> {
    const { signal, timeoutMs = TIMEOUT_MS } = options;
    if (!isOrdered(options) || !topics.some((topic) => this.#lastLinks.has(String(topic)))) return timeoutMs;
    const endsAtMs = performance.now() + Number(timeoutMs);
    const { write, identified } = this.enter(
      topics,
      { isIgnored: true, isStrict: isStrict(options) },
      options,
    );
    try {
      await identified;
      await waitFor(write, signal, endsAtMs);
      return endsAtMs - performance.now();
    } finally {
      write.end();
    }
  }

  /** Returns the writes that a closing client still has to finish. */
  backlog(): Backlog {
    const writes = [...this.#writes];
    return {
      lastStartMs: () =>
        writes.reduce(
          (ms, it) => (it.isOver ? ms : Math.max(ms, it.startedAtMs ?? ms)),
          Number.NEGATIVE_INFINITY,
        ),
      flush: () => this.#flush(),
    };
  }

  async #flush(): Promise<void> {
    const waiting = [...this.#writes].filter((write) => !write.placement.isStrict && write.mustWait);
    if (waiting.length === 0) return;
    warn(
      "close sends the remaining writes concurrently, so they may be reordered: give it a longer timeoutMs",
    );
    for (const write of waiting) write.release();
    await Promise.all(waiting.map((write) => new Promise<void>((resolve) => write.onEnd(resolve))));
  }

  readonly #releaseAll = (): void => {
    for (const write of this.#writes) write.release();
  };
}

export function isOrdered({ ordered }: WaitOptions): boolean {
  return String(ordered) !== "false";
}

export function isStrict({ ordered }: WaitOptions): boolean {
  return String(ordered) === "true";
}

/** Waits for a write's turn. Throws on abort and on timeout. */
async function waitFor(write: Write, signal: AbortSignal | undefined, endsAtMs: number): Promise<void> {
  let abort: () => void;
  let timer: ReturnType<typeof setTimeout>;
  await new Promise((resolve, reject) => {
    abort = () => reject(unsentReason(signal));
    timer = startQueueTimer(endsAtMs - performance.now(), reject);
    signal?.addEventListener("abort", abort);
    if (signal?.aborted === true) abort();
    void write.turn().then(resolve);
  }).finally(() => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", abort);
  });
}

export function startQueueTimer(
  timeoutMs: number,
  fail: (failure: JangadaError) => void,
): ReturnType<typeof setTimeout> {
  const delayMs = Math.min(Math.max(timeoutMs, WAIT_MS_MIN), TIMER_MS_MAX);
  return setTimeout(() => fail(queueTimeout()), delayMs);
}

export function queueTimeout(): JangadaError {
  return new JangadaError(
    "no_answer",
    "the call timed out while waiting for earlier requests: check the nodes, publish more slowly, or raise the timeout",
  );
}

/** Returns the error for a write that was aborted in its queue, and therefore certainly had no effect. */
export function unsentReason(signal: AbortSignal | undefined): unknown {
  const reason: unknown = signal?.reason;
  if (!(reason instanceof JangadaError && reason.code === "client_closed")) return reason;
  return new JangadaError(
    reason.code,
    "the client was closed before the call was sent: await it first, or give close a longer timeoutMs",
  );
}

export function queueFull(): JangadaError {
  return new JangadaError(
    "queue_full",
    "too many writes are waiting for this topic: await some of them first",
  );
}
