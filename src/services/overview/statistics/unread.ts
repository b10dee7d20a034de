/**
 * Counts a subscriber's unread messages: those that match its topic filters and come after its read position.
 *
 * A topic that is entirely read or entirely unread is counted from memory. A partly read topic needs one
 * store read to find its first unread message, and the result is cached. If there are too many topics, or the
 * reads take too long, the count is estimated and marked as such.
 */
import { systemScheduler } from "../../../../common/scheduler.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import { filterMatches } from "../../../base/topic-names/topic-name.ts";
import { TopicTrie } from "../../../base/topic-names/topic-trie.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import type { Topic } from "../../../state-machine/topics/topics.ts";
import type { ReadableStore, TopicSelection } from "../../../store/message-store.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import type { Meters } from "./meters.ts";

export interface UnreadSources {
  /**
   * Returns the current state machine. This is a function because installing a snapshot replaces the
   * instance.
   */
  readonly machine: () => Machine;
  readonly store: Pick<ReadableStore, "stats" | "read" | "readRecent" | "qos0Messages">;
  readonly selection: (filters: FilterSet) => TopicSelection;
  readonly meters: Meters;
  readonly clock: Clock;
}

/** Maps each of a subscriber's topic filters to the position up to which it has read, or to `DENIED`. */
export type Cursors = ReadonlyMap<string, number>;

/** Marks a filter whose topics are denied to the subscriber, and do not count even if another filter matches. */
export const DENIED = Number.MAX_SAFE_INTEGER;

export interface Unread {
  readonly messages: number;
  readonly isExact: boolean;
  /** The total publish rate of the topics that have unread messages, in messages per second. */
  readonly inflow: number;
}

/**
 * A topic that was sampled to estimate a subscriber's unread messages. Its count is multiplied by `weight` to
 * account for the topics that were not sampled.
 */
interface Picked {
  readonly topic: Topic;
  readonly weight: number;
}

/**
 * A group of subscribers that have the same topic filter and are about equally far behind. Their unread
 * messages are estimated from one shared sample of topics.
 */
interface Cohort {
  readonly filter: string;
  after: number;
  readers: number;
  picks: readonly Picked[];
  isSampled: boolean;
}

type Part = { readonly cohort: Cohort; readonly after: number };

/**
 * Limits the work of estimating unread messages for a group of subscribers with the same topic filter. Each
 * subscriber is checked against a sample of the matching topics. The sample size is this number divided by
 * the number of subscribers, but stays between `PICKS_MIN` and `PICKS_MAX`.
 */
const PICKS_PER_COHORT = 65_536;
const PICKS_MIN = 16;
const PICKS_MAX = 1_024;
/**
 * The topics that match a filter are normally looked up in an index. That fails for a very broad filter,
 * which is matched in a scan of all topics instead. After this many failed lookups, the remaining filters
 * skip the index and join that scan, since it has to run anyway.
 */
const WIDE_FILTERS_MAX = 16;
const READING_MS = 500;
/**
 * The maximum number of entries in the cache of where subscribers' unread messages begin in each topic. Each
 * entry takes about 100 bytes.
 */
const OFFSETS_MAX = 250_000;

export class UnreadCounter {
  readonly #sources: UnreadSources;
  /**
   * Caches the offset of a subscriber's first unread message in a topic, which takes a store read to find.
   * Offsets number a topic's messages consecutively, so the unread count follows by subtraction. The key is
   * the topic id plus the subscriber's read position in the stream of all topics.
   */
  readonly #offsets = new Map<string, number>();

  constructor(sources: UnreadSources) {
    this.#sources = sources;
  }

  /** Clears the cache of where subscribers' unread messages begin in each topic. */
  forget(): void {
    this.#offsets.clear();
  }

