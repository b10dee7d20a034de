/**
 * Manages an HTTP server's event streams: opens, lists and closes them, and sends their heartbeats from one
 * shared timer.
 */
import { createHash } from "node:crypto";
import type { ServerResponse } from "node:http";
import { EMPTY } from "../../../../common/lists.ts";
import type { Identity } from "../../../base/access/model.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Cancel } from "../../../base/runtime/clock.ts";
import { givenBounds } from "../../../base/runtime/given-memory.ts";
import { streamPrefixOf } from "../../../services/overview/clients/node-clients.ts";
import { Watches } from "../../../services/watches/watches.ts";
import { fanoutShares } from "../../../topics/fanout-memory.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import type { Subscription } from "../../../topics/subscriber.ts";
import { BUFFERS_FULL, type BufferBudget } from "../../buffer-budget.ts";
import {
  ConnectionLog,
  connectionLost,
  DISCONNECTED,
  type DisconnectReason,
  KICKED,
  STOPPING,
} from "../../connection-log.ts";
import type { ConnectedClient } from "../../protocol-server.ts";
import { RetainedQueue } from "../../retained-queue.ts";
import {
  checkStreamQuota,
  readableFilters,
  reauthorizeFilters,
  reserveStreamQuota,
} from "../access/stream-permissions.ts";
import type { HttpContext } from "../context.ts";
import { outletOf } from "./outlet.ts";
import { PresenceWatch, type WatchedStream } from "./presence-watch.ts";
import { removalOf } from "./removal.ts";
import { EventStream, HEARTBEATS_PER_PERIOD } from "./stream.ts";
import type { StreamFormat } from "./stream-formats.ts";
import { ResponseOutput, type StreamHeaders, type StreamOutput } from "./stream-output.ts";
import type { StreamPlan } from "./stream-plan.ts";
import type { StreamPresence } from "./stream-presence.ts";
import { watchScopeOf } from "./watch-plan.ts";

const REVOKED: DisconnectReason = {
  code: "not_authorized",
  detail: "the credentials are no longer valid, or a permission that this stream needs was revoked",
};
const EXPIRED: DisconnectReason = { code: "login_expired", detail: "the login has expired" };
const FAILED: DisconnectReason = { code: "internal", detail: "the stream failed" };
const COMPLETE: DisconnectReason = { code: "ended", detail: "the stream has sent its last message" };
const RENEWED: DisconnectReason = {
  code: "renewed",
  detail: "the client is to connect again, to show that it is present",
};
const SILENT: DisconnectReason = { code: "connection_lost", detail: "the client has stopped answering" };
const TOPIC_DELETED: DisconnectReason = { code: "topic_not_found", detail: "the stream's topic was deleted" };

/**
 * Returns the response headers for an event stream, as a new object. They stop proxies and caches from
 * buffering the stream.
 */
export function streamHeaders(
  format: Pick<StreamFormat, "mediaType">,
  { by }: Identity,
): Record<string, string> {
  return {
    "Content-Type": format.mediaType,
    "Cache-Control": by === "open" ? "no-cache, no-transform" : "no-store, no-cache, no-transform",
    "X-Accel-Buffering": "no",
    "X-Content-Type-Options": "nosniff",
  };
}

/** The response header that changes when a stream may read other topics than before, as after a new token. */
export const SCOPE_HEADER = "Jangada-Scope";

function scopeOf({ key }: FilterSet, { hiddenBeforeMs }: StreamPlan): string {
  return createHash("sha256").update(`${hiddenBeforeMs} ${key}`).digest("base64url").slice(0, 11);
}

export class EventStreams {
  readonly #context: HttpContext;
  readonly #buffers: BufferBudget;
  readonly #open = new Map<string, EventStream>();
  readonly #log: ConnectionLog;
  /**
   * The event streams whose disconnect has already been logged. The server logs it when it decides to end a
   * stream, but the stream closes only later, after its last bytes are sent. This set prevents a second log
   * line at that point.
   */
  readonly #ended = new WeakSet<EventStream>();
  readonly #cancelHeartbeat: Cancel;
  readonly #presenceWatch: PresenceWatch;
  readonly #watches: Watches;
  readonly #idPrefix: string;
  #nextId = 1;

