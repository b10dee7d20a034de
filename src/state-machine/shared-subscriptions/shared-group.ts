/**
 * Holds the members and the backlog of one shared subscription (MQTT 5.0, 4.8.2). Each message is either
 * assigned to one member or waiting in the backlog.
 */

import { type Drop, dropAt } from "../drops.js";
import type { EffectList } from "../effects.js";
import type { StoredMessage } from "../message.js";
import { QueueHistory } from "../queue-history.js";
import type { RecordBatch } from "../records/record-batch.js";
import { recordKey } from "../records/records.js";
import type { SubscriptionOptions } from "../sessions/commands.js";
import type { SessionState } from "../sessions/session-state.js";
import { SharedBacklog } from "./shared-backlog.js";
import { SharedMember, SharedRing } from "./shared-member.js";
import {
  chunkKey,
  encodeSharedGroup,
  type HeldItem,
  type MemberRecord,
  memberKey,
  NO_WINDOW,
  type UnassignedMessage,
} from "./shared-records.js";

/**
 * Each shared subscription may always have this many unacknowledged messages, even when the limit for all of
 * them together is reached. Otherwise a few stalled subscriptions could use up that limit and block the rest.
 * It applies from cluster version 7.
 */
const HELD_ALWAYS = 16;

/** The limits and counters that apply across all shared subscriptions. */
export interface SharedTally {
  /**
   * The maximum number of unacknowledged messages per subscriber. `heldMax` is the limit for all subscribers
   * together.
   */
  readonly outstandingMax: number;
  readonly heldMax: number;
  /**
   * The maximum number of unassigned messages per shared subscription. `waitingMax` is the limit for all of
   * them together.
   */
  readonly backlogMax: number;
  readonly waitingMax: number;
  /**
   * Returns whether the overall message limits for shared subscriptions are enforced fairly, as they are from
   * cluster version 7. When such a limit is reached, the subscriptions with the most messages are then
   * restricted first, so that they cannot starve the others.
   */
  readonly isFair: () => boolean;
  /**
   * Drops queued messages from the shared subscriptions with the longest queues, until all queues together
   * are below the limit `waitingMax`.
   */
  readonly shedLargest: () => void;
  /** Returns whether dropped messages are recorded, as they are from cluster version 10. */
  readonly isRecording: () => boolean;
  /** Returns the current log time. */
  readonly nowMs: () => number;
  held: number;
  waiting: number;
  /**
   * The number of QoS 1 and 2 messages dropped because a backlog was full. This counter and the next two are
   * local to the process.
   */
  lost: number;
  /**
   * The number of QoS 1 and 2 messages that shared subscriptions dropped because a subscriber left. Either
   * the session that a message was assigned to ended (MQTT-4.8.2-5), or the last subscriber left while the
   * message was queued.
   */
  ended: number;
  /**
   * The number of messages that shared subscriptions dropped, instead of queuing them, when no subscriber was
   * available. That happens if the message has QoS 0, or if every subscriber subscribed with QoS 0.
   */
  unheard: number;
}

export class SharedGroup {
  readonly number: number;
  readonly share: string;
  readonly filter: string;
  readonly backlog = new SharedBacklog();
  readonly ring = new SharedRing();
  readonly history: QueueHistory;
  readonly #tally: SharedTally;
  readonly #members = new Map<number, SharedMember>();
  #subscribers = 0;
  /**
   * The number of this shared subscription's subscribers with QoS 1 or 2. If it is 0, a message that no
   * subscriber can take immediately is dropped instead of queued.
   */
  #acknowledging = 0;
  /**
   * The session ids of this shared subscription's subscribers whose state has changed since it was last saved
   * to disk.
   */
  readonly #changedMembers = new Set<number>();

  constructor(number: number, share: string, filter: string, tally: SharedTally) {
    this.number = number;
    this.share = share;
    this.filter = filter;
    this.history = new QueueHistory(tally.isRecording);
    this.#tally = tally;
  }

  get hasSubscribers(): boolean {
    return this.#subscribers > 0;
  }

  /**
   * Whether the shared subscription has no members left, not even an unsubscribed one with unacknowledged
   * messages.
   */
  get isOver(): boolean {
    return this.#members.size === 0;
  }

