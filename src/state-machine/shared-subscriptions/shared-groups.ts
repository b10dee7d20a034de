/**
 * Manages all MQTT shared subscriptions: it routes messages to them and tracks their subscribers. Queued
 * messages are handed out at the end of each batch of commands, so that they do not go to a subscriber that
 * disconnects later in the same batch.
 */

import { maxMinFairCap } from "../../base/limits/limits.js";
import { TopicTrie } from "../../base/topic-names/topic-trie.js";
import {
  DROPS_SINCE,
  FAIR_QUOTAS_SINCE,
  ORDERED_SHARES_SINCE,
  SHARED_WINDOWS_SINCE,
  UNCONFIRMED_SINCE,
} from "../cluster-version.js";
import type { EffectList } from "../effects.js";
import { COSTS } from "../footprint.js";
import type { BacklogCursor } from "../holdings.js";
import type { StoredMessage, TopicRef } from "../message.js";
import type { QueueHistoryView } from "../queue-history.js";
import type { RecordBatch } from "../records/record-batch.js";
import type { SessionProgress, SubscriptionOptions } from "../sessions/commands.js";
import type { SessionState } from "../sessions/session-state.js";
import type { Session, SessionSubscription } from "../sessions/session-view.js";
import type { ShareSettings } from "./commands.js";
import { ShareSettingsTable } from "./share-settings.js";
import { SharedGroup } from "./shared-group.js";
import type { SharedMember } from "./shared-member.js";
import type { SharedTally } from "./shared-tally.js";

const ORDER_BYTES_MAX = COSTS.orderedMessage + COSTS.orderedKey;

const NO_GROUPS: readonly SharedGroup[] = Object.freeze([]);

/**
 * The limit on unacknowledged messages for a new or reconnected subscriber, until its node reports how many
 * the client accepts.
 */
const FIRST_WINDOW = 1;
/**
 * When the queues of all shared subscriptions together reach their limit (`waitingMax`), this fraction of the
 * limit is dropped at once. Dropping one message at a time would be slow, because finding the longest queues
 * scans every shared subscription.
 */
const SHED_PART = 1 / 1_000;

/**
 * The limits on the messages of shared subscriptions. They affect replicated results, so they must be equal
 * on all nodes.
 */
export type SharedGroupLimits = Pick<SharedTally, "outstandingMax" | "heldMax" | "backlogMax" | "waitingMax">;

export type SharedGroupView = Pick<
  SharedGroup,
  "number" | "share" | "filter" | "hasSubscribers" | "dropped"
> & {
  readonly backlog: Pick<SharedGroup["backlog"], "size" | "has">;
  readonly history: QueueHistoryView;
  holderOf(position: number): { readonly session: Session } | undefined;
  members(): Iterable<Pick<SharedMember, "qos" | "isSubscribed" | "count"> & { readonly session: Session }>;
};

/** The values of the whole state on which shared subscriptions depend. */
interface Surroundings {
  readonly clusterVersion: number;
  readonly timeMs: number;
  readonly head: number;
  readonly recordingStart: { noteEndedShare(filter: string, head: number): void };
  /**
   * Returns the id for a new shared subscription. The same counter numbers the deliveries of retained messages.
   * An acknowledgement refers to either by id alone, so the ids must never collide.
   */
  takeSource(): number;
}