  constructor(context: HttpContext, buffers: BufferBudget) {
    this.#buffers = buffers;
    this.#context = context;
    this.#presenceWatch = new PresenceWatch(context.clock);
    const { listBytes } = fanoutShares(givenBounds().fanoutBytes);
    this.#watches = new Watches(context.broker, context.clock, listBytes);
    this.#idPrefix = streamPrefixOf(context.broker.status().nodeId);
    this.#log = new ConnectionLog(context.logger, context.clock, "sse", context.clientEvents);
    this.#cancelHeartbeat = context.clock.every(limits.sseCommentPeriodMs / HEARTBEATS_PER_PERIOD, () => {
      for (const stream of this.#open.values()) stream.heartbeat();
    });
    context.gate.onChange((isTouched) => this.#review(isTouched));
  }

  /** Returns the output for a response whose headers have not been sent, or `null` if the client has disconnected. */
  outputOf(response: ServerResponse): ResponseOutput | null {
    const outlet = outletOf(response.req, response);
    return outlet && new ResponseOutput(response, outlet, this.#buffers);
  }

  /**
   * Opens an event stream. `presence`, if given, shows the client as online until the stream closes. Throws a
   * permission or quota error, or an error from `Broker.subscribe`.
   */
  open(
    response: ServerResponse,
    output: StreamOutput,
    plan: StreamPlan,
    identity: Identity,
    headers: StreamHeaders,
    presence: StreamPresence | null,
  ): void {
    const { broker, clock, gate, logger, meters, metrics } = this.#context;
    const { outlet } = output;
    const { format, latestMs, start, starts, waitsForAccess, watch } = plan;
    const filters = readableFilters(gate, identity, plan.filters, {
      withPublisher: format.withPublisher,
      waitsForAccess,
    });
    const quota = { connections: output.connections, subscriptions: filters.size };
    const account = checkStreamQuota(gate, identity, quota);
    const id = `${this.#idPrefix}${this.#nextId}`;
    this.#nextId += 1;
    const retained = this.#retainedOf(plan, filters);
    const after = this.#cursorOf(plan, filters, retained);
    const stream: EventStream = new EventStream({
      id,
      output,
      format,
      identity,
      filters,
      starts,
      probe: latestMs === undefined || watch !== null ? undefined : outlet.createProbe(),
      retained,
      startId: start === "earliest" || watch !== null ? null : broker.eventId(after ?? broker.head),
      removal: plan.end === null ? null : (position) => removalOf(broker, filters, position),
      lostId: plan.lostId,
      connectedAtMs: clock.nowMs(),
      scheduler: clock.scheduler,
      metrics,
      meters,
      eventId: (position) => broker.eventId(position),
      closed: () => {
        if (!this.#open.delete(id)) return;
        cancelExpiry();
        cancelWatch?.();
        releaseQuota();
        presence?.release();
        if (stream.isComplete) this.#ending(stream, COMPLETE);
        // Log why the stream closed, unless that was already logged. Two causes are not logged elsewhere: the
        // server ended the response because the topic was deleted, or the connection was lost.
        this.#ending(
          stream,
          output.isEnded ? TOPIC_DELETED : connectionLost(outlet.wire.errored, DISCONNECTED),
        );
      },
      evicted: () => {
        metrics.refused(BUFFERS_FULL.code);
        this.#ending(stream, BUFFERS_FULL);
      },
      failed: (error) => {
        logger.error({ client: id, err: error }, "a stream failed and was closed");
        this.#ending(stream, FAILED);
      },
    });
    const subscription = this.#subscribe(stream, plan, after);
    const releaseQuota = reserveStreamQuota(account, quota);
    const cancelExpiry = gate.atExpiry(identity, () => this.#ending(stream, EXPIRED).revoke());
    if (presence !== null) presence.onRevoked = () => this.#ending(stream, REVOKED).revoke();
    const cancelWatch =
      presence && this.#presenceWatch.add(response.req, response, this.#watched(stream, presence));
    this.#open.set(id, stream);
    this.#log.arrived({ id, user: identity.user, address: outlet.address }, {});
    stream.open(subscription, { ...headers, [SCOPE_HEADER]: scopeOf(filters, plan) });
    if (watch !== null) subscription.resume();
  }

  #subscribe(sink: EventStream, plan: StreamPlan, after: number | null): Omit<Subscription, "follow"> {
    const { filters } = sink;
    const { latestMs, starts, watch } = plan;
    if (watch !== null) return this.#watches.open(sink, watchScopeOf(this.#context, plan, filters), watch);
    // Latest-value delivery does not scan the history, so a timeline would save it nothing.
    const timeline = latestMs === undefined ? starts?.timeline(filters) : undefined;
    return this.#context.broker.subscribe({
      filters: timeline?.filters ?? filters,
      changes: timeline?.changes ?? EMPTY,
      latestMs,
      sink,
      after,
    });
  }

  #sinceMsOf({ hiddenBeforeMs }: StreamPlan): number {
    return hiddenBeforeMs && this.#context.broker.state.calendar.logTimeOf(hiddenBeforeMs);
  }

  /** Returns the queue of the retained messages with which a stream begins. */
  #retainedOf(plan: StreamPlan, filters: FilterSet): RetainedQueue {
    const { broker } = this.#context;
    const { retained, start, starts } = plan;
    const queue = new RetainedQueue(broker, this.#sinceMsOf(plan));
    if (retained === "none") return queue;
    const asOf = retained === "older" && typeof start === "number" ? start : broker.head;
    if (starts === null) queue.add(filters.filters, () => asOf);
    else queue.add(starts.withRetained(filters).filters, starts.startOf);
    return queue;
  }

  /**
   * Returns the message position after which an event stream starts, or `null` to send only new messages.
   *
   * There is one special case. A client with `?until=end` asks for past messages, but retention has deleted
   * them all, possibly including the final one that it waits for. Its stream starts at 0, before the deleted
   * messages, so that the client gets a `gap` event instead of waiting forever.
   */
  #cursorOf({ start, history, end }: StreamPlan, filters: FilterSet, retained: RetainedQueue): number | null {
    if (
      history !== null &&
      end !== null &&
      retained.isEmpty &&
      removalOf(this.#context.broker, filters, 0) === "all"
    )
      return 0;
    return start === "live" ? null : start === "earliest" ? 0 : start;
  }

  #watched(stream: EventStream, presence: StreamPresence): WatchedStream {
    const { broker } = this.#context;
    // The server checks that a client is still online by ending its stream and expecting a prompt reconnect.
    // Skip that if the client has messages left to read, because it would reconnect only after reading them.
    // Also skip it if this node would reject the new request, because a browser would then stop retrying.
    const mayRenew = (): boolean =>
      stream.isCaughtUp && broker.memory.lackFor(stream.identity.user) === null && broker.readiness().ready;
    return {
      lost: () => this.#ending(stream, SILENT).destroy(),
      renew: async () => {
        if (mayRenew() && (await presence.prolong())) this.#ending(stream, RENEWED).renew();
      },
    };
  }

  /**
   * Logs why a stream is ending, unless a reason has already been logged. Returns the stream for chaining.
   */
  #ending(stream: EventStream, departure: DisconnectReason): EventStream {
    if (!this.#ended.has(stream)) this.#log.left(stream.view(), departure);
    this.#ended.add(stream);
    return stream;
  }

  /**
   * Rechecks the permissions of open event streams after the access rules change. `isTouched` selects the
   * affected clients.
   *
   * It closes the streams that lost access before it adds topics to those that gained access. The order
   * matters, because changing one stream's filters flushes pending messages to all streams that have the same
   * filters. One of those could belong to a client that may no longer read them.
   */
  #review(isTouched: (identity: Identity) => boolean): void {
    const widened = new Map<EventStream, FilterSet>();
    for (const stream of this.#open.values()) {
      if (!isTouched(stream.identity)) continue;
      const filters = reauthorizeFilters(
        this.#context.gate,
        stream.identity,
        stream.filters,
        stream.withPublisher,
      );
      if (filters === null) this.#ending(stream, REVOKED).revoke();
      else if (filters !== stream.filters) widened.set(stream, filters);
    }
    for (const [stream, filters] of widened) stream.widen(filters);
  }

  get size(): number {
    return this.#open.size;
  }

  clients(): readonly ConnectedClient[] {
    return [...this.#open.values()];
  }

  has(id: string): boolean {
    return this.#open.has(id);
  }

  /** Disconnects the stream with this id. Returns false if there is none. */
  kick(id: string): boolean {
    const stream = this.#open.get(id);
    if (stream !== undefined) this.#ending(stream, KICKED).disconnect();
    return stream !== undefined;
  }

  /**
   * Disconnects the event streams that have sent all of this node's messages, so that their clients can try
   * another node. Streams that are still sending stored messages stay open. `detail` is the reason to log.
   */
  sendAway(detail: string): void {
    for (const stream of this.#open.values())
      if (stream.isCaughtUp) this.#ending(stream, { code: "not_ready", detail }).disconnect();
  }

  /** Disconnects every stream and stops the heartbeat timer. */
  close(): void {
    this.#cancelHeartbeat();
    for (const stream of this.#open.values()) this.#ending(stream, STOPPING).disconnect();
    this.#log.report();
  }
}
