/** Sends the batches of all of a client's topics, and remembers what later batches need to know. */
import { topicPath } from "./address.js";
import type { AskWithFailover } from "./ask.js";
import { hasCode, JangadaError, withUnknownOutcome } from "./errors.js";
import type { Request } from "./exchange.js";
import {
  fitsRecord,
  type RateLimit,
  type Results,
  recordsRequest,
  resultsIn,
  separateRequest,
  separateResultsIn,
} from "./publish-records.js";
import { type Publish, publishedIn, randomKey } from "./publishing.js";
import { mayBePublished } from "./requesting.js";

export interface Batch {
  readonly ask: AskWithFailover;
  readonly user: string;
  readonly topic: string;
  readonly publishes: readonly Publish[];
  /** Whether each publish keeps its own idempotency key. Otherwise the batch is atomic, with one key. */
  readonly isSeparate: boolean;
  readonly signal: AbortSignal;
  /** The value of `performance.now()` after which no retry starts. */
  readonly endsAtMs: number;
  /** The key of a request with an unknown outcome, if the batch repeats some of its messages. */
  readonly resentKey: string | undefined;
  /** Called before each attempt, with whether an earlier one may have been stored. Throws to prevent it. */
  readonly onAttempt: (mayBeDone: boolean) => void;
  /** Called after each temporary failure. Its `mayBeDone` covers the earlier attempts too. */
  readonly onFailedAttempt: (failure: JangadaError) => void;
}

type Target = Pick<Batch, "user" | "topic">;

/** The rate limit that is assumed until a node reports the real one. It keeps the first batch small. */
const ASSUMED_LIMIT: RateLimit = { publishesPerSecond: 16, bytesPerSecond: 0 };
const REMEMBERED_MAX = 10_000;
/** How long `?separate=true` is avoided after a refusal. The nodes may have been upgraded by then. */
const UNSUPPORTED_MS = 60_000;

export class BatchSender {
  /**
   * For each user and topic, the idempotency key of a request that was given up with an unknown outcome. It
   * may still be on its way, and must not be stored after later messages. The next batch therefore reuses the
   * key. If the batch commits first, the cluster rejects the late request. Otherwise it rejects the batch,
   * which is then sent with a new key.
   */
  readonly #unresolvedKeys = new Map<string, string>();
  #separateAgainAtMs = 0;
  readonly #rateLimits = new Map<string, RateLimit>();

  /** Returns the part of a user's rate limit that each of its topics may use. */
  rateLimit(user: string, topicCount: number): RateLimit {
    const { publishesPerSecond, bytesPerSecond } = this.#rateLimits.get(user) ?? ASSUMED_LIMIT;
    return {
      publishesPerSecond: publishesPerSecond / topicCount,
      bytesPerSecond: bytesPerSecond / topicCount,
    };
  }

  unresolvedKey(target: Target): string | undefined {
    return this.#unresolvedKeys.get(nameOf(target));
  }

  get supportsSeparate(): boolean {
    return performance.now() >= this.#separateAgainAtMs;
  }

  /** Publishes a batch, and returns the results of its first messages. Any others must be sent again. */
  async send(batch: Batch): Promise<Results> {
    const { publishes, resentKey } = batch;
    if (batch.isSeparate)
      return publishes.length > 1 ? this.#sendSeparate(batch) : this.#sendWithOwnKey(batch);
    const key = resentKey ?? this.unresolvedKey(batch);
    if (key === undefined || !publishes.every(fitsRecord)) return this.#sendWithOwnKey(batch);
    const results = await this.#sendRecords(batch, key).catch((failure: unknown) => {
      const isConflict = hasCode(failure, "idempotency_conflict");
      // A refused message is tried again as a plain publish, because a proxy may allow only that route.
      const canRepeat = isConflict || (publishes.length === 1 && isRefusal(failure));
      if (resentKey !== undefined || !canRepeat) throw failure;
      return this.#sendWithOwnKey(batch);
    });
    if (this.unresolvedKey(batch) === key) this.#unresolvedKeys.delete(nameOf(batch));
    return results;
  }

  async #sendWithOwnKey(batch: Batch): Promise<Results> {
    const { topic, publishes } = batch;
    const [only] = publishes;
    if (only === undefined || publishes.length > 1) return this.#sendRecords(batch, randomKey());
    return [publishedIn(await this.#request(batch, { ...only, path: topicPath(topic, "/messages") }))];
  }

  async #sendRecords(batch: Batch, key: string): Promise<Results> {
    const response = await this.#request(batch, recordsRequest(batch.topic, batch.publishes, key));
    const { results, rateLimit } = resultsIn(response, batch.publishes.length);
    remember(this.#rateLimits, batch.user, rateLimit);
    return results;
  }

  async #sendSeparate(batch: Batch): Promise<Results> {
    try {
      const response = await this.#request(batch, separateRequest(batch.topic, batch.publishes));
      const { results, rateLimit } = separateResultsIn(response);
      remember(this.#rateLimits, batch.user, rateLimit);
      return results;
    } catch (failure) {
      // These errors come from an older node, or from a proxy that blocks the route.
      if (!hasCode(failure, "invalid_request", "not_found", "http_403", "http_404", "http_405"))
        throw failure;
      this.#separateAgainAtMs = performance.now() + UNSUPPORTED_MS;
      return [];
    }
  }

  async #request(batch: Batch, request: Request): Promise<unknown> {
    const { ask, signal, endsAtMs } = batch;
    let mayBeDone = false;
    let isInFlight = false;
    const onAttempt = (): void => {
      batch.onAttempt(mayBeDone);
      isInFlight = true;
    };
    const isFinal = (failure: JangadaError): boolean => {
      isInFlight = false;
      mayBeDone ||= mayBePublished(failure);
      batch.onFailedAttempt(mayBeDone ? withUnknownOutcome(failure) : failure);
      return false;
    };
    try {
      return await ask({ ...request, signal, onAttempt, isFinal }, endsAtMs - performance.now());
    } catch (failure) {
      const isOwnError = failure instanceof JangadaError && !signal.aborted;
      const isUnresolved = mayBeDone || (isOwnError ? mayBePublished(failure) : isInFlight);
      const key = request.headers?.["idempotency-key"];
      // A caller's key must stay available for the caller's own retry.
      if (isUnresolved && !batch.isSeparate && key !== undefined)
        remember(this.#unresolvedKeys, nameOf(batch), key);
      throw isOwnError && mayBeDone ? withUnknownOutcome(failure) : failure;
    }
  }
}

function nameOf({ user, topic }: Target): string {
  return JSON.stringify([user, topic]);
}

/** Sets an entry, and removes the oldest one if the map is too large. */
function remember<Value>(map: Map<string, Value>, name: string, value: Value): void {
  const [oldest = ""] = map.set(name, value).keys();
  if (map.size > REMEMBERED_MAX) map.delete(oldest);
}

/** Returns whether a batch certainly was not stored, for a reason that need not apply to all its messages. */
export function isRefusal(failure: unknown): boolean {
  if (hasCode(failure, "unsupported")) return true;
  if (!(failure instanceof JangadaError) || failure.status === undefined) return false;
  const { status, code, mayBeDone } = failure;
  // Every node rejects an invalid request, so an attempt whose response was lost cannot have been stored.
  if (code === "invalid_request") return true;
  if (mayBeDone || hasCode(failure, "not_authorized", "invalid_topic", "topic_not_found")) return false;
  return status === 507 || (status >= 400 && status < 500 && status !== 401 && status !== 429);
}
