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
import { type DropCause, type DropCounts, NOTHING_DROPPED } from "./drop-counts.js";
import { KeyOrder, keyHashOf } from "./key-order.js";
import { SharedBacklog } from "./shared-backlog.js";
import { SharedMember, SharedRing } from "./shared-member.js";
import {
  chunkKey,
  encodeSharedGroup,
  type HeldItem,
  keyedHeld,
  keyedWaiting,
  type MemberRecord,
  memberKey,
  NO_WINDOW,
  type UnassignedMessage,
} from "./shared-records.js";
import type { SharedTally } from "./shared-tally.js";

/**
 * Each shared subscription may always have this many unacknowledged messages, even when the limit for all of
 * them together is reached. Otherwise a few stalled subscriptions could use up that limit and block the rest.
 * It applies from cluster version 7.
 */
const HELD_ALWAYS = 16;

/** A new message, which unlike a waiting one may have QoS 0. */
type OfferedMessage = Omit<UnassignedMessage, "qos"> & { readonly qos: 0 | 1 | 2 };

export class SharedGroup {
  readonly number: number;
  readonly share: string;
  readonly filter: string;
  readonly backlog = new SharedBacklog();
  readonly ring = new SharedRing();
  readonly history: QueueHistory;
  dropped: DropCounts = NOTHING_DROPPED;
  readonly #tally: SharedTally;
  readonly #members = new Map<number, SharedMember>();
  /** Chooses the subscribers of an ordered subscription. Without it, `ring` does. */
  #order: KeyOrder | null = null;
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

  get isOrdered(): boolean {
    return this.#order !== null;
  }

  /** Returns the members, in no particular order. */
  members(): Iterable<SharedMember> {
    return this.#members.values();
  }

