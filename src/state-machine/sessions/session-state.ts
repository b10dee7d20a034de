/**
 * The mutable state of one MQTT session. To save memory, all sessions share the same constants for empty
 * lists and sets. Call `Sessions.touch` after every change, so that the change is saved to disk.
 */

import { type Identity, OPEN_IDENTITY } from "../../base/access/model.ts";
import { ownedCopy } from "../../base/codec/owned-copy.ts";
import { NO_DROPS } from "../drops.ts";
import type { SessionOwner, SharedItem } from "../effects.ts";
import { clientPublisher, type Publisher } from "../publisher.ts";
import { NO_PROPERTIES } from "../topics/commands.ts";
import type { OpenExchange, Will } from "./commands.ts";
import { DeliveryProgress, type PassProgress } from "./delivery-progress.ts";
import type { Session, SharedMembership } from "./session-view.ts";
import type { StoredSubscription } from "./subscription.ts";
import { SubscriptionTable } from "./subscription-table.ts";

const NONE: readonly never[] = Object.freeze([]);
const NO_IDS: ReadonlySet<number> = new Set();

/**
 * The flag bits in a session's `marks` field. They tell the next checkpoint which of the session's records to
 * write to disk or delete.
 */
export const CHANGED_SESSION = 1;
export const CHANGED_PROGRESS = 2;
export const IS_STORED = 4;
export const IS_OVER = 8;

/**
 * Returns a copy of a will message with its own buffers. A view would keep the whole log entry in memory for
 * as long as the client is connected.
 */
export function ownedWill(will: Will): Will {
  const payload = ownedCopy(will.payload);
  const properties = will.properties.byteLength === 0 ? NO_PROPERTIES : ownedCopy(will.properties);
  return Object.freeze({ ...will, payload, properties });
}

/**
 * The number of subscriptions up to which a session keeps them only in an array, which is much smaller than a
 * `SubscriptionTable`.
 */
const FEW_SUBSCRIPTIONS = 64;

/**
 * The number of shared subscription memberships up to which a session uses an array, which is smaller than a
 * `Map`.
 */
const FEW_MEMBERSHIPS = 64;

/**
 * A session with more memberships than this is treated as a separate worker in each of them. Otherwise, looking
 * at the others for each one would take quadratic time.
 */
const SIBLINGS_MAX = 64;

export class SessionState implements Session {
  readonly number: number;
  readonly clientId: string;
  readonly isPersistent: boolean;
  readonly createdAtMs: number;
  identity: Identity = OPEN_IDENTITY;
  epoch = 0;
  owner: SessionOwner | null = null;
  expirySeconds = 0;
  endsAtMs = 0;
  sinceMs = 0;
  will: Will | null = null;
  /**
   * When the will message is published unless the client reconnects, on the cluster's replicated clock. It is
   * 0 while the client is connected or has no will.
   */
  willAtMs = 0;
  subscriptionsVersion: object = NONE;
  /**
   * The bytes of memory that this session's subscriptions currently contribute to the usage totals. Exactly
   * this amount must be subtracted later. Recomputing it then could give another number, because a
   * subscription may have been edited in between.
   */
  subscriptionsBytes = 0;
  live: DeliveryProgress;
  passes: readonly PassProgress[] = NONE;
  inflight: readonly OpenExchange[] | null = null;
  openedAt = 0;
  closedAt = 0;
  sentThrough = 0;
  lacksExpiry = false;
  startedAt = 0;
  changedThrough = 0;
  retainedThrough = 0;
  replayedThrough = 0;
  drops = NO_DROPS;
  marks = 0;
  #incoming: Set<number> | null = null;
  #publisher: Publisher | null = null;
  #subscriptions: readonly StoredSubscription[] | SubscriptionTable = NONE;
  /** The session's shared subscription memberships. A long list is keyed by the id of the shared subscription. */
  #memberships: readonly SharedMembership[] | Map<number, SharedMembership> = NONE;

  constructor(number: number, clientId: string, isPersistent: boolean, createdAtMs: number, through: number) {
    this.number = number;
    this.clientId = clientId;
    this.isPersistent = isPersistent;
    this.createdAtMs = createdAtMs;
    this.live = new DeliveryProgress(through);
  }

  get subscriptions(): readonly StoredSubscription[] {
    return this.#subscriptions instanceof SubscriptionTable ? this.#subscriptions.list : this.#subscriptions;
  }

  set subscriptions(subscriptions: readonly StoredSubscription[]) {
    this.#subscriptions = subscriptions;
    this.subscriptionsVersion = subscriptions;
  }

  get subscriptionCount(): number {
    const all = this.#subscriptions;
    return all instanceof SubscriptionTable ? all.size : all.length;
  }

  get activeCount(): number {
    const all = this.#subscriptions;
    if (all instanceof SubscriptionTable) return all.activeCount;
    let count = 0;
    for (const { end } of all) if (end === 0) count += 1;
    return count;
  }

