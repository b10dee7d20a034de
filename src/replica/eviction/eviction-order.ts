/**
 * Finds the idle topics, and the order in which they are evicted. A topic's span is the time from its creation
 * to its last message.
 *
 * 1. A topic is quiet if it has been silent for twice its span, or for a day. A quiet topic is idle, unless it
 *    is among the newest tenth of them and has been silent for less than a day. That tenth gives a new topic
 *    the time to get its second message.
 * 2. The user with the most idle topics loses one first.
 * 3. Of that user's topics, those with the shortest span go first, and of those the oldest.
 * 4. A topic with an uncommon name goes after all others whose span is below a day. Only its name tells a meter
 *    that has sent one reading, such as `meters/gas`, from the many `jobs/ID/progress` around it.
 */

import { maxMinFairCap } from "../../base/limits/limits.ts";
import { patternOf } from "../../base/topic-names/name-pattern.ts";
import type { EmptyTopic } from "../../state-machine/command.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";

export const DAY_MS = 86_400_000;
/** The spans between two of these values count as equal, so that a job's few messages rank with a single one. */
const SHORT_SPANS_MS = [1_000, 10_000, 60_000, 600_000, 3_600_000];
const LONG_SPANS_MS = [DAY_MS, 7 * DAY_MS, 30 * DAY_MS];
/** The number of ranks for the spans below a day. Common names have the lowest ranks, and uncommon names the next. */
const SHORT_RANKS = SHORT_SPANS_MS.length + 1;
const NEWEST_SHARE = 1 / 10;
/** A name is uncommon if another pattern of names has at least this many times as many quiet topics. */
const COMMON_FACTOR = 10;
/**
 * One search lists this share of the quiet topics. A longer list would reach topics that should outlast those
 * that become idle while it is in use.
 */
const LISTED_SHARE = 1 / 32;
/** The list goes on up to this share while it has only one user's topics of the lowest rank, which outlast nothing. */
const LOWEST_LISTED_SHARE = 1 / 4;
/** Positions stay below this number, so a rank and a position fit into one number that sorts by both. */
const POSITIONS = 2 ** 48;
const TOPICS_PER_STEP = 512;

/** An idle topic. Within a user's topics, a lower rank is evicted earlier. */
export interface IdleTopic extends EmptyTopic {
  readonly rank: number;
}

export interface IdleTopics {
  /** The first idle topics, in the order of their eviction. */
  readonly first: readonly IdleTopic[];
  /** Whether there are idle topics besides those. */
  readonly hasMore: boolean;
  /** Whether topics were left out because the time of their last message is not known. */
  readonly hasUndated: boolean;
}

export interface IdleSearch {
  readonly machine: Pick<Machine, "topics" | "evictionTest">;
  readonly nowMs: number;
  /** Selects the topics to consider. */
  readonly includes: (topic: Topic) => boolean;
  /** The number of topics to list at least, if that many are idle. */
  readonly countMin: number;
}

interface QuietTopic extends EmptyTopic {
  readonly user: string;
  readonly isDayOld: boolean;
  /** Counts the quiet topics whose names have the same pattern. */
  readonly pattern: { count: number };
  rank: number;
}

/** Returns whether a topic has a common name and a span below a day, like those that are used for one job. */
export function isShortLived({ rank }: IdleTopic): boolean {
  return rank < SHORT_RANKS;
}