export class SharedGroups {
  readonly settings = new ShareSettingsTable();
  readonly #tally: SharedTally;
  readonly #state: Surroundings;
  readonly #byNumber = new Map<number, SharedGroup>();
  readonly #byKey = new Map<string, SharedGroup>();
  /** The shared subscriptions that have subscribers, indexed by topic filter. */
  readonly #byFilter = new TopicTrie<SharedGroup>();
  /**
   * Caches the shared subscriptions that match each topic, keyed by topic id. It is cleared whenever a topic
   * filter is added to or removed from `#byFilter`.
   */
  readonly #byTopic = new Map<number, readonly SharedGroup[]>();
  readonly #changed = new Set<SharedGroup>();
  /**
   * The shared subscriptions in which a subscriber may now be able to take more messages. Their queued
   * messages are handed out at the end of the current batch of commands.
   */
  readonly #toDrain = new Set<SharedGroup>();
  /**
   * The sessions that disconnected during the current batch of commands. They may reconnect before the batch
   * ends.
   */
  readonly #left = new Set<SessionState>();
  /**
   * Whether the limit on unacknowledged messages for all shared subscriptions together was reached during the
   * current batch of commands. Any of them may then have messages waiting, so all queues are checked if there
   * is room again at the end of the batch.
   */
  #wasFull = false;