  /** The number of waiting and unacknowledged messages. */
  get size(): number {
    let size = this.backlog.size;
    for (const { count } of this.#members.values()) size += count;
    return size;
  }

  /**
   * Orders the messages by the first `levels` levels of their topics, or by none if that is `null`. The waiting
   * and unacknowledged messages must already have the matching key hashes.
   */
  setOrder(levels: number | null): void {
    this.#order?.close();
    const order = levels === null ? null : new KeyOrder(levels, this.#tally);
    this.#order = order;
    if (order === null) return;
    for (const member of this.#members.values()) this.updateTurn(member);
    for (const member of this.#members.values())
      for (const item of member.items()) order.countHeld(member, item, 1);
    for (const item of this.backlog.items()) order.queued(item);
  }

  /** Like `setOrder`, but first gives the waiting and unacknowledged messages their new key hashes. */
  changeOrder(levels: number | null, topicNameOf: (topicId: number) => string): void {
    if (levels === (this.#order?.levels ?? null)) return;
    const hashOf = (topicId: number): number | undefined =>
      levels === null ? undefined : keyHashOf(topicNameOf(topicId), levels);
    this.backlog.replaceEach((item) => keyedWaiting(item, hashOf(item.topicId)));
    for (const member of this.#members.values()) {
      for (const item of [...member.items()]) member.hold(keyedHeld(item, hashOf(item.topicId)));
      this.#changed(member);
    }
    this.setOrder(levels);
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
    this.#order?.setWorking(member, member.isSubscribed && member.session.owner !== null);
    this.ring.set(member, this.#placeOf(member));
  }

  #placeOf(member: SharedMember): "in" | "busy" | "out" {
    const { qos, isSubscribed, session, window } = member;
    const count = qos === 0 ? 0 : member.count;
    const takesAny = isSubscribed && session.owner !== null && window > 0;
    if (!takesAny || count >= this.#tally.outstandingMax) return "out";
    return count < window ? "in" : "busy";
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
   * (MQTT-4.8.2-4), so they stay. `willSend` is false if the subscriber will never be sent those.
   */
  releaseAll(member: SharedMember, willSend: boolean): void {
    if (!this.hasSubscribers) return;
    const items = member.takeReturnable(willSend);
    for (const { position } of items) this.history.noteReturned(position);
    this.#putBack(member, items, member.session.number);
  }

  /**
   * Returns the messages of disconnected members to the queue. A member that disconnected while there was no
   * subscriber still has them. In an ordered subscription, their keys would wait until its session ends.
   */
  releaseDisconnected(): void {
    const members = [...this.#members.values()].filter(({ session }) => session.owner === null);
    for (const member of members.sort((a, b) => a.session.number - b.session.number))
      this.releaseAll(member, true);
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
    this.releaseAll(member, false);
    for (const item of member.items()) {
      if (!item.received) {
        this.history.noteDrop(dropAt(item.position, "session_ended", false, this.#tally.nowMs()));
        this.#countDropped("workerLeft", 1);
      }
      this.#order?.countHeld(member, item, -1);
    }
    this.#tally.held -= member.count;
    this.#tally.ended += member.count;
    this.#remove(member);
    this.#afterLeave();
  }

  /** Assigns a new matching message to a subscriber, or adds it to the backlog. */
  offer(message: StoredMessage, effects: EffectList): void {
    const { position, qos } = message;
    const order = this.#order;
    const topicId = message.topic.id;
    // An ordered subscription can queue the message until the end of the batch instead, if it queues at all.
    if (this.backlog.size > 0 && (order === null || this.#acknowledging === 0)) this.drain(position, effects);
    let item: OfferedMessage;
    let member: SharedMember | undefined;
    if (order === null) {
      item = { position, topicId, qos, holder: 0 };
      member = this.#nextInTurn(qos, false);
    } else {
      const keyHash = keyHashOf(message.topic.name, order.levels);
      item = { position, topicId, qos, holder: 0, keyHash };
      member = this.#receiverByKey(order, keyHash, qos);
    }
    if (member !== undefined) {
      this.#give(member, item, position, effects);
      return;
    }
    if (qos !== 0 && this.#acknowledging > 0) {
      this.#wait(keyedWaiting({ position, topicId, qos, holder: 0 }, item.keyHash));
      return;
    }
    this.#tally.unheard += 1;
    this.#countDropped("noWorker", 1);
    if (qos !== 0) this.history.noteUnconfirmed(position);
  }

  /**
   * Assigns the shared subscription's queued messages to its subscribers, oldest first, until the queue is
   * empty or no subscriber can take more. `head` is the position of the newest message in the stream.
   */
  drain(head: number, effects: EffectList): void {
    const order = this.#order;
    if (order !== null) {
      order.drain((member, item) => {
        if (!this.#mayTake(member)) return false;
        this.#give(member, item, head, effects);
        this.backlog.remove(item.position);
        this.#dequeued(item);
        return true;
      });
      return;
    }
    for (let item = this.backlog.first; item !== undefined; item = this.backlog.first) {
      const member = this.#nextInTurn(item.qos, this.#acknowledging > 0);
      if (member === undefined) return;
      this.#give(member, item, head, effects);
      this.backlog.shift();
      this.#dequeued(item);
    }
  }

  /**
   * Records the messages that a member's node dropped. Call it before `progress`. A message that was taken back
   * from the member meanwhile is not lost, and is left out.
   */
  noteDrops(member: SharedMember, drops: readonly Drop[]): void {
    for (const drop of drops) if (!drop.isCertain || member.holds(drop.through)) this.history.noteDrop(drop);
    // An entry may be merged from several, or be reported again, so count only what the member still has.
    const held = [...member.items()];
    for (const { after, through, messages } of drops) {
      const covered = held.filter(({ position }) => after < position && position <= through);
      this.#countDropped("undeliverable", Math.min(messages, covered.length));
    }
  }

  progress(member: SharedMember, received: readonly number[], done: readonly number[]): void {
    let isNews = false;
    for (const position of received) isNews = member.receive(position) || isNews;
    for (const position of done) {
      const item = member.drop(position);
      if (item === undefined) continue;
      this.#order?.countHeld(member, item, -1);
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
   * Chooses the next subscriber in round-robin order that can accept a message with this QoS. If `acknowledges`
   * is true, only subscribers with QoS 1 or 2 are considered.
   */
  #nextInTurn(qos: 0 | 1 | 2, acknowledges: boolean): SharedMember | undefined {
    if (qos > 0 && this.#isHeldFull) return undefined;
    return this.ring.next(acknowledges) ?? (qos === 0 ? this.ring.nextBusy() : undefined);
  }

  /** Returns the subscriber that can accept a new message of an ordered subscription now, if any. */
  #receiverByKey(order: KeyOrder, keyHash: number, qos: 0 | 1 | 2): SharedMember | undefined {
    if (qos === 0) return order.currentOf(keyHash);
    const member = order.receiverOf(keyHash);
    return member !== undefined && this.#mayTake(member) ? member : undefined;
  }

  #mayTake(member: SharedMember): boolean {
    return this.#placeOf(member) === "in" && !this.#isHeldFull;
  }

  /** Whether the limit on the unacknowledged messages of all shared subscriptions stops this one. */
  get #isHeldFull(): boolean {
    const tally = this.#tally;
    return tally.held >= tally.heldMax && !(tally.isFair() && this.#holdsFew);
  }

  /** Assigns a message to a subscriber. `asOf` is the newest stream position, which records when that happened. */
  #give(member: SharedMember, item: OfferedMessage, asOf: number, effects: EffectList): void {
    const tally = this.#tally;
    const { position, topicId } = item;
    const { session } = member;
    const again = item.holder === session.number;
    const source = this.number;
    const qos = Math.min(item.qos, member.qos);
    const messageQos = item.qos;
    if (qos === 0 || messageQos === 0) {
      if (messageQos !== 0) this.history.noteUnconfirmed(position);
      effects.assigned(session, { source, topicId, position, asOf, received: false, again, qos: 0 });
      return;
    }
    // List the fields explicitly, because V8 uses a slow path for an object spread that is followed by more
    // fields.
    const plain: HeldItem = {
      source,
      topicId,
      position,
      asOf,
      received: false,
      again,
      qos: qos === 2 ? 2 : 1,
      messageQos,
    };
    const held = item.keyHash === undefined ? plain : keyedHeld(plain, item.keyHash);
    member.hold(held);
    this.#order?.countHeld(member, held, 1);
    tally.held += 1;
    this.#changed(member);
    if (member.count >= Math.min(member.window, tally.outstandingMax)) this.updateTurn(member);
    effects.assigned(session, held);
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
    for (const item of items) {
      this.#enqueue(waitingOf(item, holder));
      this.#order?.countHeld(member, item, -1);
    }
    this.#tally.held -= items.length;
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
    this.#enqueue(item);
  }

  #enqueue(item: UnassignedMessage): void {
    this.backlog.add(item);
    this.#order?.queued(item);
    this.#tally.waiting += 1;
  }

  /** Accounts for a message that was taken out of the backlog. */
  #dequeued(item: UnassignedMessage): void {
    this.#order?.dequeued(item);
    this.#tally.waiting -= 1;
  }

  #loseOldest(): void {
    const oldest = this.backlog.shift();
    if (oldest === undefined) return;
    this.#dequeued(oldest);
    this.#lose(oldest);
  }

  #lose({ position }: UnassignedMessage): void {
    this.#tally.lost += 1;
    this.#countDropped("backlogFull", 1);
    this.history.noteDrop(dropAt(position, "backlog_full", true, this.#tally.nowMs()));
  }

  #countDropped(cause: DropCause, messages: number): void {
    if (messages === 0 || !this.#tally.isCounting()) return;
    const dropped = { ...this.dropped };
    dropped[cause] += messages;
    this.dropped = dropped;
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
    for (const item of this.backlog.items()) this.#dequeued(item);
    this.#tally.ended += this.backlog.size;
    this.#countDropped("workerLeft", this.backlog.size);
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
    const { share, filter, backlog, ring, history, dropped } = this;
    encodeSharedGroup(
      out.writer,
      { share, filter, lastGiven: ring.last, nextChunk: backlog.nextChunk, dropped },
      history,
    );
    out.put(recordKey("g", this.number));
  }
}

function waitingOf({ position, topicId, messageQos, keyHash }: HeldItem, holder: number): UnassignedMessage {
  return keyedWaiting({ position, topicId, qos: messageQos, holder }, keyHash);
}
