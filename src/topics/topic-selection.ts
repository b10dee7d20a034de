/** Which topics a read of the store is about: named by id unless they are very many, else a test on each. */
import type { TopicRef } from "../state-machine/effects.js";
import type { TopicSelection } from "../store/message-store.js";
import { isWildcard } from "../topic-names/topic-name.js";
import type { FilterSet } from "./filter-set.js";
import type { PresentTopics } from "./present-topics.js";

/** The topics that there are, as the state machine knows them. */
export interface TopicDirectory {
  byName(name: string): TopicRef | undefined;
  byId(id: number): TopicRef | undefined;
  all(): Iterable<TopicRef>;
  /** Highest position of what the filters matched in topics that ended: retention took it. May be too high where very many ended; 0 for none. */
  endedThrough(filters: FilterSet): number;
}

/** Names that the wildcards of one filter set may look at: about a millisecond. With more topics the store is read through. */
const LOOKS_MAX = 4_096;

/**
 * The topics that the filters match now; to be asked again when topics have come. Where they are too many to list, `matches` is asked about each that
 * the store meets. `null` when the names are not in order yet: there is more to do, in another turn.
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

/** The same by a test on each topic. */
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
