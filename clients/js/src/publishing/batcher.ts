/**
 * Sends publishes. When one has its turn, its request also carries the user's publishes that are waiting behind
 * it. No message waits for a batch to fill.
 */

import { hasCode, isRetryable, JangadaError } from "../base/errors.ts";
import { page } from "../browser/page.ts";
import { afterMicrotasks, isUnloading, keepaliveBudget } from "../browser/page-unload.ts";
import { askAt } from "../requests/ask.ts";
import { byteLength } from "../requests/exchange.ts";
import type { Nodes } from "../requests/nodes.ts";
import { type AttemptSignals, Retries } from "../writes/retries.ts";
import { unsentReason, type Write } from "../writes/write.ts";
import type { WriteQueue } from "../writes/write-queue.ts";
import { Batch, type Message, mayBeStored, settle } from "./batch.ts";
import { areUniform, BATCH_MESSAGES_MAX, batchLength, canShareCredentials } from "./batch-plan.ts";
import { fitsRecord, needsRecord, type RateLimit, UNLIMITED } from "./publish-records.ts";
import { type Publish, type Published, randomKey } from "./publishing.ts";
import { mayBePublished } from "./requesting.ts";

/** The rate limit that is assumed until a node reports the real one. It keeps the first batch small. */
const ASSUMED_LIMIT: RateLimit = { publishesPerSecond: 16, bytesPerSecond: 0 };
const REMEMBERED_MAX = 10_000;

/** One attempt to send a batch, and the backoff after it. */
interface Attempt {
  readonly batch: Batch;
  readonly controller: AbortController;
  /** The messages whose callers are still waiting. */
  readonly unsettled: Set<Message>;
  isInFlight: boolean;
}

