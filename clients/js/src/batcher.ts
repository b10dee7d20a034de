/**
 * Batches a user's consecutive publishes to one topic. When a publish has its turn, its request also carries
 * the messages that are waiting behind it. No message waits for a batch to fill.
 */
import { TIMEOUT_MS } from "./ask.js";
import { areUniform, BATCH_MESSAGES_MAX, batchLength, isLongBacklog, type Waiting } from "./batch-plan.js";
import { type Batch, BatchSender, isRefusal } from "./batch-sender.js";
import { PENDING } from "./caller.js";
import { hasCode, JangadaError, withUnknownOutcome } from "./errors.js";
import { TIMER_MS_MAX } from "./lifetime.js";
import { isUnloading, KEEPALIVE_BYTES_MAX } from "./page-unload.js";
import { type Results, recordBytes } from "./publish-records.js";
import type { CallOptions, Publish, Published } from "./publishing.js";
import { warn } from "./warnings.js";
import type { Write } from "./write.js";
import { isStrict, startQueueTimer, unsentReason, type WriteOrder } from "./write-order.js";

/** A request that is in flight or waiting for a retry. */
interface Sending {
  readonly controller: AbortController;
  readonly unsettled: Set<Message>;
  mayBeDone: boolean;
  finished?: Promise<void>;
}

/**
 * A batch that was split although an attempt had an unknown outcome. Its parts reuse its idempotency key, so
 * the first part that is stored proves that the whole batch was not.
 */
interface Resent {
  readonly key: string | undefined;
  readonly messages: readonly Message[];
}

/** A publish that is encoded and validated, and whose user is identified. */
interface Message extends Waiting {
  readonly order: WriteOrder;
  readonly write: Write;
  readonly topic: string;
  readonly user: string;
  sending?: Sending | undefined;
  resent?: Resent | undefined;
  /** The limit of a batch that starts here. Each refusal halves it, which isolates a refused message. */
  batchSize: number;
  keepsKey: boolean;
  /** Whether a request with this message's idempotency key failed in a way that may have stored it. */
  mayBeStored?: boolean;
  readonly endsAtMs: number;
  /** Rejects the call at its timeout. It is stopped during an attempt. */
  timer?: ReturnType<typeof setTimeout>;
  readonly resolve: (result: Published) => void;
  readonly reject: (failure: unknown) => void;
}

export class Batcher {
  readonly #sender = new BatchSender();
  /** The message of each write that is a publish. It is `undefined` until it is ready. */
  readonly #messages = new WeakMap<Write, Message | undefined>();
  readonly #checkSupport: (batch: Batch) => Promise<void>;

  /** `checkSupport` rejects if the cluster is too old for a batch. */
  constructor(checkSupport: (batch: Batch) => Promise<void>) {
    this.#checkSupport = checkSupport;
  }

  /** Publishes a message, which keeps its place while `prepare` encodes and validates it. */
  publish(
    order: WriteOrder,
    topic: string,
    prepare: () => Promise<Publish>,
    options: CallOptions,
  ): Promise<Published> {
    const { signal, timeoutMs = TIMEOUT_MS, idempotencyKey = null } = options;
    const endsAtMs = performance.now() + Number(timeoutMs);
    return new Promise((resolveCall, rejectCall) => {
      signal?.throwIfAborted();
      const { write, identified } = order.enter([topic], { isStrict: isStrict(options) }, options);
      this.#messages.set(write, undefined);
      let message: Message | undefined;
      const resolve = (result: Published): void => {
        write.end();
        resolveCall(result);
      };
      const reject = (failure: unknown): void => {
        const isUnknown = failure instanceof JangadaError && (message?.mayBeStored || message?.resent);
        write.end();
        rejectCall(isUnknown ? withUnknownOutcome(failure) : failure);
      };
      const abort = (): void =>
        reject(message?.sending?.mayBeDone || message?.mayBeStored ? signal?.reason : unsentReason(signal));
      signal?.addEventListener("abort", abort);
      write.onEnd(() => {
        signal?.removeEventListener("abort", abort);
        if (message !== undefined) this.#remove(message);
      });
      const run = async (): Promise<void> => {
        const publish = await prepare();
        const caller = await identified;
        if (write.isOver) return;
        order.reserve(write, publish.body.length);
        message = {
          order,
          write,
          topic,
          user: String(write.user),
          publish,
          caller,
          batchSize: BATCH_MESSAGES_MAX,
          keepsKey: idempotencyKey !== null,
          timeoutMs: Number(timeoutMs),
          endsAtMs,
          resolve,
          reject,
        };
        this.#deliver(message).catch(reject);
      };
      run().catch(reject);
    });
  }

  /** Sends a message in its turn, unless the request of an earlier message settles it first. */
  async #deliver(message: Message): Promise<void> {
    const { write } = message;
    this.#messages.set(write, message);
    restartTimer(message);
    while (!write.isOver) {
      await write.turn();
      if (!write.isOver) await (message.sending ?? this.#sendFrom(message)).finished;
    }
  }

