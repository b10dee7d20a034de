/**
 * One call that changes data, from the call to its result. It waits for the earlier writes to its topics, and then
 * sends its request in its own async context. It never waits for a later write, so there is no deadlock.
 */

import { JangadaError } from "../base/errors.ts";
import { Alarm } from "../base/retry.ts";
import { warn } from "../base/warnings.ts";
import type { Author } from "../credentials/author.ts";
import { type List, Place } from "./place.ts";
import type { Retries } from "./retries.ts";

/** The shortest timeout in a queue. It lets a call with `timeoutMs: 0` still make its one attempt. */
const WAIT_MS_MIN = 1_000;

export interface WriteOptions {
  readonly author: Author;
  readonly topics: readonly string[];
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  /** Whether the call has `ordered: true`, so that it stays unsent if its turn does not come in time. */
  readonly isStrict?: boolean;
  /** Whether later writes do not wait for this one. */
  readonly isIgnored?: boolean;
}

export class Write {
  readonly author: Author;
  readonly topics: readonly string[];
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  readonly isStrict: boolean;
  readonly isIgnored: boolean;
  readonly place: Place<Write>;
  /** The value of `performance.now()` after which no retry starts. */
  endsAtMs: number;
  /** When the write had its token and its request. */
  readyAtMs = 0;
  /** When the write's first request started. */
  startedAtMs: number | undefined;
  /** The attempts of the token function or the request that the write depends on at present. */
  retries: Retries | undefined;
  /** The size of the request's body. */
  bytes = 0;
  /** Whether the client is closing, and has no time left for one request after another. */
  isLastChance = false;
  readonly #alarm = new Alarm();
  readonly #onEnd: (() => void)[] = [];
  #state: "preparing" | "waiting" | "sending" | "over" = "preparing";
  /** Why the write has no time left to wait for its turn, as the text of a warning. */
  #releasedFor: string | undefined;

  constructor(lists: readonly List<Write>[], options: WriteOptions) {
    this.author = options.author;
    this.topics = options.topics;
    this.signal = options.signal;
    this.timeoutMs = options.timeoutMs;
    this.endsAtMs = performance.now() + options.timeoutMs;
    this.isStrict = options.isStrict ?? false;
    this.isIgnored = options.isIgnored ?? false;
    this.place = new Place(lists, this);
    this.signal.addEventListener("abort", this.end);
  }

  get isPreparing(): boolean {
    return this.#state === "preparing";
  }

  get isWaiting(): boolean {
    return this.#state === "waiting";
  }

  get isOver(): boolean {
    return this.#state === "over";
  }

  /** Whether an earlier write to one of its topics is unfinished. */
  get isBehind(): boolean {
    return this.place.blockers.length > 0;
  }

  /** Called when the write has its token and its request. Throws if it was aborted meanwhile. */
  onReady(bytes: number): void {
    if (this.signal.aborted) throw unsentReason(this.signal);
    this.#state = "waiting";
    this.bytes = bytes;
    this.readyAtMs = performance.now();
    for (const blocker of this.place.blockers) blocker.#hurry();
  }

  onFirst(): void {
    if (this.#state === "sending") return;
    this.#hurry();
    this.#alarm.ring();
  }

  /** Resolves when the write may be sent, or has ended. Throws if it times out in the queue. */
  async turn(): Promise<void> {
    while (this.#state === "sending") await this.#alarm.sleepUntil(Number.POSITIVE_INFINITY);
    const givesUpAtMs = Math.max(this.endsAtMs, performance.now() + WAIT_MS_MIN);
    while (this.#state === "waiting" && this.isBehind) {
      if (this.#releasedFor !== undefined) return warn(this.#releasedFor);
      if (performance.now() >= givesUpAtMs) throw queueTimeout();
      await this.#alarm.sleepUntil(givesUpAtMs);
    }
  }

  /** Called when a request that carries the write starts. */
  start(retries?: Retries): void {
    this.#state = "sending";
    this.retries = retries;
    this.startedAtMs ??= performance.now();
    if (!this.isLastChance) this.#releasedFor = undefined;
  }

  /** Returns the write to its place in the queue, after a request that has not settled it. */
  requeue(retries: Retries | undefined): void {
    this.#state = "waiting";
    this.retries = retries;
    this.#alarm.ring();
  }

  /**
   * Lets a write that is not strict be sent at once, because it would otherwise be lost with its client or page.
   * `undefined` withdraws that. A write in flight keeps its turn for the next attempt, unless `isFinal` is set.
   */
  release(warning: string | undefined, isFinal = false): void {
    if (this.isStrict || (this.#state === "sending" && !isFinal)) return;
    this.#releasedFor = warning;
    this.#alarm.ring();
  }

  onEnd(listener: () => void): void {
    if (this.isOver) listener();
    else this.#onEnd.push(listener);
  }

  readonly end = (): void => {
    if (this.isOver) return;
    this.#state = "over";
    this.signal.removeEventListener("abort", this.end);
    this.place.remove();
    for (const listener of this.#onEnd) listener();
    this.#alarm.ring();
  };

  /** Shortens the backoff of this write, and of those that it waits for, so that a new call need not sit it out. */
  #hurry(): void {
    const writes = new Set<Write>([this]);
    for (const { retries, place } of writes) {
      retries?.hurry();
      for (const blocker of place.blockers) writes.add(blocker);
    }
  }
}

export function queueTimeout(): JangadaError {
  return new JangadaError(
    "no_answer",
    "the call timed out while waiting for earlier requests: check the nodes, raise the timeout, or pass ordered: false",
  );
}

/** Returns the error for a write that was aborted in its queue, and therefore certainly had no effect. */
export function unsentReason({ reason }: AbortSignal): unknown {
  if (!(reason instanceof JangadaError && reason.code === "client_closed")) return reason;
  return new JangadaError(
    reason.code,
    "the client was closed before the call was sent: await it first, or give close a longer timeoutMs",
  );
}
