/**
 * Tracks a client's subscriptions, `consume` loops and in-flight requests, so that closing the client leaves
 * no connections or timers behind.
 */
import { JangadaError } from "./errors.ts";
import { pause, TIMER_MS_MAX } from "./retry.ts";

export interface CloseOptions {
  /**
   * How long to wait for in-flight calls, jobs and replies to finish, in milliseconds. Defaults to 2,000, or
   * up to 8,000 while queued writes are making progress.
   */
  readonly timeoutMs?: number;
}

/** The writes that are unfinished when a client starts closing. */
export interface Backlog {
  /** Shortens their backoff. */
  hurry(): void;
  /** Returns when the latest request that is still in flight started, as a value of `performance.now()`. */
  lastStartMs(): number;
  /** Sends the writes that are still unacknowledged, and resolves when they have finished. */
  flush(): Promise<void>;
}

const CLOSE_MS = 2_000;
/** With `GIVE_UP_MS_MAX`, this stays below the ten seconds that Docker gives a process to stop. */
const BACKLOG_MS_MAX = 8_000;
const GIVE_UP_MS_MAX = 1_000;

/**
 * An operation that the client has in progress, such as a request. Closing the client waits for it to finish,
 * and aborts it through `cut` if it takes too long.
 */
interface Work {
  readonly cut: AbortController;
  /**
   * Called if the client is closing and this operation does not finish in time. It sends a last cleanup
   * request, for example to return unfinished jobs to their queue.
   */
  readonly giveUp: (() => Promise<void>) | undefined;
}

// Tracks a client's subscriptions, `consume` loops and requests, so that closing the client can stop them.
// One shared `AbortSignal` would be simpler, but Node.js prints a leak warning when a signal has more than
// ten listeners.
export class Lifetime {
  readonly #loops = new Set<() => void>();
  readonly #works = new Set<Work>();
  readonly #over = new AbortController();
  #isClosing = false;
  #closed: Promise<void> | undefined;
  /** This lifetime, and for a view from `as` also its client's. Closing either one ends the view's operations. */
  readonly #owners: readonly Lifetime[];

  constructor(parent?: Lifetime) {
    this.#owners = parent === undefined ? [this] : [this, ...parent.#owners];
  }

  get isClosing(): boolean {
    return this.#owners.some((owner) => owner.#isClosing);
  }

  /** Registers `end` to be called when the client starts closing. Returns a function that unregisters it. */
  onClosing(end: () => void): () => void {
    if (this.isClosing) end();
    else for (const owner of this.#owners) owner.#loops.add(end);
    return () => {
      for (const owner of this.#owners) owner.#loops.delete(end);
    };
  }

  /**
   * Runs `task`, and makes the client's `close()` wait for it. The task's signal is aborted if `signal` is,
   * or if `close()` stops waiting.
   *
   * Throws `client_closed` once `close()` has finished. Until then new tasks are allowed, so that a running
   * job can still send its acknowledgement, for example.
   */
  async run<Result>(
    signal: AbortSignal | undefined,
    task: (signal: AbortSignal) => Promise<Result>,
    giveUp?: Work["giveUp"],
  ): Promise<Result> {
    if (this.#owners.some((owner) => owner.#over.signal.aborted)) throw closedError();
    const work = { cut: new AbortController(), giveUp };
    const follow = (): void => work.cut.abort(signal?.reason);
    signal?.addEventListener("abort", follow);
    if (signal?.aborted === true) follow();
    for (const owner of this.#owners) owner.#works.add(work);
    try {
      return await task(work.cut.signal);
    } finally {
      signal?.removeEventListener("abort", follow);
      for (const owner of this.#owners) {
        owner.#works.delete(work);
        owner.#endIfIdle();
      }
    }
  }

  /**
   * Closes the client. Ends its subscriptions and `consume` loops, gives in-flight operations `timeoutMs` to
   * finish, and then aborts them. Never rejects.
   */
  close({ timeoutMs }: CloseOptions, backlog: Backlog): Promise<void> {
    if (this.#isClosing) return Promise.resolve().then(() => this.#closed);
    this.#isClosing = true;
    this.#closed = this.#close(timeoutMs, backlog);
    return this.#closed;
  }

  async #close(timeoutMs: number | undefined, backlog: Backlog): Promise<void> {
    for (const end of [...this.#loops]) end();
    this.#loops.clear();
    backlog.hurry();
    this.#endIfIdle();
    if (timeoutMs === undefined) await this.#waitWhileSending(backlog);
    else await pause(Math.min(timeoutMs, TIMER_MS_MAX), this.#over.signal);
    const flushed = (timeoutMs ?? CLOSE_MS) > 0 ? backlog.flush() : undefined;
    const lastRequests = Promise.allSettled([flushed, ...[...this.#works].map(({ giveUp }) => giveUp?.())]);
    await Promise.race([lastRequests, pause(GIVE_UP_MS_MAX, this.#over.signal)]);
    this.#over.abort();
    const reason = new JangadaError("client_closed", "the client was closed before the call completed", {
      mayBeDone: true,
    });
    for (const { cut } of this.#works) cut.abort(reason);
  }

  /** Waits for `CLOSE_MS`, which for a queued write counts from the start of its request. */
  async #waitWhileSending(backlog: Backlog): Promise<void> {
    const endsAtMs = performance.now() + BACKLOG_MS_MAX;
    let leftMs = CLOSE_MS;
    while (leftMs > 0 && !this.#over.signal.aborted) {
      await pause(leftMs, this.#over.signal);
      leftMs = Math.min(backlog.lastStartMs() + CLOSE_MS, endsAtMs) - performance.now();
    }
  }

  #endIfIdle(): void {
    if (this.#isClosing && this.#works.size === 0) this.#over.abort();
  }
}

export function closedError(): JangadaError {
  return new JangadaError("client_closed", "the client is closed: make a new one, or close it later");
}