  #remove(message: Message): void {
    this.#messages.delete(message.write);
    clearTimeout(message.timer);
    // Abort a request only when none of its callers is waiting for it any more.
    const { sending } = message;
    if (sending?.unsettled.delete(message) && sending.unsettled.size === 0) sending.controller.abort();
  }

  /** Sends `first` with the messages that can join it. Those that it leaves unsettled are sent again. */
  #sendFrom(first: Message): Sending {
    const { write, user, order, resent } = first;
    const canSeparate = !resent && this.#sender.supportsSeparate;
    if (!resent && !write.isReleased) this.#releaseLongBacklog(write, canSeparate);
    const ready = [first];
    for (const follower of write.followers()) {
      const message = this.#messages.get(follower);
      if (message === undefined || message.sending || ready.length === first.batchSize) break;
      if (write.isReleased && !follower.isReleased) break;
      ready.push(message);
    }
    // A batch is larger than its messages, so sending them alone fits more into the browser's limit.
    if (isUnloading() && ready.reduce((sum, it) => sum + recordBytes(it.publish), 0) > KEEPALIVE_BYTES_MAX)
      for (const message of ready) message.batchSize = 1;
    const rateLimit = this.#sender.rateLimit(user, order.topicCount(write.user));
    const messages = ready.slice(0, Math.min(first.batchSize, batchLength(ready, rateLimit, canSeparate)));
    const sending: Sending = {
      controller: new AbortController(),
      unsettled: new Set(messages),
      mayBeDone: false,
    };
    const startedAtMs = performance.now();
    for (const message of messages) {
      message.sending = sending;
      message.write.startedAtMs = startedAtMs;
    }
    sending.finished = this.#send(first, messages, sending);
    return sending;
  }

  #releaseLongBacklog(first: Write, canSeparate: boolean): void {
    if (first.placement.isStrict) return;
    const writes = [first];
    for (const write of first.followers()) {
      // A publish that is not ready may still join a batch, so it must not count as a boundary between two.
      const isUnready = this.#messages.has(write) && this.#messages.get(write) === undefined;
      if (
        write.placement.isStrict ||
        isUnready ||
        write.user === PENDING ||
        writes.length === BATCH_MESSAGES_MAX
      )
        break;
      writes.push(write);
    }
    if (
      !isLongBacklog(
        writes.map((write) => this.#messages.get(write)),
        canSeparate,
      )
    )
      return;
    warn(
      "many publishes to one topic cannot be batched, so they are sent concurrently and may be reordered. The cause is a custom fetch, changing tokens, other writes in between, or a 1.0.0 node. Pass ordered: true to keep their order, or ordered: false",
    );
    for (const write of writes) write.release();
  }

  async #send(first: Message, messages: readonly Message[], sending: Sending): Promise<void> {
    const { controller, unsettled } = sending;
    const isSeparate = !first.resent && !messages.every((message) => areUniform(first, message));
    const onAttempt = (mayBeDone: boolean): void => {
      // Restart without the calls that were aborted or timed out. That is unsafe for an atomic batch after an
      // unknown outcome, because its retry is deduplicated only if the body is unchanged.
      if ((isSeparate || !mayBeDone) && unsettled.size < messages.length) controller.abort();
      controller.signal.throwIfAborted();
      sending.mayBeDone = true;
      for (const message of messages) clearTimeout(message.timer);
    };
    const batch: Batch = {
      ask: first.order.askAs(first.write, first.caller),
      user: first.user,
      topic: first.topic,
      publishes: messages.map((message) => message.publish),
      isSeparate,
      signal: controller.signal,
      endsAtMs: Math.max(...messages.map((message) => message.endsAtMs)),
      resentKey: first.resent?.key,
      onAttempt,
      onFailedAttempt: (failure) => onFailedAttempt(sending, failure, isSeparate),
    };
    try {
      await this.#checkSupport(batch);
      const results = await this.#sender.send(batch);
      unsettled.clear();
      settle(messages, results);
    } catch (failure) {
      if (!controller.signal.aborted) this.#splitOrReject(batch, messages, failure);
    }
    for (const message of messages) {
      message.sending = undefined;
      message.write.startedAtMs = undefined;
      if (!message.write.isOver) restartTimer(message);
    }
  }

  #splitOrReject(batch: Batch, messages: readonly Message[], failure: unknown): void {
    // Nodes and proxies may have different size limits, so another one may have accepted an earlier attempt.
    const mustResend = failure instanceof JangadaError && failure.status === 413 && failure.mayBeDone;
    const earlier = messages[0]?.resent?.messages ?? [];
    if (earlier.length > 0 && hasCode(failure, "idempotency_conflict")) {
      const lost = new JangadaError("no_answer", "the response was lost: the message was probably stored");
      for (const message of earlier) message.reject(lost);
    } else if (messages.length > 1 && (mustResend || isRefusal(failure))) {
      for (const message of messages) message.batchSize = Math.ceil(messages.length / 2);
      if (!mustResend || batch.isSeparate) return;
      const resent: Resent = { key: this.#sender.unresolvedKey(batch), messages: [...earlier, ...messages] };
      for (const message of resent.messages) message.resent = resent;
    } else for (const message of messages) message.reject(failure);
  }
}

function settle(messages: readonly Message[], results: Results): void {
  for (const message of messages[0]?.resent?.messages ?? []) message.resent = undefined;
  for (const [nth, result] of results.entries()) {
    if (result instanceof JangadaError) messages[nth]?.reject(result);
    else messages[nth]?.resolve(result);
  }
}

/** Lets each call of a request fail with this error if its timeout ends before the next attempt. */
function onFailedAttempt(sending: Sending, failure: JangadaError, isSeparate: boolean): void {
  sending.mayBeDone = failure.mayBeDone;
  for (const message of sending.unsettled) {
    message.mayBeStored ||= isSeparate && failure.mayBeDone;
    message.keepsKey ||= isSeparate;
    const leftMs = Math.min(Math.max(0, message.endsAtMs - performance.now()), TIMER_MS_MAX);
    message.timer = setTimeout(() => message.reject(failure), leftMs);
  }
}

function restartTimer(message: Message): void {
  clearTimeout(message.timer);
  message.timer = startQueueTimer(message.endsAtMs - performance.now(), message.reject);
}
