import type { EffectList, StoredMessage } from "../effects.js";
import type { RecordBatch } from "../records/record-batch.js";
import { recordKey } from "../records/records.js";
import type { SubscriptionOptions } from "../sessions/commands.js";
import type { SessionState } from "../sessions/session-state.js";
import { SharedBacklog, type Waiting } from "./shared-backlog.js";
import { SharedMember, SharedRing } from "./shared-member.js";
import {
  chunkKey,
  encodeShare,
  type HeldItem,
  type MemberRecord,
  memberKey,
  NO_WINDOW,
} from "./shared-records.js";

/** A share may hold this many messages even at `heldMax`, so that the shares which have taken the room cannot stop it. */
const HELD_ALWAYS = 16;

/** Limits and counters across all groups. */
export interface SharedTally {
  /** Messages that one member may hold, and that all may hold together. */
  readonly outstandingMax: number;
  readonly heldMax: number;
  /** Messages that may wait in one group, and in all together. */
  readonly backlogMax: number;
  readonly waitingMax: number;
  /** Whether the largest shares bear the common limits, as they do since behaviour 7. */
  readonly isFair: () => boolean;
  /** Makes room below `waitingMax`. */
  readonly shedLargest: () => void;
  held: number;
  waiting: number;
  /** Messages of QoS 1 and 2 that found no room. This counter and the next two are local to the process. */
  lost: number;
  /** Messages of QoS 1 and 2 that went with the session or the subscription that they were for (MQTT-4.8.2-5). */
  ended: number;
  /** Messages dropped because no member could take them and they, or all subscriptions, have QoS 0. */
  unheard: number;
}

export class SharedGroup {
  readonly number: number;
  readonly share: string;
  readonly filter: string;
  readonly backlog = new SharedBacklog();
  readonly ring = new SharedRing();
  readonly #tally: SharedTally;
  readonly #members = new Map<number, SharedMember>();
  #subscribers = 0;
  /** Subscribers with a QoS above 0. Messages wait only for them. */
  #acknowledging = 0;
  /** Sessions whose record as a member is out of date. */
  readonly #changedMembers = new Set<number>();

  constructor(number: number, share: string, filter: string, tally: SharedTally) {
    this.number = number;
    this.share = share;
    this.filter = filter;
    this.#tally = tally;
  }

  get hasSubscribers(): boolean {
    return this.#subscribers > 0;
  }

  /** No member is left, not even an unsubscribed one that holds messages. */
  get isOver(): boolean {
    return this.#members.size === 0;
  }