export class Batcher {
  readonly #nodes: Nodes;
  readonly #messages = new WeakMap<Write, Message>();
  readonly #attempts = new WeakMap<Message, Attempt>();
  readonly #rateLimits = new Map<string | undefined, RateLimit>();
  /**
   * For each user and topic, the idempotency key of a request that was given up with an unknown outcome. It may
   * still be on its way, and should not be stored after later messages. The next batch therefore reuses the key,
   * so that the cluster rejects whichever of the two comes second.
   */
  readonly #abandonedKeys = new Map<string, string>();

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  /** Sends a message in its turn, unless the request of an earlier message settles it first. */
  async deliver(
    write: Write,
    topic: string,
    publish: Publish,
    hasCallersKey: boolean,
    queue: WriteQueue,
  ): Promise<Published> {
    queue.reserve(write, write.bytes);
    const sizeMax = BATCH_MESSAGES_MAX;
    const message: Message = {
      write,
      topic: String(topic),
      publish,
      hasCallersKey,
      hasUsedKey: false,
      sizeMax,
      retrySize: sizeMax,
    };
    this.#messages.set(write, message);
    write.onEnd(() => this.#remove(message));
    if (isUnloading()) void afterMicrotasks().then(() => this.#joinPrevious(message, queue));
    try {
      while (!write.isOver) {
        await write.turn();
        if (write.isWaiting) void this.#send(message, message.repeats ?? this.#plan(message, queue));
      }
    } catch (failure) {
      settle(message, { failure });
    }
    const { outcome } = message;
    if (outcome === undefined) throw mayBeStored(message) ? write.signal.reason : unsentReason(write.signal);
    if ("result" in outcome) return outcome.result;
    throw outcome.failure;
  }

  /** Takes a message that has ended out of its attempt, which is aborted once no caller is waiting for it. */
  #remove(message: Message): void {
    const attempt = this.#attempts.get(message);
    if (attempt === undefined) return;
    const { batch, unsettled } = attempt;
    this.#attempts.delete(message);
    if (attempt.isInFlight) batch.markUnknown(message);
    if (!unsettled.delete(message) || unsettled.size > 0) return;
    attempt.controller.abort();
    if (batch.key !== undefined && mayBeStored(message) && message.write.topics.length > 0)
      remember(this.#abandonedKeys, nameOf(message), batch.key);
  }

  /** While a page is being left, repeats the request before a new message, so that one request holds both. */
  #joinPrevious(message: Message, queue: WriteQueue): void {
    const { write } = message;
    const [earlier] = write.isWaiting ? write.place.neighbours("previous") : [];
    const previous = earlier && this.#messages.get(earlier);
    const batch = previous && this.#attempts.get(previous)?.batch;
    if (batch === undefined || batch.kind === "atomic") return;
    const messages = [...batch.messages, message];
    if (this.#lengthOf(message, messages, queue) === messages.length) earlier?.retries?.resend();
  }

  /** Returns a batch of `first` and the messages that can join it. */
  #plan(first: Message, queue: WriteQueue): Batch {
    const { write } = first;
    const hasTime = !write.isLastChance && !isUnloading();
    const sizeMax = Math.min(first.sizeMax, hasTime ? first.retrySize : first.sizeMax);
    const ready = [first];
    for (const follower of write.place.neighbours("next")) {
      const message = this.#messages.get(follower);
      if (message === undefined || !follower.isWaiting || ready.length === sizeMax) break;
      if (message.repeats !== undefined || (follower.isStrict && write.isBehind)) break;
      // Stop early, because a long queue of messages that cannot share would otherwise be walked for each of them.
      if (!canShareCredentials(write, follower)) break;
      ready.push(message);
    }
    const messages = [first, ...ready.slice(1, this.#lengthOf(first, ready, queue))] as const;
    const isSeparate = messages.length > 1 || (needsRecord(first.publish) && !first.isRecordRefused);
    return new Batch(messages, this.#atomicKeyFor(messages, hasTime), isSeparate);
  }

  /** Returns the key with which messages are sent as an atomic batch, or `undefined` if each keeps its own. */
  #atomicKeyFor(messages: readonly [Message, ...Message[]], hasTime: boolean): string | undefined {
    const [first] = messages;
    if (first.split !== undefined) return first.split.key;
    if (!fitsRecord(first.publish) || !messages.every((it) => areUniform(first, it))) return undefined;
    // A page avoids atomic batches, because it could add no later message to one when it is left.
    if (page.document !== undefined) return undefined;
    const abandonedKey =
      isInOrder(first.write) && hasTime ? this.#abandonedKeys.get(nameOf(first)) : undefined;
    return abandonedKey ?? (messages.length > 1 ? randomKey() : undefined);
  }

  #lengthOf(first: Message, messages: readonly Message[], queue: WriteQueue): number {
    const { author, isLastChance } = first.write;
    const limit =
      isLastChance || isUnloading() ? UNLIMITED : (this.#rateLimits.get(author.name) ?? ASSUMED_LIMIT);
    const topics = queue.topicCount(first.write);
    const share = {
      publishesPerSecond: limit.publishesPerSecond / topics,
      bytesPerSecond: limit.bytesPerSecond / topics,
    };
    return batchLength(messages, share);
  }

  /** Makes one attempt. The messages that it leaves unsettled return to the queue after the backoff. */
  async #send(first: Message, batch: Batch): Promise<void> {
    const unsettled = new Set(batch.messages.filter(({ write }) => !write.isOver));
    const attempt: Attempt = { batch, controller: new AbortController(), unsettled, isInFlight: false };
    const { signal } = attempt.controller;
    const retries = first.write.retries ?? new Retries(this.#nodes);
    const writes = [...unsettled].map(({ write }) => write);
    for (const message of unsettled) this.#attempts.set(message, attempt);
    for (const write of writes) write.start(retries);
    if (isUnloading()) keepaliveBudget.spend(byteLength(batch.request.body), writes);
    let isRetrying = false;
    try {
      const response = await retries.attempt((node, own) => this.#request(node, own, first, attempt), signal);
      const { results, rateLimit } = batch.parse(response);
      attempt.isInFlight = false;
      if (rateLimit !== undefined) remember(this.#rateLimits, first.write.author.name, rateLimit);
      this.#forgetKey(first, batch);
      for (const message of unsettled) this.#attempts.delete(message);
      batch.onResults(results);
    } catch (failure) {
      if (failure instanceof JangadaError && attempt.isInFlight && mayBePublished(failure))
        for (const message of unsettled) batch.markUnknown(message);
      attempt.isInFlight = false;
      isRetrying = isRetryable(failure);
      if (signal.aborted) return;
      if (isRetryable(failure)) await this.#backOff(attempt, retries, failure);
      else this.#onRejected(first, attempt, failure);
    }
    for (const message of unsettled) {
      this.#attempts.delete(message);
      // Only the first message continues the backoff, because the others may be sent in requests of their own.
      if (!message.write.isOver) message.write.requeue(isRetrying && message === first ? retries : undefined);
    }
  }

  async #request(node: URL, signals: AttemptSignals, first: Message, attempt: Attempt): Promise<unknown> {
    const { messages, request } = attempt.batch;
    const signal = signals.connection;
    // The tokens differ only if a page is being left. It cannot renew one, so it sends the newest.
    const newest = (one: Message, other: Message): Message =>
      other.write.readyAtMs >= one.write.readyAtMs ? other : one;
    const { author } = (isUnloading() ? messages.reduce(newest) : first).write;
    return author.send(async (credentials) => {
      attempt.isInFlight = true;
      return askAt(node, { ...request, credentials, signal });
    }, signals.attempt);
  }

  async #backOff(attempt: Attempt, retries: Retries, failure: JangadaError): Promise<void> {
    const retryAtMs = retries.schedule(failure);
    for (const message of attempt.unsettled) {
      message.retrySize = attempt.batch.messages.length;
      if (retryAtMs >= message.write.endsAtMs) settle(message, { failure });
    }
    if (attempt.unsettled.size > 0) await retries.pause(attempt.controller.signal);
  }

  /** Handles a failure that a retry of the same request cannot fix. Each message gets the result it would alone. */
  #onRejected(first: Message, { batch, unsettled }: Attempt, failure: unknown): void {
    const isRefusal = failure instanceof JangadaError && batch.isRefusal(failure);
    if (batch.kind === "atomic" && hasCode(failure, "idempotency_conflict")) {
      this.#forgetKey(first, batch);
      batch.onKeyTaken();
    } else if (isRefusal && batch.messages.length > 1) {
      batch.onRefused(failure.status === 413);
    } else if (isRefusal && batch.kind === "atomic" && !mayBeStored(first)) {
      // The message is sent again as an ordinary publish, because a proxy may allow only that route.
      this.#forgetKey(first, batch);
    } else if (isRefusal && batch.kind === "separate") {
      // The same holds for a message that was sent as a record only because of its large headers.
      first.isRecordRefused = true;
    } else for (const message of unsettled) settle(message, { failure });
  }

  #forgetKey(first: Message, { key }: Batch): void {
    if (this.#abandonedKeys.size === 0 || this.#abandonedKeys.get(nameOf(first)) !== key) return;
    this.#abandonedKeys.delete(nameOf(first));
  }
}

function isInOrder(write: Write): boolean {
  return write.topics.length > 0 && !write.isBehind;
}

function nameOf(message: Message): string {
  return JSON.stringify([message.write.author.user, message.topic]);
}

/** Sets an entry, and removes the oldest one if the map is too large. */
function remember<Key, Value>(map: Map<Key, Value>, key: Key, value: Value): void {
  const [oldest = key] = map.set(key, value).keys();
  if (map.size > REMEMBERED_MAX) map.delete(oldest);
}
