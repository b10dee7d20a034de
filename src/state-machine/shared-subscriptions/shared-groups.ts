/**
 * Manages all MQTT shared subscriptions: it routes messages to them and tracks their subscribers. Queued
 * messages are handed out at the end of each batch of commands, so that they do not go to a subscriber that
 * disconnects later in the same batch.
 */

import { NO_PERMISSIONS } from "../../base/access/permissions.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { limits } from "../../base/limits/limits.ts";
import { WORKER_TIMEOUTS_SINCE } from "../cluster-version.ts";
import { DueTimes } from "../due-times.ts";
import type { EffectList } from "../effects.ts";
import { COSTS } from "../footprint.ts";
import type { BacklogCursor } from "../holdings.ts";
import type { StoredMessage, TopicRef } from "../message.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  DROP_COUNTS_SINCE,
  DROPS_SINCE,
  FAIR_QUOTAS_SINCE,
  SHARED_WINDOWS_SINCE,
  STORED_GROUPS_SINCE,
  UNCONFIRMED_SINCE,
} from "../replay-rules.ts";
import type { SessionProgress, SubscriptionOptions } from "../sessions/commands.ts";
import type { SessionState } from "../sessions/session-state.ts";
import { isNamedWorker, mayJoin } from "./admission.ts";
import type { ShareSettings } from "./commands.ts";
import {
  applyResponses,
  blame,
  dropQos0,
  endMember,
  giveReserved,
  hasOneInFlight,
  releaseAll,
  requeueUnreadable,
  takeBackUnsent,
} from "./deliveries.ts";
import { cursorsOf } from "./group-cursors.ts";
import { writeGroup, writeGroupChanges } from "./group-record.ts";
import { GroupTable } from "./group-table.ts";
import { shedLargest } from "./memory-queue.ts";
import { ShareSettingsTable } from "./share-settings.ts";
import { type EndReason, SharedGroup } from "./shared-group.ts";
import type { SharedMember } from "./shared-member.ts";
import { NO_WINDOW } from "./shared-records.ts";
import type { SharedTally } from "./shared-tally.ts";

const ORDER_BYTES_MAX = COSTS.orderedMessage + COSTS.orderedKey;

/**
 * The limit on unacknowledged messages for a new or reconnected subscriber, until its node reports how many
 * the client accepts.
 */
const FIRST_WINDOW = 1;

/**
 * The limits on the messages of shared subscriptions. They affect replicated results, so they must be equal
 * on all nodes. `windowMax` is the most that one of them queues in memory, from cluster version 12.
 */
export type SharedGroupLimits = Pick<
  SharedTally,
  "outstandingMax" | "assignedMax" | "heldMax" | "backlogMax" | "waitingMax"
> & {
  readonly windowMax: number;
};

type GroupName = Pick<SubscriptionOptions, "share" | "filter">;

/** The values of the whole state on which shared subscriptions depend. */
interface Surroundings {
  readonly clusterVersion: number;
  readonly timeMs: number;
  readonly head: number;
  readonly access: AccessRules;
  readonly topics: { byId(id: number): { readonly name: string } | undefined };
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
  readonly #table = new GroupTable();
  readonly #changed = new Set<SharedGroup>();
  readonly #due = new DueTimes<SharedGroup>();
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
  /** The sum of `countedBytes` of all shared subscriptions. */
  #extraBytes = 0;

