/**
 * Lets each filter of an event stream start at its own position, as requested with `POST /stream`. The stream
 * begins at the earliest of them, and omits a message until a filter that matches it has started.
 */
import * as z from "zod";
import type { Warn } from "../../../../common/units.ts";
import { TopicTrie } from "../../../base/topic-names/topic-trie.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import { DeliveryBatch, type FilterTimeline } from "../../../topics/subscriber.ts";
import { findReplayStart, SINCE_RULE, sinceOf, timeMsOf } from "../../replay-rules.ts";
import { caughtUp, isLost } from "../consistency.ts";
import type { HttpContext } from "../context.ts";
import { readCursor } from "./cursor.ts";

/** The maximum number of filter sets that one catch-up passes through. Each has to be built and indexed. */
const STAGES_MAX = 8;

export const streamFilterSchema = z
  .strictObject({
    topic: z.string().describe("A topic or topic filter."),
    from: z
      .string()
      .optional()
      .describe(
        "Starts this filter after this event id, or after the stream's event id if that is later. Without it or a date, a reconnect starts the filter at the stream's event id, even if that precedes its first start.",
      ),
    since: z
      .string()
      .optional()
      .describe(
        `Starts this filter at this time, unless an event id is later. It is ${SINCE_RULE}. Any event id overrides a duration.`,
      ),
    retained: z
      .boolean()
      .optional()
      .describe(
        "False exempts this filter from `?retained=true`, unless `since` makes it skip messages after its event id.",
      ),
  })
  .meta({ id: "StreamFilter" });

export type StreamFilter = z.output<typeof streamFilterSchema>;

interface Start {
  readonly topic: string;
  /** The position after which the filter's messages are delivered. */
  readonly after: number;
  /** Whether the client gave an event id for the filter, and therefore expects every later message. */
  readonly isResumed: boolean;
  readonly wantsRetained: boolean;
  readonly lostId: string | undefined;
}

export class FilterStarts {
  /** The position after which the earliest filter starts. */
  readonly first: number;
  /**
   * The position up to which removed messages are not reported as a gap. A filter without an event id asks
   * only for what is still stored.
   */
  readonly gapsAfter: number;
  /** The event id of a filter whose message was lost in a restore, if there is one. */
  readonly lostId: string | undefined;
  readonly #last: number;
  readonly #starts: readonly Start[];
  readonly #positions = new TopicTrie<number>();

  constructor(starts: readonly Start[], head: number) {
    this.#starts = starts;
    this.lostId = starts.find(({ lostId }) => lostId !== undefined)?.lostId;
    this.first = Math.min(...starts.map(({ after }) => after));
    this.#last = Math.max(...starts.map(({ after }) => after));
    this.gapsAfter = Math.min(...starts.map(({ after, isResumed }) => (isResumed ? after : head)));
    if (this.first < this.#last) for (const { topic, after } of starts) this.#positions.add(topic, after);
  }

  /** Returns the position after which the messages of `topic` are delivered. */
  readonly startOf = (topic: string): number => Math.min(this.#last, ...this.#positions.match(topic));

  /** Returns the batch without the messages that precede the start of their filters. */
  visible(batch: DeliveryBatch): DeliveryBatch {
    if (batch.after >= this.#last) return batch;
    const messages = batch.messages.filter(({ position, topic }) => position > this.startOf(topic.name));
    return new DeliveryBatch(batch.filters, messages, batch.after, batch.through);
  }

  /** Returns those of the stream's `filters` whose retained messages are to be sent. */
  withRetained(filters: FilterSet): FilterSet {
    return this.#select(filters, ({ wantsRetained }) => wantsRetained);
  }

  /**
   * Returns a timeline that adds filters as they start, so that one filter's history can be read without that
   * of all others. Beyond `STAGES_MAX`, filters are added too early, and `visible` omits their messages.
   */
  timeline(filters: FilterSet): FilterTimeline {
    const positions = [...new Set(this.#starts.map(({ after }) => after))].sort((a, b) => a - b);
    const [initial, ...changes] = positions.slice(-STAGES_MAX).map((at) => ({
      at,
      filters: at === this.#last ? filters : this.#select(filters, ({ after }) => after <= at),
    }));
    return { after: this.first, filters: initial?.filters ?? filters, changes };
  }

  #select({ asked }: FilterSet, isWanted: (start: Start) => boolean): FilterSet {
    const names = new Set(this.#starts.filter(isWanted).map(({ topic }) => topic));
    return new FilterSet(asked.filter(({ filter }) => names.has(filter)));
  }
}

interface StartsRequest {
  readonly entries: readonly StreamFilter[];
  /** The position of the event id from which the whole stream resumes, if it has one. */
  readonly cursor: number | undefined;
  /** The start of the filters that have none of their own. */
  readonly otherwise: number;
  readonly response: { readonly destroyed: boolean };
  readonly warn: Warn;
}

/** Converts each filter's event id and time to a position. Throws `invalid_cursor` or `invalid_request`. */
export async function findFilterStarts(context: HttpContext, request: StartsRequest): Promise<FilterStarts> {
  const { broker } = context;
  const { entries, cursor, otherwise, response, warn } = request;
  const nowMs = broker.dateMs();
  const parsed = await caughtUp(context, () =>
    entries.map(({ topic, from, since, retained = true }, index) => {
      const id = from === undefined ? undefined : readCursor(from).id;
      const own = id === undefined ? 0 : broker.positionOf(id);
      const resumesAt = id === undefined ? cursor : Math.max(cursor ?? 0, own);
      const lostId = id !== undefined && resumesAt === own && isLost(id, own) ? id : undefined;
      const time = since === undefined ? undefined : sinceOf(since, `topics.${index}.since`, warn);
      // A duration only sets the first start. On a reconnect, it would skip what the client has missed.
      const applies = time !== undefined && (resumesAt === undefined || "atMs" in time);
      return { topic, retained, resumesAt, lostId, atMs: applies ? timeMsOf(time, nowMs) : undefined };
    }),
  );
  // Visit the latest time first. Once a time lies before a filter's event id, so do all earlier times. A
  // reconnect therefore usually needs one search, however many filters have a time.
  parsed.sort((a, b) => (b.atMs ?? 0) - (a.atMs ?? 0));
  let searched = { atMs: Number.NaN, position: broker.head };
  const starts: Start[] = [];
  for (const { topic, retained, resumesAt, lostId, atMs } of parsed) {
    const needsSearch = atMs !== undefined && atMs !== searched.atMs && searched.position > (resumesAt ?? 0);
    if (needsSearch && !response.destroyed) {
      const window = { last: Number.POSITIVE_INFINITY, since: { atMs } };
      const only = new FilterSet([{ filter: topic, qos: 0 }]);
      searched = { atMs, position: await findReplayStart(context, response, only, window) };
      if (context.clock.scheduler.isDue()) await context.clock.scheduler.nextTurn();
    }
    const after = atMs === undefined ? (resumesAt ?? otherwise) : Math.max(resumesAt ?? 0, searched.position);
    const isResumed = resumesAt !== undefined;
    starts.push({
      topic,
      after,
      isResumed,
      lostId,
      wantsRetained: retained || (isResumed && after > resumesAt),
    });
  }
  return new FilterStarts(starts, broker.head);
}
