/** All open streams of this HTTP server: opens them, keeps them awake with one timer, lists them, ends them. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Login } from "../../../base/access/model.js";
import { limits } from "../../../base/limits/limits.js";
import type { Cancel } from "../../../base/runtime/clock.js";
import { streamPrefixOf } from "../../../services/overview/clients/node-clients.js";
import type { FilterSet } from "../../../topics/filter-set.js";
import { BUFFERS_FULL, type BufferBudget } from "../../buffer-budget.js";
import {
  ConnectionLog,
  connectionLost,
  type Departure,
  DISCONNECTED,
  KICKED,
  STOPPING,
} from "../../connection-log.js";
import type { ConnectedClient } from "../../protocol-server.js";
import { RetainedQueue } from "../../retained-queue.js";
import { accountWithRoom, keptFilters, readableFilters, takePlace } from "../access/stream-rights.js";
import type { HttpContext } from "../context.js";
import { outletOf } from "./outlet.js";
import { PresenceWatch, type WatchedStream } from "./presence-watch.js";
import { removalOf } from "./removal.js";
import { EventStream, HEARTBEATS_PER_PERIOD } from "./stream.js";
import type { StreamFormat } from "./stream-formats.js";
import type { StreamPlan } from "./stream-plan.js";
import type { StreamPresence } from "./stream-presence.js";

/** Headers that keep proxies and caches from holding a stream back. */
const STREAM_HEADERS = Object.freeze({
  "Cache-Control": "no-cache, no-transform",
  "X-Accel-Buffering": "no",
  "X-Content-Type-Options": "nosniff",
});

const REVOKED: Departure = {
  code: "not_authorized",
  detail: "the login has ended, or a right that this stream needs was revoked",
};
const EXPIRED: Departure = { code: "login_expired", detail: "the login has expired" };
const FAILED: Departure = { code: "internal", detail: "the stream failed" };
const COMPLETE: Departure = { code: "ended", detail: "the stream has sent its last message" };
const RENEWED: Departure = {
  code: "renewed",
  detail: "the client is to connect again, to show that it is present",
};
const SILENT: Departure = { code: "connection_lost", detail: "the client has stopped answering" };
const TOPIC_DELETED: Departure = { code: "topic_not_found", detail: "the stream's topic was deleted" };

/** The head of a stream's response. */
export function streamHeaders(format: StreamFormat, { by }: Login): Readonly<Record<string, string>> {
  const unstored = by === "open" ? {} : { "Cache-Control": `no-store, ${STREAM_HEADERS["Cache-Control"]}` };
  return { "Content-Type": format.mediaType, ...STREAM_HEADERS, ...unstored };
}

export class EventStreams {
  readonly #context: HttpContext;
  readonly #buffers: BufferBudget;
  readonly #open = new Map<string, EventStream>();
  readonly #log: ConnectionLog;
  /** Streams whose departure is logged. They stay open until their last bytes are sent. */
  readonly #ended = new WeakSet<EventStream>();
  readonly #cancelHeartbeat: Cancel;
  readonly #presenceWatch: PresenceWatch;
  readonly #idPrefix: string;
  #nextId = 1;

  constructor(context: HttpContext, buffers: BufferBudget) {
    this.#buffers = buffers;
    this.#context = context;
    this.#presenceWatch = new PresenceWatch(context.clock);
    this.#idPrefix = streamPrefixOf(context.broker.status().nodeId);
    this.#log = new ConnectionLog(context.logger, context.clock, "sse", context.clientEvents);
    this.#cancelHeartbeat = context.clock.every(limits.sseCommentPeriodMs / HEARTBEATS_PER_PERIOD, () => {
      for (const stream of this.#open.values()) stream.heartbeat();
    });
    context.gate.onChange((isTouched) => this.#review(isTouched));
  }

