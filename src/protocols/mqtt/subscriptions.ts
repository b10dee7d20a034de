/**
 * Manages one client's subscriptions. Shared subscriptions, and all subscriptions of a persistent session,
 * are in the replicated state. The others are local: they are stored here and end with the connection.
 *
 * SUBSCRIBE and UNSUBSCRIBE (MQTT 3.1.1 and 5.0, 3.8 and 3.10) accept or reject each filter separately. For
 * replicated subscriptions, the acknowledgement waits for the commit. Local subscriptions take effect once
 * the current chunk of input is handled.
 */
import { narrowedBytes, type Permissions } from "../../base/access/permissions.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import type { SubscriptionOptions } from "../../state-machine/command.ts";
import { LATE } from "../../state-machine/effects.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";
import { addCount } from "../../topics/filter.ts";
import type { ClientAccess } from "./authentication.ts";
import { type Connection, Pause } from "./connection.ts";
import type { ServerContext } from "./context.ts";
import type { ClientSession } from "./delivery/context.ts";
import type { MqttDelivery } from "./delivery/delivery.ts";
import type { LocalSubscription } from "./delivery/latest-source.ts";
import { PublisherStamps } from "./delivery/publisher-stamps.ts";
import type { RequestedHistory } from "./delivery/retained-source.ts";
import type { ConnectFields } from "./packets/connect.ts";
import { LEVEL_3_1_1, type ProtocolLevel } from "./packets/protocol.ts";
import { Reason } from "./packets/reason-codes.ts";
import { isUnanswerable, type MqttRefusalCode, reasonFor } from "./packets/refusal.ts";
import { decodeUnsubscribe, encodeUnsuback, type FilterName } from "./packets/subscribe.ts";
import { isSysFilter } from "./sys/sys-board.ts";

/** The part of a `Client` that its subscriptions use. */
export interface SubscribingClient {
  readonly id: string;
  readonly context: ServerContext;
  readonly connection: Connection;
  readonly connect: ConnectFields;
  readonly level: ProtocolLevel;
  readonly session: ClientSession;
  readonly access: ClientAccess;
  readonly subscriptions: Subscriptions;
  readonly delivery: MqttDelivery;
  readonly isEnded: boolean;
  readonly isWatchingSys: boolean;
  beforeSubscribe(): void;
  respond(packet: Buffer): void;
  pumpSoon(): void;
  unpause(reason: Pause): void;
  fail(code: MqttRefusalCode, detail: string): void;
}

/** Returns a filter as it was written in SUBSCRIBE, including any `$share/name/` prefix. */
export function fullFilterOf({ filter, share }: Pick<SubscriptionOptions, "filter" | "share">): string {
  return share === "" ? filter : `$share/${share}/${filter}`;
}

/**
 * Returns whether a subscription's Retain Handling option requires retained messages to be sent (MQTT-3.3.1-9
 * to 3.3.1-11).
 */
export function wantsRetained(
  { retainHandling }: Pick<SubscriptionOptions, "retainHandling">,
  existed: boolean,
): boolean {
  return retainHandling === 0 || (retainHandling === 1 && !existed);
}

/**
 * If updating a client's subscriptions takes longer than this, the server stops reading from that client for
 * `COOLDOWN_FACTOR` times as long as the update took. This leaves CPU time for other clients.
 */
const CHANGE_MS = 10;
const COOLDOWN_FACTOR = 4;
/**
 * SUBSCRIBE and UNSUBSCRIBE packets normally queue while the server is handling too many topic filters. A
 * packet up to this size skips the queue, if its client has no other one pending. A simple device thus does
 * not wait behind clients with many filters.
 */
const SMALL_PACKET_BYTES = 256;

type Handler = (client: SubscribingClient, bytes: Buffer, start: number, end: number) => void;

interface PublisherState {
  /** The stamps, or `null` if they must be built again because a local subscription has changed. */
  stamps: PublisherStamps | null;
  /** The session's `subscriptionsVersion` when the stamps were built. */
  version: object | undefined;
}

