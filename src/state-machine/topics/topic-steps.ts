/** Lists in name order the topics that may match some filters, for the routes that return them in pages. */
import { stemsOf } from "../../base/topic-names/topic-name.ts";
import { isListedTopic } from "../../base/topic-names/topic-pool.ts";
import type { TopicRef } from "../message.ts";
import { hasLevelAfterWildcard } from "./level-index.ts";
import type { Topics } from "./topics.ts";

const TOPICS_PER_STEP = 256;

export interface TopicRange {
  readonly filters: readonly string[];
  readonly prefix: string;
  /** The last topic name of the previous page, or `null` for the first page. */
  readonly after: string | null;
  /** About how many matches the caller needs. It affects only how they are searched for. */
  readonly limit: number;
}

type Source = Pick<Topics, "size" | "page" | "matching">;

/**
 * Yields the topics in a range, in batches ordered by name. They include all that match a filter, and may
 * include others. The caller may yield to the event loop between batches, so a topic may be gone by its turn.
 */
export function* topicSteps(topics: Source, range: TopicRange): Iterable<readonly TopicRef[]> {
  const { prefix, after } = range;
  const { listed, scanned } = plan(topics, range);
  for (const stem of stemsOf(scanned, prefix)) {
    yield* takeWhile(listed, (name) => name < stem);
    // The scan finds these again.
    while (listed.at(-1)?.name.startsWith(stem)) listed.pop();
    for (let last: string | null | undefined = after; last !== undefined;) {
      const step = topics.page(stem, last, TOPICS_PER_STEP);
      yield step;
      last = step.at(TOPICS_PER_STEP - 1)?.name;
    }
  }
  yield* takeWhile(listed, () => true);
}

/**
 * Divides the filters into those whose matches are `listed`, in descending order, and those whose prefix has
 * to be `scanned`. With M matches among N topics, listing takes M steps, and a scan fills a page in
 * `limit` * N / M steps. So listing is cheaper up to the square root of `limit` * N.
 */
function plan(
  topics: Source,
  { filters, prefix, after, limit }: TopicRange,
): { readonly listed: TopicRef[]; readonly scanned: readonly string[] } {
  const found = new Set<TopicRef>();
  const scanned: string[] = [];
  let looksLeft = Math.sqrt(limit * topics.size);
  const hasManyNames = (stem: string): boolean =>
    topics.page(stem, after, TOPICS_PER_STEP).length === TOPICS_PER_STEP;
  for (const filter of filters) {
    const [stem] = stemsOf([filter], prefix);
    if (stem === undefined) continue;
    const isWorthListing =
      looksLeft > 0 && filter.includes("+") && (hasLevelAfterWildcard(filter) || hasManyNames(stem));
    const matches = isWorthListing ? topics.matching(filter, looksLeft) : null;
    if (isWorthListing) looksLeft -= matches?.length ?? looksLeft;
    if (matches === null) scanned.push(filter);
    for (const topic of matches ?? []) {
      const { name } = topic;
      if (name > (after ?? "") && name.startsWith(prefix) && isListedTopic(name)) found.add(topic);
    }
  }
  return { listed: [...found].sort((a, b) => (a.name < b.name ? 1 : -1)), scanned };
}

/** Removes topics from the end of `listed` while their names satisfy `isTaken`, and yields them in batches. */
function* takeWhile(listed: TopicRef[], isTaken: (name: string) => boolean): Iterable<readonly TopicRef[]> {
  let step: TopicRef[] = [];
  for (let topic = listed.at(-1); topic !== undefined && isTaken(topic.name); topic = listed.at(-1)) {
    listed.pop();
    if (step.push(topic) < TOPICS_PER_STEP) continue;
    yield step;
    step = [];
  }
  if (step.length > 0) yield step;
}
