/**
 * Finds the messages that retention would remove but that persistent sessions, shared subscriptions or
 * consumers have yet to receive. Sessions are scanned each time retention runs, a few per event loop turn.
 *
 * QoS 0 messages are kept only for consumers. Nothing is kept for a QoS 0 subscription.
 */

import type { Scheduler } from "../../../common/scheduler.ts";
import { DEAD_TOPIC_OF_SCHEMAS, filterMatches, isWildcard } from "../../base/topic-names/topic-name.ts";
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import { REFUSED_LETTERS_SINCE } from "../../state-machine/cluster-version.ts";
import type { BacklogCursor } from "../../state-machine/holdings.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { eachFilter, lowestCursor } from "../../state-machine/sessions/session-backlog.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";
import type { FullBacklog, HeldTable, Holders, LaterJobs } from "../../store/retention-store.ts";
import { BacklogRanks, type Need } from "./backlog-ranks.ts";

type Source = Pick<
  Machine,
  "sessions" | "shares" | "consumers" | "refusals" | "topics" | "head" | "clusterVersion"
>;

/** The number under which the unhandled letters of refused publishes are kept, as if a consumer had them. */
export const REFUSALS_READER = -1;

const SESSIONS_PER_PAGE = 256;
/** Separates a filter from its denied filters in a key. No filter contains it. */
const SEPARATOR = "\0";

/**
 * Each subscriber's read position is recorded with the number of its MQTT session. Shared subscriptions and
 * consumers have no session, and use this value instead.
 */
const NO_SESSION = 0;

/**
 * A subscriber that may have unread messages. An MQTT session is given as its `Session`. A shared
 * subscription or a consumer is given as the list of its read positions (`cursors`).
 */
type Reader = Session | { readonly cursors: BacklogCursor[]; readonly index: CursorIndex };

/**
 * The sessions that have unread messages on one topic or filter, each with the position up to which it has
 * read. Optimised for a single session.
 */
class SessionCursors {
  /** The read position of the session that is furthest behind. Messages after it must be kept. */
  above: number;
  /**
   * The index of this topic filter in `BacklogRanks`, which chooses the unread messages to drop when disk
   * space is short. It is -1 if no message that matches the filter is a candidate for dropping.
   */
  row = -1;
  /** The filters of the topics that deny rules keep from these sessions, which therefore need none of them. */
  except: readonly string[] | undefined;
  readonly #first: number;
  readonly #firstAbove: number;
  /**
   * The second and later sessions on this topic or filter, stored flat: [session number, read position,
   * session number, ...].
   */
  #others: number[] | null = null;

  constructor(session: number, above: number) {
    this.above = above;
    this.#first = session;
    this.#firstAbove = above;
  }

