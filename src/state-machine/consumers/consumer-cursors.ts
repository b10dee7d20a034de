/** Lists the messages that retention must keep for a consumer. */
import type { BacklogCursor } from "../holdings.ts";
import { intersection, NO_FILTERS, type TopicSet } from "./consumer-permissions.ts";
import type { ConsumerState } from "./consumer-state.ts";
import { isServed } from "./withholding.ts";

/**
 * How long after the loss of a permission the withheld messages are kept beyond their retention. The loss may be
 * meant to last, and the messages would then take up the space for backlogs for good.
 */
const WITHHELD_KEPT_MS = 7 * 86_400_000;
const WITHHELD = { isWithheld: true } as const;

/** Yields a consumer's cursors. `isLossless` applies only to the messages that it may deliver. */
export function* cursorsOf(
  consumer: ConsumerState,
  isLossless: boolean,
  nowMs: number,
): Iterable<BacklogCursor> {
  const { number: reader, settings, permissions, withholds, isUnauthorized, backlog, kept } = consumer;
  const { filters, user } = settings;
  let position = backlog === null ? Number.POSITIVE_INFINITY : backlog.after + 1;
  let dead = consumer.letters.cursor + 1;
  // A topic that waits gets a cursor of its own, so that it does not keep the history of the other topics.
  const waiting = new Map<number, number>();
  for (const job of consumer.table.all()) {
    if (job.isRedriven) dead = Math.min(dead, job.position);
    else if (!withholds || !(job.isWithheld || job.state === "bookmark"))
      position = Math.min(position, job.position);
    else waiting.set(job.topicId, Math.min(job.position, waiting.get(job.topicId) ?? job.position));
  }
  const cursors = (topics: TopicSet, from: number, kind: Partial<BacklogCursor>): BacklogCursor[] => {
    const except = topics.except.length > 0 && { except: topics.except };
    return topics.filters.map((filter) => ({ filter, position: from, reader, user, ...except, ...kind }));
  };
  const ofJobs = { isLossless, ...(kept !== null && { through: kept.jobsThrough }) };
  const all = { filters, except: NO_FILTERS };
  const hasWorker = isServed(consumer, nowMs);
  const keepsWithheld = isUnauthorized || nowMs - permissions.withdrawnAtMs < WITHHELD_KEPT_MS;
  if (!withholds || !permissions.isLimited) yield* cursors(all, position, ofJobs);
  else if (isUnauthorized) yield* cursors(all, position, WITHHELD);
  else {
    yield* cursors(permissions.readable(filters, hasWorker ? NO_FILTERS : undefined), position, ofJobs);
    const { tracked } = permissions;
    const topics = tracked === null ? all : { ...tracked, filters: intersection(filters, tracked.filters) };
    if (backlog !== null && keepsWithheld) yield* cursors(topics, backlog.after + 1, WITHHELD);
  }
  for (const [topicId, from] of waiting) {
    const filter = consumer.nameOf(topicId);
    if (filter === undefined) continue;
    const isDeliverable = hasWorker ? permissions.ofUser.mayRead(filter) : !consumer.awaitsPermission(filter);
    if (isDeliverable) yield { filter, position: from, reader, user, ...ofJobs };
    else if (keepsWithheld) yield { filter, position: from, reader, user, ...WITHHELD };
  }
  const ofLetters = { isLossless, ...(kept !== null && { through: kept.lettersThrough }) };
  yield { filter: consumer.deadTopic, position: dead, reader, user, ...ofLetters };
}
