/**
 * The attempts of one write's request, with failover and backoff. Unlike those of a read, they can be brought
 * forward: by a later call that waits for the write, and when the client is closed or its page is left.
 */

import { isRetryable, JangadaError } from "../base/errors.ts";
import { Alarm, fullJitterMs, retrying } from "../base/retry.ts";
import { page } from "../browser/page.ts";
import { isUnloading } from "../browser/page-unload.ts";
import { FIRST_WAIT_MS_MAX, namedDelayMs } from "../requests/ask.ts";
import type { Nodes } from "../requests/nodes.ts";

/** The shortest backoff that later calls can bring about. */
const HURRIED_MS = 250;

export interface AttemptSignals {
  /** Aborted when nobody waits for the attempt any more, so that it must send nothing further. */
  readonly attempt: AbortSignal;
  /** Aborts the attempt's request. */
  readonly connection: AbortSignal;
}

export class Retries {
  readonly #nodes: Nodes;
  readonly #alarm = new Alarm();
  /** The node of the latest attempt. */
  #node: URL | undefined;
  #failures = 0;
  /** The number of failures at the time of the latest `hurry`, from which the backoff grows anew. */
  #failuresWhenHurried = 0;
  #retryAtMs = 0;
  #hurriedRetryAtMs = 0;
  #isResending = false;
  #outlivesPage = false;
  /** Makes the attempt that is in flight fail. */
  #interrupt: (() => void) | undefined;

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  /** Whether the latest attempt began while the page was being left, so that the browser will complete it. */
  get outlivesPage(): boolean {
    return this.#outlivesPage;
  }

  /** Runs `task` until it succeeds, fails permanently, or cannot be retried before `endsAtMs`. */
  run<Result>(task: () => Promise<Result>, endsAtMs: number, signal: AbortSignal): Promise<Result> {
    const waitMs = (failure: JangadaError): number | undefined =>
      isRetryable(failure) && this.schedule(failure) < endsAtMs ? 0 : undefined;
    return retrying(task, { waitMs, pause: () => this.pause(signal) }, signal);
  }

  /** Makes one attempt at the client's current node. */
  attempt<Result>(
    request: (node: URL, signals: AttemptSignals) => Promise<Result>,
    signal: AbortSignal,
  ): Promise<Result> {
    const node = this.#nodes.current;
    const attempt = new AbortController();
    // A page that is being left keeps the request, because the browser may refuse the next one.
    const connection = page.document === undefined ? attempt : new AbortController();
    const abort = (): void => {
      attempt.abort();
      if (!isUnloading()) connection.abort();
    };
    signal.addEventListener("abort", abort);
    this.#node = node;
    this.#isResending = false;
    this.#outlivesPage = isUnloading();
    return new Promise<Result>((resolve, reject) => {
      this.#interrupt = () => {
        reject(new JangadaError("no_answer", "the request got no response in time", { mayBeDone: true }));
        abort();
      };
      request(node, { attempt: attempt.signal, connection: connection.signal }).then(resolve, reject);
    }).finally(() => {
      this.#interrupt = undefined;
      signal.removeEventListener("abort", abort);
    });
  }

  /** Plans the retry after a temporary failure, and returns its time as a value of `performance.now()`. */
  schedule(failure: JangadaError): number {
    if (this.#isResending) return Number.NEGATIVE_INFINITY;
    this.#failures += 1;
    const nowMs = performance.now();
    const namedMs = namedDelayMs(failure, this.#failures, this.#nodes);
    const backoffMs = fullJitterMs(this.#failures - this.#failuresWhenHurried, FIRST_WAIT_MS_MAX);
    this.#hurriedRetryAtMs = nowMs + Math.max(namedMs, HURRIED_MS);
    this.#retryAtMs = nowMs + namedMs + backoffMs;
    if (this.#failuresWhenHurried > 0) this.#retryAtMs = Math.max(this.#retryAtMs, this.#hurriedRetryAtMs);
    return this.#retryAtMs;
  }

  /** Fails over to the next node, and waits until the planned retry or until `signal` is aborted. */
  async pause(signal: AbortSignal): Promise<void> {
    // A page that is being left has only one attempt, and nothing suggests that its node is down.
    if (this.#node !== undefined && !isUnloading()) this.#nodes.leave(this.#node);
    signal.addEventListener("abort", this.#alarm.ring);
    while (!this.#isResending && !signal.aborted && performance.now() < this.#retryAtMs)
      await this.#alarm.sleepUntil(this.#retryAtMs);
    signal.removeEventListener("abort", this.#alarm.ring);
    this.#isResending = false;
  }

  /** Shortens the backoff to that of a new call, but not below the delay that the node has asked for. */
  hurry(): void {
    this.#failuresWhenHurried = this.#failures;
    this.#retryAtMs = Math.min(this.#retryAtMs, this.#hurriedRetryAtMs);
    this.#alarm.ring();
  }

  /** Starts the next attempt without a timer, even if one is in flight. */
  resend(): void {
    this.#isResending = true;
    this.#interrupt?.();
    this.#alarm.ring();
  }
}
