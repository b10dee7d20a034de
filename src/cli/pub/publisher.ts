/** Posts to one topic, for `jangada pub`: one request after another, each tried again under its key until it is known to be committed. */

import type { Query } from "../../../clients/js/src/address.js";
import { retrying } from "../../../clients/js/src/retry.js";
import { shaped } from "../../../clients/js/src/shape.js";
import type { Ask } from "../../../clients/js/src/transactions.js";
import type * as Wire from "../../../clients/js/src/wire.js";
import { type Clock, systemClock } from "../../base/runtime/clock.js";
import { ClientFailure } from "../base/failure.js";
import { note } from "../base/output.js";
import { ATTEMPTS_MAX, askOnce, topicPath } from "../remote/http.js";
import { isWorthRetrying, retryWaitMs } from "../remote/http-failure.js";
import type { Post, Unpublishable } from "./records.js";

/** Lines that were published, or one that was left out. `wasRetained`: that of any `Post` among them. */
export type Step =
  | { readonly lines: number; readonly answers: readonly object[]; readonly wasRetained?: boolean }
  | Unpublishable;

export class Publisher {
  readonly #base: URL;
  readonly #topic: string;
  readonly #query: Query;
  readonly #retries = new Retries(systemClock, noteAway);

  constructor(base: URL, topic: string, query: Query) {
    this.#base = base;
    this.#topic = topic;
    this.#query = query;
  }

  /** Resolves with the node's answer once the body is committed. `part` is the route below the topic. Throws `JangadaError`. */
  async post({ body, headers: texts }: Post, key: string, part = "/messages"): Promise<object> {
    const path = topicPath(this.#topic, part);
    const headers = headersOf({ ...texts, "idempotency-key": key });
    const request = { method: "POST", path, query: this.#query, headers, body } as const;
    return shaped(await this.#retries.run(() => askOnce(this.#base, request)), {});
  }
}

/** For requests of `@jangada/client` that have an idempotency key. */
export function askingAgain(base: URL): Ask {
  return (asked) => new Retries(systemClock, noteAway).run(() => askOnce(base, asked));
}

function noteAway({ message }: Error): void {
  note(`waiting for the node: ${message}`);
}

/** Each character of a header is sent as one byte, so the values are encoded as UTF-8 first. */
function headersOf(texts: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  return Object.fromEntries(
    Object.entries(texts).map(([name, text]) => [name, Buffer.from(text).toString("latin1")]),
  );
}

/** The time limit for a node that has never answered; the user is waiting. */
const TRYING_MS_MAX = 30_000;
/** The time limit for a node that has answered before: a slow restart takes 30 s, and an election may follow. */
const AWAY_MS_MAX = 60_000;

/** How long `pub` tries a request again: briefly at first, and through a restart once the node has answered. */
export class Retries {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #onAway: (failure: Error) => void;
  #hasAnswered = false;

  /** `onAway` is called once a request, when a node that has answered before stays unavailable. */
  constructor(clock: Pick<Clock, "monotonicMs">, onAway: (failure: Error) => void) {
    this.#clock = clock;
    this.#onAway = onAway;
  }

  /** Throws the last failure, or the last with an unknown outcome: a later refusal does not rule out an earlier success. */
  async run<Result>(task: () => Promise<Result>): Promise<Result> {
    let firstFailureMs: number | undefined;
    const result = await retrying(task, {
      waitMs: (failure, attempt) => {
        const nowMs = this.#clock.monotonicMs();
        // A rate limit is no outage, so the wait for it does not count, however long it is.
        if (firstFailureMs === undefined || failure.code === "rate_limited") firstFailureMs = nowMs;
        const isInTime = this.#hasAnswered
          ? nowMs - firstFailureMs < AWAY_MS_MAX
          : nowMs - firstFailureMs < TRYING_MS_MAX && attempt < ATTEMPTS_MAX;
        if (!isInTime || !isWorthRetrying(failure, this.#hasAnswered)) return undefined;
        if (this.#hasAnswered && attempt === 2) this.#onAway(failure);
        return retryWaitMs(attempt, failure.retryAfterMs);
      },
      unknownOutcome: (last, { code, message }) =>
        new ClientFailure(code, `${message}; the last try: ${last.code}`),
    });
    this.#hasAnswered = true;
    return result;
  }
}

/** Throws `bad_answer` unless this is the answer to a publish. */
export function eventIdIn(answer: object): string {
  return shaped<Wire.Published>(answer, { id: "string" }).id;
}
