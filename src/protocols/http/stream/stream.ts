/**
 * One open stream: a subscriber whose sink is a wire, which is a socket or an HTTP/2 stream. The head goes through Node's
 * response; batches go straight to the wire, as bytes that all streams of the format share. Once the wire buffers its
 * limit (plus one batch) the stream is not writable, and it resumes from its cursor after the wire has drained.
 */

import type { ServerResponse } from "node:http";
import type { Writable } from "node:stream";
import type { Scheduler } from "../../../../common/scheduler.js";
import type { Login } from "../../../base/access/model.js";
import { limits } from "../../../base/limits/limits.js";
import type { ProtocolMetrics } from "../../../base/runtime/metrics.js";
import type { Backlog } from "../../../services/overview/lags.js";
import type { Meter, Meters } from "../../../services/overview/meters.js";
import type { FilterSet } from "../../../topics/filter-set.js";
import type { DeliveryBatch, SubscriberSink, Subscription } from "../../../topics/subscriber.js";
import { BufferAccount, type BufferBudget } from "../../buffer-budget.js";
import type { ClientView, ConnectedClient } from "../../protocol-server.js";
import type { RetainedQueue } from "../../retained-queue.js";
import { SendQueue } from "../../send-queue.js";
import { chunkOf, type SharedBytes } from "./chunked.js";
import { withEndReached, withRetainedToCome } from "./cursor.js";
import type { Outlet } from "./outlet.js";
import type { Removal } from "./removal.js";
import type { End, StreamFormat } from "./stream-formats.js";

const RETAINED_PAGE_MESSAGES = 256;

/** Calls of `heartbeat` per `limits.sseCommentPeriodMs`. A comment comes early by at most one such interval. */
export const HEARTBEATS_PER_PERIOD = 5;

export interface StreamOptions {
  readonly id: string;
  readonly response: ServerResponse;
  readonly outlet: Outlet;
  readonly format: StreamFormat;
  readonly login: Login;
  /** Narrowed to the rights of the login. */
  readonly filters: FilterSet;
  /** Retained messages that come first; empty when none were asked for. */
  readonly retained: RetainedQueue;
  /** `null` starts at the earliest kept message, and reports no gap before it unless it has `removal`. */
  readonly startId: string | null;
  /** Only with `until=end`; see `removalOf`. */
  readonly removal: ((after: number) => Removal) | null;
  /** The reader's id, if a restore or a recovery lost that part of the stream. */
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
  readonly #options: StreamOptions;
  readonly #wire: Writable;
  readonly #output: SendQueue;
  readonly #isChunked: boolean;
  #filters: FilterSet;
  #subscription: Subscription | null = null;
  /** Calls of `heartbeat` since something was written. */
  #silentFor = 0;
  #hasBegun = false;
  /** All retained messages are sent, so ids no longer need `withRetainedToCome`. */
  #isPlaced = false;
  #over = false;
  /** The first end among the retained messages. The stream goes on until its cursor has reached it. */
  #retainedEnd: End | null = null;
  #isComplete = false;
  #isEvicted = false;

