/**
 * Schedules latest-value delivery (conflation), in which a subscriber receives the newest message of each
 * changed topic once per interval.
 *
 * Subscribers with the same filters and interval form a group, which notes the topics that change and starts
 * their rounds. latest-round.ts reads a round's messages, and latest-subscription.ts delivers them.
 */
import type { Cancel } from "../base/runtime/clock.ts";
import { TopicTrie } from "../base/topic-names/topic-trie.ts";
import type { StoredMessage } from "../state-machine/message.ts";
import type { FilterSet } from "./filter-set.ts";
import { LatestLists, type ListUser } from "./latest-lists.ts";
import { LatestRound } from "./latest-round.ts";
import { ChangedTopicSearch, type ChangedTopics, type Steps } from "./latest-search.ts";
import type { Fanout } from "./live-subscription.ts";

const NEVER = Number.POSITIVE_INFINITY;
/**
 * The number of changed topics that a group notes. If more change, or if all groups together have noted too
 * many, a round searches the topics instead.
 */
const NOTED_TOPICS_MAX = 4_096;
/** The approximate size of a `Map` entry, including spare capacity. */
const BYTES_PER_NOTED_TOPIC = 48;
/**
 * A group leaves a tenth of its interval, up to `TICK_MS_MAX`, between the starts of rounds. Subscribers that
 * become due meanwhile start together, and share their rounds from then on.
 */
const TICKS_PER_INTERVAL = 10;
const TICK_MS_MAX = 100;

/** A subscription as seen by its group. */
export interface LatestMember extends ListUser {
  /** The position after which the subscriber's next round will start, or a lower one. */
  readonly deliveredThrough: number;
  /** The monotonic time from which the next round may start. It is Infinity during a round. */
  readonly dueMs: number;
  readonly hasPending: boolean;
  /** Starts a round, or postpones `dueMs`. `roundAfter` returns the shared round for a cursor. */
  start(nowMs: number, roundAfter: (cursor: number) => LatestRound): void;
  dropCached(): void;
  topicDeleted(): void;
  close(): void;
  readonly behind: boolean;
}

export class LatestGroup {
  readonly filters: FilterSet;
  readonly intervalMs: number;
  readonly members = new Set<LatestMember>();
  /** No matching message has a higher position than this. */
  newestPosition: number;
  readonly #groups: LatestGroups;
  readonly #search: ChangedTopicSearch;
  /** The newest position of every matching topic that changed after `#notedAbove`, by topic id. */
  readonly #noted = new Map<number, number>();
  #notedAbove: number;
  #notedBytes = 0;
  /**
   * Whether the notes were dropped since the last round began. The next round then has to search anyway, so further
   * notes would only become garbage.
   */
  #mustSearch = false;
  /** The earliest `dueMs` of the members that wait for a change. An idle group runs no timer. */
  #idleDueMs = NEVER;
  #earliestTickMs = 0;
  #timerAtMs = NEVER;
  #cancelTimer: Cancel | null = null;

  constructor(groups: LatestGroups, filters: FilterSet, intervalMs: number) {
    this.#groups = groups;
    this.#search = new ChangedTopicSearch(groups.fanout.catchUp.topics);
    this.filters = filters;
    this.intervalMs = intervalMs;
    this.newestPosition = groups.fanout.flusher.publishedThrough;
    this.#notedAbove = this.newestPosition;
  }

  note(message: StoredMessage): void {
    const { topic, position } = message;
    this.#search.note(message);
    if (this.#mustSearch) {
      this.#notedAbove = position;
      this.#changedAt(position);
      return;
    }
    this.#noted.set(topic.id, position);
    this.#countNoted();
    if (this.#noted.size > NOTED_TOPICS_MAX || this.#groups.hasNotedTooMany) this.#dropNoted(position);
    else this.#changedAt(position);
  }

  /** Records that any topic may have changed up to `position`, for example through a snapshot. */
  skip(position: number): void {
    this.#search.restart();
    this.#dropNoted(position);
  }

  #dropNoted(position: number): void {
    this.#noted.clear();
    this.#countNoted();
    this.#mustSearch = true;
    this.#notedAbove = position;
    this.#changedAt(position);
  }

  /** Schedules a member's next round, for when it is due and a topic has changed. */
  schedule({ dueMs, hasPending }: LatestMember): void {
    if (hasPending) this.#tickAt(dueMs);
    else this.#idleDueMs = Math.min(this.#idleDueMs, dueMs);
  }

