/**
 * One request that carries a user's consecutive publishes to a topic, and what its outcome means for each of them.
 *
 * In a *separate* batch each message keeps its own idempotency key and options, so it can be repeated in any other
 * request. An *atomic* batch has one key for all. It is needed as well, because a cluster stores a limited number of
 * keys, which a key for each message would use up in seconds.
 */

import { hasCode, JangadaError, withUnknownOutcome } from "../base/errors.ts";
import { topicPath } from "../requests/address.ts";
import type { Request } from "../requests/exchange.ts";
import type { Waiting } from "./batch-plan.ts";
import {
  type BatchResponse,
  recordsRequest,
  resultsIn,
  separateRequest,
  separateResultsIn,
} from "./publish-records.ts";
import { type Published, publishedIn } from "./publishing.ts";

/** A publish that has its token and its request. */
export interface Message extends Waiting {
  readonly topic: string;
  hasUsedKey: boolean;
  /** Whether a request with only this message as a record was refused, so that it is sent as an ordinary publish. */
  isRecordRefused?: true;
  /** The limit of a batch that starts here. Each refusal halves it, which isolates a refused message. */
  sizeMax: number;
  /** The size of the message's latest request that failed. Its retry takes no further messages along. */
  retrySize: number;
  /** An atomic batch that may have stored the message. A retry is deduplicated only if it is identical. */
  repeats?: Batch | undefined;
  /**
   * The atomic batches that may have stored the message, but were then too large for a node or a proxy. Their
   * parts reuse the key, so the first part that is stored proves that they were not.
   */
  split?: { readonly key: string; readonly messages: readonly Message[] } | undefined;
  outcome?: { readonly result: Published } | { readonly failure: unknown };
}

export class Batch {
  readonly messages: readonly Message[];
  readonly kind: "single" | "atomic" | "separate";
  readonly request: Request;
  /** The idempotency key of the whole request, unless a caller chose it. */
  readonly key: string | undefined;

  /** With `atomicKey` the batch is atomic. Otherwise it is separate, or else an ordinary publish of one message. */
  constructor(
    messages: readonly [Message, ...Message[]],
    atomicKey: string | undefined,
    isSeparate: boolean,
  ) {
    const [first] = messages;
    const { topic } = first;
    const publishes = messages.map(({ publish }) => publish);
    this.messages = messages;
    this.key = atomicKey;
    if (atomicKey !== undefined) {
      this.kind = "atomic";
      this.request = recordsRequest(topic, publishes, atomicKey);
    } else if (isSeparate) {
      this.kind = "separate";
      this.request = separateRequest(topic, publishes);
    } else {
      this.kind = "single";
      this.request = { ...first.publish, path: topicPath(topic, "/messages") };
      if (!first.hasCallersKey) this.key = first.publish.headers["idempotency-key"];
    }
  }

  /** Parses the response, which may cover only the first messages. Throws `bad_answer`. */
  parse(response: unknown): Pick<BatchResponse, "results"> & Partial<BatchResponse> {
    if (this.kind === "single") return { results: [publishedIn(response)] };
    return this.kind === "atomic" ? resultsIn(response, this.messages.length) : separateResultsIn(response);
  }

  /** Called when the request has succeeded. The messages that have no result are sent again. */
  onResults(results: BatchResponse["results"]): void {
    this.onNotStoredBefore();
    for (const [nth, message] of this.messages.entries()) {
      const result = results[nth];
      if (result !== undefined)
        settle(message, result instanceof JangadaError ? { failure: result } : { result });
    }
  }

  /** Notes that an attempt may have stored a message, although there is no result. */
  markUnknown(message: Message): void {
    if (this.kind === "atomic") message.repeats = this;
    else message.hasUsedKey = true;
  }

  /** Called when it turns out that no earlier atomic batch with these messages was stored. */
  onNotStoredBefore(): void {
    for (const message of this.#splitMessages) message.split = undefined;
    for (const message of this.messages) message.repeats = undefined;
  }

  /** Called when another request has used the key of this atomic batch. */
  onKeyTaken(): void {
    const failure = new JangadaError("no_answer", "the response was lost: the message was probably stored");
    for (const message of this.#splitMessages) settle(message, { failure });
    this.onNotStoredBefore();
  }

  /** Halves the batch after a refusal that need not apply to all its messages. */
  onRefused(isTooLarge: boolean): void {
    const { key, messages } = this;
    // Nodes and proxies may have different size limits, so another one may have accepted an earlier attempt.
    if (isTooLarge && key !== undefined && messages.some(({ repeats }) => repeats !== undefined)) {
      const split = { key, messages: [...this.#splitMessages, ...messages] };
      for (const message of split.messages) message.split = split;
    }
    for (const message of messages) {
      message.repeats = undefined;
      message.sizeMax = Math.ceil(messages.length / 2);
    }
  }

  /** Returns whether a failure refuses the batch as a whole, for a reason that need not apply to each message. */
  isRefusal(failure: JangadaError): boolean {
    const { status = 0, code } = failure;
    if (code === "invalid_request" || status === 413) return true;
    // Another refusal does not show whether an earlier attempt was stored, so its messages cannot be sent anew.
    if (this.messages.some(({ repeats }) => repeats !== undefined)) return false;
    if (hasCode(failure, "not_authorized", "invalid_topic", "topic_not_found")) return false;
    return status === 507 || (status >= 400 && status < 500 && status !== 401);
  }

  get #splitMessages(): readonly Message[] {
    return this.messages[0]?.split?.messages ?? [];
  }
}

export function mayBeStored({ hasUsedKey, repeats, split }: Message): boolean {
  return hasUsedKey || repeats !== undefined || split !== undefined;
}

/** Gives a message its outcome, unless it has ended. */
export function settle(message: Message, outcome: NonNullable<Message["outcome"]>): void {
  if (message.write.isOver) return;
  const failure = "failure" in outcome ? outcome.failure : undefined;
  const isUnknown = failure instanceof JangadaError && mayBeStored(message);
  message.outcome = isUnknown ? { failure: withUnknownOutcome(failure) } : outcome;
  message.write.end();
}
