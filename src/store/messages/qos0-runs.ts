/**
 * Tracks the ranges of positions in which a topic has only QoS 0 messages. A persistent session does not get
 * those that it missed, so retention need not hold such a range for it, and its backlog need not read it.
 *
 * The index on disk does not record QoS, so this covers only messages appended since the store was opened.
 * Older ones may have any QoS; retention/qos0-scan.ts reads them when that matters.
 */
import { firstIndex } from "../../../common/search.js";
import type { ReadPage, ReadQuery, TopicSelection } from "../message-store.js";

/**
 * The size from which a run of QoS 0 messages is worth skipping, and is remembered after it has ended.
 * Shorter runs are forgotten, which bounds the memory.
 */
const LONG_RUN_BYTES = 256 * 1024;

interface Run {
  /** The topic has no message of QoS 1 or 2 above this position and up to `last`. */
  readonly after: number;
  /** The positions of the run's first and last message. */
  readonly first: number;
  last: number;
  messages: number;
  bytes: number;
}

/** The part of a topic's state that `Qos0Runs` maintains. */
export interface TopicQos {
  readonly ref: { readonly id: number };
  /** The topic has only QoS 0 messages above this position. */
  qos0Above: number;
  latestQos0Run: Run | null;
}

/**
 * A read query from which the topics that are within a run of QoS 0 messages were removed, together with
 * those runs.
 */
interface Skip {
  readonly query: ReadQuery;
  readonly runs: readonly Run[];
}

export class Qos0Runs {
  /** The position above which the QoS of messages is known: the newest position when the store was opened. */
  readonly knownAbove: number;
  /** The runs of QoS 0 messages that have reached `LONG_RUN_BYTES`, by topic id and oldest first. */
  readonly #long = new Map<number, Run[]>();

  constructor(knownAbove: number) {
    this.knownAbove = knownAbove;
  }

  /** Records the QoS of an appended message. Must be called for every message, in position order. */
  add(topic: TopicQos, position: number, qos: number, bytes: number): void {
    if (qos > 0) {
      topic.qos0Above = position;
      return;
    }
    if (topic.latestQos0Run?.after !== topic.qos0Above)
      topic.latestQos0Run = {
        after: topic.qos0Above,
        first: position,
        last: position,
        messages: 0,
        bytes: 0,
      };
    const run = topic.latestQos0Run;
    run.last = position;
    run.messages += 1;
    run.bytes += bytes;
    if (run.bytes < LONG_RUN_BYTES) return;
    const runs = this.#long.get(topic.ref.id);
    if (runs === undefined) this.#long.set(topic.ref.id, [run]);
    else if (runs.at(-1) !== run) runs.push(run);
  }

  /** Forgets the long runs of a topic that end at or below a position. */
  forget(topicId: number, through: number): void {
    const runs = this.#long.get(topicId);
    runs?.splice(
      0,
      firstIndex(runs, ({ last }) => last > through),
    );
    if (runs?.length === 0) this.#long.delete(topicId);
  }

  /**
   * Returns the position up to which the topic's messages above `after` are known to have QoS 0. The result
   * is at least `after`.
   */
  endOfRun({ ref, latestQos0Run: latest }: TopicQos, after: number): number {
    const run = latest !== null && latest.after <= after ? latest : this.#longRunAt(ref.id, after);
    return Math.max(after, run?.last ?? 0);
  }

  mayHaveQos0({ latestQos0Run }: TopicQos, after: number): boolean {
    return after < (latestQos0Run?.last ?? this.knownAbove);
  }

  /** Counts the topic's messages in the known QoS 0 runs that lie entirely above a position. */
  countAbove({ ref, latestQos0Run: latest }: TopicQos, after: number): number {
    let count = latest !== null && latest.first > after ? latest.messages : 0;
    for (const run of this.#long.get(ref.id) ?? [])
      if (run !== latest && run.first > after) count += run.messages;
    return count;
  }

  /**
   * Removes from a query the topics that are within a long run of QoS 0 messages at the query's start. The
   * returned query stops where the first of those runs ends.
   */
  skip(query: ReadQuery): Skip {
    const { topics, after } = query;
    const runs = new Map<number, Run>();
    let { through } = query;
    for (const id of "ids" in topics ? topics.ids : this.#long.keys()) {
      const run = this.#longRunAt(id, after);
      if (run === undefined || ("accepts" in topics && !topics.accepts(id))) continue;
      runs.set(id, run);
      through = Math.min(through, run.last);
    }
    const rest: TopicSelection =
      "ids" in topics
        ? { ids: topics.ids.filter((id) => !runs.has(id)) }
        : { accepts: (id) => !runs.has(id) && topics.accepts(id) };
    return { query: { ...query, topics: rest, through }, runs: [...runs.values()] };
  }

  #longRunAt(topicId: number, after: number): Run | undefined {
    const runs = this.#long.get(topicId);
    const run = runs?.[firstIndex(runs, ({ last }) => last > after)];
    return run !== undefined && run.after <= after ? run : undefined;
  }
}

/**
 * Adds the estimated number of skipped QoS 0 messages to a page that was read with a query from
 * `Qos0Runs.skip`.
 */
export function withSkipped(page: ReadPage, skip: Skip | null): ReadPage {
  if (skip === null) return page;
  let skipped = 0;
  for (const run of skip.runs) skipped += countThrough(run, page.next) - countThrough(run, skip.query.after);
  return { ...page, skipped };
}

/**
 * Estimates how many messages of a run lie at or below `position`, assuming that they are evenly spread.
 * `position` must not be beyond the run's end.
 */
function countThrough({ first, last, messages }: Run, position: number): number {
  return Math.round((messages * Math.max(0, position - first + 1)) / (last - first + 1));
}