export class Subscriptions {
  /** The number of filters in SUBSCRIBE packets that are waiting for commit. */
  filtersAsked = 0;
  /** The size of the `within` and `except` lists of the local subscriptions. */
  narrowedBytes = 0;
  readonly #client: SubscribingClient;
  /** The number of SUBSCRIBE and UNSUBSCRIBE packets that are waiting for commit. */
  #pendingCommands = 0;
  #byFilter: Map<string, LocalSubscription> | null = null;
  /** The number of latest-value subscriptions with each interval. */
  #byInterval: Map<number, number> | null = null;
  /**
   * The new subscriptions that asked for retained messages (MQTT 5.0, 3.8.3.1), keyed by filter.
   * `applyChanges` starts sending those messages and clears this map.
   */
  #wanted: Map<string, SubscriptionOptions> | null = null;
  /** The filters of the local subscriptions that have changed since `applyChanges` was last called. */
  #changed: Set<string> | null = null;
  #cancelWait: Cancel | null = null;
  /**
   * What `publisherStamps` was last built from. It is `null` if the client has never asked for publishers, and
   * `undefined` until its session has been checked for such a subscription.
   */
  #publishers: PublisherState | null | undefined;

  constructor(client: SubscribingClient) {
    this.#client = client;
  }

  get isIdle(): boolean {
    return this.#pendingCommands === 0;
  }

  get localCount(): number {
    return this.#byFilter?.size ?? 0;
  }

