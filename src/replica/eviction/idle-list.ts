/**
 * Keeps the result of a search for idle topics (eviction-order.ts), so that many evictions share one search.
 * A command cannot wait for a search, so the next one runs in the background before the list is used up. If a
 * list is needed earlier, the search runs at once.
 */

import type { Clock } from "../../base/runtime/clock.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import type { PendingEvictions } from "../admission/pending-evictions.ts";
import { branchOf, largeAmong, TOPICS_PER_STEP } from "./branches.ts";
import { byTurn, findIdleTopics, type IdleQueue, type IdleTopic, type IdleTopics } from "./eviction-order.ts";

/** A list is out of date after this long for each step of its search, which is many times what the search costs. */
const STALE_MS_PER_STEP = 100;

export interface IdleListOptions {
  readonly machine: () => Machine;
  readonly clock: Clock;
  /** Selects the topics that the list may have. */
  readonly includes: (topic: Topic) => boolean;
  /** The topics that are already chosen. They stay in the list, because their eviction may be cancelled. */
  readonly evicting: PendingEvictions;
  readonly isWanted: () => boolean;
  /** Called when a search has left out topics, because the time of their last message is not known. */
  readonly onUndated: () => void;
}

/** How much the evicted topics must free, and for which topics. */
export interface Need {
  readonly amount: number;
  readonly amountOf: (name: string) => number;
  /** A number of topics that is certain to free `amount`. */
  readonly countMax: number;
  readonly names: readonly string[];
}

export class IdleList {
  readonly #options: IdleListOptions;
  #found: IdleTopics | null = null;
  /** The time, the applied index and the next topic id when the last search ended. */
  #foundAt = { ms: Number.NEGATIVE_INFINITY, index: 0, id: 0 };
  /** The search that runs in the background. */
  #search: Generator<void, IdleTopics> | null = null;

  constructor(options: IdleListOptions) {
    this.#options = options;
  }

  /** The age of the list, as a fraction of the time after which it is out of date. */
  get staleness(): number {
    return (this.#options.clock.monotonicMs() - this.#foundAt.ms) / (STALE_MS_PER_STEP * this.#steps);
  }

  /** Returns the topics to evict next, or `null` if the idle topics that may be evicted do not meet the need. */
  choose(need: Need): readonly Topic[] | null {
    const { topics, appliedIndex } = this.#options.machine();
    const queues = this.#queuesFor(need);
    const choice = this.#take(queues, need);
    // Topics may have become idle since the search, because they are new or time has passed. An old list must then
    // cause neither a refusal nor a loss in a branch that they outnumber.
    const crowding = choice?.crowding ?? 0;
    const unlisted = (topics.nextId - this.#foundAt.id) / Math.max(this.#steps, crowding);
    const isUnfit =
      unlisted >= 1 ||
      (this.staleness >= 1 && crowding <= largeAmong(topics.size)) ||
      (choice === null && queues.some(({ hasMore }) => hasMore));
    // A search of one step is so quick that it is repeated after every log entry.
    if (isUnfit || (this.#steps === 1 && appliedIndex !== this.#foundAt.index)) {
      this.#searchNow(need.countMax);
      return this.#take(this.#queuesFor(need), need)?.topics ?? null;
    }
    const isRunningOut = queues.some((queue) => queue.hasMore && 2 * queue.next >= queue.topics.length);
    const isAging = 2 * Math.max(unlisted, this.staleness) >= 1;
    if (this.#steps > 1 && (isRunningOut || isAging)) void this.refresh(need.countMax);
    return choice?.topics ?? null;
  }

  /** Returns whether the idle topics are likely to meet a need. It never waits for a long search. */
  mayMeet(need: Need): boolean {
    if (this.#steps === 1) return this.choose(need) !== null;
    return this.#found?.short.hasMore === true || this.#take(this.#queuesFor(need), need) !== null;
  }

  /** Searches in the background, unless that is already under way. */
  async refresh(count: number): Promise<void> {
    if (this.#search !== null) return;
    const { machine, clock, isWanted } = this.#options;
    const searched = machine();
    const search = this.#begin(count);
    this.#search = search;
    await clock.scheduler.nextTurn();
    while (this.#search === search && machine() === searched && isWanted()) {
      const step = search.next();
      if (step.done) this.#finish(step.value);
      else if (clock.scheduler.isDue()) await clock.scheduler.nextTurn();
    }
    if (this.#search === search) this.#search = null;
  }

  /** What a search costs. */
  get #steps(): number {
    const { topics, sessions } = this.#options.machine();
    return 1 + Math.floor((topics.size + sessions.size) / TOPICS_PER_STEP);
  }

  #searchNow(count: number): void {
    const search = this.#begin(count);
    let step = search.next();
    while (!step.done) step = search.next();
    this.#finish(step.value);
  }

  #begin(count: number): Generator<void, IdleTopics> {
    const { machine, clock, includes, evicting } = this.#options;
    const countMin = count + evicting.size;
    return findIdleTopics({ machine: machine(), nowMs: clock.nowMs(), includes, countMin });
  }

  #finish(found: IdleTopics): void {
    const { machine, clock, onUndated } = this.#options;
    this.#search = null;
    this.#found = found;
    this.#foundAt = { ms: clock.monotonicMs(), index: machine().appliedIndex, id: machine().topics.nextId };
    if (found.hasUndated) onUndated();
  }

  /** Returns the queue of short histories, and those of the long histories in the branches that need the room. */
  #queuesFor({ names }: Need): readonly IdleQueue[] {
    if (this.#found === null) return [];
    const { short, long, prefixes } = this.#found;
    return [short, ...new Set(names.flatMap((name) => long.get(branchOf(name, prefixes)) ?? []))];
  }

  /**
   * Merges the queues until the need is met. A branch loses a small share of its topics at once, because a flood of
   * new topics would otherwise need a command, and a scan of the sessions, for each of them.
   */
  #take(queues: readonly IdleQueue[], { amount, amountOf }: Need) {
    const { machine, evicting } = this.#options;
    const cursors = queues.map((queue) => ({ queue, at: queue.next }));
    const idleAt = ({ queue, at }: (typeof cursors)[number]) => queue.topics[at] as IdleTopic;
    const topics: Topic[] = [];
    let crowding = 0;
    let freed = 0;
    while (freed < amount || topics.length < TOPICS_PER_STEP) {
      const [cursor] = cursors.filter(idleAt).sort((a, b) => byTurn(idleAt(a), idleAt(b)));
      if (cursor === undefined) break;
      const idle = idleAt(cursor);
      if (freed >= amount && topics.length >= largeAmong(idle.crowding)) break;
      const topic = machine().topics.byId(idle.id);
      if (topic?.newestPosition !== idle.newestPosition) {
        if (cursor.at === cursor.queue.next) cursor.queue.next += 1;
      } else if (!evicting.has(idle.id)) {
        topics.push(topic);
        freed += amountOf(topic.name);
        crowding = idle.crowding;
      }
      cursor.at += 1;
    }
    return freed >= amount ? { topics, crowding } : null;
  }
}
