/**
 * Finds the dead letters that retention removes before their topic's limits are reached: those that were discarded or
 * redriven, and those of refused publishes that are older than the age limit of their original topic.
 */

import type { Scheduler } from "../../../common/scheduler.ts";
import { firstIndex } from "../../../common/search.ts";
import { JangadaError } from "../../base/errors.ts";
import type { Removals } from "../../base/texts/removals.ts";
import { DEAD_TOPIC_OF_SCHEMAS } from "../../base/topic-names/topic-name.ts";
import { deadTopicOf } from "../../state-machine/consumers/consumer-view.ts";
import type { PositionRange } from "../../state-machine/dead-letters/dead-letters.ts";
import { originalOf } from "../../state-machine/dead-letters/letter-format.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { ReadableStore } from "../../store/message-store.ts";
import type { GoneMessages } from "../../store/retention-store.ts";
import { NeededMessages, REFUSALS_READER } from "./needed-messages.ts";

export interface GoneLettersOptions {
  /** Returns the current state machine. This is a function because installing a snapshot replaces it. */
  readonly machine: () => Machine;
  readonly store: Pick<ReadableStore, "read" | "startOfHistory" | "stats">;
  readonly scheduler: Scheduler;
}

/** Returns the timestamp before which a message of the named topic is too old. The topic need not exist. */
export type CutoffOf = (topic: string) => number;

interface Search {
  readonly after: number;
  readonly pages: number;
  /** Takes the topic and the time of the publish that was refused. */
  readonly isDue: (topic: string, timestampMs: number) => boolean;
}

/** The consumer, shared subscription or list of refused publishes that handles the letters of a topic. */
interface Owner {
  readonly reader: number;
  readonly topic: string;
  readonly letters: { readonly cursor: number; readonly settled: readonly PositionRange[] };
  /** Returns the positions of the redriven letters whose jobs are unfinished. */
  readonly redriven: () => Iterable<number>;
  /** Earlier letters in the topic belong to a removed consumer of the same name. Nobody has handled those. */
  readonly sinceMs: number;
}

/**
 * Only a letter itself says from which topic it came. Each round of retention therefore reads this many pages of
 * refused publishes, and the next round continues from there.
 */
const PAGES_PER_ROUND = 8;
/** A preview reads at most this many pages, and says that its count is incomplete if there are more. */
const PAGES_PER_COUNT = 128;
const PAGE = { messagesMax: 1_000, bytesMax: 1024 * 1024 } as const;

export class GoneLetters {
  readonly #options: GoneLettersOptions;
  /** The position up to which the letters of refused publishes have been read. */
  #readThrough = 0;

  constructor(options: GoneLettersOptions) {
    this.#options = options;
  }

  /** Returns the gone letters by topic id. */
  async find(cutoffOf: CutoffOf): Promise<ReadonlyMap<number, GoneMessages>> {
    const gone = new Map<number, GoneMessages>();
    try {
      for (const [id, unneeded] of await this.#unneeded()) gone.set(id, { unneeded, overdue: [] });
      const refused = this.#options.machine().topics.byName(DEAD_TOPIC_OF_SCHEMAS);
      if (refused === undefined) return gone;
      const after = this.#readThrough;
      // If the read fails on a damaged file, the next round starts with the oldest letters again.
      this.#readThrough = 0;
      const isDue = (topic: string, timestampMs: number): boolean => timestampMs < cutoffOf(topic);
      const { ranges: overdue, next } = await findRefused(this.#options, {
        after,
        pages: PAGES_PER_ROUND,
        isDue,
      });
      this.#readThrough = next;
      if (overdue.length > 0) gone.set(refused.id, { unneeded: [], ...gone.get(refused.id), overdue });
    } catch (error) {
      // Retention must go on while a damaged file cannot be read.
      if (!(error instanceof JangadaError)) throw error;
    }
    return gone;
  }

