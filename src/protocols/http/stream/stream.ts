/**
 * One open SSE or NDJSON stream, which delivers the messages of a subscription or a watch to an HTTP client.
 *
 * Delivery pauses when the output buffer reaches its limit, which one batch may exceed. It continues where it
 * stopped once the buffer has drained.
 */

import type { Scheduler } from "../../../../common/scheduler.ts";
import type { CertificateId, Identity } from "../../../base/access/model.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { LinkProbe } from "../../../base/runtime/link-probe.ts";
import type { ProtocolMetrics } from "../../../base/runtime/metrics.ts";
import type { ConnectionBacklog } from "../../../services/overview/statistics/lags.ts";
import type { Meter, Meters } from "../../../services/overview/statistics/meters.ts";
import type { WatchSink } from "../../../services/watches/watch.ts";
import type { WatchPage } from "../../../services/watches/watch-round.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import type { DeliveryBatch, SubscriberSink, Subscription } from "../../../topics/subscriber.ts";
import type { ClientView, ConnectedClient } from "../../protocol-server.ts";
import type { RetainedQueue } from "../../retained-queue.ts";
import { chunkOf, type SharedBytes } from "./chunked.ts";
import { withEndReached, withRetainedToCome } from "./cursor.ts";
import type { FilterStarts } from "./filter-starts.ts";
import type { Removal } from "./removal.ts";
import type { StreamEnd, StreamFormat } from "./stream-formats.ts";
import type { OutputOwner, StreamHeaders, StreamOutput } from "./stream-output.ts";
import { encodedPage } from "./watch-format.ts";

const RETAINED_PAGE_MESSAGES = 256;

/**
 * An event stream sends a heartbeat after this many timer ticks without output. The timer ticks this many
 * times per `limits.sseCommentPeriodMs`, the longest that a stream should be silent.
 *
 * All streams share the timer, so a tick may come right after a write. A heartbeat thus follows 80% to 100%
 * of that period of silence.
 */
export const HEARTBEATS_PER_PERIOD = 5;

type StreamSource = Omit<Subscription, "follow">;

export interface EventStreamOptions {
  readonly id: string;
  readonly output: StreamOutput;
  readonly format: StreamFormat;
  readonly identity: Identity;
  /** The stream's filters, restricted to the topics that the client may read. */
  readonly filters: FilterSet;
  /** The start of each filter, or `null` if they all start together. */
  readonly starts: FilterStarts | null;
  /** The probe of the client's connection. Only latest-value delivery has one. */
  readonly probe: LinkProbe | undefined;
  /** The retained messages to send before any others. The queue is empty if none were requested. */
  readonly retained: RetainedQueue;
  /**
   * The event id after which the stream starts, or `null` to start at the oldest stored message.
   *
   * With `null`, the stream normally does not report that retention has deleted older messages. It does with
   * `?until=end`, because that client waits for a message flagged as final, which may be among the deleted
   * ones.
   */
  readonly startId: string | null;
  /**
   * Returns whether retention has deleted none, some or all of this stream's messages after position `after`.
   * It is set only for an `?until=end` stream, whose client could otherwise wait forever for a deleted final
   * message.
   */
  readonly removal: ((after: number) => Removal) | null;
  /**
   * The event id from which the client asked to resume, if that message was lost when the cluster was
   * restored from a backup or recovered. The stream then begins with a `gap` event.
   */
  readonly lostId?: string | undefined;
  readonly connectedAtMs: number;
  readonly metrics: ProtocolMetrics;
  readonly meters: Meters;
  readonly scheduler: Scheduler;
  readonly eventId: (position: number) => string;
  /** Called when either side has ended the stream, possibly more than once. */
  readonly closed: (stream: EventStream) => void;
  /** Called before the stream is closed because the buffer budget is exceeded. */
  readonly evicted: () => void;
  readonly failed: (error: unknown) => void;
}

