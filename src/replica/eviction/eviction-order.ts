/**
 * Finds the idle topics, and the order in which they are evicted. A topic's span is the time from its creation
 * to its last message, and it has a long history if that is at least a day.
 *
 * 1. A topic is idle if it has been silent for twice its span, or for a day.
 * 2. The branch with the most idle topics loses one first: the one that has been silent longest for its span.
 * 3. A long history is evicted only for a topic of its own branch.
 *
 * A branch's long histories are counted apart from its short ones, and so are the topics of each large user.
 */

import { DAY_MS } from "../../../common/units.ts";
import { maxMinFairCap } from "../../base/limits/limits.ts";
import type { EmptyTopic } from "../../state-machine/command.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import { type Branches, findBranches, isCommon, TOPICS_PER_STEP } from "./branches.ts";

/** Shorter spans count as this long, so that a job's few messages rank with a single one. */
const SPAN_MS_MIN = 1_000;
/**
 * A branch keeps its long histories while they are at most this share of its topics. Something else then fills
 * it, as when a few meters and many retained jobs all have names of one level.
 */
const LONG_KEPT_SHARE = 1 / 10;
/** A queue has only this share of all topics, because sorting all of them would stall the process. */
const QUEUED_SHARE = 1 / 4;

export interface IdleTopic extends EmptyTopic {
  /** How long the topic has been silent, as a multiple of its span. */
  readonly silence: number;
  /** How many idle topics its branch counts when this one is next. The topic with the most goes first. */
  crowding: number;
}

export interface IdleQueue {
  /** The first idle topics, in the order of their eviction. */
  readonly topics: readonly IdleTopic[];
  /** Whether there are idle topics besides those. */
  readonly hasMore: boolean;
  /** The index of the first topic that may still be evicted. */
  next: number;
}

export interface IdleTopics extends Pick<Branches, "prefixes"> {
  /** The short histories of all branches. */
  readonly short: IdleQueue;
  /** The long histories, by the filter of their branch. */
  readonly long: ReadonlyMap<string, IdleQueue>;
  /** Whether topics were left out because the time of their last message is not known. */
  readonly hasUndated: boolean;
}

export interface IdleSearch {
  readonly machine: Pick<Machine, "topics" | "holdings" | "evictionTest">;
  readonly nowMs: number;
  /** Selects the topics to consider. */
  readonly includes: (topic: Topic) => boolean;
  /** The number of topics that are needed at once. Each queue has these in addition to its usual share. */
  readonly countMin: number;
}

/** Searches all topics. The caller may pause at each `yield`, so the result can be out of date. */
export function* findIdleTopics(search: IdleSearch): Generator<void, IdleTopics> {
  const { machine, nowMs, includes, countMin } = search;
  const total = machine.topics.size;
  const countMax = countMin + Math.ceil(QUEUED_SHARE * total);
  const { byFilter, prefixes } = yield* findBranches([...machine.topics.all()]);
  const mayEvict = yield* machine.evictionTest();
  const short: IdleTopic[][] = [];
  const long = new Map<string, IdleQueue>();
  let hasUndated = false;
  for (const [filter, topics] of byFilter) {
    const shortByUser = new Map<string, IdleTopic[]>();
    const longByUser = new Map<string, IdleTopic[]>();
    for (const [at, topic] of topics.entries()) {
      if (at % TOPICS_PER_STEP === 0) yield;
      const { id, user, newestPosition, createdAtMs, writtenAtMs } = topic;
      const spanMs = writtenAtMs - createdAtMs;
      const silentMs = Math.max(0, nowMs - writtenAtMs);
      if (silentMs < Math.min(2 * spanMs, DAY_MS) || !includes(topic) || !mayEvict(topic)) continue;
      if (writtenAtMs === 0) hasUndated = true;
      else
        (spanMs < DAY_MS ? shortByUser : longByUser)
          .getOrInsertComputed(isCommon(machine.holdings.of(user).topics, total) ? user : "", () => [])
          .push({ id, newestPosition, silence: silentMs / Math.max(SPAN_MS_MIN, spanMs), crowding: 0 });
    }
    short.push(...shortByUser.values());
    if (longByUser.size === 0) continue;
    const keptMin = Math.floor(LONG_KEPT_SHARE * topics.length);
    long.set(filter, yield* queueOf([...longByUser.values()], { countMax, keptMin, areLong: true }));
  }
  const shortQueue = yield* queueOf(short, { countMax, keptMin: 0, areLong: false });
  return { short: shortQueue, long, prefixes, hasUndated };
}

/** Compares two topics for sorting them in the order of their eviction. */
export function byTurn(a: IdleTopic, b: IdleTopic): number {
  return b.crowding - a.crowding || b.silence - a.silence || a.newestPosition - b.newestPosition;
}

/** Returns the first `countMax` topics that the groups lose. Their last `keptMin` topics are never evicted. */
function* queueOf(
  groups: readonly IdleTopic[][],
  { countMax, keptMin, areLong }: { countMax: number; keptMin: number; areLong: boolean },
): Generator<void, IdleQueue> {
  const sizes = groups.map(({ length }) => length);
  const total = sizes.reduce((sum, size) => sum + size, 0);
  const count = Math.max(0, Math.min(countMax, total - keptMin));
  const keptMax = Math.floor(maxMinFairCap(sizes, total - count));
  const queued: IdleTopic[] = [];
  for (const group of groups) {
    if (group.length <= keptMax) continue;
    yield;
    // Sorting numbers is much faster than sorting objects, so it first narrows down the topics.
    const silenceMin = Float64Array.from(group, ({ silence }) => silence).sort()[keptMax] ?? 0;
    const losing = group.filter(({ silence }) => silence >= silenceMin).sort(byTurn);
    for (const [at, topic] of losing.slice(0, group.length - keptMax).entries()) {
      // A long history may only be pausing, like a monthly meter, until it has been silent for twice its span.
      topic.crowding = (group.length - at) * (areLong ? Math.min(1, topic.silence / 2) : 1);
      queued.push(topic);
    }
  }
  return { topics: queued.sort(byTurn).slice(0, count), hasMore: count < total - keptMin, next: 0 };
}