  subscriptionsTo(filter: string, share: string): readonly StoredSubscription[] {
    if (this.#keepsTable(this.subscriptionCount)) return this.subscriptionTable().named(filter, share);
    return this.subscriptions.filter((it) => it.filter === filter && it.share === share);
  }

  activeSubscription(filter: string, share: string): StoredSubscription | undefined {
    return this.subscriptionsTo(filter, share).findLast(({ stands }) => stands);
  }

  /** Returns the subscriptions as a table. After changing it, call `Sessions.setSubscriptions`. */
  subscriptionTable(): SubscriptionTable {
    const all = this.#subscriptions;
    if (all instanceof SubscriptionTable) return all;
    const table = new SubscriptionTable(all);
    if (this.#keepsTable(table.size)) this.#subscriptions = table;
    return table;
  }

  /** Takes over the subscriptions of a table that has changed. */
  takeSubscriptions(table: SubscriptionTable): void {
    this.subscriptionsBytes = table.bytes;
    if (!this.#keepsTable(table.size)) this.subscriptions = table.list;
    else {
      this.#subscriptions = table;
      this.subscriptionsVersion = table.lastEdit ?? table;
    }
  }

  /** Frees the table of subscriptions, which an offline session does not need. */
  dropSubscriptionTable(): void {
    if (this.#subscriptions instanceof SubscriptionTable) this.subscriptions = this.#subscriptions.list;
  }

  #keepsTable(subscriptions: number): boolean {
    return subscriptions > FEW_SUBSCRIPTIONS && this.owner !== null;
  }

  /**
   * A snapshot of the session's shared subscription memberships. After an unsubscribe, a membership stays in
   * the list until its messages are acknowledged.
   */
  get memberships(): readonly SharedMembership[] {
    return this.#memberships instanceof Map ? [...this.#memberships.values()] : this.#memberships;
  }

  get membershipCount(): number {
    return this.#memberships instanceof Map ? this.#memberships.size : this.#memberships.length;
  }

  membershipOf(source: number): SharedMembership | undefined {
    const all = this.#memberships;
    return all instanceof Map ? all.get(source) : all.find((it) => it.source === source);
  }

  siblingsOf(member: SharedMembership): readonly SharedMembership[] {
    return this.membershipCount > SIBLINGS_MAX ? [member] : this.memberships;
  }

  setMembership(member: SharedMembership, isMember: boolean): void {
    const before = this.#memberships;
    const all = before instanceof Map ? before : new Map(before.map((it) => [it.source, it]));
    if (isMember) all.set(member.source, member);
    else if (all.get(member.source) === member) all.delete(member.source);
    this.#memberships = all.size > FEW_MEMBERSHIPS ? all : [...all.values()];
  }

  get shared(): readonly SharedItem[] {
    const { memberships } = this;
    return memberships.length === 0 ? NONE : memberships.flatMap((member) => [...member.items()]);
  }

  /**
   * Replaces part of the session's list of sent but unacknowledged messages. `source` selects the part: 0 for
   * ordinary subscriptions, or the id of a shared subscription or of a delivery of retained messages.
   */
  setInflight(source: number, exchanges: readonly OpenExchange[]): void {
    const all = [...(this.inflight ?? NONE).filter((it) => it.source !== source), ...exchanges];
    this.inflight = all.length === 0 ? NONE : all;
  }

  /**
   * When the session's next timer fires: the publication of its will message or its expiry, whichever is
   * earlier. It is 0 if neither is pending.
   */
  get dueMs(): number {
    if (this.willAtMs === 0 || this.endsAtMs === 0) return this.willAtMs + this.endsAtMs;
    return Math.min(this.willAtMs, this.endsAtMs);
  }

  /** The publisher of this session's messages. All of them share the object, until the user changes. */
  get publisher(): Publisher {
    const { user } = this.identity;
    if (this.#publisher?.kind !== "client" || this.#publisher.user !== user)
      this.#publisher = clientPublisher(user, this.clientId);
    return this.#publisher;
  }

  get isOver(): boolean {
    return (this.marks & IS_OVER) !== 0;
  }

  get incoming(): ReadonlySet<number> {
    return this.#incoming ?? NO_IDS;
  }

  /** Records the packet identifier of a QoS 2 message from the client, until its PUBREL arrives. */
  addIncoming(packetId: number): void {
    if (this.#incoming === null) this.#incoming = new Set([packetId]);
    else this.#incoming.add(packetId);
  }

  /** Frees the packet identifier of a QoS 2 message from the client. Returns whether it was in use. */
  releaseIncoming(packetId: number): boolean {
    const wasThere = this.#incoming?.delete(packetId) ?? false;
    if (this.#incoming?.size === 0) this.#incoming = null;
    return wasThere;
  }
}