  /**
   * Opens a stream on an unsent response, which releases `presence` at its end. Returns false if the client has left.
   * Throws a refusal, or an error of `Broker.subscribe`.
   */
  open(
    request: IncomingMessage,
    response: ServerResponse,
    plan: StreamPlan,
    login: Login,
    extraHeaders: Readonly<Record<string, string>>,
    presence: StreamPresence | null,
  ): boolean {
    const { broker, clock, gate, logger, meters, metrics } = this.#context;
    const outlet = outletOf(request, response);
    if (outlet === null) return false;
    const { format, start } = plan;
    const filters = readableFilters(gate, login, plan.filters);
    const account = accountWithRoom(gate, login, filters);
    const id = `${this.#idPrefix}${this.#nextId}`;
    this.#nextId += 1;
    const retained = new RetainedQueue(broker);
    const asOf = plan.retained === "older" && typeof start === "number" ? start : broker.head;
    if (plan.retained !== "none") retained.add(filters.filters, asOf);
    const after = this.#cursorOf(plan, filters, retained);
    const stream: EventStream = new EventStream({
      id,
      response,
      outlet,
      format,
      login,
      filters,
      retained,
      startId: start === "earliest" ? null : broker.eventId(after ?? broker.head),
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
        leavePlace();
        presence?.release();
        if (stream.isComplete) this.#ending(stream, COMPLETE);
        // Otherwise a stream ends its response by itself only when its topic is deleted.
        this.#ending(
          stream,
          response.writableEnded ? TOPIC_DELETED : connectionLost(outlet.wire.errored, DISCONNECTED),
        );
      },
      buffers: this.#buffers,
      evicted: () => {
        metrics.refused(BUFFERS_FULL.code);
        this.#ending(stream, BUFFERS_FULL);
      },
      failed: (error) => {
        logger.error({ client: id, err: error }, "a stream failed and was closed");
        this.#ending(stream, FAILED);
      },
    });
    const subscription = broker.subscribe({ filters, sink: stream, after });
    const leavePlace = takePlace(account, filters);
    const cancelExpiry = gate.atExpiry(login, () => this.#ending(stream, EXPIRED).revoke());
    if (presence !== null) presence.onRevoked = () => this.#ending(stream, REVOKED).revoke();
    const cancelWatch =
      presence && this.#presenceWatch.add(request, response, this.#watched(stream, presence));
    this.#open.set(id, stream);
    this.#log.arrived(stream.view(), {});
    stream.open(subscription, { ...extraHeaders, ...streamHeaders(format, login) });
    return true;
  }

  /** `null` for live. Where `last` or `since` found nothing because all was removed, a stream with `until=end` starts before the gap. */
  #cursorOf({ start, past, end }: StreamPlan, filters: FilterSet, retained: RetainedQueue): number | null {
    if (
      past !== null &&
      end !== null &&
      retained.isEmpty &&
      removalOf(this.#context.broker, filters, 0) === "all"
    )
      return 0;
    return start === "live" ? null : start === "earliest" ? 0 : start;
  }

  #watched(stream: EventStream, presence: StreamPresence): WatchedStream {
    const { broker } = this.#context;
    // A client that is behind would see the end too late, and a browser that is refused its next stream gives up for good.
    const mayRenew = (): boolean =>
      stream.isCaughtUp && broker.memory.lackFor(stream.login.user) === null && broker.readiness().ready;
    return {
      lost: () => this.#ending(stream, SILENT).destroy(),
      renew: async () => {
        if (mayRenew() && (await presence.prolong())) this.#ending(stream, RENEWED).renew();
      },
    };
  }

  /** Logs the first reason for a stream's end. */
  #ending(stream: EventStream, departure: Departure): EventStream {
    if (!this.#ended.has(stream)) this.#log.left(stream.view(), departure);
    this.#ended.add(stream);
    return stream;
  }

  /** Losses come first: widening a stream flushes a topic broker that it may share with others. */
  #review(isTouched: (login: Login) => boolean): void {
    const widened = new Map<EventStream, FilterSet>();
    for (const stream of this.#open.values()) {
      if (!isTouched(stream.login)) continue;
      const filters = keptFilters(this.#context.gate, stream.login, stream.filters);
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

  /** Disconnects a stream; false when there is none of that id. */
  kick(id: string): boolean {
    const stream = this.#open.get(id);
    if (stream !== undefined) this.#ending(stream, KICKED).disconnect();
    return stream !== undefined;
  }

  /** Disconnects the streams that wait for new messages. The others may read the stored ones to the end. */
  sendAway(detail: string): void {
    for (const stream of this.#open.values())
      if (stream.isCaughtUp) this.#ending(stream, { code: "not_ready", detail }).disconnect();
  }

  /** Ends every stream and the heartbeats. */
  close(): void {
    this.#cancelHeartbeat();
    for (const stream of this.#open.values()) this.#ending(stream, STOPPING).disconnect();
    this.#log.report();
  }
}
