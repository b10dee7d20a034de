/**
 * The mutable state of one session. Most sessions are idle, so empty fields share constants. Every change must be followed by
 * `Sessions.touch`.
 */
import { type Login, OPEN_LOGIN } from "../../base/access/model.js";
import { ownedCopy } from "../../base/codec/owned-copy.js";
import type { SessionOwner, SharedItem } from "../effects.js";
import { NO_PROPERTIES } from "../topics/commands.js";
import type { OpenExchange, Will } from "./commands.js";
import { DeliveryProgress, type PassProgress } from "./delivery-progress.js";
import type { Membership, Session } from "./session-view.js";
import type { StoredSubscription } from "./subscription.js";

const NONE: readonly never[] = Object.freeze([]);
const NO_IDS: ReadonlySet<number> = new Set();

/** Bits of `marks`: they tell the next checkpoint which records to write or delete. */
export const CHANGED_SESSION = 1;
export const CHANGED_PROGRESS = 2;
export const IS_STORED = 4;
export const IS_OVER = 8;

/** A view would hold the whole log entry in memory for as long as the client is connected. */
export function ownedWill(will: Will): Will {
  const { topic, contentType, qos, retain, expirySeconds, delaySeconds } = will;
  const payload = ownedCopy(will.payload);
  const properties = will.properties.byteLength === 0 ? NO_PROPERTIES : ownedCopy(will.properties);
  return Object.freeze({ topic, payload, contentType, qos, retain, properties, expirySeconds, delaySeconds });
}

/** A session knows its shares only by number, so that sessions do not depend on shares. */
export interface HoldingMembership extends Membership {
  /** The messages that the session holds in the share. */
  items(): Iterable<SharedItem>;
}

/** So many stay a list, which is smaller than a set. */
const FEW_MEMBERSHIPS = 16;

export class SessionState implements Session {
  readonly number: number;
  readonly clientId: string;
  readonly isKept: boolean;
  readonly createdAtMs: number;
  login: Login = OPEN_LOGIN;
  epoch = 0;
  owner: SessionOwner | null = null;
  expirySeconds = 0;
  endsAtMs = 0;
  sinceMs = 0;
  will: Will | null = null;
  /** When the will is published unless the client returns; 0 while connected or without a will. */
  willAtMs = 0;
  subscriptions: readonly StoredSubscription[] = NONE;
  /** Their cost as it was counted: their terms change in place. */
  subscriptionsBytes = 0;
  live: DeliveryProgress;
  passes: readonly PassProgress[] = NONE;
  inflight: readonly OpenExchange[] | null = null;
  openedAt = 0;
  closedAt = 0;
  sentThrough = 0;
  marks = 0;
  #incoming: Set<number> | null = null;
  /** A set during changes to a long list: copying it for each of 50,000 shares in a SUBSCRIBE would stop every node for long. */
  #memberships: readonly HoldingMembership[] | Set<HoldingMembership> = NONE;

  constructor(number: number, clientId: string, isKept: boolean, createdAtMs: number, through: number) {
    this.number = number;
    this.clientId = clientId;
    this.isKept = isKept;
    this.createdAtMs = createdAtMs;
    this.live = new DeliveryProgress(through);
  }

  /** Includes shares that the session has left while it still holds their messages. Later changes do not affect the list. */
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

  /** Replaces one source's part of the in-flight table. */
  setInflight(source: number, exchanges: readonly OpenExchange[]): void {
    const all = [...(this.inflight ?? NONE).filter((it) => it.source !== source), ...exchanges];
    this.inflight = all.length === 0 ? NONE : all;
  }

  /** The earlier of `willAtMs` and `endsAtMs`; 0 for never. */
  get dueMs(): number {
    if (this.willAtMs === 0 || this.endsAtMs === 0) return this.willAtMs + this.endsAtMs;
    return Math.min(this.willAtMs, this.endsAtMs);
  }

  get isOver(): boolean {
    return (this.marks & IS_OVER) !== 0;
  }

  get incoming(): ReadonlySet<number> {
    return this.#incoming ?? NO_IDS;
  }

  /** The client used this QoS 2 packet identifier. */
  addIncoming(packetId: number): void {
    if (this.#incoming === null) this.#incoming = new Set([packetId]);
    else this.#incoming.add(packetId);
  }

  /** Returns whether the identifier was in use. */
  releaseIncoming(packetId: number): boolean {
    const wasThere = this.#incoming?.delete(packetId) ?? false;
    if (this.#incoming?.size === 0) this.#incoming = null;
    return wasThere;
  }
}