  /** The number of subscriptions that are active or waiting for commit. */
  get size(): number {
    return this.localCount + (this.#session?.activeCount ?? 0) + this.filtersAsked;
  }

  /** Returns whether the client has a local or a committed subscription to a filter. */
  includes({ filter, share }: FilterName): boolean {
    return (
      (share === "" && this.has(filter)) || this.#session?.activeSubscription(filter, share) !== undefined
    );
  }

  all(): readonly SubscriptionOptions[] {
    return [...this.local(), ...this.#replicated()];
  }

  local(): readonly LocalSubscription[] {
    return this.#byFilter === null ? [] : [...this.#byFilter.values()];
  }

  /** Adds publishers to the client's messages. It is `undefined` unless the client has asked for them. */
  get publisherStamps(): PublisherStamps | undefined {
    if (this.#publishers === null) return undefined;
    const session = this.#session;
    const version = session?.subscriptionsVersion;
    if (this.#publishers === undefined) {
      const hasAsked =
        this.#client.level !== LEVEL_3_1_1 &&
        session?.subscriptions.some(({ withPublisher }) => withPublisher);
      this.#publishers = hasAsked ? { stamps: null, version } : null;
      return this.publisherStamps;
    }
    const state = this.#publishers;
    if (state.stamps === null || state.version !== version) {
      state.stamps = new PublisherStamps(this.all());
      state.version = version;
    }
    return state.stamps;
  }

  /** Records that the client asks for publishers. Call it before the subscription takes effect. */
  askForPublishers(): void {
    this.#publishers ??= { stamps: null, version: undefined };
  }

  /** Returns how many different latest-value intervals the client would have if it also used `latestMs`. */
  intervalsWith(latestMs: number): number {
    return (this.#byInterval?.size ?? 0) + (this.#byInterval?.has(latestMs) === true ? 0 : 1);
  }

  has(filter: string): boolean {
    return this.#byFilter?.has(filter) === true;
  }

  /**
   * Adds a subscription that is not replicated and ends with the connection. It replaces any with the same
   * filter (MQTT-3.8.4-3). Set `hasHistory` if the SUBSCRIBE asked for past messages. Their replay includes
   * the retained messages, so those are not queued here.
   */
  add(options: LocalSubscription, hasHistory: boolean): void {
    const { filter } = options;
    const isWanted = !hasHistory && wantsRetained(options, this.has(filter));
    this.#put(filter, options);
    if (!isWanted) return;
    this.#wanted ??= new Map();
    this.#wanted.set(filter, options);
  }

  /** Removes this connection's non-replicated subscription to `filter`, and returns whether it existed. */
  remove(filter: string): boolean {
    if (!this.has(filter)) return false;
    this.#put(filter, undefined);
    this.#wanted?.delete(filter);
    return true;
  }

  /** Restricts the client's non-replicated subscriptions to the topics that it has permission to read. */
  narrow(permissions: Permissions): void {
    for (const before of this.local()) {
      const narrowed = permissions.narrow(before);
      if (narrowed !== before) this.#put(before.filter, narrowed);
    }
  }

  /**
   * Passes the client's changed non-replicated subscriptions on to message delivery. `history` describes the
   * past messages that a SUBSCRIBE asked for, if any.
   *
   * This is slow if very many filters have changed, or if the client has many latest-value subscriptions. After a
   * slow call, the server stops reading from that client for a while, so that it cannot starve the others.
   */
  applyChanges(history?: RequestedHistory): void {
    if (this.#changed === null || this.#byFilter === null) return;
    const changed = [...this.#changed];
    this.#changed = null;
    const { connection, context, delivery } = this.#client;
    const startMs = context.clock.monotonicMs();
    const wanted = [...(this.#wanted?.values() ?? [])];
    this.#wanted = null;
    delivery.setFilters(this.#byFilter, changed, wanted, history);
    const tookMs = context.clock.monotonicMs() - startMs;
    if (tookMs < CHANGE_MS) return;
    connection.pause(Pause.Cooldown);
    context.clock.after(COOLDOWN_FACTOR * tookMs, () => this.#client.unpause(Pause.Cooldown));
  }

  /**
   * Handles a SUBSCRIBE or UNSUBSCRIBE immediately, or pauses reading until `PendingFilters` has capacity for
   * it.
   */
  handleOrQueue(handle: Handler, bytes: Buffer, start: number, end: number): void {
    const client = this.#client;
    const { connection, context } = client;
    if (context.pendingFilters.hasCapacity || (this.isIdle && end - start <= SMALL_PACKET_BYTES)) {
      handle(client, bytes, start, end);
      return;
    }
    const body = Buffer.from(bytes.subarray(start, end));
    connection.retain(body);
    connection.pause(Pause.Capacity);
    this.#cancelWait = context.pendingFilters.wait(() => {
      this.#cancelWait = null;
      connection.release(body);
      // It is safe to unpause before handling the queued packet. The socket is not read until the next tick,
      // so no later packet can overtake it.
      client.unpause(Pause.Capacity);
      connection.finishPacket(() => handle(client, body, 0, body.length));
    });
  }

  /** Cancels any queued SUBSCRIBE or UNSUBSCRIBE when the connection closes. */
  end(): void {
    this.#cancelWait?.();
  }

  /** Records that a SUBSCRIBE or UNSUBSCRIBE was submitted, and pauses reading if too many are pending. */
  commandSubmitted(filters: number): void {
    this.#client.context.pendingFilters.add(filters);
    this.#pendingCommands += 1;
    if (this.#pendingCommands >= limits.subscribesInFlightMax)
      this.#client.connection.pause(Pause.Subscriptions);
  }

  /**
   * Records that a SUBSCRIBE or UNSUBSCRIBE was committed or rejected, and resumes reading if few enough are
   * pending.
   */
  commandCompleted(filters: number): void {
    this.#client.context.pendingFilters.remove(filters);
    this.#pendingCommands -= 1;
    this.count();
    this.#client.pumpSoon();
    if (this.#pendingCommands <= limits.subscribesInFlightMax / 2) this.#client.unpause(Pause.Subscriptions);
  }

  /** Updates the user's quota usage with the number of this client's active and pending subscriptions. */
  count(): void {
    const { access, isEnded } = this.#client;
    if (!isEnded) access.countSubscriptions(this.size);
  }

  /** Registers the client's `$SYS` filters, and immediately sends the current values that match `wanted`. */
  watchSys(wanted: readonly SubscriptionOptions[]): void {
    const { context, delivery } = this.#client;
    context.sysBoard.watch(delivery, this.all().filter(isSysFilter), wanted);
  }

  /**
   * Updates which `$SYS` topics the client receives. Call this after it has unsubscribed or its permissions
   * have changed.
   */
  refreshSys(): void {
    if (this.#client.isWatchingSys) this.watchSys([]);
  }

  /** Sets the local subscription to `filter`, or removes it if `options` is `undefined`. */
  #put(filter: string, options: LocalSubscription | undefined): void {
    this.#byFilter ??= new Map();
    this.#countLocal(this.#byFilter.get(filter), -1);
    this.#countLocal(options, 1);
    if (options === undefined) this.#byFilter.delete(filter);
    else this.#byFilter.set(filter, options);
    this.#changed = (this.#changed ?? new Set<string>()).add(filter);
    if (this.#publishers) this.#publishers.stamps = null;
  }

  #countLocal(options: LocalSubscription | undefined, sign: 1 | -1): void {
    if (options === undefined) return;
    this.narrowedBytes += sign * narrowedBytes([options]);
    if (options.latestMs === undefined) return;
    this.#byInterval ??= new Map();
    addCount(this.#byInterval, options.latestMs, sign);
  }

  get #session(): Session | undefined {
    const { context, session } = this.#client;
    return context.broker.state.sessions.byNumber(session.number);
  }

  #replicated(): readonly SubscriptionOptions[] {
    const all = this.#session?.subscriptions ?? [];
    return all.filter(({ until }) => until === Number.POSITIVE_INFINITY);
  }
}

/** A filter that the cluster has to remove, and the index of its reason code in UNSUBACK. */
interface Removal {
  readonly at: number;
  readonly name: FilterName;
}

/**
 * Handles an UNSUBSCRIBE. Filters are compared as exact strings (MQTT-3.10.4-1). UNSUBACK is sent even if no
 * subscription matched (MQTT-3.10.4-5), in MQTT 5.0 with one code per filter (MQTT-3.11.3-2). Throws
 * `PacketRefused` if `decodeUnsubscribe` rejects the packet.
 */
export function handleUnsubscribe(
  client: SubscribingClient,
  bytes: Buffer,
  start: number,
  end: number,
): void {
  const { packetId, filters } = decodeUnsubscribe(client.level, bytes, start, end);
  const replicated: Removal[] = [];
  const codes = filters.map((name, at): Reason => {
    if (name === null) return Reason.TopicFilterInvalid;
    if (client.session.isPersistent || name.share !== "") {
      replicated.push({ at, name });
      return Reason.Success;
    }
    return removalReason(client.subscriptions.remove(name.filter));
  });
  client.subscriptions.count();
  if (filters.some((name) => name !== null && isSysFilter(name))) client.subscriptions.refreshSys();
  if (replicated.length === 0) client.respond(encodeUnsuback(client.level, packetId, codes));
  else unsubscribe(client, packetId, codes, replicated);
}

function unsubscribe(
  client: SubscribingClient,
  packetId: number,
  codes: Reason[],
  replicated: readonly Removal[],
): void {
  const { context, session, connection, level } = client;
  const { number, epoch } = session;
  const filters = replicated.map(({ name }) => name);
  client.subscriptions.commandSubmitted(replicated.length);
  context.broker.submit({ kind: "unsubscribe", session: number, epoch, filters }, (result) => {
    client.subscriptions.commandCompleted(replicated.length);
    if (!connection.isOpen) return;
    if (
      result.kind === "failed" &&
      (level === LEVEL_3_1_1 || result === LATE || isUnanswerable(result.code))
    ) {
      // Close the connection, because UNSUBACK has no reason code for this failure. In MQTT 3.1.1, UNSUBACK
      // has no reason codes at all.
      client.fail(result.code, "UNSUBSCRIBE could not be done");
      return;
    }
    for (const [index, { at }] of replicated.entries()) {
      if (result.kind === "failed") codes[at] = reasonFor("unsuback", result.code);
      else if (result.kind === "unsubscribed") codes[at] = removalReason(result.existed[index] === true);
    }
    client.respond(encodeUnsuback(level, packetId, codes));
    if (result.kind === "unsubscribed") connection.attempt(() => client.delivery.subscriptionsChanged());
    if (filters.some(isSysFilter)) client.subscriptions.refreshSys();
  });
}

function removalReason(existed: boolean): Reason {
  return existed ? Reason.Success : Reason.NoSubscriptionExisted;
}
