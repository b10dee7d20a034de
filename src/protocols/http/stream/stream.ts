/**
 * Implements an open event stream: a subscriber that writes to a socket or an HTTP/2 stream. The headers go
 * through Node's response object. Batches are written directly, as bytes shared by all streams of the same
 * format. When the output buffer reaches its limit (plus at most one batch), delivery pauses, and it resumes
 * from the cursor once the buffer has drained.
 */

import type { ServerResponse } from "node:http";
import type { Writable } from "node:stream";
import type { Scheduler } from "../../../../common/scheduler.js";
import type { Identity } from "../../../base/access/model.js";
import { limits } from "../../../base/limits/limits.js";
import type { ProtocolMetrics } from "../../../base/runtime/metrics.js";
import type { ConnectionBacklog } from "../../../services/overview/lags.js";
import type { Meter, Meters } from "../../../services/overview/meters.js";
import type { FilterSet } from "../../../topics/filter-set.js";
import type { DeliveryBatch, SubscriberSink, Subscription } from "../../../topics/subscriber.js";
import { BufferAccount, type BufferBudget } from "../../buffer-budget.js";
import type { ClientView, ConnectedClient } from "../../protocol-server.js";
import type { RetainedQueue } from "../../retained-queue.js";
import { SendQueue } from "../../send-queue.js";
import { chunkOf, type SharedBytes } from "./chunked.js";
import { withEndReached, withRetainedToCome } from "./cursor.js";
import type { StreamOutlet } from "./outlet.js";
import type { Removal } from "./removal.js";
import type { StreamEnd, StreamFormat } from "./stream-formats.js";

const RETAINED_PAGE_MESSAGES = 256;

/**
 * How often `heartbeat` is called per `limits.sseCommentPeriodMs`. A keep-alive comment is sent at most one
 * such interval early.
 */
export const HEARTBEATS_PER_PERIOD = 5;

export interface EventStreamOptions {
  readonly id: string;
  readonly response: ServerResponse;
  readonly outlet: StreamOutlet;
  readonly format: StreamFormat;
  readonly identity: Identity;
  /** The stream's filters, restricted to the topics that the client may read. */
  readonly filters: FilterSet;
  /** The retained messages to send before any others. The queue is empty if none were requested. */
  readonly retained: RetainedQueue;
  /**
   * The event id after which the stream starts, or `null` to start at the oldest stored message. With `null`,
   * an initial gap is reported only if `removal` confirms it.
   */
  readonly startId: string | null;
  /**
   * Returns whether retention has removed messages after a position (see `removalOf`). It is `null` unless
   * the stream uses `until=end`.
   */
  readonly removal: ((after: number) => Removal) | null;
  /** The client's last event id, set only if that message was lost in a restore or recovery. */
  readonly lostId?: string | undefined;
  readonly connectedAtMs: number;
  readonly metrics: ProtocolMetrics;
  readonly meters: Meters;
  readonly buffers: BufferBudget;
  readonly scheduler: Scheduler;
  readonly eventId: (position: number) => string;
  /** Called when either side has ended the stream, possibly more than once. */
  readonly closed: (stream: EventStream) => void;
  /** Called before the stream is closed because the buffer budget is exceeded. */
  readonly evicted: () => void;
  readonly failed: (error: unknown) => void;
}

export class EventStream implements SubscriberSink, ConnectedClient {
  readonly id: string;
  readonly writesLater: boolean;
  meter: Meter | null = null;
  readonly #options: EventStreamOptions;
  readonly #wire: Writable;
  readonly #output: SendQueue;
  readonly #isChunked: boolean;
  #filters: FilterSet;
  #subscription: Subscription | null = null;
  /** The number of `heartbeat` calls since the last write. */
  #silentFor = 0;
  #hasBegun = false;
  /**
   * Whether all retained messages have been sent, so that event ids no longer need the `~retained` suffix.
   */
  #hasSentRetained = false;
  #over = false;
  /**
   * The first retained message with the end-of-stream flag, if any. The stream ends when its cursor reaches
   * that message.
   */
  #retainedEnd: StreamEnd | null = null;
  #isComplete = false;
  #isEvicted = false;

