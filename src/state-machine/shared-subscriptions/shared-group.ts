/**
 * One shared subscription (MQTT 5.0, 4.8.2), which is also called a group. Each of its messages is assigned to
 * one member, queued in memory, or only on disk. docs/internals/shared-subscriptions.md explains the design.
 */

import { limits } from "../../base/limits/limits.ts";
import { deadTopicOfGroup } from "../../base/topic-names/topic-name.ts";
import { QOS0_BACKLOGS_SINCE, SKIP_COUNTS_SINCE } from "../cluster-version.ts";
import type { EffectList } from "../effects.ts";
import { COSTS, textCost } from "../footprint.ts";
import type { StoredMessage } from "../message.ts";
import type { SessionState } from "../sessions/session-state.ts";
import { drainQueue, type GroupParts, giveNew } from "./dispatcher.ts";
import { GroupMembers } from "./group-members.ts";
import { queueOrDrop } from "./memory-queue.ts";
import { Outcomes } from "./outcomes.ts";
import { Retries } from "./retries.ts";
import type { SharedMember } from "./shared-member.ts";
import { NO_TRIAL, type UnassignedMessage } from "./shared-records.ts";
import type { SharedTally } from "./shared-tally.ts";
import { StoredBacklog } from "./stored-backlog.ts";
import { WaitingQueue } from "./waiting-queue.ts";

/** What can end a group: its last worker, that worker's session, or an operator. The order is part of the stored format. */
export const END_REASONS = [
  "unsubscribed",
  "session_expired",
  "clean_start",
  "session_removed",
  "removed",
] as const;
export type EndReason = (typeof END_REASONS)[number];

const ANYONE: readonly string[] = Object.freeze([]);

export class SharedGroup implements GroupParts {
  readonly number: number;
  readonly share: string;
  readonly filter: string;
  readonly tally: SharedTally;
  readonly members: GroupMembers;
  readonly outcomes: Outcomes;
  readonly queue: WaitingQueue;
  readonly stored: StoredBacklog;
  /** Whether an operator has created the group, so that it lasts without subscribers. */
  isKept = false;
  /** The users and user groups that may get messages, besides administrators. If it is empty, any reader may. */
  workers = ANYONE;
  /** How long a worker may hold messages without acknowledging any while another is idle, or 0 for no limit. */
  timeoutMs: number = limits.sharedTimeoutMs;
  /** When and why the group ended. It is `null` while the group collects messages, and below cluster version 12. */
  ended: { readonly reason: EndReason; readonly atMs: number } | null = null;
  /** When the queue and the workers must be looked at even if nothing happens, in log time, or 0. */
  dueMs = 0;
  /** The value of `extraBytes` that is included in the total of all groups. */
  countedBytes = 0;

  constructor(number: number, share: string, filter: string, tally: SharedTally) {
    this.number = number;
    this.share = share;
    this.filter = filter;
    this.tally = tally;
    this.members = new GroupMembers(number, tally, (member) => this.queue.workerChanged(member));
    this.outcomes = new Outcomes(tally, () => this);
    this.queue = new WaitingQueue(tally, this.members, this.outcomes);
    this.stored = new StoredBacklog(this);
  }

  /** Whether new messages are routed to the group, and its backlog is kept. */
  get isCollecting(): boolean {
    return this.members.subscribers > 0 || this.isKept;
  }

  /**
   * Whether QoS 0 messages wait like others. Once they have, that lasts until the group ends, because the backlog on
   * disk records only where they begin.
   */
  get collectsQos0(): boolean {
    return this.stored.qos0From !== 0 || (this.isKept && this.tally.clusterVersion() >= QOS0_BACKLOGS_SINCE);
  }

  /** The connected members that hold a message which an idle worker may read. The timeout applies only to these. */
  get busyBesideIdle(): SharedMember[] {
    const idle = [...this.members.working].filter(({ count }) => count === 0);
    if (idle.length === 0) return [];
    return [...this.members.all()].filter((member) => {
      if (member.session.owner === null || member.silentSinceMs === 0) return false;
      for (const item of member.items())
        if (idle.some((other) => !this.queue.audienceOf(item).excluded.has(other))) return true;
      return false;
    });
  }

