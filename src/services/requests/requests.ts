/**
 * Implements request-reply: publishes requests and waits for their replies. Every process applies every
 * reply, so a request needs no replicated state and survives a leader change.
 */
import type { Identity } from "../../base/access/model.ts";
import { assertInvariant } from "../../base/errors.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { isReplyTopic } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { PublishCommand } from "../../state-machine/command.ts";
import type { CommandResult, Failed, Published, Reply } from "../../state-machine/effects.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { readMessageProperties } from "../../state-machine/message-properties.ts";
import { RecentReplies } from "./recent-replies.ts";
import { isRepeatable } from "./reply-topic.ts";
import { correlationOf, type MatchedField, TopicReplies } from "./topic-reply.ts";

/**
 * The result of a request: its reply or a failure. `topic` is omitted if the reply arrived under `$reply/`.
 */
export type RequestOutcome =
  { readonly kind: "replied"; readonly reply: Reply; readonly topic?: string } | Failed;

export interface Caller {
  readonly identity: Identity | undefined;
  readonly timeoutMs: number;
  readonly field: MatchedField | null;
  /** A filter for the topics on which the device replies, if it does not reply under `$reply/`. */
  readonly filter?: string | undefined;
  /** Called when the request is committed, or is recognized as a retry of a committed request. */
  published(result: Published): void;
  /**
   * Called exactly once with the outcome, unless the request is cancelled. May be called before `send`
   * returns.
   */
  done(outcome: RequestOutcome): void;
}

type RequestBroker = Pick<NodeBroker, "state" | "submit" | "subscribe" | "topics" | "messages" | "nowMs">;

interface Waiting {
  readonly caller: Caller;
  /**
   * When the request message expires and can no longer be delivered. It is updated from the stored message
   * after the commit, because the state machine may have set a later time.
   */
  expiresAtMs: number;
  /**
   * Whether the request might still be delivered after its expected expiry time, `expiresAtMs`. For example,
   * the request may be a retry whose first attempt is already stored and expires later. If so, a timeout
   * error must not promise the caller that the request will never be delivered.
   */
  mayBeOutlived: boolean;
  isCommitted: boolean;
  cancelTimer: Cancel;
  readonly listeners: Cancel[];
}

const NO_REPLY: RequestOutcome = { kind: "failed", code: "no_reply" };
const UNCONFIRMED: RequestOutcome = {
  kind: "failed",
  code: "no_reply",
  detail:
    "the time was over before the cluster confirmed the request, which may have been delivered; allow a longer ?timeout=, or check the cluster",
};
const PERHAPS_VALID: RequestOutcome = {
  kind: "failed",
  code: "outcome_unknown",
  detail:
    "the time was over before the cluster confirmed the request, and it or an earlier attempt with its Idempotency-Key may still be delivered; ask again with the same key and a longer ?timeout=",
};
const LOST: RequestOutcome = {
  kind: "failed",
  code: "outcome_unknown",
  detail:
    "the request was published, but this node cannot find its reply: messages were deleted or cannot be read",
};

export class Requests {
  readonly #broker: RequestBroker;
  readonly #clock: Clock;
  readonly #waiting = new Set<Waiting>();
  /**
   * The requests that are waiting for a reply, keyed by their Response Topic under `$reply/`. Retries of a
   * request share one topic.
   */
  readonly #byTopic = new Map<string, Set<Waiting>>();
  readonly #recent: RecentReplies;
  readonly #topicReplies: TopicReplies;

  constructor(broker: RequestBroker, clock: Clock) {
    this.#broker = broker;
    this.#clock = clock;
    this.#recent = new RecentReplies(clock);
    this.#topicReplies = new TopicReplies(broker);
  }

  get size(): number {
    return this.#waiting.size;
  }