  /**
   * Counts the unread messages of each subscriber in `readers`, and passes each result to `counted`. An
   * offline session will not receive QoS 0 messages, so they are left out as far as the message store can
   * identify them.
   */
  async count<Reader extends { readonly cursors: Cursors; readonly isOffline?: boolean }>(
    readers: readonly Reader[],
    counted: (reader: Reader, unread: Unread) => void,
  ): Promise<void> {
    const cohorts = new Map<string, Cohort>();
    const plans: { reader: Reader; parts: readonly Part[] }[] = [];
    for (const reader of readers) {
      plans.push({ reader, parts: this.#join(cohorts, reader.cursors) });
      if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    }
    const topics = await this.#match(cohorts.values());
    for (const cohort of cohorts.values()) {
      await this.#sample(cohort, topics.get(cohort.filter) ?? []);
      if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    }
    // Exact counts need store reads, and all subscribers share one time budget for those. Once it is spent,
    // the remaining counts are only estimated. So start with the subscribers that have few topics and need
    // few reads.
    const isWide = ({ cohort }: Part): boolean => cohort.picks.length > PICKS_MIN;
    const narrow = plans.filter(({ parts }) => !parts.some(isWide));
    const wide = plans.filter(({ parts }) => parts.some(isWide));
    const reading = { leftMs: READING_MS };
    for (const { reader, parts } of [...narrow, ...wide]) {
      counted(reader, await this.#sum(parts, reading, reader));
      if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    }
  }

  #join(cohorts: Map<string, Cohort>, cursors: Cursors): readonly Part[] {
    const { head } = this.#sources.machine();
    const parts: Part[] = [];
    for (const [filter, after] of cursors) {
      if (after >= head) continue;
      const key = `${Math.floor(Math.log2(head - after))} ${filter}`;
      const cohort = cohorts.getOrInsert(key, { filter, after, readers: 0, picks: [], isSampled: false });
      cohort.after = Math.min(cohort.after, after);
      cohort.readers += 1;
      parts.push({ cohort, after });
    }
    return parts;
  }

  /** Returns the topics that match the filter of each group of subscribers, keyed by filter. */
  async #match(cohorts: Iterable<Cohort>): Promise<ReadonlyMap<string, readonly Topic[]>> {
    const machine = this.#sources.machine();
    const found = new Map<string, Topic[]>();
    const wide = new TopicTrie<Topic[]>();
    let wideCount = 0;
    let lowest = machine.head;
    const search = ({ filter, after }: Cohort): void => {
      lowest = Math.min(lowest, after);
      if (found.has(filter)) return;
      const selected =
        wideCount < WIDE_FILTERS_MAX ? this.#sources.selection(new FilterSet([{ filter, qos: 0 }])) : null;
      const ids = selected !== null && "ids" in selected ? selected.ids : null;
      const topics = ids?.map((id) => machine.topics.byId(id)).filter((topic) => topic !== undefined) ?? [];
      found.set(filter, topics);
      if (ids !== null) return;
      wide.add(filter, topics);
      wideCount += 1;
    };
    await systemScheduler.each(cohorts, search);
    await systemScheduler.each(wideCount === 0 ? [] : machine.topics.all(), (topic) => {
      if (topic.newestPosition > lowest) for (const topics of wide.match(topic.name)) topics.push(topic);
    });
    return found;
  }

  /**
   * Chooses the topics from which to estimate the unread messages of a group of subscribers. A topic's chance
   * of being chosen is proportional to its backlog (systematic sampling), so a very large backlog is never
   * missed.
   */
  async #sample(cohort: Cohort, topics: readonly Topic[]): Promise<void> {
    const picksMax = Math.max(PICKS_MIN, Math.min(PICKS_MAX, PICKS_PER_COHORT / cohort.readers));
    const unread = topics.filter(({ newestPosition }) => newestPosition > cohort.after);
    cohort.isSampled = unread.length > picksMax;
    if (!cohort.isSampled) {
      cohort.picks = unread.map((topic) => ({ topic, weight: 1 }));
      return;
    }
    const sizes: number[] = [];
    await systemScheduler.each(unread, (topic) => sizes.push(this.#guess(topic, cohort.after)));
    const stride = Math.max(1, sizes.reduce((sum, size) => sum + size, 0) / picksMax);
    const picks: Picked[] = [];
    let passed = stride / 2;
    await systemScheduler.each(unread.entries(), ([index, topic]) => {
      const size = Math.min(stride, sizes[index] ?? 0);
      passed += size;
      if (passed < stride) return;
      passed -= stride;
      picks.push({ topic, weight: stride / size });
    });
    cohort.picks = picks;
  }

  async #sum(
    parts: readonly Part[],
    reading: { leftMs: number },
    { cursors, isOffline }: { readonly cursors: Cursors; readonly isOffline?: boolean },
  ): Promise<Unread> {
    const { clock, machine, meters, store } = this.#sources;
    const denied =
      parts.length === 0 ? [] : [...cursors.keys()].filter((filter) => cursors.get(filter) === DENIED);
    const seen = new Set<Topic>();
    let messages = 0;
    let inflow = 0;
    let isExact = !parts.some(({ cohort }) => cohort.isSampled);
    // A topic may match several of the subscriber's filters, but is counted only for the first. Start with
    // the filter that is furthest behind, so that none of the topic's unread messages is missed.
    const ordered = [...parts].sort((one, other) => one.after - other.after);
    for (const { cohort, after } of ordered) {
      for (const { topic, weight } of cohort.picks) {
        if (seen.has(topic) || denied.some((filter) => filterMatches(filter, topic.name))) continue;
        seen.add(topic);
        const dropped = isOffline ? (store.qos0Messages?.(topic.id, after) ?? 0) : 0;
        if (dropped === Number.POSITIVE_INFINITY) continue;
        let count = this.#known(topic, after);
        if (count === null && reading.leftMs > 0) {
          const startMs = clock.monotonicMs();
          // Fall back to an estimate on errors: the overview must work while the store is corrupt or being
          // replaced.
          count = await this.#read(topic, after).catch(() => null);
          reading.leftMs -= clock.monotonicMs() - startMs;
          if (systemScheduler.isDue()) await systemScheduler.nextTurn();
        }
        isExact &&= count !== null;
        messages += weight * Math.max(0, (count ?? this.#guess(topic, after)) - dropped);
        inflow += weight * (meters.topics.get(topic.id)?.messagesIn ?? 0);
      }
    }
    const positions = machine().head - (ordered[0]?.after ?? 0);
    return { messages: Math.min(positions, Math.round(messages)), isExact, inflow: inflow / meters.seconds };
  }

  /**
   * Returns the number of the topic's messages after position `after`, or `null` if that requires a store
   * read.
   */
  #known({ id, newestPosition, nextOffset }: Topic, after: number): number | null {
    if (newestPosition <= after) return 0;
    const { messages, firstPosition } = this.#sources.store.stats(id);
    if (messages === 0 || firstPosition > after) return messages;
    // The checks above showed that the topic's first message has been read and its last has not. So if it has
    // only two, exactly one is unread.
    if (messages === 2) return 1;
    const offset = this.#offsets.get(`${id} ${after}`);
    return offset === undefined ? null : nextOffset - offset;
  }

  async #read(topic: Topic, after: number): Promise<number> {
    const { id, newestPosition: through } = topic;
    const query = { topics: { ids: [id] }, after, through, messagesMax: 1, bytesMax: 1 };
    const { store } = this.#sources;
    const [first] = (store.readRecent(query) ?? (await store.read(query))).messages;
    if (first === undefined) return 0;
    if (this.#offsets.size === OFFSETS_MAX) this.forget();
    this.#offsets.set(`${id} ${after}`, first.offset);
    return topic.nextOffset - first.offset;
  }

  /**
   * Estimates the number of the topic's messages after position `after`, assuming that they are evenly spread
   * between its first and newest positions.
   */
  #guess({ id, newestPosition }: Topic, after: number): number {
    const { messages, firstPosition } = this.#sources.store.stats(id);
    if (messages === 0 || firstPosition > after) return messages;
    return Math.ceil(((messages - 1) * (newestPosition - after)) / (newestPosition - firstPosition));
  }
}