  add(session: number, above: number): void {
    this.above = Math.min(this.above, above);
    if (this.#others === null) this.#others = [session, above];
    else this.#others.push(session, above);
  }

  /** Yields the ids of the MQTT sessions that have not yet read the message stream as far as `position`. */
  *sessionsBelow(position: number): Iterable<number> {
    if (this.#firstAbove < position && this.#first !== NO_SESSION) yield this.#first;
    const others = this.#others ?? [];
    for (let at = 0; at < others.length; at += 2) {
      const session = others[at] ?? NO_SESSION;
      if ((others[at + 1] ?? position) < position && session !== NO_SESSION) yield session;
    }
  }
}

/**
 * Looks up how far the subscribers of a topic have read. Exact subscriptions are keyed by topic id, and
 * wildcard subscriptions by filter, followed by any denied filters.
 */
class CursorIndex {
  readonly byKey = new Map<number | string, SessionCursors>();
  readonly #wildcards = new TopicTrie<SessionCursors>();

  add(key: number | string, session: number, above: number): void {
    const present = this.byKey.get(key);
    if (present !== undefined) {
      present.add(session, above);
      return;
    }
    const cursors = new SessionCursors(session, above);
    this.byKey.set(key, cursors);
    if (typeof key !== "string") return;
    const [filter = key, ...except] = key.split(SEPARATOR);
    if (except.length > 0) cursors.except = except;
    this.#wildcards.add(filter, cursors);
  }

  *matching(topicId: number, name: string | undefined): Iterable<SessionCursors> {
    if (this.byKey.size === 0) return;
    const exact = this.byKey.get(topicId);
    if (exact !== undefined) yield exact;
    if (name === undefined) return;
    for (const cursors of this.#wildcards.match(name))
      if (!cursors.except?.some((filter) => filterMatches(filter, name))) yield cursors;
  }
}

/**
 * Determines which messages retention must keep because subscribers have yet to receive them. Create a new
 * instance each time retention runs.
 */
export class NeededMessages {
  readonly #machine: () => Source;
  readonly #scheduler: Scheduler;
  /** The last position that retention is about to remove from each topic, or `null` to cover every message. */
  #wouldGo: ReadonlyMap<number, number> | null = null;
  /**
   * The position of the newest message, in any topic, that retention is about to remove. A subscriber that
   * has read this far cannot lose anything, and is skipped.
   */
  #through = 0;
  /**
   * How far sessions and shared subscriptions have read, by topic filter. Retention keeps only QoS 1 and 2
   * messages for them. Consumers have a separate index (`#ofConsumers`), because QoS 0 messages are kept for
   * them too. A shared subscription that collects QoS 0 counts as a consumer.
   */
  readonly #ofSessions = new CursorIndex();
  readonly #ofConsumers = new CursorIndex();
  /** The lossless consumers once more, each under its own number in place of a session's. */
  readonly #ofLossless = new CursorIndex();
  /** The messages that wait for a permission. They are kept for consumers, but get no rank, so they go first. */
  readonly #ofWithheld = new CursorIndex();
  /** The cursors of the consumers whose backlog is full. They are in the indexes above too. */
  readonly #ofFull = new TopicTrie<BacklogCursor>();
  /** All other consumers once more, including what they withhold. */
  readonly #ofNotFull = { consumers: new CursorIndex(), lossless: new CursorIndex() };
  readonly #includes: (cursor: BacklogCursor) => boolean;
  readonly #indexes = {
    sessions: this.#ofSessions,
    consumers: this.#ofConsumers,
    lossless: this.#ofLossless,
  };
  /** Caches the read position of each topic's slowest subscriber of each kind, keyed by topic id. */
  readonly #aboves: Record<Holders, Map<number, number>> = {
    sessions: new Map(),
    consumers: new Map(),
    lossless: new Map(),
  };

  /**
   * `machine` is a function because installing a snapshot replaces the state machine instance. `includes` selects
   * among the cursors of shared subscriptions and consumers.
   */
  constructor(machine: () => Source, scheduler: Scheduler, includes = (_: BacklogCursor): boolean => true) {
    this.#includes = includes;
    this.#machine = machine;
    this.#scheduler = scheduler;
  }

  /**
   * Collects how far each subscriber has read. Must be called once, before any other method. `wouldGo` maps
   * each topic id to the position of the newest message that retention is about to remove.
   */
  async gather(wouldGo: ReadonlyMap<number, number>): Promise<void> {
    this.#wouldGo = wouldGo;
    for (const position of wouldGo.values()) this.#through = Math.max(this.#through, position);
    if (wouldGo.size > 0) await this.#gather();
  }

  /** Like `gather`, but for every message, whether or not retention is about to remove it. It omits the withheld ones. */
  gatherAll(): Promise<void> {
    this.#through = this.#machine().head;
    return this.#gather();
  }

  async #gather(): Promise<void> {
    await this.#eachSession((session) =>
      eachFilter(session, (filter, above, except) =>
        this.#add(this.#ofSessions, session.number, filter, above, except),
      ),
    );
    await this.#scheduler.each(this.#otherCursors(), ([cursor, index]) => {
      const { filter, position, except, reader, isLossless, isWithheld } = cursor;
      if ((isWithheld && this.#wouldGo === null) || !this.#includes(cursor)) return;
      this.#add(isWithheld ? this.#ofWithheld : index, NO_SESSION, filter, position - 1, except);
      if (isLossless) this.#add(this.#ofLossless, reader, filter, position - 1, except);
      if (cursor.through !== undefined) this.#ofFull.add(filter, cursor);
      else if (index === this.#ofConsumers) {
        this.#add(this.#ofNotFull.consumers, NO_SESSION, filter, position - 1, except);
        if (isLossless) this.#add(this.#ofNotFull.lossless, NO_SESSION, filter, position - 1, except);
      }
    });
  }

  /**
   * Returns the position after which retention must keep a topic's messages for `holders`, because the
   * slowest of them has not read those. May return Infinity if they have all read everything that retention
   * is about to remove.
   */
  above(topicId: number, holders: Holders): number {
    let above = this.#aboves[holders].get(topicId);
    if (above === undefined) {
      above = Number.POSITIVE_INFINITY;
      for (const cursors of this.#cursorsOf(topicId, holders)) above = Math.min(above, cursors.above);
      if (holders === "consumers" && this.#ofWithheld.byKey.size > 0)
        for (const cursors of this.#ofWithheld.matching(topicId, this.#machine().topics.byId(topicId)?.name))
          above = Math.min(above, cursors.above);
      this.#aboves[holders].set(topicId, above);
    }
    return above;
  }

  /** See `RetentionPolicy.fullBacklog`. The jobs of several full backlogs are kept as one range. */
  fullBacklog(topicId: number): FullBacklog | undefined {
    const name = this.#machine().topics.byId(topicId)?.name ?? "";
    const cursors = this.#fullCursors(name);
    if (cursors.length === 0) return undefined;
    const after = Math.min(...cursors.map(({ position }) => position - 1));
    const ends = cursors.flatMap(({ position, through = 0 }) => (position <= through ? through : []));
    const aboveIn = (index: CursorIndex): number =>
      Math.min(...Array.from(index.matching(topicId, name), ({ above }) => above));
    return {
      after,
      through: Math.max(after, ...ends),
      consumersAbove: aboveIn(this.#ofNotFull.consumers),
      losslessAbove: aboveIn(this.#ofNotFull.lossless),
    };
  }

  /** Returns the numbers of the consumers with a full backlog that had yet to finish these messages. */
  losersOf({ topicId, through }: LaterJobs): ReadonlySet<number> {
    const cursors = this.#fullCursors(this.#machine().topics.byId(topicId)?.name ?? "");
    return new Set(cursors.flatMap(({ position, reader }) => (position <= through ? reader : [])));
  }

  #fullCursors(topic: string): BacklogCursor[] {
    return [...this.#ofFull.match(topic)].filter(
      ({ except }) => !except?.some((filter) => filterMatches(filter, topic)),
    );
  }

  /** Returns the number of sessions that lose messages, given the last removed position for each topic id. */
  sessionsThatLose(lost: Iterable<readonly [number, number]>): number {
    return this.#readersBelow(lost, "sessions").size;
  }

  /** Returns the numbers of the lossless consumers that need a message up to the position of each topic id. */
  losslessBelow(positions: Iterable<readonly [number, number]>): ReadonlySet<number> {
    return this.#readersBelow(positions, "lossless");
  }

  #readersBelow(positions: Iterable<readonly [number, number]>, holders: Holders): ReadonlySet<number> {
    const through = new Map<SessionCursors, number>();
    for (const [topicId, position] of positions) {
      for (const cursors of this.#cursorsOf(topicId, holders)) {
        through.set(cursors, Math.max(position, through.get(cursors) ?? 0));
      }
    }
    const readers = new Set<number>();
    for (const [cursors, position] of through) {
      for (const reader of cursors.sessionsBelow(position)) readers.add(reader);
    }
    return readers;
  }

  /**
   * Decides the eviction order of the messages that are kept only because subscribers have not read them. The
   * largest backlogs are trimmed first. See `RetentionPolicy.rankHeld` and backlog-ranks.ts.
   */
  async rank({ topicIds, sessionRows, ends, bytes }: HeldTable): Promise<Float64Array> {
    const eachMatch = async (
      cells: Float64Array,
      visit: (cursors: SessionCursors, spans: Float64Array) => void,
    ): Promise<void> => {
      for (const [at, topicId] of topicIds.entries()) {
        const ofSessions = at < sessionRows ? this.#cursorsOf(topicId, "sessions") : [];
        for (const cursors of [...ofSessions, ...this.#cursorsOf(topicId, "consumers")]) {
          visit(cursors, cells.subarray(at * ends.length, (at + 1) * ends.length));
          if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
        }
      }
    };
    let rows = 0;
    await eachMatch(bytes, (cursors) => {
      if (cursors.row === -1) cursors.row = rows++;
    });
    const backlogs = new BacklogRanks(rows, ends);
    await eachMatch(bytes, ({ row }, spans) => backlogs.addTopic(row, spans));
    for (const readers of await this.#readersByUser()) {
      for (const reader of readers) {
        const needs = this.#needsOf(reader);
        backlogs.addReader(needs);
        if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
      }
      await backlogs.endUser(this.#scheduler);
    }
    const ranks = new Float64Array(bytes.length).fill(Number.POSITIVE_INFINITY);
    await eachMatch(ranks, ({ row }, spans) => backlogs.lowerTo(row, spans));
    return ranks;
  }

  async #readersByUser(): Promise<Iterable<readonly Reader[]>> {
    const byUser = new Map<string, Reader[]>();
    const add = (user: string, reader: Reader): void => {
      byUser.getOrInsert(user, []).push(reader);
    };
    await this.#eachSession((session) => session.isPersistent && add(session.identity.user, session));
    // A shared subscription or consumer may have several read positions. Group them into one list per
    // subscriber. `#otherCursors` yields a subscriber's positions consecutively, so a new list starts
    // whenever the subscriber changes.
    let cursors: BacklogCursor[] = [];
    for (const [cursor, index] of this.#otherCursors()) {
      if (cursor.isWithheld) continue;
      if (cursors[0]?.reader === cursor.reader) cursors.push(cursor);
      else {
        cursors = [cursor];
        add(cursor.user, { cursors, index });
      }
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
    return byUser.values();
  }

  #needsOf(reader: Reader): readonly Need[] {
    const needs: Need[] = [];
    const index = "cursors" in reader ? reader.index : this.#ofSessions;
    const add = (filter: string, above: number, except?: readonly string[]): void => {
      const cursors = index.byKey.get(this.#keyOf(filter, except));
      if (cursors !== undefined && cursors.row !== -1 && above < this.#through)
        needs.push({ row: cursors.row, above });
    };
    if ("cursors" in reader)
      for (const { filter, position, except } of reader.cursors) add(filter, position - 1, except);
    else eachFilter(reader, add);
    return needs;
  }

  *#otherCursors(): Iterable<readonly [BacklogCursor, CursorIndex]> {
    for (const cursor of this.#machine().shares.cursors())
      yield [cursor, cursor.hasQos0 ? this.#ofConsumers : this.#ofSessions];
    for (const cursor of this.#machine().consumers.cursors()) yield [cursor, this.#ofConsumers];
    const { clusterVersion, refusals } = this.#machine();
    if (clusterVersion < REFUSED_LETTERS_SINCE) return;
    // These letters belong to no user, so they are ranked under a name of their own.
    const owner = { reader: REFUSALS_READER, user: DEAD_TOPIC_OF_SCHEMAS, isLossless: true };
    yield [
      { filter: DEAD_TOPIC_OF_SCHEMAS, position: refusals.letters.cursor + 1, ...owner },
      this.#ofConsumers,
    ];
  }

  /** Visits each session that is so far behind that retention might remove messages that it has not read. */
  async #eachSession(visit: (session: Session) => unknown): Promise<void> {
    for (let after: number | undefined = 0; after !== undefined;) {
      const page: readonly Session[] = this.#machine().sessions.page(after, SESSIONS_PER_PAGE);
      await this.#scheduler.each(page, (session) => lowestCursor(session) < this.#through && visit(session));
      after = page.at(-1)?.number;
    }
  }

  #add(index: CursorIndex, session: number, filter: string, above: number, except?: readonly string[]): void {
    if (above >= this.#through) return;
    const key = this.#keyOf(filter, except);
    const isAffected = typeof key === "string" || !this.#wouldGo || above < (this.#wouldGo.get(key) ?? 0);
    if (isAffected) index.add(key, session, above);
  }

  #keyOf(filter: string, except: readonly string[] | undefined): number | string {
    if (!isWildcard(filter)) return this.#machine().topics.byName(filter)?.id ?? 0;
    return except === undefined ? filter : [filter, ...except].join(SEPARATOR);
  }

  #cursorsOf(topicId: number, holders: Holders): Iterable<SessionCursors> {
    return this.#indexes[holders].matching(topicId, this.#machine().topics.byId(topicId)?.name);
  }
}
