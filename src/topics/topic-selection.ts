/** Which topics a read of the store is about: named by id unless they are very many, else a test on each. */
import type { TopicRef } from "../state-machine/effects.js";
import type { TopicSelection } from "../store/message-store.js";
import { isWildcard } from "../topic-names/topic-name.js";
import type { FilterSet } from "./filter-set.js";
import type { PresentTopics } from "./present-topics.js";

/** The state machine's topics. */
export interface TopicDirectory {
  byName(name: string): TopicRef | undefined;
  byId(id: number): TopicRef | undefined;
  all(): Iterable<TopicRef>;
  /** The highest position in ended topics that the filters match; 0 for none. May be too high when very many have ended. */
  endedThrough(filters: FilterSet): number;
}

/** Names that one filter set may examine, about a millisecond's worth. Beyond that the store is scanned. */
const LOOKS_MAX = 4_096;

/**
 * The topics that the filters match: a list of ids, valid until a topic is created, or a predicate if they are too
 * many. `null` while the names are still being sorted.
 */
export function selectTopics(
  filters: FilterSet,
  topics: PresentTopics,
  matches: (name: string) => boolean,
): TopicSelection | null {
  const { directory } = topics;
  const ids = new Set<number>();
  const add = (name: string): void => {
    const topic = directory.byName(name);
    if (topic !== undefined) ids.add(topic.id);
  };
  for (const { filter } of filters.filters) {
    if (!isWildcard(filter)) {
      add(filter);
      continue;
    }
    const names = topics.inOrder()?.matching(filter, LOOKS_MAX - ids.size);
    if (names === undefined) return null;
    if (names === null) return testedTopics(directory, matches);
    for (const name of names) add(name);
  }
  return { ids: [...ids] };
}

/** A selection that tests each topic that the store meets. */
export function testedTopics(
  directory: Pick<TopicDirectory, "byId">,
  matches: (name: string) => boolean,
): TopicSelection {
  return {
    accepts: (id) => {
      const topic = directory.byId(id);
      return topic !== undefined && matches(topic.name);
    },
  };
}
