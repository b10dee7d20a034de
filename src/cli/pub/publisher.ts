/**
 * Sends the requests of `jangada pub` to one topic, one at a time. A failed request is retried with the same
 * idempotency key.
 */

import { type ImportedReading, Imports } from "../../../clients/js/src/administration/imports.ts";
import { retrying } from "../../../clients/js/src/base/retry.ts";
import { shaped } from "../../../clients/js/src/base/shape.ts";
import type { Ask } from "../../../clients/js/src/publishing/transactions.ts";
import type { Query } from "../../../clients/js/src/requests/address.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { type Clock, systemClock } from "../../base/runtime/clock.ts";
import { ClientFailure } from "../base/failure.ts";
import { note } from "../base/output.ts";
import { ATTEMPTS_MAX, requestOnce, topicPath } from "../remote/http.ts";
import { isWorthRetrying, retryWaitMs } from "../remote/http-failure.ts";
import type { Post, Unpublishable } from "./records.ts";

/**
 * A progress report from `jangada pub` while it publishes input lines. It describes either a successful HTTP
 * request with `lines` messages, or a skipped line that HTTP cannot carry (`Unpublishable`). `wasRetained` is
 * true if the input is an export, and marks any of those messages as retained.
 */
export type PublishStep =
  | { readonly lines: number; readonly responses: readonly object[]; readonly wasRetained?: boolean }
  | Unpublishable;

export class TopicPublisher {
  readonly #base: URL;
  readonly #topic: string;
  readonly #query: Query;
  readonly #retries = new PublishRetries(systemClock, noteAway);

  constructor(base: URL, topic: string, query: Query) {
    this.#base = base;
    this.#topic = topic;
    this.#query = query;
  }

  /**
   * Posts a body with retries, and resolves with the node's response once it is committed. `part` is the path
   * after the topic name. Throws `JangadaError` on failure.
   */
  async post({ body, headers: texts }: Post, key: string, part = "/messages"): Promise<object> {
    const path = topicPath(this.#topic, part);
    const headers = headersOf({ ...texts, "idempotency-key": key });
    const request = { method: "POST", path, query: this.#query, headers, body } as const;
    return shaped(await this.#retries.run(() => requestOnce(this.#base, request)), {});
  }

  /** Adds exported readings to the topic's history, including those that overlap its messages in time. */
  async import(readings: readonly ImportedReading[]): Promise<void> {
    const imports = new Imports((request) => this.#retries.run(() => requestOnce(this.#base, request)));
    await imports.add(this.#topic, readings, { overlap: "keep" });
  }
}

/**
 * Returns a function that sends `@jangada/client` requests with retries. Use it only for requests that have
 * an idempotency key.
 */
export function retryingSender(base: URL): Ask {
  return (asked) => new PublishRetries(systemClock, noteAway).run(() => requestOnce(base, asked));
}

function noteAway({ message }: Error): void {
  note(`waiting for the node: ${message}`);
}

/**
 * Encodes header values as UTF-8 bytes in a Latin-1 string, because Node sends each header character as one
 * byte.
 */
function headersOf(texts: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  return Object.fromEntries(
    Object.entries(texts).map(([name, text]) => [name, Buffer.from(text).toString("latin1")]),
  );
}

/**
 * How long `jangada pub` retries a request if none of its requests has succeeded yet. It is shorter than the
 * limit for a later outage (`AWAY_MS_MAX`), because the user is waiting.
 */
const TRYING_MS_MAX = 30_000;
/**
 * How long `jangada pub` retries a request if the node has accepted an earlier one. This outlasts a slow
 * restart of the node (30 s) and an election after it.
 */
const AWAY_MS_MAX = 60_000;

/**
 * The retry policy of `jangada pub`. It gives up early if no request has succeeded yet, and otherwise keeps
 * retrying long enough to outlast a restart of the node.
 */
export class PublishRetries {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #onAway: (failure: Error) => void;
  #hasResponded = false;

  /**
   * Creates the retry policy of `jangada pub`. `onAway` lets the caller tell the user that the node seems to
   * be down. It is called when a request has failed twice, although earlier requests succeeded.
   */
  constructor(clock: Pick<Clock, "monotonicMs">, onAway: (failure: Error) => void) {
    this.#clock = clock;
    this.#onAway = onAway;
  }

  /**
   * Runs the publish request `task` with retries, and normally throws the last error if all attempts fail. If
   * any attempt may have been committed, as after a timeout, throws that attempt's error instead. The user
   * then knows that the message may have been published.
   */
  async run<Result>(task: () => Promise<Result>): Promise<Result> {
    let firstFailureMs: number | undefined;
    const result = await retrying(task, {
      waitMs: (failure, attempt) => {
        const nowMs = this.#clock.monotonicMs();
        // Measure the retry time limit from the first failure, but restart it after each rate limit response.
        // Rate limiting is not an outage, and may last any length of time.
        if (firstFailureMs === undefined || failure.code === "rate_limited") firstFailureMs = nowMs;
        const isInTime = this.#hasResponded
          ? nowMs - firstFailureMs < AWAY_MS_MAX
          : nowMs - firstFailureMs < TRYING_MS_MAX && attempt < ATTEMPTS_MAX;
        if (!isInTime || !isWorthRetrying(failure, this.#hasResponded)) return undefined;
        if (this.#hasResponded && attempt === 2) this.#onAway(failure);
        return retryWaitMs(attempt, failure.retryAfterMs);
      },
      unknownOutcome: (last, { code, message }) =>
        new ClientFailure(code, `${message}; the last try: ${last.code}`),
    });
    this.#hasResponded = true;
    return result;
  }
}

/** Returns the event id in a publish response. Throws `bad_answer` if the response has none. */
export function eventIdIn(response: object): string {
  return shaped<Wire.Published>(response, { id: "string" }).id;
}