export class EventStream implements SubscriberSink, WatchSink, OutputOwner, ConnectedClient {
  readonly id: string;
  readonly writesLater: boolean;
  meter: Meter | null = null;
  readonly #options: EventStreamOptions;
  readonly #output: StreamOutput;
  #filters: FilterSet;
  #subscription: StreamSource | null = null;
  /** How long this stream has written nothing, in ticks of the heartbeat timer. */
  #silentFor = 0;
  #hasBegun = false;
  /**
   * Whether the stream has finished sending the MQTT retained messages with which it begins. Until then, the
   * client's last event id ends in `~retained`. If the client reconnects with such an id, the server knows to
   * send the retained messages again.
   */
  #hasSentRetained = false;
  #over = false;
  /**
   * The first MQTT retained message sent on this stream that its publisher flagged as final, if any. A stream
   * with `?until=end` must stop at such a message.
   *
   * It cannot stop right away, because retained messages are sent first, ahead of older messages that the
   * client also asked for. So the message is remembered here until those have been delivered.
   */
  #retainedEnd: StreamEnd | null = null;
  #isComplete = false;
  #isEvicted = false;

  constructor(options: EventStreamOptions) {
    this.id = options.id;
    this.#options = options;
    this.#filters = options.filters;
    this.#output = options.output;
    this.writesLater = options.output.outlet.protocol === "HTTP/2";
  }

