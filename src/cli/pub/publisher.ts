/** Posts to one topic, for `jangada pub`: one request after another, each tried again under its key until it is known to be committed. */
import { retrying } from "../../../clients/js/src/retry.js";
import type { Ask } from "../../../clients/js/src/transactions.js";
import { type Clock, systemClock } from "../../base/runtime/clock.js";
import { ClientFailure } from "../base/failure.js";
import { note } from "../base/output.js";
import { ATTEMPTS_MAX, askOnce, type Fields, fieldsOf, jsonOf, requestOnce } from "../remote/http.js";
import { isWorthRetrying, retryWaitMs } from "../remote/http-failure.js";
import type { Post, Unpublishable } from "./records.js";

/** Lines that were published, or one that was left out. `wasRetained`: that of any `Post` among them. */
export type Step =
  | { readonly lines: number; readonly answers: readonly Fields[]; readonly wasRetained?: boolean }
  | Unpublishable;

export class Publisher {
  readonly #target: (part: string) => URL;
  readonly #retries = new Retries(systemClock, noteAway);

  /** `target` gives the address of a route below the topic. */
  constructor(target: (part: string) => URL) {
    this.#target = target;
  }

  /** Resolves with the node's answer once the body is committed. Throws `ClientFailure`. */
  async post({ body, headers }: Post, key: string, part = "/messages"): Promise<Fields> {
    const init = {
      method: "POST",
      body,
      headers: headersOf({ ...headers, "idempotency-key": key }),
    };
    return fieldsOf(await this.#retries.run(async () => jsonOf(await requestOnce(this.#target(part), init))));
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
        // A node that holds the user to a rate is not away, however long a large batch takes to pay for.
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

/** A field of a node's answer, to be printed. Throws `ClientFailure` `bad_answer` when it is not there. */
export function field(answer: Fields, name: string): string {
  const value = answer[name];
  if (typeof value === "string" || typeof value === "number") return String(value);
  throw new ClientFailure("bad_answer", `the answer has no ${name}`);
}
