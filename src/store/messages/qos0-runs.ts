/**
 * Tracks the ranges of positions in which a topic has only QoS 0 messages. A persistent session does not get
 * those that it missed, so retention need not hold such a range for it, and its backlog need not read it.
 *
 * The index on disk does not record QoS, so this covers only messages appended since the store was opened.
 * Older ones may have any QoS; retention/qos0-scan.ts reads them when that matters.
 */
import { firstIndex } from "../../../common/search.js";
import type { ReadPage, ReadQuery, TopicSelection } from "../message-store.js";

/** A run of this size is worth skipping, and is remembered after it has ended. This bounds the memory. */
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

/** A query without the topics of these runs. */
interface Skip {
  readonly query: ReadQuery;
  readonly runs: readonly Run[];
}

export class Qos0Runs {
  /** The newest position when the store was opened. */
  readonly knownAbove: number;
  /** By topic id, oldest first. */
  readonly #long = new Map<number, Run[]>();

  constructor(knownAbove: number) {
    this.knownAbove = knownAbove;
  }

  /** Takes each appended message, in order. */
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

  /** The position up to which the topic's messages above `after` are known to have QoS 0; at least `after`. */
  endOfRun({ ref, latestQos0Run: latest }: TopicQos, after: number): number {
    const run = latest !== null && latest.after <= after ? latest : this.#longRunAt(ref.id, after);
    return Math.max(after, run?.last ?? 0);
  }

  mayHaveQos0({ latestQos0Run }: TopicQos, after: number): boolean {
    return after < (latestQos0Run?.last ?? this.knownAbove);
  }

  /** Counts the topic's messages in the known runs that lie wholly above a position. */
  countAbove({ ref, latestQos0Run: latest }: TopicQos, after: number): number {
    let count = latest !== null && latest.first > after ? latest.messages : 0;
    for (const run of this.#long.get(ref.id) ?? [])
      if (run !== latest && run.first > after) count += run.messages;
    return count;
  }

  /**
   * Takes the topics out of a query that begins within one of their long runs, and ends the query with the
   * first of those runs.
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

/** Adds `skipped` to the page of a query from `Qos0Runs.skip`. */
export function withSkipped(page: ReadPage, skip: Skip | null): ReadPage {
  if (skip === null) return page;
  let skipped = 0;
  for (const run of skip.runs) skipped += countThrough(run, page.next) - countThrough(run, skip.query.after);
  return { ...page, skipped };
}

/** Counts a run's messages up to a position within or before it, as if they were evenly spread. */
function countThrough({ first, last, messages }: Run, position: number): number {
  return Math.round((messages * Math.max(0, position - first + 1)) / (last - first + 1));
}
