/** Derives what became of a message at a consumer, webhook or bridge. See src/services/trace/. */
import { consumerOfDeadTopic, filterMatches } from "../../base/topic-names/topic-name.ts";
import {
  type Consumer,
  type ConsumersView,
  isBridgeDestination,
  sessionNumberOf,
} from "../../state-machine/consumers/consumer-view.ts";
import { type Drop, findDrop } from "../../state-machine/drops.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { ReaderList } from "../trace/trace.ts";
import {
  CLOCK_SPREAD_MS,
  isUnconfirmedRecorded,
  notSubscribed,
  pending,
  type TraceSource,
  unknown,
  type Verdict,
  verdictOfDrop,
  verdictOfPassed,
} from "../trace/verdict.ts";

const WITHHELD = "It waits until the consumer's user and one of its workers may read the topic.";
const NOT_KEPT =
  "The consumer's backlog is full, so it waits only as long as its retention lasts, and is then counted as lost.";

/** Lists the consumers whose filters match the message's topic. */
export const consumerReaders: ReaderList = (source, message, after) => {
  for (const consumer of source.state.consumers.all()) {
    const { number, name, settings } = consumer;
    if (number <= after || !settings.filters.some((filter) => filterMatches(filter, message.topic.name)))
      continue;
    return {
      number,
      delivery: { kind: "consumer", consumer: name, verdict: traceConsumer(source, message, consumer) },
    };
  }
  return undefined;
};

export function traceConsumer(source: TraceSource, message: StoredMessage, consumer: Consumer): Verdict {
  const { position, topic, expiresAtMs } = message;
  const { history } = consumer;
  if (message.sessionNumber === sessionNumberOf(consumer)) return notSubscribed("no_local");
  const waiting = traceUnfinished(message, consumer);
  if (waiting !== undefined) return waiting;
  if (position <= Math.max(history.since, writerChangedAt(source.state.consumers, topic.name)))
    return unknown("subscription_changed");
  const drop = findDrop(history.drops, position);
  // Before cluster version 11, a repeated push and a bridge's delivery at QoS 0 left no record.
  const isUnsure = consumer.settings.destination !== "" && !isUnconfirmedRecorded(source.state, message);
  if (drop !== undefined && drop.reason !== "forgotten") {
    const isCertain = drop.isCertain && (!isUnsure || drop.reason === "dead_letter");
    return traceDrop(message, consumer, { ...drop, isCertain });
  }
  const passed = verdictOfPassed(source, message, history.drops);
  if (passed.state !== "acknowledged") return passed;
  if (!consumer.reads(topic.name)) return notSubscribed("not_authorized");
  if (isUnsure && isBridgeDestination(consumer.settings.destination))
    return {
      ...unknown("not_recorded"),
      explanation:
        "The bridge has sent it. Whether the other broker acknowledged it is recorded only from cluster version 11.",
    };
  // The leader leaves expired messages out when it reads a backlog, without saying which.
  const mayHaveExpired = expiresAtMs !== 0 && expiresAtMs - CLOCK_SPREAD_MS <= source.nowMs();
  if (mayHaveExpired && position <= history.unconfirmedThrough)
    return { ...unknown("expired"), detail: "The consumer had a backlog, and may have done it in time." };
  return passed;
}

/** Returns "pending" if the message has a job, or if the consumer has yet to read it from the store. */
export function traceUnfinished({ position, topic }: StoredMessage, consumer: Consumer): Verdict | undefined {
  const { backlog, bookmarks, isPaused, isUnauthorized } = consumer;
  const job = consumer.jobAt(position);
  const { tracked } = consumer.permissions;
  const isWithheld = consumer.awaitsPermission(topic.name);
  const isUntracked =
    isWithheld && !consumer.queues(topic.name) && position > (tracked?.after ?? consumer.cursor);
  const isInBacklog = backlog !== null && position > backlog.after && position <= backlog.through;
  const isUnread = isInBacklog || position >= (bookmarks.get(topic.id)?.position ?? Number.POSITIVE_INFINITY);
  const isWanted = isUnauthorized || isWithheld || consumer.reads(topic.name);
  if (job === undefined && !isUntracked && !(isUnread && isWanted)) return undefined;
  if (job?.state === "leased") return pending("unacknowledged");
  if (isPaused || isUnauthorized) return pending("paused");
  if (isWithheld) return { ...pending("paused"), explanation: WITHHELD };
  const verdict = pending(job !== undefined && job.reason !== "" ? "retrying" : "queued");
  return position > (consumer.kept?.jobsThrough ?? position)
    ? { ...verdict, explanation: NOT_KEPT }
    : verdict;
}

function traceDrop({ expiresAtMs }: StoredMessage, consumer: Consumer, drop: Drop): Verdict {
  if (drop.reason === "dead_letter" && !consumer.isDead(drop.letter))
    return { ...unknown("dead_letter"), detail: "The dead letter has since been redriven or discarded." };
  const isExpiry =
    drop.reason === "skipped" && expiresAtMs !== 0 && expiresAtMs - CLOCK_SPREAD_MS <= drop.atMs;
  return verdictOfDrop(isExpiry ? { ...drop, reason: "expired" } : drop);
}

/**
 * Whether a dead letter may be read depends on the filters of the consumer that wrote it. Returns the position
 * up to which those may have been different, or 0 for any other topic.
 */
function writerChangedAt(consumers: Pick<ConsumersView, "byName">, topic: string): number {
  const writer = consumerOfDeadTopic(topic);
  return writer === null ? 0 : (consumers.byName(writer)?.history.since ?? Number.POSITIVE_INFINITY);
}