  constructor(ceilings: SharedGroupLimits, state: Surroundings) {
    this.#tally = {
      ...ceilings,
      isFair: () => state.clusterVersion >= FAIR_QUOTAS_SINCE,
      isRecording: () => state.clusterVersion >= DROPS_SINCE,
      isCounting: () => state.clusterVersion >= ORDERED_SHARES_SINCE,
      nowMs: () => state.timeMs,
      shedLargest: () => this.#shedLargest(),
      held: 0,
      waiting: 0,
      lanes: 0,
      ordered: 0,
      lost: 0,
      ended: 0,
      unheard: 0,
    };
    this.#state = state;
  }

  get size(): number {
    return this.#byNumber.size;
  }

  /**
   * The estimated memory use of all shared subscriptions, in bytes (see footprint.ts). The memory for each
   * subscriber is left out, because it is counted as part of that subscriber's session.
   */
  get memoryBytes(): number {
    const { held, waiting, ordered, lanes } = this.#tally;
    const ofOrder = this.settings.memoryBytes + COSTS.orderedMessage * ordered + COSTS.orderedKey * lanes;
    return COSTS.share * this.size + COSTS.sharedHeld * held + COSTS.sharedWaiting * waiting + ofOrder;
  }

  has(share: string, filter: string): boolean {
    return this.#byKey.has(keyOf(share, filter));
  }

  /** Returns the most memory that a message takes in the shared subscriptions of its topic, which need not exist yet. */
  bytesPerMessage(name: string, topic: TopicRef | undefined): number {
    if (this.#byNumber.size === 0) return 0;
    let bytes = 0;
    for (const { isOrdered } of topic === undefined ? this.#byFilter.match(name) : this.#groupsOf(topic))
      bytes += COSTS.sharedHeld + (isOrdered ? ORDER_BYTES_MAX : 0);
    return bytes;
  }

  /** Returns the most memory that ordering the present messages of a share name takes. */
  bytesToOrder(share: string): number {
    return this.#named(share).reduce((bytes, { size }) => bytes + ORDER_BYTES_MAX * size, 0);
  }

  /** Stores a share name's settings, and applies them to its subscriptions, including their present messages. */
  configure(settings: ShareSettings, topicNameOf: (topicId: number) => string): void {
    this.settings.set(settings);
    for (const group of this.#named(settings.name)) {
      group.changeOrder(this.levelsOf(settings.name), topicNameOf);
      this.#releaseDisconnected(group);
      this.#tidy(group);
    }
  }

  /** Returns the number of topic levels by which a share name is ordered (0 for all), or `null` if it is not. */
  levelsOf(share: string): number | null {
    return this.settings.byName.get(share)?.levels ?? null;
  }

  #named(share: string): SharedGroup[] {
    return [...this.#byNumber.values()].filter((group) => group.share === share);
  }

  get byNumber(): ReadonlyMap<number, SharedGroupView> {
    return this.#byNumber;
  }

  get counts(): Pick<SharedTally, "held" | "waiting" | "lost" | "ended" | "unheard"> {
    const { held, waiting, lost, ended, unheard } = this.#tally;
    return { held, waiting, lost, ended, unheard };
  }

  /**
   * Adds a session to a shared subscription, or updates its options. Returns the id of the shared
   * subscription.
   */
  join(session: SessionState, options: SubscriptionOptions): number {
    const group = this.#ensureGroup(options.share, options.filter);
    const hadSubscribers = group.hasSubscribers;
    if (this.#hasWindows && group.memberOf(session) === undefined)
      group.setWindow(group.ensureMember(session), FIRST_WINDOW);
    group.subscribe(session, options);
    if (!hadSubscribers) {
      this.#listen(group, true);
      group.history.beginAfter(this.#state.head);
      this.#releaseDisconnected(group);
    }
    this.#changed.add(group);
    this.#toDrain.add(group);
    return group.number;
  }

  /**
   * Call this before a session unsubscribes from a shared subscription. If the session is the last
   * subscriber, it is handed as many queued messages as it may hold, because the queue is discarded once it
   * has left.
   */
  beforeLeave(
    session: SessionState,
    { share, filter }: Pick<SubscriptionOptions, "share" | "filter">,
    head: number,
    effects: EffectList,
  ): void {
    const group = this.#byKey.get(keyOf(share, filter));
    const member = group?.memberOf(session);
    if (group !== undefined && member !== undefined) group.fillLast(member, head, effects);
  }

  leave(session: SessionState, filter: string, share: string): void {
    const group = this.#byKey.get(keyOf(share, filter));
    const member = group?.memberOf(session);
    if (group === undefined || member === undefined) return;
    group.unsubscribe(member);
    if (!group.hasSubscribers) this.#end(group);
    this.#tidy(group);
  }

  /**
   * Handles a session's loss of permission to read shared subscriptions. For each one whose filter fails
   * `mayRead`, the session's unacknowledged QoS 1 messages are queued again for other subscribers. Returns
   * whether there was any such subscription.
   */
  takeBack(session: SessionState, mayRead: (filter: string) => boolean): boolean {
    const lost = this.#membersOf(session).filter(({ group }) => !mayRead(group.filter));
    if (lost.length > 0) this.#noteFull();
    for (const { group, member } of lost) {
      group.releaseAll(member, false);
      this.#tidy(group);
    }
    return lost.length > 0;
  }

  /** Resumes deliveries to a session that has connected. Its `owner` and `epoch` must already be set. */
  online(session: SessionState): void {
    this.#left.delete(session);
    for (const { group, member } of this.#membersOf(session)) {
      if (this.#hasWindows) group.setWindow(member, FIRST_WINDOW);
      group.reconnect(member);
      this.#changed.add(group);
      this.#toDrain.add(group);
    }
  }

  /**
   * Stops assigning messages to a session whose connection has closed. If `ended` is true, the session itself
   * has ended, and its memberships are removed.
   */
  offline(session: SessionState, ended: boolean): void {
    this.#noteFull();
    if (ended) this.#left.delete(session);
    else if (session.memberships.length > 0) this.#left.add(session);
    for (const { group, member } of this.#membersOf(session)) {
      if (ended) {
        const hadSubscribers = group.hasSubscribers;
        group.end(member);
        if (hadSubscribers && !group.hasSubscribers) this.#end(group);
        this.#tidy(group);
      } else group.updateTurn(member);
    }
  }

  /** Passes a newly published message to every matching shared subscription. */
  assign(message: StoredMessage, effects: EffectList): void {
    if (this.#byNumber.size === 0) return;
    for (const group of this.#groupsOf(message.topic)) {
      this.#changed.add(group);
      group.offer(message, effects);
    }
  }

  /**
   * Applies a session's acknowledgements for the shared subscription with the id `source`, and any new limit
   * on its unacknowledged messages (`window`). Acknowledgements of messages that are not assigned to the
   * session are ignored.
   */
  progress(session: SessionState, entry: SessionProgress): void {
    const { source, received, done, window, begun, drops } = entry;
    const group = this.#byNumber.get(source);
    const member = group?.memberOf(session);
    if (group === undefined || member === undefined) return;
    this.#noteFull();
    if (this.#hasWindows && window !== undefined) group.setWindow(member, window);
    if (drops !== undefined) group.noteDrops(member, drops);
    group.progress(member, received, done);
    if (this.#hasWindows && begun !== undefined) group.takeBackUnsent(member, begun);
    this.#tidy(group);
  }

  /**
   * Runs at the end of each batch of commands. It returns the unacknowledged QoS 1 messages of disconnected
   * subscribers to their shared subscriptions' queues. It then hands queued messages to the subscribers that
   * can take them.
   */
  settle(head: number, effects: EffectList): void {
    if (this.#left.size + this.#toDrain.size === 0 && !this.#wasFull) return;
    this.#noteFull();
    for (const session of this.#left) {
      for (const { group, member } of this.#membersOf(session)) {
        group.releaseAll(member, true);
        this.#tidy(group);
      }
    }
    this.#left.clear();
    const { held, heldMax } = this.#tally;
    if (this.#wasFull && held < heldMax) {
      for (const group of this.#byNumber.values()) if (group.backlog.size > 0) this.#toDrain.add(group);
    }
    // Sort the shared subscriptions by id, so that every node processes them in the same order. They share
    // one limit on unacknowledged messages, so the order decides which of them get to hand out messages.
    const waiting = [...this.#toDrain].filter(({ backlog }) => backlog.size > 0);
    for (const group of waiting.sort((a, b) => a.number - b.number)) {
      this.#changed.add(group);
      group.drain(head, effects);
    }
    this.#toDrain.clear();
    this.#wasFull = false;
  }

  /**
   * Drops the cached list of shared subscriptions that match a topic, after the topic was removed. This only
   * frees memory: topic ids are never reused, so the entry would not be read again.
   */
  forgetTopic(topicId: number): void {
    this.#byTopic.delete(topicId);
  }

  /**
   * Yields the oldest position that each shared subscription still needs, so that retention keeps those
   * messages.
   */
  *cursors(): Iterable<BacklogCursor> {
    for (const group of this.#byNumber.values()) {
      const position = group.lowest();
      if (position !== Number.POSITIVE_INFINITY)
        yield { filter: group.filter, position, reader: group.number, user: group.user };
    }
  }

  writeChanges(out: RecordBatch): void {
    for (const group of this.#changed) group.writeChanges(out);
    this.#changed.clear();
    this.settings.writeChanges(out);
  }

  writeAll(out: RecordBatch): void {
    this.settings.writeAll(out);
    for (const group of this.#byNumber.values()) group.writeAll(out);
  }

  /**
   * Registers a shared subscription that was loaded from disk, or returns false if it is a duplicate. Load
   * shared subscriptions in order of id, and before their subscribers and queued messages.
   */
  loadGroup(group: SharedGroup): boolean {
    const key = keyOf(group.share, group.filter);
    if (this.#byKey.has(key)) return false;
    this.#byNumber.set(group.number, group);
    this.#byKey.set(key, group);
    return true;
  }

  /**
   * Restores a session's membership in a shared subscription. Returns false if that subscription was not
   * loaded.
   */
  loadSubscription(session: SessionState, subscription: SessionSubscription): boolean {
    const { share, filter, source } = subscription;
    const group = this.#byNumber.get(source);
    if (group === undefined || group !== this.#byKey.get(keyOf(share, filter))) return false;
    if (!group.hasSubscribers) this.#listen(group, true);
    group.subscribe(session, subscription);
    return true;
  }

  /** Creates an empty shared subscription without registering it. */
  newGroup(number: number, share: string, filter: string): SharedGroup {
    return new SharedGroup(number, share, filter, this.#tally);
  }

  get #hasWindows(): boolean {
    return this.#state.clusterVersion >= SHARED_WINDOWS_SINCE;
  }

  /** Returns a snapshot of a session's memberships, which later changes do not affect. */
  #membersOf(session: SessionState): { readonly group: SharedGroup; readonly member: SharedMember }[] {
    return session.memberships.flatMap(({ source }) => {
      const group = this.#byNumber.get(source);
      const member = group?.memberOf(session);
      return group === undefined || member === undefined ? [] : { group, member };
    });
  }

  #ensureGroup(share: string, filter: string): SharedGroup {
    const present = this.#byKey.get(keyOf(share, filter));
    if (present !== undefined) return present;
    const group = this.newGroup(this.#state.takeSource(), share, filter);
    group.setOrder(this.levelsOf(share));
    this.loadGroup(group);
    return group;
  }

  /** Handles the loss of a shared subscription's last subscriber, after which its history says nothing. */
  #end(group: SharedGroup): void {
    const { clusterVersion, head, recordingStart } = this.#state;
    this.#listen(group, false);
    if (clusterVersion >= UNCONFIRMED_SINCE && head > group.history.since)
      recordingStart.noteEndedShare(group.filter, head);
  }

  /** Starts (`listens` is true) or stops routing newly published messages to a shared subscription. */
  #listen(group: SharedGroup, listens: boolean): void {
    if (listens) this.#byFilter.add(group.filter, group);
    else this.#byFilter.remove(group.filter, group);
    this.#byTopic.clear();
  }

  #groupsOf(topic: TopicRef): readonly SharedGroup[] {
    const known = this.#byTopic.get(topic.id);
    if (known !== undefined) return known;
    const found = [...this.#byFilter.match(topic.name)].sort((a, b) => a.number - b.number);
    const groups = found.length === 0 ? NO_GROUPS : found;
    this.#byTopic.set(topic.id, groups);
    return groups;
  }

  /**
   * Marks a shared subscription to be written by the next checkpoint, and removes it if its last member has
   * left.
   */
  #tidy(group: SharedGroup): void {
    this.#changed.add(group);
    this.#toDrain.add(group);
    if (!group.isOver) return;
    this.#toDrain.delete(group);
    this.#byNumber.delete(group.number);
    this.#byKey.delete(keyOf(group.share, group.filter));
  }

  /**
   * Drops queued messages until all shared subscriptions together are below their limit. The users with the
   * most queued messages are cut down to a common level, and users below that level lose nothing. Within one
   * user, the longest queues are cut first. The result does not depend on iteration order.
   */
  #shedLargest(): void {
    const users = new Map<string, { size: number; readonly groups: SharedGroup[] }>();
    for (const group of this.#byNumber.values()) {
      if (group.backlog.size === 0) continue;
      const { user } = group;
      const ofUser = users.get(user) ?? { size: 0, groups: [] };
      ofUser.size += group.backlog.size;
      ofUser.groups.push(group);
      users.set(user, ofUser);
    }
    const sizes = Array.from(users.values(), ({ size }) => size);
    const userLevel = maxMinFairCap(sizes, Math.floor(this.#tally.waitingMax * (1 - SHED_PART)));
    for (const { size, groups } of users.values()) {
      if (size <= userLevel) continue;
      const level = maxMinFairCap(
        groups.map(({ backlog }) => backlog.size),
        userLevel,
      );
      for (const group of groups.filter(({ backlog }) => backlog.size > level)) {
        group.shedTo(level);
        this.#changed.add(group);
      }
    }
  }

  #releaseDisconnected(group: SharedGroup): void {
    if (!group.isOrdered) return;
    this.#noteFull();
    group.releaseDisconnected();
  }

  #noteFull(): void {
    if (this.#tally.held >= this.#tally.heldMax) this.#wasFull = true;
  }
}

/**
 * Returns the map key of a shared subscription. It is unambiguous, because a share name cannot contain a
 * slash (MQTT-4.8.2-1).
 */
function keyOf(share: string, filter: string): string {
  return `${share}/${filter}`;
}