  /**
   * The user against whose quota this shared subscription's queued messages count. It is the user of the
   * subscriber with the oldest session.
   */
  get user(): string {
    let oldest: SessionState | undefined;
    for (const { session } of this.#members.values())
      if (oldest === undefined || session.number < oldest.number) oldest = session;
    return oldest?.identity.user ?? "";
  }

  /** Drops the oldest messages from the backlog until at most `size` remain. */
  shedTo(size: number): void {
    while (this.backlog.size > size) this.#loseOldest();
  }

  /** Returns the member to which the message at `position` is assigned, if it is still unacknowledged. */
  holderOf(position: number): SharedMember | undefined {
    for (const member of this.#members.values()) if (member.holds(position)) return member;
    return undefined;
  }

  memberOf(session: SessionState): SharedMember | undefined {
    return this.#members.get(session.number);
  }

  /**
   * Returns the object that tracks an MQTT session's deliveries from this shared subscription, creating it if
   * necessary. Creating it does not subscribe the session; `subscribe` does that.
   */
  ensureMember(session: SessionState): SharedMember {
    const present = this.#members.get(session.number);
    if (present !== undefined) return present;
    const member = new SharedMember(session, this.number);
    this.#members.set(session.number, member);
    session.setMembership(member, true);
    return member;
  }

  /** Subscribes a session, or updates its QoS if it is already subscribed. */
  subscribe(session: SessionState, { qos }: Pick<SubscriptionOptions, "qos">): void {
    const member = this.ensureMember(session);
    this.#setTerms(member, true, qos);
  }

  /**
   * Unsubscribes a member. It still completes its assigned deliveries (MQTT-3.10.4-3), but gets no new ones
   * (MQTT-3.10.4-2).
   */
  unsubscribe(member: SharedMember): void {
    this.#setTerms(member, false, 0);
    this.#removeIfDone(member);
    this.#afterLeave();
  }

  /**
   * Hands queued messages to the shared subscription's last subscriber just before it unsubscribes, because
   * the queue is discarded afterwards. The subscriber's own limit on unacknowledged messages is lifted for
   * this. The broker's limit for every subscriber (`outstandingMax`) still applies.
   */
  fillLast(member: SharedMember, head: number, effects: EffectList): void {
    if (!member.isSubscribed || this.#subscribers > 1 || member.window === NO_WINDOW) return;
    this.setWindow(member, NO_WINDOW);
    this.drain(head, effects);
  }

  /**
   * Adds a subscriber to the shared subscription's round robin, or removes it. It takes part while it is
   * subscribed, is connected, and is below its limit on unacknowledged messages.
   */
  updateTurn(member: SharedMember): void {
    const { qos, isSubscribed, session, window } = member;
    const count = qos === 0 ? 0 : member.count;
    const takesAny = isSubscribed && session.owner !== null && window > 0;
    if (!takesAny || count >= this.#tally.outstandingMax) this.ring.set(member, "out");
    else this.ring.set(member, count < window ? "in" : "busy");
  }

  /** Sets a member's limit on unacknowledged messages. A member that already has more keeps them. */
  setWindow(member: SharedMember, window: number): void {
    member.window = window < this.#tally.outstandingMax ? window : NO_WINDOW;
    this.#changed(member);
    this.updateTurn(member);
  }

  reconnect(member: SharedMember): void {
    if (member.markAgain()) this.#changed(member);
    this.updateTurn(member);
  }

  /**
   * Returns a subscriber's unacknowledged QoS 1 messages to the shared subscription's queue, so that others
   * can receive them. Does nothing if no subscriber is left. QoS 2 messages must not go to another subscriber
   * (MQTT-4.8.2-4), so they stay.
   */
  releaseAll(member: SharedMember): void {
    if (!this.hasSubscribers) return;
    const items = member.takeReturnable();
    for (const { position } of items) this.history.noteReturned(position);
    this.#putBack(member, items, member.session.number);
  }

  /**
   * Takes back the messages that the shared subscription assigned to a subscriber but that were never sent,
   * even at QoS 2, and queues them again. `begun` lists the stream positions of those that were sent. Does
   * nothing if no subscriber is left to take them.
   */
  takeBackUnsent(member: SharedMember, begun: readonly number[]): void {
    if (!this.hasSubscribers) return;
    this.#putBack(member, member.takeUnsent(begun), 0);
    this.updateTurn(member);
  }

  /**
   * Removes a member whose session has ended. Its QoS 2 messages are dropped, because they must not go to
   * another member (MQTT-4.8.2-5).
   */
  end(member: SharedMember): void {
    this.#setTerms(member, false, 0);
    this.releaseAll(member);
    for (const { position, received } of member.items())
      if (!received) this.history.noteDrop(dropAt(position, "session_ended", false, this.#tally.nowMs()));
    this.#tally.held -= member.count;
    this.#tally.ended += member.count;
    this.#remove(member);
    this.#afterLeave();
  }

  /** Assigns a new matching message to a subscriber, or adds it to the backlog. */
  offer(message: StoredMessage, effects: EffectList): void {
    const { position, qos } = message;
    if (this.backlog.size > 0) this.drain(position, effects);
    const item = { position, topicId: message.topic.id, qos, holder: 0 };
    if (this.#give(item, position, false, effects)) return;
    if (qos !== 0 && this.#acknowledging > 0) {
      this.#wait({ ...item, qos });
      return;
    }
    this.#tally.unheard += 1;
    if (qos !== 0) this.history.noteUnconfirmed(position);
  }

  /**
   * Assigns the shared subscription's queued messages to its subscribers, oldest first, until the queue is
   * empty or no subscriber can take more. `head` is the position of the newest message in the stream.
   */
  drain(head: number, effects: EffectList): void {
    for (let item = this.backlog.first; item !== undefined; item = this.backlog.first) {
      if (!this.#give(item, head, this.#acknowledging > 0, effects)) return;
      this.backlog.shift();
      this.#tally.waiting -= 1;
    }
  }

  /**
   * Records the messages that a member's node dropped. Call it before `progress`. A message that was taken back
   * from the member meanwhile is not lost, and is left out.
   */
  noteDrops(member: SharedMember, drops: readonly Drop[]): void {
    for (const drop of drops) if (!drop.isCertain || member.holds(drop.through)) this.history.noteDrop(drop);
  }

  progress(member: SharedMember, received: readonly number[], done: readonly number[]): void {
    let isNews = false;
    for (const position of received) isNews = member.receive(position) || isNews;
    for (const position of done) {
      if (!member.drop(position)) continue;
      this.#tally.held -= 1;
      isNews = true;
    }
    if (!isNews) return;
    this.#changed(member);
    this.updateTurn(member);
    this.#removeIfDone(member);
  }

  /**
   * Returns the lowest stream position of any unacknowledged or unassigned message, or `Infinity` if there is
   * none.
   */
  lowest(): number {
    let lowest = this.backlog.first?.position ?? Number.POSITIVE_INFINITY;
    for (const member of this.#members.values()) lowest = Math.min(lowest, member.lowest());
    return lowest;
  }

  loadMember(session: SessionState, { window, items }: MemberRecord): void {
    const member = this.ensureMember(session);
    member.window = window;
    for (const item of items) member.hold(item);
    this.#tally.held += member.count;
    this.updateTurn(member);
  }

  /** Restores the backlog from stored chunks. Returns false if they are inconsistent. */
  loadWaiting(chunks: readonly { readonly number: number; readonly items: UnassignedMessage[] }[]): boolean {
    const fits = this.backlog.load(chunks);
    this.#tally.waiting += this.backlog.size;
    return fits;
  }

  writeChanges(out: RecordBatch): void {
    for (const session of this.#changedMembers) {
      const member = this.#members.get(session);
      if (member?.hasRecord === true) member.write(out);
      else out.remove(memberKey(this.number, session));
      if (member !== undefined) member.isChanged = false;
    }
    this.#changedMembers.clear();
    this.backlog.writeChanges(out, (chunk) => chunkKey(this.number, chunk));
    if (this.isOver) out.remove(recordKey("g", this.number));
    else this.#write(out);
  }

  writeAll(out: RecordBatch): void {
    for (const member of this.#members.values()) if (member.hasRecord) member.write(out);
    this.backlog.writeAll(out, (chunk) => chunkKey(this.number, chunk));
    this.#write(out);
  }

  /**
   * Assigns a message to the shared subscription's next subscriber in round-robin order, or returns false if
   * none can accept it. If `acknowledges` is true, only subscribers with QoS 1 or 2 are considered. `asOf` is
   * the newest stream position, which is stored to record when the assignment happened.
   */
  #give(
    item: Omit<UnassignedMessage, "qos"> & { readonly qos: 0 | 1 | 2 },
    asOf: number,
    acknowledges: boolean,
    effects: EffectList,
  ): boolean {
    const tally = this.#tally;
    if (tally.held >= tally.heldMax && item.qos > 0 && !(tally.isFair() && this.#holdsFew)) return false;
    const member = this.ring.next(acknowledges) ?? (item.qos === 0 ? this.ring.nextBusy() : undefined);
    if (member === undefined) return false;
    const { position, topicId } = item;
    const { session } = member;
    const again = item.holder === session.number;
    const source = this.number;
    const qos = Math.min(item.qos, member.qos);
    const messageQos = item.qos;
    if (qos === 0 || messageQos === 0) {
      if (messageQos !== 0) this.history.noteUnconfirmed(position);
      effects.assigned(session, { source, topicId, position, asOf, received: false, again, qos: 0 });
      return true;
    }
    // List the fields explicitly, because V8 uses a slow path for an object spread that is followed by more
    // fields.
    const held: HeldItem = {
      source,
      topicId,
      position,
      asOf,
      received: false,
      again,
      qos: qos === 2 ? 2 : 1,
      messageQos,
    };
    member.hold(held);
    tally.held += 1;
    this.#changed(member);
    if (member.count >= Math.min(member.window, tally.outstandingMax)) this.updateTurn(member);
    effects.assigned(session, held);
    return true;
  }

  get #holdsFew(): boolean {
    let held = 0;
    for (const { count } of this.#members.values()) {
      held += count;
      if (held >= HELD_ALWAYS) return false;
    }
    return true;
  }

  #putBack(member: SharedMember, items: readonly HeldItem[], holder: number): void {
    if (items.length === 0) return;
    this.#changed(member);
    for (const item of items) this.backlog.add(waitingOf(item, holder));
    this.#tally.held -= items.length;
    this.#tally.waiting += items.length;
    this.#removeIfDone(member);
  }

  /**
   * Queues a message until a subscriber of the shared subscription can take it. If the queue is full, its
   * oldest message is dropped to make space.
   */
  #wait(item: UnassignedMessage): void {
    const tally = this.#tally;
    if (tally.waiting >= tally.waitingMax && this.backlog.size < tally.backlogMax && tally.isFair())
      tally.shedLargest();
    if (this.backlog.size >= tally.backlogMax || tally.waiting >= tally.waitingMax) {
      if (this.backlog.size === 0) {
        this.#lose(item);
        return;
      }
      this.#loseOldest();
    }
    this.backlog.add(item);
    tally.waiting += 1;
  }

  #loseOldest(): void {
    const oldest = this.backlog.shift();
    if (oldest === undefined) return;
    this.#tally.waiting -= 1;
    this.#lose(oldest);
  }

  #lose({ position }: UnassignedMessage): void {
    this.#tally.lost += 1;
    this.history.noteDrop(dropAt(position, "backlog_full", true, this.#tally.nowMs()));
  }

  #setTerms(member: SharedMember, isSubscribed: boolean, qos: 0 | 1 | 2): void {
    this.ring.set(member, "out");
    this.#subscribers += Number(isSubscribed) - Number(member.isSubscribed);
    this.#acknowledging += Number(isSubscribed && qos > 0) - Number(member.isSubscribed && member.qos > 0);
    member.isSubscribed = isSubscribed;
    member.qos = qos;
    this.updateTurn(member);
  }

  /** Discards the shared subscription's queued messages if its last subscriber has left. */
  #afterLeave(): void {
    if (this.hasSubscribers) return;
    this.#tally.waiting -= this.backlog.size;
    this.#tally.ended += this.backlog.size;
    this.backlog.clear();
  }

  #removeIfDone(member: SharedMember): void {
    if (!member.isSubscribed && member.count === 0) this.#remove(member);
  }

  #remove(member: SharedMember): void {
    const { session } = member;
    this.#changed(member);
    this.#members.delete(session.number);
    session.setMembership(member, false);
  }

  #changed(member: SharedMember): void {
    if (member.isChanged) return;
    member.isChanged = true;
    this.#changedMembers.add(member.session.number);
  }

  #write(out: RecordBatch): void {
    const { share, filter, backlog, ring, history } = this;
    encodeSharedGroup(
      out.writer,
      { share, filter, lastGiven: ring.last, nextChunk: backlog.nextChunk },
      history,
    );
    out.put(recordKey("g", this.number));
  }
}

function waitingOf({ position, topicId, messageQos }: HeldItem, holder: number): UnassignedMessage {
  return { position, topicId, qos: messageQos, holder };
}