  /**
   * Publishes a request and waits for its reply. `command` must contain one message with a Response Topic.
   * This method sets the message's expiry, and keeps no reference to its payload while waiting.
   */
  send(command: PublishCommand, caller: Caller): Cancel {
    const [message] = command.messages;
    assertInvariant(message !== undefined, "a request has a message");
    const { properties } = message;
    const expiresAtMs = this.#broker.nowMs() + caller.timeoutMs;
    const waiting: Waiting = {
      caller,
      expiresAtMs,
      mayBeOutlived: command.idempotency !== null,
      isCommitted: false,
      cancelTimer: this.#clock.after(caller.timeoutMs, () => this.#timeOut(waiting)),
      listeners: [],
    };
    this.#waiting.add(waiting);
    this.#broker.submit(
      { ...command, messages: [{ ...message, expiresAtMs }] },
      (result) => this.#applied(waiting, properties, result),
      caller.identity,
    );
    return () => void this.#forget(waiting);
  }

  /** Completes the requests waiting on `topic`. Called when a reply sent by `user` has been applied. */
  replied(topic: string, reply: Reply, user: string): void {
    if (isRepeatable(topic)) this.#recent.add(topic, reply, user);
    for (const waiting of this.#byTopic.get(topic) ?? []) this.#end(waiting, { kind: "replied", reply });
  }

  /**
   * Fails all pending requests because this process will receive no more replies. `reason` is included in the
   * error.
   */
  abandon(reason: string): void {
    const detail = `the request may have been delivered, but its reply cannot come here: ${reason}. Ask again with the same Idempotency-Key`;
    for (const waiting of [...this.#waiting])
      this.#end(waiting, { kind: "failed", code: "outcome_unknown", detail });
  }

  #applied(waiting: Waiting, properties: Uint8Array, result: CommandResult): void {
    if (result.kind === "failed") this.#end(waiting, result);
    if (result.kind !== "published") return;
    waiting.isCommitted = true;
    waiting.caller.published(result);
    const { replayed, firstPosition } = result;
    waiting.mayBeOutlived = true;
    if (!replayed) this.#listen(waiting, properties, firstPosition);
    this.#read(result, (stored) => {
      waiting.expiresAtMs = stored?.expiresAtMs ?? waiting.expiresAtMs;
      waiting.mayBeOutlived = false;
      if (!replayed) return;
      // This request repeats an earlier one with the same idempotency key, and was not published again. The
      // responder saw only the earlier request (`stored`), so wait for the reply on that one's Response
      // Topic.
      if (stored === null) this.#end(waiting, LOST);
      else this.#listen(waiting, stored.properties, firstPosition);
    });
  }

  #read({ topic, firstPosition }: Published, then: (stored: StoredMessage | null) => void): void {
    const id = this.#broker.topics.get(topic)?.id;
    const stored = id === undefined ? null : this.#broker.messages.at(id, firstPosition);
    if (stored instanceof Promise) void stored.then(then, () => then(null));
    else then(stored);
  }

  #listen(waiting: Waiting, properties: Uint8Array, after: number): void {
    if (!this.#waiting.has(waiting)) return;
    const topic = readMessageProperties(properties).responseTopic;
    const { field, filter = isReplyTopic(topic) ? null : topic } = waiting.caller;
    if (filter !== null) {
      const expiresAtMs = (): number => waiting.expiresAtMs;
      const wanted = { filter, after, expiresAtMs, correlation: correlationOf(properties), field };
      waiting.listeners.push(
        this.#topicReplies.listen(wanted, (reply) =>
          this.#end(waiting, reply === null ? LOST : { kind: "replied", reply, topic: reply.topic.name }),
        ),
      );
    }
    if (!isReplyTopic(topic)) return;
    const listening = (this.#byTopic.get(topic) ?? new Set()).add(waiting);
    this.#byTopic.set(topic, listening);
    waiting.listeners.push(() => {
      listening.delete(waiting);
      if (listening.size === 0) this.#byTopic.delete(topic);
    });
    const reply = this.#recent.get(topic);
    if (reply !== undefined) this.#end(waiting, { kind: "replied", reply });
  }

  /**
   * Fails a request that got no reply in time. It first waits until the request message has also expired on
   * the cluster's replicated clock, because the error `no_reply` guarantees that the request will not be
   * delivered later.
   */
  #timeOut(waiting: Waiting): void {
    const leftMs = waiting.expiresAtMs - this.#broker.nowMs();
    if (leftMs > 0) waiting.cancelTimer = this.#clock.after(leftMs, () => this.#timeOut(waiting));
    else if (waiting.mayBeOutlived) this.#end(waiting, PERHAPS_VALID);
    else this.#end(waiting, waiting.isCommitted ? NO_REPLY : UNCONFIRMED);
  }

  #end(waiting: Waiting, outcome: RequestOutcome): void {
    if (this.#forget(waiting)) waiting.caller.done(outcome);
  }

  /** Stops tracking a request and cancels its timer and listeners. Returns false if it had already ended. */
  #forget(waiting: Waiting): boolean {
    if (!this.#waiting.delete(waiting)) return false;
    waiting.cancelTimer();
    for (const stop of waiting.listeners) stop();
    return true;
  }
}
