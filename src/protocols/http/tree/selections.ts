/**
 * Selects the topics that match a search and that the client may read. Expensive selections are cached for
 * later requests.
 */
import { LRUCache } from "lru-cache";
import { systemScheduler } from "../../../../common/scheduler.ts";
import type { Permissions } from "../../../base/access/permissions.ts";
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import { candidatesFor } from "../../../base/topic-names/filter-candidates.ts";
import {
  filterMatches,
  isTopicFilter,
  isWildcard,
  PINS_PREFIX,
  stemsOf,
} from "../../../base/topic-names/topic-name.ts";
import type { ListedTopic, NodeBroker } from "../../../replica/broker.ts";
import { rangeOf, TreeSelection } from "./selection.ts";

const CACHED_MAX = 8;
/**
 * The cached results of topic searches are dropped after this long without a request, because they keep
 * deleted topics in memory.
 */
const CACHE_MS = 15_000;
/**
 * A topic search that examines fewer names than this is cheap enough to repeat whenever a topic has been
 * created or deleted. A more expensive search may briefly return an outdated result from the cache instead.
 */
const CHEAP_STEPS = 10_000;
/**
 * Sets how long an outdated result of a topic search may be served from the cache: 1 ms for every 50 names
 * that the search examined. For example, the result of searching 200,000 names may be reused for 4 s.
 * Repeating the search that often takes about 1% of a CPU core.
 */
const STEPS_PER_STALE_MS = 50;

interface CachedSelection {
  readonly all: readonly ListedTopic[];
  readonly selection: TreeSelection;
  readonly madeAtMs: number;
}

type TopicSource = Pick<NodeBroker["topics"], "inOrder" | "matching" | "publishedUnder">;

function isFilter(search: string): boolean {
  return isWildcard(search) && isTopicFilter(search);
}

/**
 * Returns a predicate that matches topic names against a search. A wildcard filter matches as in a
 * subscription. Otherwise the name must contain every word of the search, ignoring case.
 */
function matcherOf(search: string): (name: string) => boolean {
  if (isFilter(search)) return (name) => filterMatches(search, name);
  const words = [...new Set(search.toLowerCase().split(" "))].filter((word) => word !== "");
  if (words.length === 0) return () => true;
  return (name) => {
    const lower = name.toLowerCase();
    return words.every((word) => lower.includes(word));
  };
}

function withoutPins(all: readonly ListedTopic[]): readonly ListedTopic[] {
  const { start, end } = rangeOf(all, PINS_PREFIX);
  return start === end ? all : all.toSpliced(start, end - start);
}

async function select(
  all: readonly ListedTopic[],
  permissions: Permissions,
  search: string,
  source: TopicSource,
): Promise<TreeSelection> {
  if (permissions.isAdmin && search === "")
    return new TreeSelection(all, 0, (prefix) => source.publishedUnder(prefix));
  const matches = matcherOf(search);
  const topics: ListedTopic[] = [];
  let steps = 0;
  // Scan only the prefixes that the client may read, so that a client with few readable topics does not cause
  // a scan of all topics.
  for (const stem of permissions.isAdmin ? [""] : stemsOf(permissions.read, "")) {
    const { start, end } = rangeOf(all, stem);
    for (let at = start; at < end; at += 1) {
      const topic = all[at] as ListedTopic;
      if (matches(topic.name) && permissions.mayRead(topic.name)) topics.push(topic);
      if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    }
    steps += end - start;
  }
  return new TreeSelection(topics, steps);
}

export class Selections {
  readonly #topics: TopicSource;
  readonly #clock: Clock;
  /** The cached results of topic searches, keyed by the client's read permissions and the search text. */
  readonly #cache = new LRUCache<string, CachedSelection>({ max: CACHED_MAX });
  #cancelExpiry: Cancel = () => undefined;

  constructor(topics: TopicSource, clock: Clock) {
    this.#topics = topics;
    this.#clock = clock;
  }

  /**
   * Returns the topics that match `search` and that the client may read. With `mayBeStale`, an expensive
   * search may return a cached result, which misses the topic creations and deletions of the last few
   * seconds.
   */
  async of(
    permissions: Permissions,
    search: string,
    mayBeStale: boolean,
    hasPins = true,
  ): Promise<TreeSelection> {
    const key = JSON.stringify([permissions.readKey, search, hasPins]);
    let cached = this.#cache.get(key);
    if (cached === undefined || !(mayBeStale && this.#isRecent(cached))) {
      const madeAtMs = this.#clock.monotonicMs();
      const all = await this.#topics.inOrder();
      if (cached?.all !== all) {
        const candidates = isFilter(search) ? candidatesFor(search, all, this.#topics) : all;
        const listed = hasPins ? candidates : withoutPins(candidates);
        const selection = await select(listed, permissions, search, this.#topics);
        cached = { all, madeAtMs, selection };
      }
    }
    this.#store(key, cached);
    return cached.selection;
  }

  #isRecent({ selection: { steps }, madeAtMs }: CachedSelection): boolean {
    return steps >= CHEAP_STEPS && this.#clock.monotonicMs() - madeAtMs < steps / STEPS_PER_STALE_MS;
  }

  #store(key: string, cached: CachedSelection): void {
    if (this.#cache.size === CACHED_MAX && !this.#cache.has(key)) {
      // Prefer to evict a search result that is cheap to recompute. Otherwise many small searches, such as
      // those of clients with few readable topics, would push an expensive result out of the cache.
      const cheap = [...this.#cache].findLast(([, { selection }]) => selection.steps < CHEAP_STEPS);
      if (cheap !== undefined) this.#cache.delete(cheap[0]);
    }
    this.#cache.set(key, cached);
    this.#cancelExpiry();
    this.#cancelExpiry = this.#clock.after(CACHE_MS, () => this.#cache.clear());
  }
}
