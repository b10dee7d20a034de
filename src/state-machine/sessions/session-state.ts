/**
 * The mutable state of one MQTT session. To save memory, all sessions share the same constants for empty
 * lists and sets. Call `Sessions.touch` after every change, so that the change is saved to disk.
 */

import { type Identity, OPEN_IDENTITY } from "../../base/access/model.js";
import { ownedCopy } from "../../base/codec/owned-copy.js";
import { NO_DROPS } from "../drops.js";
import type { SessionOwner, SharedItem } from "../effects.js";
import { clientPublisher, type Publisher } from "../publisher.js";
import { NO_PROPERTIES } from "../topics/commands.js";
import type { OpenExchange, Will } from "./commands.js";
import { DeliveryProgress, type PassProgress } from "./delivery-progress.js";
import type { Session, SharedMembership } from "./session-view.js";
import type { StoredSubscription } from "./subscription.js";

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
 * A session's membership in a shared subscription, with its assigned messages. It refers to the subscription
 * only by id, so that the session code does not depend on the shared subscription code.
 */
export interface HoldingMembership extends SharedMembership {
  /** Returns the unacknowledged messages that the shared subscription has assigned to the session. */
  items(): Iterable<SharedItem>;
}

/**
 * The number of shared subscription memberships up to which a session uses an array, which is smaller than a
 * `Set`.
 */
const FEW_MEMBERSHIPS = 16;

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
  subscriptions: readonly StoredSubscription[] = NONE;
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
  /**
   * The session's shared subscription memberships. A long list becomes a `Set` while it is changed, because
   * copying it for each of 50,000 filters in one SUBSCRIBE would block every node for a long time.
   */
  #memberships: readonly HoldingMembership[] | Set<HoldingMembership> = NONE;

  constructor(number: number, clientId: string, isPersistent: boolean, createdAtMs: number, through: number) {
    this.number = number;
    this.clientId = clientId;
    this.isPersistent = isPersistent;
    this.createdAtMs = createdAtMs;
    this.live = new DeliveryProgress(through);
  }

  /**
   * A snapshot of the session's shared subscription memberships. After an unsubscribe, a membership stays in
   * the list until its messages are acknowledged.
   */
  get memberships(): readonly HoldingMembership[] {
    if (this.#memberships instanceof Set) this.#memberships = [...this.#memberships];
    return this.#memberships;
  }

  setMembership(member: HoldingMembership, isMember: boolean): void {
    const all = this.#memberships instanceof Set ? this.#memberships : new Set(this.#memberships);
    if (isMember) all.add(member);
    else all.delete(member);
    this.#memberships = all.size > FEW_MEMBERSHIPS ? all : [...all];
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
