/**
 * The messages that a shared subscription queues in memory, with indexes that tell which worker may get each.
 * Only `backlog` is stored. When the order or the workers' permissions change, the indexes are built anew.
 */
import { type Audience, Audiences } from "./audiences.ts";
import type { GroupMembers } from "./group-members.ts";
import { KeyOrder, keyHashOf } from "./key-order.ts";
import type { Outcomes, Place } from "./outcomes.ts";
import { SharedBacklog } from "./shared-backlog.ts";
import type { SharedMember } from "./shared-member.ts";
import { type HeldItem, keyedHeld, keyedWaiting, type UnassignedMessage } from "./shared-records.ts";
import type { SharedTally } from "./shared-tally.ts";

/** Who gets a topic's messages: the worker that has its key in an ordered subscription, or else its audience. */
export interface Destination {
  /** The number of queued messages that could be handed to it. */
  readonly load: number;
}

interface Index {
  readonly audiences: Audiences;
  readonly order: KeyOrder | null;
}

export class WaitingQueue {
  readonly backlog = new SharedBacklog();
  /** The queued messages that must be sent alone, by position. See suspects.ts. */
  readonly heldBack = new Map<number, UnassignedMessage>();
  /** The number of topic levels that form a key (0 for all), or `null` if the subscription is unordered. */
  levels: number | null = null;
  /** A number that changes whenever a topic may have got another destination. */
  layout = 0;
  readonly #tally: SharedTally;
  readonly #members: GroupMembers;
  readonly #outcomes: Outcomes;
  /** It is `null` from a change that outdates it until its next use. Updates are skipped meanwhile. */
  #index: Index | null = null;

  constructor(tally: SharedTally, members: GroupMembers, outcomes: Outcomes) {
    this.#tally = tally;
    this.#members = members;
    this.#outcomes = outcomes;
  }

  /** Read this before changing the queue or a member's messages, and not between a change and its update. */
  get index(): Index {
    return this.#index ?? this.#build();
  }

