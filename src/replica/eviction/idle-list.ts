/**
 * Keeps the result of a search for idle topics (eviction-order.ts), so that many evictions share one search.
 * A command cannot wait for a search, so the next one runs in the background before the list is used up. If a
 * list is needed earlier, the search runs at once.
 */

import type { Clock } from "../../base/runtime/clock.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import { findIdleTopics, type IdleTopic, type IdleTopics, isShortLived } from "./eviction-order.ts";

/** A search among up to this many topics and sessions is so quick that it is repeated after every log entry. */
const QUICK_SEARCH_MAX = 2_048;
/** A search that found too little is followed by a rest of this long per topic or session, about ten times its cost. */
const REST_MS_PER_ITEM = 0.005;
/** A list is out of date after this many rests, or after `STALE_MS_MIN` if that is longer. */
const STALE_RESTS = 10;
const STALE_MS_MIN = 100;
/** A list that had at least this share of all topics was worth its search, so the next one needs no rest. */
const WORTHWHILE_SHARE = 1 / 2_048;
/**
 * At least this share of the topics is evicted at once, if they are short-lived. Otherwise a flood of new topics
 * would need a command, and a scan of the sessions, for each of them.
 */
const BATCH_SHARE = 1 / 256;

export interface IdleListOptions {
  readonly machine: () => Machine;
  readonly clock: Clock;
  /** Selects the topics that the list may have. */
  readonly includes: (topic: Topic) => boolean;
  /** Returns whether a topic is already being evicted. */
  readonly isLeaving: (topicId: number) => boolean;
  readonly isWanted: () => boolean;
  /** Called when a search has left out topics, because the time of their last message is not known. */
  readonly onUndated: () => void;
}

/** How much the evicted topics must free. */
export interface Need {
  readonly amount: number;
  readonly amountOf: (topic: Topic) => number;
  /** A number of topics that is certain to free `amount`. */
  readonly countMax: number;
}

interface Choice {
  readonly topics: readonly Topic[];
  readonly areShortLived: boolean;
}

export class IdleList {
  readonly #options: IdleListOptions;
  #found: IdleTopics = { first: [], hasMore: false, hasUndated: false };
  #foundAtMs = Number.NEGATIVE_INFINITY;
  /** The applied index and the next topic id when the search ended. */
  #foundAtIndex = 0;
  #foundAtId = 0;
  /** The index in the list of the first topic that may still be evicted. */
  #next = 0;
  /** The search that runs in the background. */
  #search: Generator<void, IdleTopics> | null = null;

  constructor(options: IdleListOptions) {
    this.#options = options;
  }

  /** Returns the topics to evict next, or `null` if all idle topics together do not meet the need. */
  choose(need: Need): readonly Topic[] | null {
    const { machine, clock } = this.#options;
    const { topics, sessions, appliedIndex } = machine();
    const items = topics.size + sessions.size;
    const restMs = REST_MS_PER_ITEM * items;
    const ageMs = clock.monotonicMs() - this.#foundAtMs;
    const isStale = ageMs >= Math.max(STALE_MS_MIN, STALE_RESTS * restMs);
    const isQuick = items <= QUICK_SEARCH_MAX;
    const { first, hasMore } = this.#found;
    const isWorthwhile = hasMore && first.length >= WORTHWHILE_SHARE * items;
    const choice = this.#fromList(need);
    // Topics may have become idle since the search, because time has passed or they are new. An old list must
    // then cause neither a refusal nor the loss of a long history.
    const unlisted = topics.nextId - this.#foundAtId - (choice === null ? 0 : this.#next);
    const isUnfit = choice?.areShortLived
      ? unlisted >= first.length
      : isStale || unlisted >= WORTHWHILE_SHARE * items || (choice === null && isWorthwhile);
    if (isUnfit || (isQuick && appliedIndex !== this.#foundAtIndex)) {
      this.#searchNow(need.countMax);
      return this.#fromList(need)?.topics ?? null;
    }
    const isRunningOut = choice === null || 2 * this.#next >= first.length;
    if (!isQuick && isRunningOut && (isWorthwhile || ageMs >= restMs)) void this.refresh(need.countMax);
    return choice?.topics ?? null;
  }

  /** Returns whether the idle topics are likely to meet a need. It never waits for a long search. */
  mayMeet(need: Need): boolean {
    const { topics, sessions } = this.#options.machine();
    if (topics.size + sessions.size <= QUICK_SEARCH_MAX) return this.choose(need) !== null;
    return this.#found.hasMore || this.#fromList(need) !== null;
  }

  /** Searches in the background, unless that is already under way. */
  async refresh(countMin: number): Promise<void> {
    if (this.#search !== null) return;
    const { machine, clock, isWanted } = this.#options;
    const searched = machine();
    const search = this.#begin(countMin);
    this.#search = search;
    await clock.scheduler.nextTurn();
    while (this.#search === search && machine() === searched && isWanted()) {
      const step = search.next();
      if (step.done) this.#finish(step.value);
      else if (clock.scheduler.isDue()) await clock.scheduler.nextTurn();
    }
    if (this.#search === search) this.#search = null;
  }

  #searchNow(countMin: number): void {
    const search = this.#begin(countMin);
    let step = search.next();
    while (!step.done) step = search.next();
    this.#finish(step.value);
  }

  #begin(countMin: number): Generator<void, IdleTopics> {
    const { machine, clock, includes, isLeaving } = this.#options;
    return findIdleTopics({
      machine: machine(),
      nowMs: clock.nowMs(),
      includes: (topic) => !isLeaving(topic.id) && includes(topic),
      countMin,
    });
  }

  #finish(found: IdleTopics): void {
    this.#search = null;
    this.#found = found;
    this.#foundAtMs = this.#options.clock.monotonicMs();
    this.#foundAtIndex = this.#options.machine().appliedIndex;
    this.#foundAtId = this.#options.machine().topics.nextId;
    this.#next = 0;
    if (found.hasUndated) this.#options.onUndated();
  }

  #fromList({ amount, amountOf }: Need): Choice | null {
    const { machine, isLeaving } = this.#options;
    const { first } = this.#found;
    const batchSize = BATCH_SHARE * machine().topics.size;
    const topics: Topic[] = [];
    let last: IdleTopic | undefined;
    let areShortLived = true;
    let freed = 0;
    for (let at = this.#next; at < first.length; at += 1) {
      const idle = first[at] as IdleTopic;
      const topic = machine().topics.byId(idle.id);
      if (topic?.newestPosition !== idle.newestPosition || isLeaving(idle.id)) {
        if (at === this.#next) this.#next += 1;
        continue;
      }
      if (freed >= amount && !(areShortLived && idle.rank === last?.rank && topics.length < batchSize)) break;
      topics.push(topic);
      freed += amountOf(topic);
      areShortLived &&= isShortLived(idle);
      last = idle;
    }
    return freed >= amount ? { topics, areShortLived } : null;
  }
}