  /**
   * Sends the response headers and the stream's first bytes in one write, and starts delivering the
   * subscription's messages.
   */
  open(subscription: StreamSource, headers: StreamHeaders): void {
    const { format, lostId, probe, retained, startId } = this.#options;
    const { wire } = this.#output.outlet;
    this.#subscription = subscription;
    this.#hasSentRetained = retained.isEmpty;
    const id = startId === null || this.#hasSentRetained ? startId : withRetainedToCome(startId);
    const gap =
      lostId === undefined || startId === null ? "" : format.gap(lostId, startId, this.#hasSentRetained);
    const opening = format.opening + gap + (id === null ? "" : format.place(id));
    wire.cork();
    this.#output.open(this, headers, opening);
    probe?.wrote(Buffer.byteLength(opening));
    this.#sendRetained();
    wire.uncork();
  }

  get identity(): Identity {
    return this.#options.identity;
  }

  /**
   * Whether this stream has ended because it reached a message flagged as final, as the client requested with
   * `?until=end`.
   */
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

  get withPublisher(): boolean {
    return this.#options.format.withPublisher;
  }

  /**
   * Replaces this event stream's topic filters with broader ones, after its client has been allowed to read
   * more topics. Only a watch sends what was published to those topics earlier.
   */
  widen(filters: FilterSet): void {
    this.#filters = filters;
    this.#subscription?.change(filters);
  }

  deliver(batch: DeliveryBatch): number {
    const { format, retained, starts } = this.#options;
    if (!retained.isEmpty) return batch.after;
    const encoded = (starts?.visible(batch) ?? batch).encodedBy(format.encoder);
    this.#hasBegun = true;
    if (encoded.messages > 0) this.#send(encoded);
    if (encoded.end !== null) this.#complete(encoded.end);
    return batch.through;
  }

  show(page: WatchPage): void {
    this.#send(encodedPage(page, this.#options.format, this.#options.eventId));
  }

  /**
   * Called when all messages up to position `cursor` have been delivered.
   *
   * A stream with `?until=end` stops at a message flagged as final. If that message was sent up front as a
   * retained message, this ends the stream once `cursor` reaches its position. Waiting for it to appear among
   * the ordinary messages would not work: it may be older than the stream's start, or deleted from the
   * history.
   */
  moved(cursor: number): void {
    const end = this.#retainedEnd;
    if (end !== null && this.#hasSentRetained && cursor >= end.position) this.#complete(end);
  }

  isWritable(): boolean {
    return this.#options.retained.isEmpty && this.#hasCapacity();
  }

  isDrained(): boolean {
    return this.#output.backlogBytes === 0 && (this.#options.probe?.isDrained() ?? true);
  }

  gap(after: number, resumedAt: number): void {
    const { eventId, filters, format, removal, startId, starts } = this.#options;
    // A client with `?until=end` waits for a message flagged as final, so it must be told if retention may
    // have deleted that message. Skip the check if the client has already received it as an MQTT retained
    // message.
    const removed = removal === null || this.#retainedEnd !== null ? "none" : removal(after);
    if (startId === null && !this.#hasBegun && removed === "none") return;
    if (starts !== null && resumedAt <= starts.gapsAfter && removed === "none") return;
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
   * Called on each tick of the heartbeat timer. Sends a heartbeat if the stream has written nothing for
   * `HEARTBEATS_PER_PERIOD` ticks and has no unsent output. In SSE, the heartbeat carries the event id from
   * which the client should resume.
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
    this.#output.end();
  }

  /**
   * Ends the response and tells the client to reconnect immediately, resuming at the current position. Call
   * it only when the client has been sent all messages. The HTTP connection stays open for the new request.
   */
  renew(): void {
    const { eventId, format } = this.#options;
    if (this.#subscription !== null)
      this.end(format.renewal + format.place(eventId(this.#subscription.cursor)));
  }

  /**
   * Ends the event stream because its client is no longer authorized. If there is unsent output, the stream
   * is aborted to discard it. Otherwise only the response is ended. Closing the connection too could break
   * the client's next request, which may reuse it immediately.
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
      this.#output.hangUp();
    }
  }

  destroy(): void {
    this.#output.abort();
    this.finish();
  }

  /**
   * Closes this event stream to free memory, because connections together have exceeded the buffer limit.
   * Output stops at once. The remaining cleanup waits for the next tick, because this call can come while
   * messages are being delivered to the stream.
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
      protocol: this.#output.outlet.protocol,
      user: this.identity.user,
      address: this.#output.outlet.address,
      connectedAtMs,
      subscriptions: filters.asked.map(({ filter }) => filter),
      behind: this.#subscription?.behind ?? false,
    };
  }

  certificate(): CertificateId | undefined {
    return this.identity.certificates?.[0];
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
    this.#output.write(bytes);
    this.#options.probe?.wrote(bytes.bare.length);
    this.#silentFor = 0;
  }

  readonly drained = (): void => {
    this.#sendRetained();
    if (!this.#over && this.#options.retained.isEmpty) this.#subscription?.resume();
  };

  #hasCapacity(): boolean {
    return !this.#isEvicted && this.#output.backlogBytes < limits.subscriberBufferBytesMax;
  }

  /**
   * Sends the retained messages with which the stream begins, as fast as the client reads them. Then sets the
   * client's last event id to the stream's start position. Other messages are delivered only after that.
   */
  #sendRetained(): void {
    const { filters, format, retained, scheduler, startId } = this.#options;
    for (let page = 0; !retained.isEmpty && !this.#over && this.#hasCapacity(); page += 1) {
      if (page > 0 && scheduler.isDue()) {
        scheduler.later(this.drained, "retained messages");
        return;
      }
      const encoded = format.retained(retained.next(RETAINED_PAGE_MESSAGES, filters));
      this.#retainedEnd ??= encoded.end;
      this.#send(encoded);
    }
    if (this.#hasSentRetained || this.#over || !retained.isEmpty) return;
    this.#hasSentRetained = true;
    // If one of the retained messages was flagged as final, an `?until=end` stream may already be complete,
    // and `moved` ends it. Do that before setting the client's last event id to `startId`. A client that
    // reconnected with that id would not get the retained messages again, and would wait forever for the
    // final one.
    if (this.#subscription !== null) this.moved(this.#subscription.cursor);
    if (startId !== null && !this.#over) this.#write(chunkOf(format.place(startId)));
  }

  finish(): void {
    this.#over = true;
    this.#output.close();
    this.#options.retained.clear();
    this.#subscription?.close();
    this.#subscription = null;
    this.#options.meters.clients.delete(this);
    this.#options.closed(this);
  }
}