  get deadTopic(): string {
    return deadTopicOfGroup(this);
  }

  /** The user against whose quota the backlog counts. It is that of the member with the oldest session. */
  get user(): string {
    let oldest: SessionState | undefined;
    for (const { session } of this.members.all())
      if (oldest === undefined || session.number < oldest.number) oldest = session;
    return oldest?.identity.user ?? "";
  }

  /** The number of messages that wait for a worker, in memory or on disk. */
  get waiting(): number {
    return this.queue.backlog.size + this.stored.messages;
  }

  /** The number of waiting messages that are known to be on topics which no connected worker may read. */
  get unreadable(): number {
    return this.queue.index.audiences.unreadable + this.stored.bookmarks.unreadable;
  }

  /** The number of queued and unacknowledged messages. */
  get size(): number {
    let size = this.queue.backlog.size;
    for (const { count } of this.members.all()) size += count;
    return size;
  }

  /** The estimated memory of what only some groups have, in bytes. See footprint.ts. */
  get extraBytes(): number {
    const { suspects, dead } = this.outcomes;
    const notes = 2 * this.stored.bookmarks.size + suspects.size + suspects.earlierCount;
    const names = this.workers.reduce((bytes, name) => bytes + COSTS.sharedNote + textCost(name), 0);
    return COSTS.sharedNote * notes + (dead?.memoryBytes ?? 0) + names;
  }

  /** Whether the leader has dead letters to write, or messages to read. */
  get needsLeader(): boolean {
    return (this.outcomes.dead?.dying.size ?? 0) > 0 || this.wantsLetters || this.stored.wantsMessages;
  }

  /** Whether the leader should read dead letters that an operator has redriven. */
  get wantsLetters(): boolean {
    const { dead } = this.outcomes;
    if (dead === null || dead.letters.redrive === null || !this.isCollecting) return false;
    return 2 * dead.redriven.size <= this.tally.window();
  }

  /** Works out what a connected member may read. Returns whether that has changed. */
  refreshPermissions(member: SharedMember): boolean {
    return this.members.refreshPermissions(member, this.filter, this.workers);
  }

  /** Takes a new message that matches the filter. Returns whether the end of the batch has work to do for it. */
  offer(message: StoredMessage, effects: EffectList): boolean {
    const { tally, members, queue, outcomes } = this;
    const { position, qos, topic } = message;
    const { order, audiences } = queue.index;
    const isPlain = this.#isPlain;
    // An ordered subscription can queue the message until the end of the batch instead, if it queues at all.
    if (isPlain && queue.backlog.size > 0 && (order === null || members.acknowledging === 0))
      drainQueue(this, position, effects);
    const keyHash = queue.keyHashOf(topic.name);
    const topicId = topic.id;
    const item: UnassignedMessage =
      keyHash === undefined
        ? { position, topicId, qos, holder: 0 }
        : { position, topicId, qos, holder: 0, keyHash };
    const audience = audiences.of(topic.name);
    const mayWait = qos !== 0 || this.collectsQos0;
    if (qos === 0 && mayWait) this.stored.qos0From ||= position;
    if ((isPlain || !mayWait) && giveNew(this, item, audience, mayWait, effects)) return false;
    if (mayWait && this.#queues) {
      if (tally.isStored()) this.stored.take(item, audience);
      else queueOrDrop(this, item);
      return tally.isStored();
    }
    tally.unheard += 1;
    outcomes.count("noWorker", 1);
    if (qos !== 0) outcomes.history.noteUnconfirmed(position);
    return false;
  }

