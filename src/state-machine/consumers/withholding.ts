/**
 * Makes a consumer's messages wait for a permission, from cluster version 12. A topic is withheld if the
 * consumer's user may not read it, or if deny rules keep it from all workers. Its queued jobs then leave the
 * window, and its later messages stay on disk behind a bookmark, so the other topics go on.
 */
import { covers } from "../../base/access/filters.ts";
import type { Permissions } from "../../base/access/permissions.ts";
import { isWildcard } from "../../base/topic-names/topic-name.ts";
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import type { Topic, Topics } from "../topics/topics.ts";
import {
  includesTopic,
  intersection,
  isSameList,
  matchesAny,
  NO_FILTERS,
  readableBy,
  type TopicSet,
} from "./consumer-permissions.ts";
import type { ConsumerState } from "./consumer-state.ts";

/** The least time for which a worker counts as present after its pull. */
const PRESENT_MS_MIN = 60_000;
/** The number of revoked grants from which it is worth a scan of all topics to find the unused ones. */
const REVOKED_KEPT = 32;

/** Decides again which jobs and bookmarks are withheld. Call it when anything that this depends on changes. */
export function reviewJobs(consumer: ConsumerState): void {
  const { table, permissions } = consumer;
  // An unauthorized consumer delivers nothing, so its jobs can stay as they are.
  if (!consumer.withholds || consumer.isUnauthorized) return;
  if (!permissions.isLimited && table.withheldJobs + table.withheldBookmarks === 0) return;
  const wasHeld = table.held.size > 0;
  for (const job of table.all()) table.setWithheld(job, consumer.mustWithhold(job));
  // No job is left with which to test the endpoint, so it would otherwise count as down for good.
  if (wasHeld && table.held.size === 0) consumer.endFailing();
}

/** Reacts to a change of what the consumer's user may read, which used to be `before`. */
export function followUser(
  consumer: ConsumerState,
  before: Permissions,
  { topics, head, timeMs }: { readonly topics: Topics; readonly head: number; readonly timeMs: number },
): void {
  const { permissions } = consumer;
  const [was, is] = [readableBy(before), readableBy(permissions.ofUser)];
  permissions.tracked ??= { ...was, after: consumer.cursor };
  if (missingFrom(is.filters, was.filters).length + missingFrom(was.except, is.except).length > 0)
    permissions.withdrawnAtMs = timeMs;
  if (consumer.isUnauthorized) return;
  track(consumer, is, topics, head);
  reviewJobs(consumer);
}

function missingFrom(list: readonly string[], items: readonly string[]): readonly string[] {
  const present = new Set(list);
  return items.filter((item) => !present.has(item));
}

/** Adds `readable` to the tracked topics. Each new one with unread messages gets a bookmark. */
function track(consumer: ConsumerState, readable: TopicSet, topics: Topics, head: number): void {
  const { permissions, table, settings } = consumer;
  const before = permissions.tracked;
  if (before === null) return;
  const granted = missingFrom(before.filters, readable.filters).filter(
    (filter) => !before.filters.some((known) => covers(known, filter)),
  );
  const lifted = missingFrom(readable.except, before.except);
  if (granted.length + lifted.length === 0) return;
  // Forget the revoked grants that match no topic, or the list would grow with every grant that ever existed.
  const revoked = missingFrom(readable.filters, before.filters);
  const unused = revoked.length > REVOKED_KEPT ? unusedAmong(topics, revoked) : new Set();
  const tracked = {
    filters: [...before.filters.filter((filter) => !unused.has(filter)), ...granted],
    except: missingFrom(lifted, before.except),
    after: before.after,
  };
  permissions.tracked = tracked;
  // The consumer has ignored the messages of these topics, so `newest` does not include them.
  if (consumer.backlog === null) consumer.cursor = head;
  consumer.newest = head;
  // A read of the backlog that is in progress still leaves them out. See `FillCommand.asOf`.
  table.nextNumber += 1;
  if (before.after >= consumer.cursor) return;
  const ids = new Set<number>();
  for (const { id, name, newestPosition } of topicsOf(
    topics,
    intersection([...granted, ...lifted], settings.filters),
  ))
    if (newestPosition > before.after && includesTopic(tracked, name) && !includesTopic(before, name))
      ids.add(id);
  for (const id of [...ids].sort((one, other) => one - other))
    if (!table.bookmarks.has(id)) consumer.bookmark(id, before.after + 1);
}

/** Returns those of `filters` that match no topic. */
function unusedAmong(topics: Topics, filters: readonly string[]): ReadonlySet<string> {
  const unused = new Set(filters);
  const trie = new TopicTrie<string>();
  for (const filter of filters) trie.add(filter, filter);
  for (const { name } of topics.all()) for (const filter of trie.match(name)) unused.delete(filter);
  return unused;
}

/** Yields the topics that match `filters`, in no particular order. Only a wildcard needs a scan. */
function* topicsOf(topics: Topics, filters: readonly string[]): Generator<Topic> {
  if (filters.some(isWildcard)) {
    for (const topic of topics.all()) if (matchesAny(filters, topic.name)) yield topic;
    return;
  }
  for (const name of filters) {
    const topic = topics.byName(name);
    if (topic !== undefined) yield topic;
  }
}

/** Notes a pull by a worker to which the topics of `denied` are denied. It frees those that it may read. */
export function notePull(consumer: ConsumerState, denied: readonly string[], nowMs: number): void {
  const { permissions } = consumer;
  if (permissions.deniedToWorkers.length === 0) return;
  const rest = intersection(permissions.deniedToWorkers, denied);
  if (isSameList(rest, permissions.deniedToWorkers)) return;
  permissions.deniedToWorkers = rest;
  permissions.servedAtMs = nowMs;
  reviewJobs(consumer);
}

/** Returns whether a worker has lately pulled that may read more than the others. */
export function isServed({ permissions, settings }: ConsumerState, nowMs: number): boolean {
  const { servedAtMs } = permissions;
  return servedAtMs !== 0 && nowMs - servedAtMs < Math.max(PRESENT_MS_MIN, 2 * settings.ackWaitMs);
}

/**
 * Withholds the topics whose jobs the workers have passed over in this batch of commands, unless a waiting pull
 * may read them. They stay for a worker that has lately taken such jobs, as long as they block no others.
 */
export function withholdPassed(consumer: ConsumerState, nowMs: number): void {
  const { permissions, passedFor } = consumer;
  consumer.passedFor = NO_FILTERS;
  const isBlocking = consumer.wanted === 0 && consumer.backlog !== null;
  const waitsForRoom =
    isBlocking || consumer.hungry.size < consumer.table.hungry.size || consumer.redrive !== null;
  if (isServed(consumer, nowMs) && !waitsForRoom) return;
  let denied = passedFor;
  for (const pull of consumer.pulls) if (pull.untilMs > nowMs) denied = intersection(denied, pull.denied);
  if (isSameList(denied, permissions.deniedToWorkers)) return;
  permissions.deniedToWorkers = denied;
  permissions.withdrawnAtMs = nowMs;
  reviewJobs(consumer);
}