  constructor(options: EventStreamOptions) {
    this.id = options.id;
    this.#options = options;
    this.#filters = options.filters;
    this.#wire = options.outlet.wire;
    this.#isChunked = options.outlet.isChunked;
    this.writesLater = options.outlet.protocol === "HTTP/2";
    const account = new BufferAccount(this);
    account.user = options.identity.user;
    this.#output = new SendQueue({
      stream: this.#wire,
      budget: options.buffers,
      account,
      isEncrypted: options.outlet.isEncrypted,
      onDrain: this.#drained,
    });
  }

  /**
   * Sends the response headers and the stream's first bytes in one write, and starts delivering the
   * subscription's messages.
   */
  open(subscription: Subscription, headers: Readonly<Record<string, string>>): void {
    const { format, response } = this.#options;
    this.#subscription = subscription;
    this.#output.open();
    response.once("close", () => this.#finish());
    this.#wire.cork();
    response.writeHead(200, headers);
    response.flushHeaders();
    const { lostId, retained, startId } = this.#options;
    this.#hasSentRetained = retained.isEmpty;
    const id = startId === null || this.#hasSentRetained ? startId : withRetainedToCome(startId);
    const gap =
      lostId === undefined || startId === null ? "" : format.gap(lostId, startId, this.#hasSentRetained);
    this.#write(chunkOf(format.opening + gap + (id === null ? "" : format.place(id))));
    this.#sendRetained();
    this.#wire.uncork();
  }

  get identity(): Identity {
    return this.#options.identity;
  }

  /** Whether the stream uses `until=end` and has reached its end-of-stream message. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** Whether the stream has sent every matching message that this node has. */
  get isCaughtUp(): boolean {
    return this.#hasSentRetained && this.#subscription?.behind === false && this.#output.backlogBytes === 0;
  }

  get filters(): FilterSet {
    return this.#filters;
  }

  /**
   * Replaces the filters after the client has gained read permissions. The change applies only to messages
   * published from now on.
   */
  widen(filters: FilterSet): void {
    this.#filters = filters;
    this.#subscription?.change(filters);
  }

  deliver(batch: DeliveryBatch): number {
    const { format, retained } = this.#options;
    if (!retained.isEmpty) return batch.after;
    const encoded = batch.encodedBy(format.encoder);
    this.#hasBegun = true;
    if (encoded.messages > 0) this.#send(encoded);
    if (encoded.end !== null) this.#complete(encoded.end);
    return batch.through;
  }

  /**
   * Called when the cursor advances. Ends the stream once the cursor reaches a retained end-of-stream
   * message. That message may never appear in a batch, because it can precede the start or have been removed
   * by retention.
   */
  moved(cursor: number): void {
    const end = this.#retainedEnd;
    if (end !== null && this.#hasSentRetained && cursor >= end.position) this.#complete(end);
  }

  isWritable(): boolean {
    return this.#options.retained.isEmpty && this.#hasCapacity();
  }

  gap(after: number, resumedAt: number): void {
    const { eventId, filters, format, removal, startId } = this.#options;
    // Skip the retention check if the client has received a retained end-of-stream message, because its
    // stream will end anyway.
    const removed = removal === null || this.#retainedEnd !== null ? "none" : removal(after);
    if (startId === null && !this.#hasBegun && removed === "none") return;
    const movesOn = filters.exactTopic !== null;
    this.#write(chunkOf(format.gap(eventId(after), eventId(resumedAt), movesOn, removed === "all")));
  }

  topicDeleted(): void {
    const { filters, format } = this.#options;
    this.end(format.deleted(filters.exactTopic ?? ""));
  }

  failed(error: unknown): void {
    this.#options.failed(error);
    this.destroy();
  }

  /**
   * Sends a keep-alive comment with the current cursor if the stream has been quiet for a whole period and
   * has no unsent output.
   */
  heartbeat(): void {
    const { eventId, format } = this.#options;
    this.#silentFor += 1;
    if (this.#silentFor < HEARTBEATS_PER_PERIOD || this.#output.backlogBytes > 0) return;
    if (this.#over || !this.#hasSentRetained) return;
    if (this.#subscription !== null)
      this.#write(chunkOf(format.heartbeat(eventId(this.#subscription.cursor))));
  }

  /** Ends the response cleanly, after an optional last event. */
  end(lastEvent = ""): void {
    if (this.#over) return;
    this.#over = true;
    this.#subscription?.close();
    this.#write(chunkOf(lastEvent));
    this.#output.whenFlushed(() => this.#options.response.end());
  }

  /**
   * Ends a caught-up stream, telling the client to reconnect immediately and where to resume. The connection
   * stays open for that request.
   */
  renew(): void {
    const { eventId, format } = this.#options;
    if (this.#subscription !== null)
      this.end(format.renewal + format.place(eventId(this.#subscription.cursor)));
  }

  /**
   * Ends a stream whose client has lost its permission. If no output is pending, the connection stays open,
   * because a connection pool may reuse it immediately.
   */
  revoke(): void {
    if (this.#over) return;
    if (this.#output.backlogBytes > 0) this.destroy();
    else this.end();
  }

  /**
   * Ends the stream and closes its connection. If output is still pending, aborts it instead of waiting for
   * the client.
   */
  disconnect(): void {
    if (this.#output.backlogBytes > 0) this.destroy();
    else {
      this.end();
      this.#options.outlet.hangUp();
    }
  }

  destroy(): void {
    this.#options.outlet.abort();
    this.#finish();
  }

  /**
   * Closes the stream because the shared buffer limit is exceeded. The subscription is closed on the next
   * tick, because it may be in the middle of a delivery.
   */
  evict(): void {
    this.#isEvicted = true;
    this.#over = true;
    this.#options.evicted();
    this.#output.close();
    process.nextTick(() => this.destroy());
  }

  get edge(): "sse" {
    return "sse";
  }

  view(): ClientView {
    const { connectedAtMs, filters } = this.#options;
    return {
      id: this.id,
      edge: this.edge,
      protocol: this.#options.outlet.protocol,
      user: this.identity.user,
      address: this.#options.outlet.address,
      connectedAtMs,
      subscriptions: filters.asked.map(({ filter }) => filter),
      behind: this.#subscription?.behind ?? false,
    };
  }

  backlog(): ConnectionBacklog | null {
    if (!this.#subscription?.behind) return null;
    return { cursor: this.#subscription.cursor, subscriptions: this.#filters.asked, unacknowledged: 0 };
  }

  #complete({ topic, position }: StreamEnd): void {
    const { eventId, format } = this.#options;
    this.#isComplete = true;
    this.end(format.end(topic, withEndReached(eventId(position))));
  }

  #send(encoded: SharedBytes & { readonly messages: number }): void {
    const { meters, metrics } = this.#options;
    this.#write(encoded);
    metrics.messagesOut.inc(encoded.messages);
    metrics.bytesOut.inc(encoded.bare.length);
    meters.of(this).sent(encoded.messages, encoded.bare.length);
  }

  #write(bytes: SharedBytes): void {
    if (bytes.bare.length === 0 || this.#isEvicted) return;
    this.#output.write(this.#isChunked ? bytes.framed : bytes.bare);
    this.#silentFor = 0;
  }

  readonly #drained = (): void => {
    this.#sendRetained();
    if (!this.#over && this.#options.retained.isEmpty) this.#subscription?.resume();
  };

  #hasCapacity(): boolean {
    return !this.#isEvicted && this.#output.backlogBytes < limits.subscriberBufferBytesMax;
  }

  /**
   * Sends retained messages as fast as the client reads them, followed by the start event id. Live messages
   * are held back until then.
   */
  #sendRetained(): void {
    const { filters, format, retained, scheduler, startId } = this.#options;
    for (let page = 0; !retained.isEmpty && !this.#over && this.#hasCapacity(); page += 1) {
      if (page > 0 && scheduler.isDue()) {
        scheduler.later(this.#drained, "retained messages");
        return;
      }
      const encoded = format.retained(retained.next(RETAINED_PAGE_MESSAGES, filters));
      this.#retainedEnd ??= encoded.end;
      this.#send(encoded);
    }
    if (this.#hasSentRetained || this.#over || !retained.isEmpty) return;
    this.#hasSentRetained = true;
    // Check for a retained end-of-stream message before sending the start id, because a client that resumed
    // from that id would never see the end.
    if (this.#subscription !== null) this.moved(this.#subscription.cursor);
    if (startId !== null && !this.#over) this.#write(chunkOf(format.place(startId)));
  }

  #finish(): void {
    this.#over = true;
    this.#output.close();
    this.#options.retained.clear();
    this.#subscription?.close();
    this.#subscription = null;
    this.#options.meters.clients.delete(this);
    this.#options.closed(this);
  }
}