  constructor(options: StreamOptions) {
    this.id = options.id;
    this.#options = options;
    this.#filters = options.filters;
    this.#wire = options.outlet.wire;
    this.#isChunked = options.outlet.isChunked;
    this.writesLater = options.outlet.protocol === "HTTP/2";
    const account = new BufferAccount(this);
    account.user = options.login.user;
    this.#output = new SendQueue({
      stream: this.#wire,
      budget: options.buffers,
      account,
      isEncrypted: options.outlet.isEncrypted,
      onDrain: this.#drained,
    });
  }

  /** Sends the head and the first bytes in one write, and follows the subscription from here on. */
  open(subscription: Subscription, headers: Readonly<Record<string, string>>): void {
    const { format, response } = this.#options;
    this.#subscription = subscription;
    this.#output.open();
    response.once("close", () => this.#finish());
    this.#wire.cork();
    response.writeHead(200, headers);
    response.flushHeaders();
    const { lostId, retained, startId } = this.#options;
    this.#isPlaced = retained.isEmpty;
    const id = startId === null || this.#isPlaced ? startId : withRetainedToCome(startId);
    const gap = lostId === undefined || startId === null ? "" : format.gap(lostId, startId, this.#isPlaced);
    this.#write(chunkOf(format.opening + gap + (id === null ? "" : format.place(id))));
    this.#sendRetained();
    this.#wire.uncork();
  }

  get login(): Login {
    return this.#options.login;
  }

  /** Whether it has ended because of `until=end`. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** Whether it has sent all that this node has for it. */
  get isCaughtUp(): boolean {
    return this.#isPlaced && this.#subscription?.behind === false && this.#output.backlogBytes === 0;
  }

  get filters(): FilterSet {
    return this.#filters;
  }

  /** The same filters with more readable parts, from the present head on. */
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

  /** A retained end is older than the start, or retention may have removed it from the stream, so no batch need bring it. */
  moved(cursor: number): void {
    const end = this.#retainedEnd;
    if (end !== null && this.#isPlaced && cursor >= end.position) this.#complete(end);
  }

  isWritable(): boolean {
    return this.#options.retained.isEmpty && this.#hasRoom();
  }

  gap(after: number, resumedAt: number): void {
    const { eventId, filters, format, removal, startId } = this.#options;
    // A reader with a retained end has the outcome, and does not wait in vain.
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

  /** Sends a comment with the cursor after a period of silence, unless the wire still has unsent bytes. */
  heartbeat(): void {
    const { eventId, format } = this.#options;
    this.#silentFor += 1;
    if (this.#silentFor < HEARTBEATS_PER_PERIOD || this.#output.backlogBytes > 0) return;
    if (this.#over || !this.#isPlaced) return;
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

  /** Ends a stream that has caught up, and tells the client where to go on. Its connection stays for the next request. */
  renew(): void {
    const { eventId, format } = this.#options;
    if (this.#subscription !== null)
      this.end(format.renewal + format.place(eventId(this.#subscription.cursor)));
  }

  /** Ends a stream that has lost its right. A reader that keeps up keeps its connection, which a pool may reuse at once. */
  revoke(): void {
    if (this.#over) return;
    if (this.#output.backlogBytes > 0) this.destroy();
    else this.end();
  }

  /** Closes the connection, at once when the reader is not reading. */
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

  /** See `BufferOwner`. The subscription ends in the next tick, because it may be delivering now. */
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
      user: this.login.user,
      address: this.#options.outlet.address,
      connectedAtMs,
      subscriptions: filters.asked.map(({ filter }) => filter),
      behind: this.#subscription?.behind ?? false,
    };
  }

  backlog(): Backlog | null {
    if (!this.#subscription?.behind) return null;
    return { cursor: this.#subscription.cursor, subscriptions: this.#filters.asked, unacknowledged: 0 };
  }

  #complete({ topic, position }: End): void {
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

  #hasRoom(): boolean {
    return !this.#isEvicted && this.#output.backlogBytes < limits.subscriberBufferBytesMax;
  }

  /** Sends retained messages as fast as the client reads, then the start id. Live messages wait behind the cursor. */
  #sendRetained(): void {
    const { filters, format, retained, scheduler, startId } = this.#options;
    for (let page = 0; !retained.isEmpty && !this.#over && this.#hasRoom(); page += 1) {
      if (page > 0 && scheduler.isDue()) {
        scheduler.later(this.#drained, "retained messages");
        return;
      }
      const encoded = format.retained(retained.next(RETAINED_PAGE_MESSAGES, filters));
      this.#retainedEnd ??= encoded.end;
      this.#send(encoded);
    }
    if (this.#isPlaced || this.#over || !retained.isEmpty) return;
    this.#isPlaced = true;
    // Before the place: a reader that resumed from there would never be told of a retained end.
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