  /** Assigns queued messages until no member can take more. `head` is the position of the newest message. */
  drain(head: number, effects: EffectList): void {
    const { order } = this.queue.index;
    const hasTrials = this.queue.heldBack.size > 0 || (this.tally.isStored() && this.#hasMemberOnTrial);
    if (hasTrials) this.dueMs = new Retries(this, head, effects).run(() => this.stored.wantsMessages);
    else {
      this.dueMs = 0;
      if (order !== null || this.queue.backlog.size > 0) drainQueue(this, head, effects);
    }
    if (this.timeoutMs === 0) return;
    for (const { silentSinceMs } of this.busyBesideIdle)
      this.dueMs = Math.min(this.dueMs || Number.POSITIVE_INFINITY, silentSinceMs + this.timeoutMs);
  }

  /** Returns the workers whose timeout has passed. */
  hungWorkers(): SharedMember[] {
    if (this.timeoutMs === 0) return [];
    return this.busyBesideIdle.filter((it) => it.silentSinceMs + this.timeoutMs <= this.tally.nowMs());
  }

  /** Ends a group that has no subscribers. Its backlog is dropped, except for dead letters that were redriven. */
  end(reason: EndReason): void {
    const { tally, outcomes } = this;
    let dropped = this.stored.messages;
    for (const item of this.queue.removeAll(() => true)) {
      if (outcomes.isRedriven(item.position)) outcomes.setAside(item, "its group ended during the redrive");
      else dropped += 1;
      outcomes.finished(item.position, false);
    }
    this.stored.clear();
    this.stored.qos0From = 0;
    tally.ended += dropped;
    outcomes.count("workerLeft", dropped);
    if (tally.isStored()) this.ended = { reason, atMs: tally.nowMs() };
  }

  /** Returns how many of the messages that are queued in memory a seek to the position `after` skips. */
  queuedThrough(after: number): number {
    return [...this.queue.backlog.items()].filter((it) => it.position <= after && !this.#outlastsSeek(it))
      .length;
  }

  /**
   * Continues after the position `after`, with about `messages` to come. The submitting node has counted that this
   * skips `skippedOnDisk` of the messages that are only on disk.
   */
  seek(after: number, messages: number, skippedOnDisk: number, head: number): void {
    const { outcomes, stored, tally } = this;
    if (tally.clusterVersion() >= SKIP_COUNTS_SINCE) {
      const onDisk = after === head ? stored.messages : Math.min(stored.messages, skippedOnDisk);
      const skipped = this.queuedThrough(after) + onDisk;
      tally.skipped += skipped;
      outcomes.count("skipped", skipped);
    }
    for (const { position } of this.queue.removeAll((item) => !this.#outlastsSeek(item)))
      outcomes.finished(position, false);
    stored.seek(after, messages, head);
    outcomes.history.beginAfter(after);
    outcomes.history.noteReturned(head);
  }

  /** Returns whether a queued message is redriven, or reserved for one worker. */
  #outlastsSeek({ position }: UnassignedMessage): boolean {
    return this.outcomes.isRedriven(position) || this.outcomes.suspects.sessionOf(position) !== 0;
  }

  get #hasMemberOnTrial(): boolean {
    for (const { trial } of this.members.working) if (trial !== NO_TRIAL) return true;
    return false;
  }

  /**
   * Whether a new message may go straight to a member. Otherwise it passes through the queue, so that it
   * overtakes no message on disk, and goes only to a member that may read it.
   */
  get #isPlain(): boolean {
    const { queue, members } = this;
    if (!this.stored.isEmpty || queue.heldBack.size > 0 || queue.index.audiences.areSeveral) return false;
    return members.acknowledging > 0 || queue.backlog.size === 0 || !this.tally.isStored();
  }

  /** Whether a message that may wait does so if no member can take it. It does not for offline QoS 0 subscribers. */
  get #queues(): boolean {
    if (this.members.acknowledging > 0 || this.isKept || !this.stored.isEmpty) return true;
    return (
      this.tally.isStored() &&
      [...this.members.all()].some((it) => it.isSubscribed && it.session.owner !== null)
    );
  }
}