  /** The number of queued messages that one destination should have at most. */
  get quota(): number {
    const sharers = this.levels === null ? 1 : Math.max(1, this.#members.working.size);
    return Math.ceil(this.#tally.window() / sharers);
  }

  /** Builds the indexes now if they are outdated, so that the estimate of the memory includes them. */
  refresh(): void {
    if (this.#index === null) this.#build();
  }

  invalidate(): void {
    this.#index?.order?.close();
    this.#index = null;
    this.layout += 1;
  }

  /** Updates the indexes after a member has begun or ceased to work, or its permissions have changed. */
  workerChanged(member: SharedMember): void {
    this.layout += 1;
    if (member.restriction !== null || this.#index?.audiences.areSeveral === true) this.invalidate();
    else this.#index?.order?.setWorking(member, member.isWorking);
  }

  /** Call this before a topic is removed, after which its messages belong to another audience. */
  topicRemoving(name: string): void {
    if (this.#index !== null && this.#index.audiences.of(name).id !== 0) this.invalidate();
  }

  /** Sets `levels`, and gives the waiting and unacknowledged messages their new key hashes. */
  changeOrder(levels: number | null): void {
    if (levels === this.levels) return;
    this.levels = levels;
    this.invalidate();
    const hashOf = (item: Place): number | undefined => this.keyHashOf(this.#outcomes.topicOf(item) ?? "");
    this.backlog.replaceEach((item) => keyedWaiting(item, hashOf(item)));
    for (const member of this.#members.all()) {
      for (const item of [...member.items()]) member.hold(keyedHeld(item, hashOf(item)));
      this.#members.touch(member);
    }
  }

  keyHashOf(topic: string): number | undefined {
    return this.levels === null ? undefined : keyHashOf(topic, this.levels);
  }

  audienceOf(item: Place): Audience {
    const { audiences } = this.index;
    return audiences.areSeveral ? audiences.of(this.#outcomes.topicOf(item)) : audiences.everyone;
  }

  /** Returns `undefined` if no working member may read the audience's topics. */
  destinationOf(keyHash: number, audience: Audience): Destination | undefined {
    if (audience.isEmpty || this.#members.working.size === 0) return undefined;
    return this.index.order?.workerOf(keyHash, audience) ?? audience;
  }

  isBlocked(keyHash: number, audience: Audience): boolean {
    return this.index.order?.isBlocked(keyHash, audience) === true;
  }

  /**
   * Returns whether a message fits into the queue. A full queue still takes one for a destination that has
   * few, so that a slow worker or a failing key does not hold up the others.
   */
  hasRoomFor(keyHash: number, audience: Audience): boolean {
    if (this.backlog.size < this.#tally.window()) return true;
    const destination = this.destinationOf(keyHash, audience);
    return destination !== undefined && destination.load < this.quota && !this.isBlocked(keyHash, audience);
  }

  /** The number of further messages that the leader should read. It is 0 until the queue has run low. */
  get wanted(): number {
    const window = this.#tally.window();
    const { audiences, order } = this.index;
    if (this.#members.working.size === 0) return 0;
    const queued = order === null ? audiences.everyone.load : this.backlog.size;
    if (2 * queued <= window) return window - queued;
    return order !== null && 4 * order.loadMin < this.quota ? Math.ceil(window / 4) : 0;
  }

  add(item: UnassignedMessage): void {
    this.backlog.add(item);
    this.#tally.waiting += 1;
    if (this.#index !== null) this.#addToIndex(this.#index, item);
  }

  /** Removes a message. In an ordered subscription, it must be the oldest waiting one of its key. */
  remove(item: UnassignedMessage): void {
    if (this.backlog.first === item) this.backlog.shift();
    else this.backlog.remove(item.position);
    this.#tally.waiting -= 1;
    if (this.#index === null) return;
    const audience = this.audienceOf(item);
    this.#index.order?.dequeued(item, audience);
    if (this.heldBack.size === 0 || !this.heldBack.delete(item.position)) audience.load -= 1;
  }

  /** Removes and returns the messages that pass `isRemoved`, wherever they are in the queue. */
  removeAll(isRemoved: (item: UnassignedMessage) => boolean): UnassignedMessage[] {
    const all = [...this.backlog.items()];
    const removed = all.filter(isRemoved);
    if (removed.length === 0) return removed;
    this.invalidate();
    this.backlog.clear();
    for (const item of all) if (!isRemoved(item)) this.backlog.add(item);
    this.#tally.waiting -= removed.length;
    return removed;
  }

  /** Notes that a member has one unacknowledged message more (`change` is 1) or less (-1). */
  countHeld(member: SharedMember, item: HeldItem, change: 1 | -1): void {
    this.#tally.held += change;
    this.#index?.order?.countHeld(member, item.keyHash ?? 0, this.audienceOf(item), change);
  }

  #addToIndex({ order }: Index, item: UnassignedMessage): void {
    const audience = this.audienceOf(item);
    order?.queued(item, audience);
    if (this.#outcomes.suspects.isHeldBack(item.position)) this.heldBack.set(item.position, item);
    else audience.load += 1;
  }

  #build(): Index {
    const { levels } = this;
    const { suspects } = this.#outcomes;
    const order = levels === null ? null : new KeyOrder(levels, this.#tally, (at) => suspects.isHeldBack(at));
    const index = { audiences: new Audiences(this.#members.working, this.#tally.window()), order };
    this.#index = index;
    this.heldBack.clear();
    if (order !== null) {
      for (const member of this.#members.working) order.setWorking(member, true);
      for (const member of this.#members.all())
        for (const item of member.items())
          order.countHeld(member, item.keyHash ?? 0, this.audienceOf(item), 1);
    }
    for (const item of this.backlog.items()) this.#addToIndex(index, item);
    return index;
  }
}