  /** Returns the handled letters that no other session, shared subscription or consumer has yet to receive. */
  async #unneeded(): Promise<Map<number, PositionRange[]>> {
    const { machine, store, scheduler } = this.#options;
    const found = new Map<number, PositionRange[]>();
    const readers = new Map<string, number>();
    for (const owner of ownersIn(machine())) {
      if (scheduler.isDue()) await scheduler.nextTurn();
      const topic = machine().topics.byName(owner.topic);
      const { firstPosition = 0 } = topic === undefined ? {} : store.stats(topic.id);
      const { cursor, settled } = owner.letters;
      const through = settled.at(-1)?.through ?? cursor;
      if (topic === undefined || firstPosition === 0 || through < firstPosition) continue;
      const handled = without([{ after: 0, through: cursor }, ...settled], owner.redriven());
      const query = { topics: { ids: [topic.id] }, through, last: Number.POSITIVE_INFINITY, nowMs: 0 };
      const start = await store.startOfHistory({ ...query, sinceMs: owner.sinceMs });
      found.set(topic.id, within(handled, start, through));
      readers.set(owner.topic, owner.reader);
    }
    const others = new NeededMessages(
      machine,
      scheduler,
      ({ filter, reader }) => readers.get(filter) !== reader,
    );
    await others.gather(new Map(Array.from(found, ([id, ranges]) => [id, ranges.at(-1)?.through ?? 0])));
    for (const [id, ranges] of found) {
      const received = within(
        ranges,
        0,
        Math.min(others.above(id, "sessions"), others.above(id, "consumers")),
      );
      if (received.length > 0) found.set(id, received);
      else found.delete(id);
    }
    return found;
  }
}

/**
 * Counts the letters of refused publishes that would go if the age limits changed from `before` to `after`.
 */
export async function countOverdue(
  options: GoneLettersOptions,
  before: CutoffOf,
  after: CutoffOf,
): Promise<Pick<Removals, "deadLetters" | "incomplete">> {
  const isDue = (topic: string, timestampMs: number): boolean =>
    timestampMs < after(topic) && timestampMs >= before(topic);
  try {
    const { letters, next } = await findRefused(options, { after: 0, pages: PAGES_PER_COUNT, isDue });
    return { ...(letters > 0 && { deadLetters: letters }), ...(next > 0 && { incomplete: true }) };
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    return { incomplete: true };
  }
}

/** Reads on in the letters of refused publishes, and finds those that are due. `next` is 0 at their end. */
async function findRefused(
  { machine, store, scheduler }: GoneLettersOptions,
  { after, pages, isDue }: Search,
): Promise<{ ranges: PositionRange[]; letters: number; next: number }> {
  const { id = 0, newestPosition: through = 0 } = machine().topics.byName(DEAD_TOPIC_OF_SCHEMAS) ?? {};
  const found = { ranges: [] as PositionRange[], letters: 0, next: after };
  let previous = after;
  for (let page = 0; page < pages && found.next < through; page += 1) {
    const { messages, next } = await store.read({
      topics: { ids: [id] },
      after: found.next,
      through,
      ...PAGE,
    });
    await scheduler.each(messages, (letter) => {
      const { topic, timestampMs } = originalOf(letter, machine().calendar).message;
      if (isDue(topic.name, timestampMs)) {
        const joined = found.ranges.at(-1)?.through === previous ? found.ranges.pop() : undefined;
        found.ranges.push({ after: joined?.after ?? previous, through: letter.position });
        found.letters += 1;
      }
      previous = letter.position;
    });
    found.next = next;
  }
  return found.next < through ? found : { ...found, next: 0 };
}

function* ownersIn({ consumers, shares, refusals }: Machine): Iterable<Owner> {
  yield {
    reader: REFUSALS_READER,
    topic: DEAD_TOPIC_OF_SCHEMAS,
    letters: refusals.letters,
    redriven: () => [],
    sinceMs: 0,
  };
  for (const consumer of consumers.all()) {
    const { number: reader, name, letters, createdAtMs: sinceMs } = consumer;
    const redriven = (): number[] =>
      [...consumer.jobs()].flatMap((job) => (job.isRedriven ? job.position : []));
    yield { reader, topic: deadTopicOf(name), letters, redriven, sinceMs };
  }
  for (const { number: reader, deadTopic: topic, outcomes } of shares.byNumber.values()) {
    const { dead } = outcomes;
    if (dead === null) continue;
    const redriven = (): number[] => [...dead.redriven.keys(), ...dead.dying.keys()];
    yield { reader, topic, letters: dead.letters, redriven, sinceMs: 0 };
  }
}

/** Splits sorted ranges so that they leave out `positions`. */
function without(ranges: readonly PositionRange[], positions: Iterable<number>): PositionRange[] {
  const sorted = [...positions].sort((a, b) => a - b);
  const indexAbove = (position: number): number => firstIndex(sorted, (it) => it > position);
  return ranges.flatMap(({ after, through }) => {
    const inside = sorted.slice(indexAbove(after), indexAbove(through));
    return [after, ...inside].map((from, at) => ({ after: from, through: (inside[at] ?? through + 1) - 1 }));
  });
}

/** Returns the parts of the ranges that lie above the position `after` and up to `through`. */
function within(ranges: readonly PositionRange[], after: number, through: number): PositionRange[] {
  return ranges
    .map((range) => ({ after: Math.max(range.after, after), through: Math.min(range.through, through) }))
    .filter((range) => range.after < range.through);
}
