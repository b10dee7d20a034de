/**
 * Keeps the topic brokers of large filter sets after their last subscriber has left. Their filters stay in the
 * routing trie, so that a client that reconnects does not have each of them removed and added again.
 */
import { LRUCache } from "lru-cache";
import { keptBytesOf } from "../base/limits/limits.ts";
import { type FilterSet, LARGE_SET_MIN } from "./filter-set.ts";
import type { TopicBroker } from "./topic-broker.ts";

/** Limits the idle brokers that a search of the trie can find in vain. */
const BROKERS_MAX = 1_000;

export class IdleBrokers {
  readonly #byKey: LRUCache<string, TopicBroker>;
  readonly #discard: (broker: TopicBroker) => void;

  /** `discard` removes the filters of a broker that is not kept any longer from the trie. */
  constructor(bytesMax: number, discard: (broker: TopicBroker) => void) {
    this.#discard = discard;
    this.#byKey = new LRUCache({
      max: BROKERS_MAX,
      maxSize: Math.max(1, Math.floor(bytesMax)),
      sizeCalculation: ({ filters }) => keptBytesOf(filters.footprint),
      dispose: (broker, _, reason) => {
        if (reason !== "delete") discard(broker);
      },
    });
  }

  /** Keeps a broker that has no members, or discards it. Returns whether it was kept. */
  offer(broker: TopicBroker): boolean {
    const { key, size, isDerived } = broker.filters;
    // No other set has the key of a derived one, so nobody would ask for it.
    const isKept = size >= LARGE_SET_MIN && !isDerived && this.#byKey.set(key, broker).has(key);
    if (isKept) broker.pages = null;
    else this.#discard(broker);
    return isKept;
  }

  /** Removes the idle broker for `filters` and returns it, ready for new members. */
  take(filters: FilterSet): TopicBroker | undefined {
    const broker = this.#byKey.peek(filters.key);
    if (broker === undefined) return undefined;
    this.#byKey.delete(filters.key);
    // The last member may have left during a flush that has not ended yet.
    if (broker.isFlushing) {
      this.#discard(broker);
      return undefined;
    }
    broker.restart(filters);
    return broker;
  }
}