  constructor({ windowMax, ...ceilings }: SharedGroupLimits, state: Surroundings) {
    this.#tally = {
      ...ceilings,
      isFair: () => state.clusterVersion >= FAIR_QUOTAS_SINCE,
      isRecording: () => state.clusterVersion >= DROPS_SINCE,
      isCounting: () => state.clusterVersion >= DROP_COUNTS_SINCE,
      isStored: () => state.clusterVersion >= STORED_GROUPS_SINCE,
      clusterVersion: () => state.clusterVersion,
      nowMs: () => state.timeMs,
      shedLargest: () => {
        for (const group of shedLargest(this.byNumber.values(), ceilings.waitingMax))
          this.#changed.add(group);
      },
      window: () => {
        const share = this.#tally.waiting < ceilings.waitingMax ? limits.sharedWindowsMax / this.size : 0;
        return Math.min(windowMax, Math.max(limits.sharedWindowMin, Math.ceil(share)));
      },
      topicNameOf: (topicId) => state.topics.byId(topicId)?.name,
      permissionsOf: ({ identity, clientId }, workers) =>
        isNamedWorker(state.access, identity, workers)
          ? state.access.permissionsOf(identity, clientId)
          : NO_PERMISSIONS,
      wake: (source) => {
        const group = this.byNumber.get(source);
        if (group !== undefined) this.#toDrain.add(group);
      },
      letterOwners: new Map(),
      trials: 0,
      held: 0,
      waiting: 0,
      lanes: 0,
      ordered: 0,
      lost: 0,
      ended: 0,
      unheard: 0,
      skipped: 0,
    };
    this.#state = state;
  }

  /** The number of shared subscriptions, without those that have ended and have no members. */
  get size(): number {
    return this.#table.activeCount;
  }

  /** All shared subscriptions in order of their numbers, including those that have ended and are remembered. */
  get byNumber(): ReadonlyMap<number, SharedGroup> {
    return this.#table.byNumber;
  }

  /**
   * The estimated memory use of all shared subscriptions, in bytes (see footprint.ts). The memory for each
   * subscriber is left out, because it is counted as part of that subscriber's session.
   */
  get memoryBytes(): number {
    const { held, waiting, ordered, lanes } = this.#tally;
    const ofOrder = this.settings.memoryBytes + COSTS.orderedMessage * ordered + COSTS.orderedKey * lanes;
    const ofMessages = COSTS.sharedHeld * held + COSTS.sharedWaiting * waiting;
    return COSTS.share * this.byNumber.size + ofMessages + ofOrder + this.#extraBytes;
  }

  get counts(): Pick<SharedTally, "held" | "waiting" | "lost" | "ended" | "unheard" | "skipped"> {
    const { held, waiting, lost, ended, unheard, skipped } = this.#tally;
    return { held, waiting, lost, ended, unheard, skipped };
  }

  /** The number of messages that each shared subscription queues in memory, ahead of its backlog on disk. */
  get window(): number {
    return this.#tally.window();
  }

  find(share: string, filter: string): SharedGroup | undefined {
    return this.#table.find(share, filter);
  }

  /** Returns the most memory that a message takes in the shared subscriptions of its topic, which need not exist yet. */
  bytesPerMessage(name: string, topic: TopicRef | undefined): number {
    if (this.byNumber.size === 0) return 0;
    let bytes = 0;
    for (const { queue } of topic === undefined
      ? this.#table.matchingName(name)
      : this.#table.matching(topic))
      bytes += COSTS.sharedHeld + (queue.levels === null ? 0 : ORDER_BYTES_MAX);
    return bytes;
  }

  /** Returns whether a QoS 0 message of this topic may be queued. */
  collectsQos0(topic: string): boolean {
    return this.size > 0 && this.#table.matchingName(topic).some((group) => group.collectsQos0);
  }

  /** Returns the most memory that ordering the present messages of a share name takes. */
  bytesToOrder(share: string): number {
    return this.#named(share).reduce((bytes, { size }) => bytes + ORDER_BYTES_MAX * size, 0);
  }

  /** Stores a share name's settings, and applies them to its subscriptions, including their present messages. */
  configure(settings: ShareSettings): void {
    this.settings.set(settings);
    for (const group of this.#named(settings.name)) {
      group.queue.changeOrder(this.#levelsOf(settings.name));
      this.#releaseDisconnected(group);
      this.touch(group);
    }
  }

  /** Returns whether a session may subscribe to a shared subscription, from cluster version 12. */
  mayJoin(session: SessionState, { share, filter }: GroupName, isSubscribed: boolean): boolean {
    return mayJoin(
      this.#tally.permissionsOf(session, this.find(share, filter)?.workers ?? []),
      filter,
      isSubscribed,
    );
  }

  /** Adds a session to a shared subscription, or updates its options. Returns the id of the shared subscription. */
  join(session: SessionState, options: SubscriptionOptions): number {
    const group = this.#ensureGroup(options);
    const { members, isCollecting } = group;
    if (this.#hasWindows && members.of(session) === undefined)
      members.setWindow(members.ensure(session), FIRST_WINDOW);
    const member = members.ensure(session);
    group.refreshPermissions(member);
    members.setTerms(member, true, options.qos);
    if (!isCollecting) this.#begin(group);
    this.touch(group);
    return group.number;
  }

  /** Creates a shared subscription if necessary, and makes it last without subscribers. */
  keep(name: GroupName): SharedGroup {
    const group = this.#ensureGroup(name);
    const { isCollecting } = group;
    group.isKept = true;
    if (!isCollecting) this.#begin(group);
    this.touch(group);
    return group;
  }

  /** Undoes `keep`, or forgets a shared subscription that has ended. */
  remove(group: SharedGroup): void {
    if (group.isKept) {
      group.isKept = false;
      group.timeoutMs = limits.sharedTimeoutMs;
      this.setWorkers(group, []);
      if (!group.isCollecting) this.#end(group, "removed");
    } else if (group.members.size === 0) this.#table.delete(group);
    this.touch(group);
  }

  setWorkers(group: SharedGroup, workers: readonly string[]): void {
    group.workers = workers;
    for (const member of group.members.all()) group.refreshPermissions(member);
  }

  /**
   * Call this before a session unsubscribes from a shared subscription. If that ends the subscription, the
   * session is handed as many queued messages as any subscriber may hold, because the rest are discarded.
   */
  beforeLeave(session: SessionState, { share, filter }: GroupName, head: number, effects: EffectList): void {
    const group = this.find(share, filter);
    const member = group?.members.of(session);
    if (group === undefined || member === undefined) return;
    giveReserved(group, member, head, effects);
    if (group.isKept || !member.isSubscribed || group.members.subscribers > 1 || member.window === NO_WINDOW)
      return;
    group.members.setWindow(member, this.#tally.outstandingMax);
    this.#drain(group, head, effects);
  }

  /**
   * Unsubscribes a session. It still completes its assigned deliveries (MQTT-3.10.4-3), but gets no new ones
   * (MQTT-3.10.4-2).
   */
  leave(session: SessionState, filter: string, share: string): void {
    const group = this.find(share, filter);
    const member = group?.members.of(session);
    if (group === undefined || member === undefined) return;
    group.members.setTerms(member, false, 0);
    group.members.removeIfDone(member);
    if (!group.isCollecting) this.#end(group, "unsubscribed");
    this.touch(group);
  }

  /**
   * Handles a session's loss of permission below cluster version 12. For each shared subscription whose filter
   * fails `mayRead`, the session's unacknowledged QoS 1 messages are queued again for other subscribers. Returns
   * whether there was any such subscription.
   */
  takeBack(session: SessionState, mayRead: (filter: string) => boolean): boolean {
    const lost = this.#membersOf(session).filter(({ group }) => !mayRead(group.filter));
    if (lost.length > 0) this.#noteFull();
    for (const { group, member } of lost) {
      releaseAll(group, member, false);
      this.touch(group);
    }
    return lost.length > 0;
  }

  /** Works out again what each connected subscriber may read, after the access rules have changed. */
  accessChanged(): void {
    if (!this.#tally.isStored()) return;
    for (const group of this.byNumber.values())
      for (const member of group.members.all()) if (group.refreshPermissions(member)) this.touch(group);
  }

  /** Works out again what one connected subscriber may read, after it has renewed its token. */
  identityChanged(session: SessionState): void {
    for (const { group, member } of this.#membersOf(session))
      if (group.refreshPermissions(member)) this.touch(group);
  }

  /** Resumes deliveries to a session that has connected. Its `owner` and `epoch` must already be set. */
  online(session: SessionState): void {
    this.#left.delete(session);
    for (const { group, member } of this.#membersOf(session)) {
      const { members } = group;
      group.refreshPermissions(member);
      requeueUnreadable(group, member);
      if (this.#hasWindows) members.setWindow(member, FIRST_WINDOW);
      if (member.markAgain()) members.touch(member);
      members.restartTimeout(member);
      members.updateTurn(member);
      this.touch(group);
    }
  }

  /** Call this before a connection ends for a reason that may lie with the client, such as a crash. */
  blame(session: SessionState, only?: ReadonlySet<number>): void {
    if (!this.#tally.isStored() || session.memberships.length === 0) return;
    this.#noteFull();
    const all = this.#membersOf(session).map((it) => ({ ...it, isAlone: hasOneInFlight(it.member) }));
    for (const { group, member, isAlone } of all) {
      blame(group, member, isAlone, only);
      this.touch(group);
    }
  }

  /** Stops assigning messages to a session whose connection has closed. */
  offline(session: SessionState): void {
    this.#noteFull();
    if (session.memberships.length > 0) this.#left.add(session);
    for (const { group, member } of this.#membersOf(session)) {
      group.members.updateTurn(member);
      if (!this.#tally.isStored()) continue;
      dropQos0(group, member);
      this.touch(group);
    }
  }

  /** Removes the memberships of a session that has ended. */
  sessionEnded(session: SessionState, reason: EndReason, effects: EffectList): void {
    this.#noteFull();
    this.#left.delete(session);
    for (const { group, member } of this.#membersOf(session)) {
      const { isCollecting } = group;
      giveReserved(group, member, this.#state.head, effects);
      endMember(group, member);
      if (isCollecting && !group.isCollecting) this.#end(group, reason);
      this.touch(group);
    }
  }

  /** Passes a newly published message to every matching shared subscription. */
  assign(message: StoredMessage, effects: EffectList): void {
    if (this.byNumber.size === 0) return;
    const hasTimeouts = this.#state.clusterVersion >= WORKER_TIMEOUTS_SINCE;
    for (const group of this.#table.matching(message.topic)) {
      const { held } = this.#tally;
      this.#changed.add(group);
      // A message that goes straight to a worker may start its timeout, and the end of the batch sets that timer.
      if (group.offer(message, effects) || (hasTimeouts && this.#tally.held > held)) this.#toDrain.add(group);
    }
  }

  /**
   * Applies a session's acknowledgements for the shared subscription with the id `source`, and any new limit
   * on its unacknowledged messages (`window`).
   */
  progress(session: SessionState, entry: SessionProgress): void {
    const { source, window, begun } = entry;
    const group = this.byNumber.get(source);
    const member = group?.members.of(session);
    if (group === undefined || member === undefined) return;
    this.#noteFull();
    if (this.#hasWindows && window !== undefined) group.members.setWindow(member, window);
    applyResponses(group, member, entry);
    if (this.#hasWindows && begun !== undefined) takeBackUnsent(group, member, begun);
    this.touch(group);
  }

  nextDueMs(): number {
    return this.#due.nextMs();
  }

  /**
   * Has the shared subscriptions whose timer has fired hand out their messages at the end of the batch. Returns the
   * sessions of the workers that hang, which the caller must disconnect.
   */
  runDue(nowMs: number): SessionState[] {
    const hung = new Set<SessionState>();
    for (let group = this.#due.take(nowMs); group !== undefined; group = this.#due.take(nowMs)) {
      group.dueMs = 0;
      for (const { session } of group.hungWorkers()) hung.add(session);
      this.touch(group);
    }
    return [...hung].sort((a, b) => a.number - b.number);
  }

  /** Starts the timeouts of the workers that hold messages when the cluster version with timeouts is adopted. */
  beginTimeouts(): void {
    for (const group of this.byNumber.values()) {
      for (const member of group.members.all()) group.members.restartTimeout(member);
      this.touch(group);
    }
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
        releaseAll(group, member, true);
        this.touch(group);
      }
    }
    this.#left.clear();
    const { held, heldMax } = this.#tally;
    if (this.#wasFull && held < heldMax) {
      for (const group of this.byNumber.values()) if (group.queue.backlog.size > 0) this.#toDrain.add(group);
    }
    for (const group of this.#table.forgetOldest()) this.#toDrain.add(group);
    // A subscription that ends a subscriber's trial wakes that subscriber's other ones, so repeat until none does.
    while (this.#toDrain.size > 0) {
      // Sort the shared subscriptions by id, so that every node processes them in the same order. They share
      // one limit on unacknowledged messages, so the order decides which of them get to hand out messages.
      const groups = [...this.#toDrain].sort((a, b) => a.number - b.number);
      this.#toDrain.clear();
      for (const group of groups) this.#drain(group, head, effects);
    }
    this.#due.tidy(this.byNumber.values(), this.byNumber.size);
    this.#wasFull = false;
  }

  /** Call this just before a topic is removed. `isDeleted` is false if that is automatic. */
  topicRemoving(topic: TopicRef, isDeleted: boolean): void {
    for (const group of this.byNumber.size > 0 && this.#tally.isStored() ? this.#table.matching(topic) : []) {
      group.stored.topicRemoving(topic.id, isDeleted);
      group.queue.topicRemoving(topic.name);
      this.touch(group);
    }
    this.#table.forgetTopic(topic.id);
  }

  /** Yields the oldest positions that the shared subscriptions still need, so that retention keeps those messages. */
  *cursors(): Iterable<BacklogCursor> {
    for (const group of this.byNumber.values()) yield* cursorsOf(group);
  }

  /**
   * Marks a shared subscription to be written by the next checkpoint, and to hand out messages at the end of
   * the batch. Call it after every change. It also removes a subscription that is over.
   */
  touch(group: SharedGroup): void {
    this.#changed.add(group);
    this.#toDrain.add(group);
    if (this.byNumber.has(group.number)) this.#table.tidy(group);
  }

  writeChanges(out: RecordBatch): void {
    for (const group of this.#changed) writeGroupChanges(out, group, this.byNumber.has(group.number));
    this.#changed.clear();
    this.settings.writeChanges(out);
  }

  writeAll(out: RecordBatch): void {
    this.settings.writeAll(out);
    for (const group of this.byNumber.values()) writeGroup(out, group);
  }

  /** Creates an empty shared subscription without registering it. */
  newGroup(number: number, share: string, filter: string): SharedGroup {
    return new SharedGroup(number, share, filter, this.#tally);
  }

  /**
   * Registers a shared subscription that was loaded from disk with its members and messages. Returns false if it
   * is a duplicate, or should no longer exist. Load them in order of id.
   */
  load(group: SharedGroup): boolean {
    if (this.find(group.share, group.filter) !== undefined) return false;
    group.queue.levels = this.#levelsOf(group.share);
    this.#table.add(group);
    this.#table.tidy(group);
    if (group.isCollecting) this.#table.listen(group, true);
    this.#due.changed(group);
    this.#count(group);
    return this.byNumber.has(group.number);
  }

  get #hasWindows(): boolean {
    return this.#state.clusterVersion >= SHARED_WINDOWS_SINCE;
  }

  /** Returns the number of topic levels by which a share name is ordered (0 for all), or `null` if it is not. */
  #levelsOf(share: string): number | null {
    return this.settings.byName.get(share)?.levels ?? null;
  }

  #named(share: string): SharedGroup[] {
    return [...this.byNumber.values()].filter((group) => group.share === share);
  }

  /** Returns a snapshot of a session's memberships, which later changes do not affect. */
  #membersOf(session: SessionState): { readonly group: SharedGroup; readonly member: SharedMember }[] {
    const all = session.memberships.flatMap(({ source }) => {
      const group = this.byNumber.get(source);
      const member = group?.members.of(session);
      return group === undefined || member === undefined ? [] : { group, member };
    });
    // A restarted node may list the memberships in another order, and the groups share limits.
    return this.#tally.isStored() ? all.sort((a, b) => a.group.number - b.group.number) : all;
  }

  #ensureGroup({ share, filter }: GroupName): SharedGroup {
    const present = this.find(share, filter);
    if (present !== undefined) return present;
    const group = this.newGroup(this.#state.takeSource(), share, filter);
    group.queue.levels = this.#levelsOf(share);
    this.#table.add(group);
    return group;
  }

  /** Lets a shared subscription collect the messages that are published from now on. */
  #begin(group: SharedGroup): void {
    group.ended = null;
    this.#table.listen(group, true);
    group.outcomes.history.beginAfter(this.#state.head);
    this.#releaseDisconnected(group);
  }

  /** Stops a shared subscription from collecting messages, after which its history says nothing. */
  #end(group: SharedGroup, reason: EndReason): void {
    const { clusterVersion, head, recordingStart } = this.#state;
    if (group.ended !== null) return;
    group.end(reason);
    this.#table.listen(group, false);
    if (clusterVersion >= UNCONFIRMED_SINCE && head > group.outcomes.history.since)
      recordingStart.noteEndedShare(group.filter, head);
  }

  #drain(group: SharedGroup, head: number, effects: EffectList): void {
    const { number, dueMs } = group;
    this.#changed.add(group);
    group.drain(head, effects);
    if (group.dueMs !== dueMs) this.#due.changed(group);
    this.#count(group);
    if (group.needsLeader) effects.atEnd({ kind: "group-in-need", group: number });
  }

  /** Builds a shared subscription's indexes if they are outdated, and brings the estimate of its memory up to date. */
  #count(group: SharedGroup): void {
    const exists = this.byNumber.has(group.number);
    group.queue.refresh();
    this.#extraBytes -= group.countedBytes;
    group.countedBytes = exists ? group.extraBytes : 0;
    this.#extraBytes += group.countedBytes;
  }

  /**
   * Returns the messages of disconnected members to the queue. A member that disconnected while there was no
   * subscriber still has them. In an ordered subscription, their keys would wait until its session ends.
   */
  #releaseDisconnected(group: SharedGroup): void {
    if (group.queue.levels === null) return;
    this.#noteFull();
    const members = [...group.members.all()].filter(({ session }) => session.owner === null);
    for (const member of members.sort((a, b) => a.session.number - b.session.number))
      releaseAll(group, member, true);
  }

  #noteFull(): void {
    if (this.#tally.held >= this.#tally.heldMax) this.#wasFull = true;
  }
}
