/**
 * Describes a consumer's messages that are only on disk, as sums and differences of unread counts. Its lag has
 * those that it may deliver. Those that wait for a permission are counted apart, because they may wait for good.
 */
import { filterMatches } from "../../../base/topic-names/topic-name.ts";
import {
  intersection,
  NO_FILTERS,
  readableBy,
  type TopicSet,
} from "../../../state-machine/consumers/consumer-permissions.ts";
import { type Consumer, deadTopicOf } from "../../../state-machine/consumers/consumer-view.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import { type Cursors, DENIED } from "./unread.ts";

/** One count of unread messages, which is added to or subtracted from the figure of the consumer `name`. */
export interface Term {
  readonly name: string;
  readonly sign: 1 | -1;
  readonly cursors: Cursors;
}

/** A figure of a consumer: the number of its `jobs` in memory, plus its `terms`. */
export interface Sum {
  readonly jobs: number;
  readonly terms: readonly Term[];
  readonly isComplete: boolean;
}

/**
 * Limits the work of counting. A consumer keeps a separate read position (a bookmark) for each topic on which it
 * has fallen behind. Only this many bookmarks are examined. If there are more, the count is reported as inexact.
 */
const BOOKMARKS_MAX = 4_096;

function termOf({ name }: Consumer, sign: Term["sign"], topics: TopicSet, after: number): Term {
  const cursors = new Map(topics.filters.map((filter) => [filter, after]));
  for (const filter of topics.except) cursors.set(filter, DENIED);
  return { name, sign, cursors };
}

function only(filters: readonly string[]): TopicSet {
  return { filters, except: NO_FILTERS };
}

/** Counts the messages behind the chosen bookmarks, apart from those that the backlog includes. */
function behindBookmarks(
  { topics }: Pick<Machine, "topics">,
  consumer: Consumer,
  isWithheld: boolean | null,
): Omit<Sum, "jobs"> {
  const { name, backlog, bookmarks } = consumer;
  const starts = new Map<string, number>();
  for (const bookmark of bookmarks.values()) {
    if (starts.size === BOOKMARKS_MAX) break;
    const topic =
      bookmark.isWithheld === (isWithheld ?? bookmark.isWithheld) && topics.byId(bookmark.topicId);
    if (topic) starts.set(topic.name, bookmark.position - 1);
  }
  const terms: Term[] = starts.size === 0 ? [] : [{ name, sign: 1, cursors: starts }];
  if (starts.size > 0 && backlog !== null)
    terms.push(termOf(consumer, -1, only([...starts.keys()]), backlog.after));
  return { terms, isComplete: starts.size < BOOKMARKS_MAX };
}

/** The messages that a consumer has yet to finish. An unauthorized consumer has all of its messages in its lag. */
export function lagSumOf(machine: Pick<Machine, "topics">, consumer: Consumer): Sum {
  const { settings, backlog, redrive, isUnauthorized, permissions } = consumer;
  const dead = deadTopicOf(consumer.name);
  const behind = behindBookmarks(machine, consumer, isUnauthorized ? null : false);
  const terms = [...behind.terms];
  if (backlog !== null) {
    const topics = isUnauthorized ? only(settings.filters) : permissions.readable(settings.filters);
    terms.push(termOf(consumer, 1, topics, backlog.after));
    // If the consumer's filters match its own dead-letter topic, the count above includes those dead letters.
    // Subtract them, because they are not delivered to it unless someone asks for a retry.
    if (topics.filters.some((filter) => filterMatches(filter, dead)))
      terms.push(termOf(consumer, -1, only([dead]), backlog.after));
  }
  if (redrive !== null)
    terms.push(
      termOf(consumer, 1, only([dead]), redrive.after),
      termOf(consumer, -1, only([dead]), redrive.through),
    );
  return { ...behind, terms, jobs: consumer.size + (isUnauthorized ? consumer.withheldJobs : 0) };
}

/** The messages that wait for a permission. */
export function withheldSumOf(machine: Pick<Machine, "topics">, consumer: Consumer): Sum {
  const { settings, backlog, permissions, cursor } = consumer;
  const { filters } = settings;
  if (consumer.isUnauthorized) return lagSumOf(machine, consumer);
  const readable = permissions.readable(filters);
  const isAllReadable = readable.except.length === 0 && permissions.ofUser.mayReadAll(filters);
  if (!consumer.withholds || isAllReadable) return { jobs: 0, terms: [], isComplete: true };
  const behind = behindBookmarks(machine, consumer, true);
  const terms = [...behind.terms];
  const tracked = permissions.tracked ?? { ...readableBy(permissions.ofUser), after: cursor };
  const granted = intersection(filters, tracked.filters);
  // The user never could read these topics, for lack of a grant or because of a deny rule.
  terms.push(termOf(consumer, 1, { filters, except: tracked.filters }, tracked.after));
  terms.push(termOf(consumer, 1, only(intersection(granted, tracked.except)), tracked.after));
  if (backlog !== null) {
    terms.push(termOf(consumer, 1, { filters: granted, except: tracked.except }, backlog.after));
    terms.push(termOf(consumer, -1, readable, backlog.after));
  }
  return { ...behind, terms, jobs: consumer.withheldJobs };
}