  /** The user to whom its backlog counts: that of its oldest session. */
  get user(): string {
    let oldest: SessionState | undefined;
    for (const { session } of this.#members.values())
      if (oldest === undefined || session.number < oldest.number) oldest = session;
    return oldest?.login.user ?? "";
  }

  /** Loses the oldest waiting messages beyond `size`. */
  shedTo(size: number): void {
    while (this.backlog.size > size && this.backlog.shift() !== undefined) {
      this.#tally.lost += 1;
      this.#tally.waiting -= 1;
    }
  }

  memberOf(session: SessionState): SharedMember | undefined {
    return this.#members.get(session.number);
  }

  /** Finds or creates the session's membership. A new member is not subscribed yet. */
  ensureMember(session: SessionState): SharedMember {
    const present = this.#members.get(session.number);
    if (present !== undefined) return present;
    const member = new SharedMember(session, this);
    this.#members.set(session.number, member);
    session.setMembership(member, true);
    return member;
  }

  /** Subscribes, or takes other options. */
  subscribe(session: SessionState, { qos }: Pick<SubscriptionOptions, "qos">): void {
    const member = this.ensureMember(session);
    this.#setTerms(member, true, qos);
  }

  /** The member completes the deliveries that it holds (MQTT-3.10.4-3) and gets no new ones (MQTT-3.10.4-2). */
  unsubscribe(member: SharedMember): void {
    this.#setTerms(member, false, 0);
    this.#removeIfDone(member);
    this.#afterLeave();
  }

  /** The backlog ends with the last subscriber, which therefore gets as much of it as any member may hold, whatever its window. */
  fillLast(member: SharedMember, head: number, effects: EffectList): void {
    if (!member.isSubscribed || this.#subscribers > 1 || member.window === NO_WINDOW) return;
    this.setWindow(member, NO_WINDOW);
    this.drain(head, effects);
  }

  /** A member takes turns while it is subscribed, connected and has room. */
  updateTurn(member: SharedMember): void {
    const { qos, isSubscribed, session, window } = member;
    const count = qos === 0 ? 0 : member.count;
    const takesAny = isSubscribed && session.owner !== null && window > 0;
    if (!takesAny || count >= this.#tally.outstandingMax) this.ring.set(member, "out");
    else this.ring.set(member, count < window ? "in" : "busy");
  }

  /** A member that holds more than its new window keeps the messages. */
  setWindow(member: SharedMember, window: number): void {
    member.window = window < this.#tally.outstandingMax ? window : NO_WINDOW;
    this.#changed(member);
    this.updateTurn(member);
  }

  reconnect(member: SharedMember): void {
    if (member.markAgain()) this.#changed(member);
    this.updateTurn(member);
  }

  /** Returns the member's QoS 1 messages to the backlog, if the share has subscribers. QoS 2 messages stay (MQTT-4.8.2-4). */
  giveBack(member: SharedMember): void {
    if (!this.hasSubscribers) return;
    const items = member.takeReturnable();
    this.#putBack(member, items, member.session.number);
  }

  /** Returns the messages that the member was never sent, of QoS 2 as well. It keeps them if the share has no subscriber left. */
  takeBackUnsent(member: SharedMember, begun: readonly number[]): void {
    if (!this.hasSubscribers) return;
    this.#putBack(member, member.takeUnsent(begun), 0);
    this.updateTurn(member);
  }

  /** The member's session has ended. Its QoS 2 messages must not go to another member (MQTT-4.8.2-5). */
  end(member: SharedMember): void {
    this.#setTerms(member, false, 0);
    this.giveBack(member);
    this.#tally.held -= member.count;
    this.#tally.ended += member.count;
    this.#remove(member);
    this.#afterLeave();
  }

  /** Assigns a new matching message, or puts it into the backlog. */
  offer(message: StoredMessage, effects: EffectList): void {
    const { position, qos } = message;
    if (this.backlog.size > 0) this.drain(position, effects);
    const item = { position, topicId: message.topic.id, qos, holder: 0 };
    if (this.#give(item, position, false, effects)) return;
    if (qos === 0 || this.#acknowledging === 0) this.#tally.unheard += 1;
    else this.#wait({ ...item, qos });
  }

  /** Assigns messages from the backlog while a member has room. */
  drain(head: number, effects: EffectList): void {
    for (let item = this.backlog.first; item !== undefined; item = this.backlog.first) {
      if (!this.#give(item, head, this.#acknowledging > 0, effects)) return;
      this.backlog.shift();
      this.#tally.waiting -= 1;
    }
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

  /** The lowest position that is held or waiting; Infinity for none. */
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

  /** Returns whether the chunks are consistent. */
  loadWaiting(chunks: readonly { readonly number: number; readonly items: Waiting[] }[]): boolean {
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

  /** Gives the message to the next member. Returns false when there is none. */
  #give(
    item: Omit<Waiting, "qos"> & { readonly qos: 0 | 1 | 2 },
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
      effects.assigned(session, { source, topicId, position, asOf, received: false, again, qos: 0 });
      return true;
    }
    // Without a spread, which V8 runs on a slow path when fields follow it.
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

  /** Adds to the backlog. At a limit the oldest waiting message is lost, as with retention. */
  #wait(item: Waiting): void {
    const tally = this.#tally;
    if (tally.waiting >= tally.waitingMax && this.backlog.size < tally.backlogMax && tally.isFair())
      tally.shedLargest();
    if (this.backlog.size >= tally.backlogMax || tally.waiting >= tally.waitingMax) {
      tally.lost += 1;
      if (this.backlog.shift() === undefined) return;
      tally.waiting -= 1;
    }
    this.backlog.add(item);
    tally.waiting += 1;
  }

  #setTerms(member: SharedMember, isSubscribed: boolean, qos: 0 | 1 | 2): void {
    this.ring.set(member, "out");
    this.#subscribers += Number(isSubscribed) - Number(member.isSubscribed);
    this.#acknowledging += Number(isSubscribed && qos > 0) - Number(member.isSubscribed && member.qos > 0);
    member.isSubscribed = isSubscribed;
    member.qos = qos;
    this.updateTurn(member);
  }

  /** The backlog is dropped with the last subscriber. */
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
    const { share, filter, backlog, ring } = this;
    encodeShare(out.writer, { share, filter, lastGiven: ring.last, nextChunk: backlog.nextChunk });
    out.put(recordKey("g", this.number));
  }
}

function waitingOf({ position, topicId, messageQos }: HeldItem, holder: number): Waiting {
  return { position, topicId, qos: messageQos, holder };
}
