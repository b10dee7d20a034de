/**
 * Paginates a list that is sorted by a changing statistic, highest first. The values measured for the first
 * page are cached for later pages, so that no row is repeated or skipped. If they have expired, or the cursor
 * comes from another node, paging continues with fresh values.
 */

import { randomUUID } from "node:crypto";
import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.js";
import type { Clock } from "../../../base/runtime/clock.js";
import { RANKED_PER_CHECK, TopN } from "../../../services/overview/base/top-n.js";
import { keyOfCursor, type ListPage, type PageRequest, pageOf } from "../request/query.js";

/** A function that calls `visit` with each row's key and the integer value to sort it by. */
type Measure = (visit: (key: string, value: number) => void) => Promise<void>;

type RankedRow = { readonly key: string; readonly value: number };

/**
 * A snapshot for sorting a paginated list: each row's key, and the number by which it is sorted. Using
 * parallel arrays instead of objects keeps a row to 16 bytes.
 */
type SortValues = { readonly keys: string[]; readonly values: number[] };

const CURSOR = /^([\da-f-]{36}) (\d{1,16}) (.*)$/s;
const CACHE_MS = 60_000;
const CACHED_MAX = 8;

function inOrder(one: RankedRow, other: RankedRow): number {
  return other.value - one.value || (one.key > other.key ? 1 : -Number(one.key < other.key));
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
  /**
   * Snapshots of the values by which a list is sorted, so that all its pages use the same order. Each is
   * keyed by a random id, which the pagination cursor carries. The least recently used comes first.
   */
  readonly #cache = new Map<string, SortValues>();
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
    const after = keyOfCursor(cursor, (key) => CURSOR.test(key));
    const [, tag = randomUUID(), value = "Infinity", key = ""] = CURSOR.exec(after ?? "") ?? [];
    const last = { key, value: Number(value) };
    const top = new TopN(limit + 1, inOrder);
    const isOnPage = (row: RankedRow): boolean => inOrder(last, row) < 0 && shown(row.key);
    const offer = (key: string, value: number): void => top.offer({ key, value }, isOnPage);
    const cached = this.#cache.get(tag);
    if (cached !== undefined)
      await systemScheduler.each(
        cached.keys.keys(),
        (at) => offer(cached.keys[at] ?? "", cached.values[at] ?? 0),
        RANKED_PER_CHECK,
      );
    const sortValues = cached ?? (await sortValuesOf(measure, offer));
    const { rows, next } = pageOf(top.sorted(), limit, (row) => `${tag} ${row.value} ${row.key}`);
    if (next !== null) this.#store(tag, sortValues);
    return { rows: rows.map((row) => row.key), next };
  }

  #store(tag: string, sortValues: SortValues): void {
    this.#cache.delete(tag);
    this.#cache.set(tag, sortValues);
    const [oldest = ""] = this.#cache.keys();
    if (this.#cache.size > CACHED_MAX) this.#cache.delete(oldest);
    this.#cancelExpiry();
    this.#cancelExpiry = this.#clock.after(CACHE_MS, () => this.#cache.clear());
  }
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
