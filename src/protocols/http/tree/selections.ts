/**
 * Selects the topics that match a search and that the client may read. Expensive selections are cached for
 * later requests.
 */
import { systemScheduler } from "../../../../common/scheduler.js";
import type { Rights } from "../../../base/access/rights.js";
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import { filterMatches, isTopicFilter, isWildcard, stemsOf } from "../../../base/topic-names/topic-name.js";
import type { Broker, ListedTopic } from "../../../replica/broker.js";
import { rangeOf, Selection } from "./selection.js";

const KEPT_MAX = 8;
/**
 * The idle time after which all cached selections are dropped, because they keep deleted topics in memory.
 */
const KEPT_MS = 15_000;
/** The cost, in steps, below which a selection is always recomputed after a topic was created or deleted. */
const CHEAP_STEPS = 10_000;
/**
 * An expensive selection may be served stale for one millisecond per this many steps of its cost. For
 * example, a scan of 200,000 names is reused for 4 s, which limits rescanning to about 1% of a CPU core.
 */
const STEPS_PER_STALE_MS = 50;

interface Kept {
  readonly all: readonly ListedTopic[];
  readonly selection: Selection;
  readonly madeAtMs: number;
}

/** Returns a cache key that is equal for clients with the same read permissions. */
export const keyOfRights = ({ isAdmin, read }: Rights): string => (isAdmin ? "\n" : read.join("\n"));

/**
 * Returns a predicate that matches topic names against a search. A wildcard filter matches as in a
 * subscription. Otherwise the name must contain every word of the search, ignoring case.
 */
function matcherOf(search: string): (name: string) => boolean {
  if (isWildcard(search) && isTopicFilter(search)) return (name) => filterMatches(search, name);
  const words = [...new Set(search.toLowerCase().split(" "))].filter((word) => word !== "");
  if (words.length === 0) return () => true;
  return (name) => {
    const lower = name.toLowerCase();
    return words.every((word) => lower.includes(word));
  };
}

async function select(all: readonly ListedTopic[], rights: Rights, search: string): Promise<Selection> {
  if (rights.isAdmin && search === "") return new Selection(all);
  const matches = matcherOf(search);
  const topics: ListedTopic[] = [];
  let steps = 0;
  // Scan only the prefixes that the client may read, so that a client with few readable topics does not cause
  // a scan of all topics.
  for (const stem of rights.isAdmin ? [""] : stemsOf(rights.read, "")) {
    const { start, end } = rangeOf(all, stem);
    for (let at = start; at < end; at += 1) {
      const topic = all[at] as ListedTopic;
      if (matches(topic.name) && rights.mayRead(topic.name)) topics.push(topic);
      if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    }
    steps += end - start;
  }
  return new Selection(topics, steps);
}

export class Selections {
  readonly #topics: Pick<Broker["topics"], "inOrder">;
  readonly #clock: Clock;
  /** The cached selections, keyed by permissions and search text, least recently used first. */
  readonly #kept = new Map<string, Kept>();
  #cancelExpiry: Cancel = () => undefined;

  constructor(topics: Pick<Broker["topics"], "inOrder">, clock: Clock) {
    this.#topics = topics;
    this.#clock = clock;
  }

  /**
   * Returns the readable topics that match `search`. With `mayBeStale`, a large selection may not reflect the
   * topics that were created or deleted in the last few seconds.
   */
  async of(rights: Rights, search: string, mayBeStale: boolean): Promise<Selection> {
    const key = JSON.stringify([keyOfRights(rights), search]);
    let kept = this.#kept.get(key);
    if (kept === undefined || !(mayBeStale && this.#isRecent(kept))) {
      const madeAtMs = this.#clock.monotonicMs();
      const all = await this.#topics.inOrder();
      if (kept?.all !== all) kept = { all, madeAtMs, selection: await select(all, rights, search) };
    }
    this.#keep(key, kept);
    return kept.selection;
  }

  #isRecent({ selection: { steps }, madeAtMs }: Kept): boolean {
    return steps >= CHEAP_STEPS && this.#clock.monotonicMs() - madeAtMs < steps / STEPS_PER_STALE_MS;
  }

  #keep(key: string, kept: Kept): void {
    this.#kept.delete(key);
    if (this.#kept.size === KEPT_MAX) {
      // Evict a cheap selection first, so that many clients with few topics do not evict the selection of a
      // large tree.
      const cheap = [...this.#kept].find(([, { selection }]) => selection.steps < CHEAP_STEPS);
      const [oldest = ""] = this.#kept.keys();
      this.#kept.delete(cheap?.[0] ?? oldest);
    }
    this.#kept.set(key, kept);
    this.#cancelExpiry();
    this.#cancelExpiry = this.#clock.after(KEPT_MS, () => this.#kept.clear());
  }
}