/** Searches all topics. The caller may pause at each `yield`, so the result can be out of date. */
export function* findIdleTopics(search: IdleSearch): Generator<void, IdleTopics> {
  const { quiet, commonest, hasUndated } = yield* findQuiet(search);
  const positions = Float64Array.from(quiet, ({ newestPosition }) => newestPosition).sort();
  const newestFrom = positions[Math.floor((1 - NEWEST_SHARE) * quiet.length)] ?? 0;
  const byUser = new Map<string, QuietTopic[]>();
  let idleCount = 0;
  for (const [at, topic] of quiet.entries()) {
    if (at % TOPICS_PER_STEP === 0) yield;
    if (topic.newestPosition >= newestFrom && !topic.isDayOld) continue;
    if (topic.rank < SHORT_RANKS && COMMON_FACTOR * topic.pattern.count <= commonest)
      topic.rank += SHORT_RANKS;
    byUser.getOrInsert(topic.user, []).push(topic);
    idleCount += 1;
  }
  const countOf = (share: number): number =>
    Math.min(idleCount, Math.max(search.countMin, Math.ceil(share * quiet.length)));
  const ordered = yield* firstOf([...byUser.values()], idleCount, countOf(LOWEST_LISTED_SHARE));
  const other = ordered.findIndex(({ rank, user }) => rank > 0 || user !== ordered[0]?.user);
  // Stop halfway, because another user may gain a topic for each one that is evicted.
  const first = other === -1 ? ordered : ordered.slice(0, Math.max(other / 2, countOf(LISTED_SHARE)));
  return { first, hasMore: first.length < idleCount, hasUndated };
}

function* findQuiet({ machine, nowMs, includes }: IdleSearch) {
  const mayEvict = yield* machine.evictionTest();
  const patterns = new Map<string, { count: number }>();
  const quiet: QuietTopic[] = [];
  let commonest = 0;
  let hasUndated = false;
  let seen = 0;
  for (const topic of machine.topics.all()) {
    if (++seen % TOPICS_PER_STEP === 0) yield;
    const { id, name, user, newestPosition, createdAtMs, writtenAtMs } = topic;
    const spanMs = writtenAtMs - createdAtMs;
    const silentMs = Math.max(0, nowMs - writtenAtMs);
    if (silentMs < Math.min(2 * spanMs, DAY_MS) || !includes(topic) || !mayEvict(topic)) continue;
    if (writtenAtMs === 0) {
      hasUndated = true;
      continue;
    }
    const key = patternOf(name);
    const pattern = patterns.get(key) ?? { count: 0 };
    if (pattern.count === 0) patterns.set(key, pattern);
    pattern.count += 1;
    commonest = Math.max(commonest, pattern.count);
    quiet.push({ id, newestPosition, user, isDayOld: silentMs >= DAY_MS, pattern, rank: rankOf(spanMs) });
  }
  return { quiet, commonest, hasUndated };
}

function rankOf(spanMs: number): number {
  const isLong = spanMs >= DAY_MS;
  let rank = isLong ? 2 * SHORT_RANKS : 0;
  for (const boundMs of isLong ? LONG_SPANS_MS : SHORT_SPANS_MS) if (spanMs >= boundMs) rank += 1;
  return rank;
}

/** Returns the first `count` of the users' `total` idle topics. Only those are sorted as objects, which is slow. */
function* firstOf(
  users: readonly QuietTopic[][],
  total: number,
  count: number,
): Generator<void, QuietTopic[]> {
  const keyOf = ({ rank, newestPosition }: IdleTopic): number => rank * POSITIONS + newestPosition;
  const keptMax = Math.floor(
    maxMinFairCap(
      users.map(({ length }) => length),
      total - count,
    ),
  );
  // `held` is the number of idle topics that the user has when it is this one's turn.
  const turns: { readonly topic: QuietTopic; readonly held: number }[] = [];
  for (const topics of users) {
    if (topics.length <= keptMax) continue;
    yield;
    const lastKey = Float64Array.from(topics, keyOf).sort()[topics.length - keptMax - 1] ?? 0;
    const losing = topics.filter((topic) => keyOf(topic) <= lastKey).sort((a, b) => keyOf(a) - keyOf(b));
    for (const [at, topic] of losing.entries()) turns.push({ topic, held: topics.length - at });
  }
  turns.sort((a, b) => b.held - a.held || keyOf(a.topic) - keyOf(b.topic));
  return turns.slice(0, count).map(({ topic }) => topic);
}
