/**
 * Tracks the ranges of positions in which a topic has only QoS 0 messages. A persistent session does not
 * receive the QoS 0 messages published while it was offline. Such ranges therefore need not be kept for it,
 * or read when it reconnects.
 *
 * The index on disk does not record QoS, so this covers only messages appended since the store was opened.
 * Older ones may have any QoS; retention/qos0-scan.ts reads them when that matters.
 */
import { firstIndex } from "../../../../common/search.ts";
import type { ReadPage, ReadQuery, TopicSelection } from "../../message-store.ts";

/**
 * The size from which an unbroken sequence of QoS 0 messages in a topic is worth skipping. A session does not
 * receive the QoS 0 messages published while it was offline, so reading its backlog can jump over them.
 * Shorter sequences are forgotten once they have ended, to bound the memory.
 */
const LONG_RUN_BYTES = 256 * 1024;

interface Run {
  /**
   * The position after which this sequence of QoS 0 messages begins. From there up to `last`, the topic has
   * no message of QoS 1 or 2.
   */
  readonly after: number;
  /** The position of the first of these consecutive QoS 0 messages. `last` is the position of the last. */
  readonly first: number;
  last: number;
  messages: number;
  bytes: number;
}

/**
 * The fields of a topic's state that track its most recent unbroken sequence of QoS 0 messages. `Qos0Runs`
 * updates them.
 */
export interface TopicQos {
  readonly ref: { readonly id: number };
  /** The topic has only QoS 0 messages above this position. */
  qos0Above: number;
  latestQos0Run: Run | null;
}

/**
 * A read query that was narrowed to skip long sequences of QoS 0 messages, which a reconnecting session would
 * discard. `runs` lists the skipped sequences.
 */
interface Skip {
  readonly query: ReadQuery;
  readonly runs: readonly Run[];
}

export class Qos0Runs {
  /**
   * The position of the newest message when the store was opened. QoS is tracked only for later messages,
   * because the index on disk does not record it.
   */
  readonly knownAbove: number;
  /**
   * For each topic id, the long stretches in which the topic has only QoS 0 messages, oldest first. "Long"
   * means at least `LONG_RUN_BYTES`. Reads for a session that was offline jump over these stretches, because
   * it does not receive the QoS 0 messages that it missed.
   */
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

  /**
   * Notes that a topic's messages up to the position `through` were removed. This class remembers long
   * sequences of QoS 0 messages so that reconnecting sessions can skip them, and now drops the sequences that
   * are entirely gone.
   */
  forget(topicId: number, through: number): void {
    const runs = this.#long.get(topicId);
    runs?.splice(
      0,
      firstIndex(runs, ({ last }) => last > through),
    );
    if (runs?.length === 0) this.#long.delete(topicId);
  }

  /**
   * Returns the last position of the unbroken sequence of QoS 0 messages that follows the position `after` in
   * a topic. Returns `after` if no such sequence is known.
   */
  endOfRun({ ref, latestQos0Run: latest }: TopicQos, after: number): number {
    const run = latest !== null && latest.after <= after ? latest : this.#longRunAt(ref.id, after);
    return Math.max(after, run?.last ?? 0);
  }

  mayHaveQos0({ latestQos0Run }: TopicQos, after: number): boolean {
    return after < (latestQos0Run?.last ?? this.knownAbove);
  }

  /**
   * Returns a lower bound on the number of a topic's QoS 0 messages above the position `after`. Only the
   * tracked sequences of QoS 0 messages that start above it are counted.
   */
  countAbove({ ref, latestQos0Run: latest }: TopicQos, after: number): number {
    let count = latest !== null && latest.first > after ? latest.messages : 0;
    for (const run of this.#long.get(ref.id) ?? [])
      if (run !== latest && run.first > after) count += run.messages;
    return count;
  }

  /**
   * Narrows a read query so that it skips long sequences of QoS 0 messages, which a reconnected session would
   * discard.
   *
   * For example, a query covers positions 100 to 900, and topic A has only QoS 0 messages up to 500. The new
   * query omits A and ends at 500, so that the next read can include A again.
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
 * Sets a page's `skipped` field to the estimated number of QoS 0 messages that the read left out. `skip`
 * lists the sequences of messages that were left out, or is `null` for an ordinary read.
 */
export function withSkipped(page: ReadPage, skip: Skip | null): ReadPage {
  if (skip === null) return page;
  let skipped = 0;
  for (const run of skip.runs) skipped += countThrough(run, page.next) - countThrough(run, skip.query.after);
  return { ...page, skipped };
}

/**
 * Estimates how many messages of a sequence of QoS 0 messages lie at or below `position`. It assumes that
 * they are evenly spread from `first` to `last`. `position` must not exceed `last`.
 */
function countThrough({ first, last, messages }: Run, position: number): number {
  return Math.round((messages * Math.max(0, position - first + 1)) / (last - first + 1));
}