  /** Creates a round for the positions above `after`. A pending filter change ends it at `limit`. */
  round(after: number, filters = this.filters, limit = NEVER): LatestRound {
    const { flusher, catchUp } = this.#groups.fanout;
    this.#mustSearch = false;
    const through = (): number => Math.max(after, Math.min(limit, flusher.publishedThrough));
    const choose = (): ChangedTopics | Steps<ChangedTopics> | null =>
      limit === NEVER && after >= this.#notedAbove
        ? this.#notedAfter(after, through())
        : this.#search.find({ filters, after, limit, through });
    return new LatestRound({ source: catchUp, lists: this.#groups.lists, filters, choose });
  }

  close(): void {
    this.#cancelTimer?.();
    this.#noted.clear();
    this.#countNoted();
  }

  #countNoted(): void {
    const bytes = this.#noted.size * BYTES_PER_NOTED_TOPIC;
    this.#groups.notedBytes += bytes - this.#notedBytes;
    this.#notedBytes = bytes;
  }

  #notedAfter(after: number, through: number): ChangedTopics {
    const positions = new Map<number, number>();
    for (const [topicId, position] of this.#noted) if (position > after) positions.set(topicId, position);
    return { positions, through, endedThrough: 0 };
  }

  #changedAt(position: number): void {
    this.newestPosition = position;
    this.#tickAt(this.#idleDueMs);
    this.#idleDueMs = NEVER;
  }

  #tickAt(dueMs: number): void {
    const atMs = Math.max(dueMs, this.#earliestTickMs);
    if (atMs >= this.#timerAtMs) return;
    const { flusher } = this.#groups.fanout;
    const { clock } = flusher.options;
    this.#cancelTimer?.();
    this.#timerAtMs = atMs;
    this.#cancelTimer = clock.after(Math.max(0, Math.ceil(atMs - clock.monotonicMs())), () =>
      flusher.run(() => this.#tick(clock.monotonicMs())),
    );
  }

  #tick(nowMs: number): void {
    this.#timerAtMs = NEVER;
    this.#idleDueMs = NEVER;
    const rounds = new Map<number, LatestRound>();
    const roundAfter = (cursor: number): LatestRound => {
      const round = rounds.get(cursor) ?? this.round(cursor);
      rounds.set(cursor, round);
      return round;
    };
    for (const member of this.members) {
      if (member.dueMs > nowMs || !member.hasPending) continue;
      this.#earliestTickMs = nowMs + Math.min(TICK_MS_MAX, this.intervalMs / TICKS_PER_INTERVAL);
      member.start(nowMs, roundAfter);
    }
    let oldest = this.newestPosition;
    for (const member of this.members) {
      this.schedule(member);
      oldest = Math.min(oldest, member.deliveredThrough);
    }
    this.#forgetThrough(oldest);
  }

  #forgetThrough(through: number): void {
    if (through <= this.#notedAbove) return;
    this.#notedAbove = through;
    for (const [topicId, position] of this.#noted) if (position <= through) this.#noted.delete(topicId);
    this.#countNoted();
  }
}

/** All groups of a node. */
export class LatestGroups {
  readonly fanout: Fanout;
  readonly lists: LatestLists;
  /** The memory that the groups use to note changed topics. */
  notedBytes = 0;
  readonly #byKey = new Map<string, LatestGroup>();
  readonly #trie = new TopicTrie<LatestGroup>();

  constructor(fanout: Fanout) {
    const { options, shares } = fanout.flusher;
    this.fanout = fanout;
    this.lists = new LatestLists(options.clock, shares.listBytes, () => this.members());
  }

  get hasNotedTooMany(): boolean {
    return this.notedBytes > this.fanout.flusher.shares.notedBytes;
  }

  all(): Iterable<LatestGroup> {
    return this.#byKey.values();
  }

  members(): readonly LatestMember[] {
    return [...this.all()].flatMap(({ members }) => [...members]);
  }

  join(member: LatestMember, filters: FilterSet, intervalMs: number): LatestGroup {
    const key = keyOf(filters, intervalMs);
    let group = this.#byKey.get(key);
    if (group === undefined) {
      group = new LatestGroup(this, filters, intervalMs);
      this.#byKey.set(key, group);
      for (const { filter } of filters.filters) this.#trie.add(filter, group);
    }
    group.members.add(member);
    return group;
  }

  leave(member: LatestMember, group: LatestGroup): void {
    group.members.delete(member);
    if (group.members.size > 0) return;
    this.#byKey.delete(keyOf(group.filters, group.intervalMs));
    for (const { filter } of group.filters.filters) this.#trie.remove(filter, group);
    group.close();
  }

  publish(messages: readonly StoredMessage[]): void {
    if (this.#byKey.size === 0) return;
    this.fanout.catchUp.timer.published();
    for (const [index, message] of messages.entries()) {
      if (messages[index + 1]?.topic.id === message.topic.id) continue;
      const { name } = message.topic;
      for (const group of this.#trie.match(name)) if (!group.filters.excludes(name)) group.note(message);
    }
  }

  /** Ends the subscriptions to exactly this topic. */
  topicDeleted(name: string): void {
    if (this.#byKey.size === 0) return;
    for (const { filters, members } of this.#trie.match(name)) {
      if (filters.exactTopic === null) continue;
      this.fanout.flusher.now(() => {
        for (const member of [...members]) member.topicDeleted();
      });
    }
  }
}

function keyOf(filters: FilterSet, intervalMs: number): string {
  return `${intervalMs} ${filters.key}`;
}
