/**
 * Paginates a list that is sorted by a changing statistic, highest first. So that no row is repeated or skipped,
 * either the values of the first page or the rows already shown are cached for later pages. If they have expired,
 * or the cursor comes from another node, paging continues with fresh values below the cursor's.
 */

import { randomUUID } from "node:crypto";
import { LRUCache } from "lru-cache";
import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { compareStrings } from "../../../../common/sorted-set.ts";
import { RANKED_PER_CHECK, TopN } from "../../../../common/top-n.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import { keyOfCursor, type ListPage, type PageRequest, pageOf } from "../request/query.ts";

/** A function that calls `visit` with each row's key and the integer value to sort it by. */
type Measure = (visit: (key: string, value: number) => void) => Promise<void>;

/**
 * A `Measure` that may skip the rows for which `isWanted` returns false, and all that rank lower. It may visit a
 * row twice.
 */
type Search = (
  visit: Parameters<Measure>[0],
  isWanted: (key: string, value: number) => boolean,
) => Promise<void>;

type RankedRow = { readonly key: string; readonly value: number };

/**
 * A snapshot for sorting a paginated list: each row's key, and the number by which it is sorted. Using
 * parallel arrays instead of objects keeps a row to 16 bytes.
 */
type SortValues = { readonly keys: string[]; readonly values: number[] };

/** The rows that the pages after `start` have shown so far, in order, and the index of each by its key. */
type ShownRows = {
  readonly start: RankedRow;
  readonly rows: RankedRow[];
  readonly places: Map<string, number>;
};

const CURSOR = /^([\da-f-]{36}) (\d{1,16}) (.*)$/s;
const CACHE_MS = 60_000;
const CACHED_MAX = 8;

function inOrder(one: RankedRow, other: RankedRow): number {
  return other.value - one.value || compareStrings(one.key, other.key);
}

// Response schemas for message rates and subscriber lag, which several list routes return and can sort by.

export const rate = z.number().describe("The rate per second, averaged over the last 5 to 10 seconds.");
export const lagFields = {
  lag: z
    .int()
    .min(0)
    .describe("The number of matching stored messages that are not yet sent or acknowledged."),
  lagExact: z.boolean().describe("Whether `lag` is exact rather than an estimate."),
  lagTrend: z.number().nullable().describe("The growth of `lag` in messages per second. Null while unknown."),
};

/**
 * Returns the schema of a list route's `?sort=` parameter. `orders` holds the accepted values: first the
 * default order, then the statistics by which the list can be sorted.
 */
export function sortBy<const Order extends string>(orders: readonly Order[]): z.ZodType<Order | undefined> {
  return z
    .enum(orders)
    .optional()
    .describe("The sort order. Statistics sort highest first, across all pages.");
}

export class Ranking {
  readonly #clock: Clock;
  /** What the later pages of each list need, keyed by a random id that the pagination cursor carries. */
  readonly #cache = new LRUCache<string, SortValues | ShownRows>({ max: CACHED_MAX });
  #cancelExpiry = (): void => undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns the row keys of one page of a list that is sorted by a statistic, highest first. `measure`
   * supplies each row's key and value. Rows for which `shown` returns false are left out. Throws
   * `invalid_request` for a malformed cursor.
   */
  async page(
    { cursor, limit }: PageRequest,
    measure: Measure,
    shown: (key: string) => boolean = () => true,
  ): Promise<ListPage<string>> {
    const { tag, last } = parseCursor(cursor);
    const top = new TopN(limit + 1, inOrder);
    const isOnPage = (row: RankedRow): boolean => inOrder(last, row) < 0 && shown(row.key);
    const offer = (key: string, value: number): void => top.offer({ key, value }, isOnPage);
    const entry = this.#cache.get(tag);
    const cached = entry !== undefined && "values" in entry ? entry : undefined;
    if (cached !== undefined)
      await systemScheduler.each(
        cached.keys.keys(),
        (at) => offer(cached.keys[at] ?? "", cached.values[at] ?? 0),
        RANKED_PER_CHECK,
      );
    const sortValues = cached ?? (await sortValuesOf(measure, offer));
    return this.#pageOf(top.sorted(), limit, tag, sortValues);
  }

  /**
   * Does the same as `page` for a list whose highest rows can be found without measuring all of them. Each page
   * has the rows that now rank highest among those that no earlier page has shown.
   */
  async searchPage(
    { cursor, limit }: PageRequest,
    search: Search,
    shown: (key: string) => boolean,
  ): Promise<ListPage<string>> {
    const { tag, last } = parseCursor(cursor);
    const entry = this.#cache.get(tag);
    const isKnown = entry !== undefined && "places" in entry && entry.places.has(last.key);
    const past: ShownRows = isKnown ? entry : { start: last, rows: [], places: new Map() };
    const { start, rows, places } = past;
    const top = new TopN(limit + 1, inOrder);
    const taken = new Set<string>();
    const take = (row: RankedRow): boolean => {
      const isNew = inOrder(start, row) < 0 && !places.has(row.key) && !taken.has(row.key) && shown(row.key);
      if (isNew) taken.add(row.key);
      return isNew;
    };
    await search(
      (key, value) => top.offer({ key, value }, take),
      (key, value) => ranksHighEnough(top, { key, value }),
    );
    // A repeated request, even a concurrent one, gets the rows that followed its cursor before.
    const from = (places.get(last.key) ?? -1) + 1;
    const unseen = top.sorted().filter(({ key }) => !places.has(key));
    const found = [...rows.slice(from, from + limit + 1), ...unseen];
    for (const row of found.slice(0, limit))
      if (!places.has(row.key)) places.set(row.key, rows.push(row) - 1);
    return this.#pageOf(found, limit, tag, past);
  }

  #pageOf(found: RankedRow[], limit: number, tag: string, entry: SortValues | ShownRows): ListPage<string> {
    const { rows, next } = pageOf(found, limit, (row) => `${tag} ${row.value} ${row.key}`);
    if (next !== null) this.#store(tag, entry);
    return { rows: rows.map((row) => row.key), next };
  }

  #store(tag: string, entry: SortValues | ShownRows): void {
    this.#cache.set(tag, entry);
    this.#cancelExpiry();
    this.#cancelExpiry = this.#clock.after(CACHE_MS, () => this.#cache.clear());
  }
}

/** Returns the id of a cursor's cache entry and the last row of its page. Without a cursor, the id is new. */
function parseCursor(cursor: PageRequest["cursor"]): { readonly tag: string; readonly last: RankedRow } {
  const after = keyOfCursor(cursor, (key) => CURSOR.test(key));
  const [, tag = randomUUID(), value = "Infinity", key = ""] = CURSOR.exec(after ?? "") ?? [];
  return { tag, last: { key, value: Number(value) } };
}

/** Returns whether `top` would consider a row, without adding it. */
function ranksHighEnough(top: TopN<RankedRow>, row: RankedRow): boolean {
  let isConsidered = false;
  top.offer(row, () => {
    isConsidered = true;
    return false;
  });
  return isConsidered;
}

async function sortValuesOf(measure: Measure, visit: Parameters<Measure>[0]): Promise<SortValues> {
  const sortValues: SortValues = { keys: [], values: [] };
  await measure((key, value) => {
    sortValues.keys.push(key);
    sortValues.values.push(value);
    visit(key, value);
  });
  return sortValues;
}
