/** Remembers which topics a set of filters matches, for as long as the set is in use or kept for a session. */
import type { TopicSelection } from "../store/message-store.ts";
import { BoundedCaches } from "./bounded-caches.ts";
import { REFERENCE_BYTES } from "./fanout-memory.ts";
import { type FilterSet, LARGE_SET_MIN } from "./filter-set.ts";
import { LOOKS_MAX, type PresentTopics, selectTopics } from "./topic-selection.ts";

interface CachedSelection {
  readonly topics: TopicSelection;
  /** The counters of `PresentTopics` for which a list of topics is right. A predicate always is. */
  readonly arrivals: number;
  readonly departures: number;
}

export class SelectionCache {
  readonly #topics: PresentTopics;
  readonly #known: BoundedCaches<FilterSet, CachedSelection>;

  constructor(topics: PresentTopics, bytesMax: number) {
    this.#topics = topics;
    this.#known = new BoundedCaches(bytesMax);
  }

  /** Returns the result of `selectTopics`. */
  select(filters: FilterSet): TopicSelection | null {
    const { arrivals, departures } = this.#topics;
    const known = this.#known.get(filters);
    const isCurrent = known?.arrivals === arrivals && known.departures === departures;
    if (known !== undefined && (isCurrent || "accepts" in known.topics)) return known.topics;
    const topics = (known && this.#updated(filters, known)) ?? selectTopics(filters, this.#topics);
    if (topics === null) return null;
    const addedIds = topics !== known?.topics && "ids" in topics ? topics.ids.length : 0;
    this.#known.set(filters, { topics, arrivals, departures }, addedIds * REFERENCE_BYTES);
    return topics;
  }

  /**
   * Updates the list of a large set by testing the topics that were created since, instead of looking up every
   * filter. Returns `null` if the topics must be selected again.
   */
  #updated(filters: FilterSet, { topics, arrivals, departures }: CachedSelection): TopicSelection | null {
    const created = filters.size >= LARGE_SET_MIN ? this.#topics.createdSince(arrivals) : null;
    if (created === null || !("ids" in topics)) return null;
    const added = created.filter(({ name }) => filters.matches(name)).map(({ id }) => id);
    if (added.length === 0 && departures === this.#topics.departures) return topics;
    const { directory } = this.#topics;
    const ids = [...new Set([...topics.ids, ...added])].filter((id) => directory.byId(id) !== undefined);
    return added.length > 0 && ids.length > LOOKS_MAX ? null : { ids };
  }
}
