/**
 * Computes when cron schedules fire, for the leader. A schedule may have been created through a node with
 * newer time zone data, and use a zone that the leader does not know. The leader then asks its peers to
 * compute the times.
 */
import { LRUCache } from "lru-cache";
import type { CallResponse, Calls } from "../../../cluster/calls.ts";
import { isCount } from "../../../cluster/log/snapshot-meta.ts";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { CronRule } from "../../state-machine/delays/commands.ts";
import { lastOccurrence } from "./cron.ts";

export interface CronTimesOptions {
  /**
   * Returns the first time after `afterMs` at which the cron expression in `rule` fires, using this node's
   * own time zone data.
   */
  readonly own: (rule: CronRule, afterMs: number) => number;
  readonly calls: Pick<Calls, "call" | "handle">;
  readonly peers: () => readonly string[];
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The last occurrence of a schedule at or before a given time, and the next occurrence after it. */
export interface AdjacentOccurrences {
  readonly lastMs: number;
  readonly nextMs: number;
}

/**
 * The cached times at which a cron expression fires, computed at `nowMs`. `times` has the most recent one,
 * followed by upcoming ones. For an hourly schedule at 10:20, that could be 10:00 and 11:00. The most recent
 * one is included only if it is after `fromMs`.
 */
interface CachedTimes {
  readonly fromMs: number;
  readonly nowMs: number;
  readonly times: readonly number[];
}

const METHOD = "occurrences";
const TIMEOUT_MS = 1_000;
/**
 * How many upcoming times of a cron schedule a peer computes for a leader that does not know the time zone.
 * One is not enough, because it may have passed by the time the leader uses it.
 */
const TIMES_PER_RESPONSE = 8;
const PENDING_REQUESTS_MAX = 16;
const CACHE_ENTRIES_MAX = 4_096;

export class CronTimes {
  readonly #options: CronTimesOptions;
  readonly #log: RateLimitedLog;
  /**
   * The cached occurrences, keyed by time zone and cron expression. Pending peer requests use the same keys.
   */
  readonly #cache = new LRUCache<string, CachedTimes>({
    maxSize: CACHE_ENTRIES_MAX,
    sizeCalculation: () => 1,
  });
  readonly #pendingRequests = new Set<string>();

  constructor(options: CronTimesOptions) {
    this.#options = options;
    this.#log = new RateLimitedLog(options.logger, options.clock);
    options.calls.handle(METHOD, async (_, params) => {
      const { cron, zone, afterMs, fromMs } = params;
      const rule = { cron: String(cron), zone: String(zone) };
      const times = this.#ownTimes(rule, Number(fromMs ?? afterMs), Number(afterMs), TIMES_PER_RESPONSE);
      return { params: { times } };
    });
  }

  /**
   * Returns the times just before and after `nowMs` at which a cron schedule fires. For an hourly schedule at
   * 10:20, they are 10:00 and 11:00. The search goes back no further than `dueMs`, when the schedule became
   * due.
   *
   * Returns `null` if this node does not know the time zone and must ask its peers first.
   */
  around(rule: CronRule, dueMs: number, nowMs: number): AdjacentOccurrences | null {
    const key = `${rule.zone}\n${rule.cron}`;
    if (this.#pendingRequests.has(key)) return null;
    const known = this.#cache.get(key);
    const fits =
      known !== undefined &&
      known.nowMs <= nowMs &&
      (known.fromMs <= dueMs || Number(known.times[0]) <= nowMs);
    let times = fits ? known.times : [];
    if (!times.some((ms) => ms > nowMs)) {
      times = this.#ownTimes(rule, dueMs, nowMs, 1);
      this.#cache.set(key, { fromMs: dueMs, nowMs, times });
    }
    const nextMs = times.find((ms) => ms > nowMs);
    if (nextMs !== undefined)
      return { lastMs: Math.max(dueMs, ...times.filter((ms) => ms <= nowMs)), nextMs };
    if (this.#pendingRequests.size < PENDING_REQUESTS_MAX) void this.#ask(key, rule, dueMs, nowMs);
    return null;
  }

  /**
   * Returns the last time that a cron expression fired between `fromMs` and `nowMs`, if any, followed by the
   * next `count` times. Returns an empty array if this node does not know the time zone.
   */
  #ownTimes(rule: CronRule, fromMs: number, nowMs: number, count: number): number[] {
    const next = (afterMs: number): number => this.#options.own(rule, afterMs);
    try {
      const lastMs = lastOccurrence(next, fromMs, nowMs);
      const times = lastMs > fromMs ? [lastMs] : [];
      for (let left = count; left > 0; left -= 1) times.push(next(Math.max(nowMs, ...times)));
      return times;
    } catch {
      return [];
    }
  }

  async #ask(key: string, { cron, zone }: CronRule, fromMs: number, afterMs: number): Promise<void> {
    const { calls, peers } = this.#options;
    this.#pendingRequests.add(key);
    const responses = await Promise.all(
      peers().map((peer) =>
        calls
          .call(peer, METHOD, { cron, zone, fromMs, afterMs }, { timeoutMs: TIMEOUT_MS })
          .then(timesIn, () => []),
      ),
    );
    this.#pendingRequests.delete(key);
    const times = responses.find(({ length }) => length > 0);
    if (times !== undefined) this.#cache.set(key, { fromMs, nowMs: afterMs, times });
    else
      this.#log.warn(
        zone,
        { cron, zone },
        "a schedule waits, because no running member knows its time zone; update Node, or give the schedule another zone",
      );
  }
}

function timesIn({ params }: CallResponse): readonly number[] {
  const { times } = params;
  return Array.isArray(times) ? times.filter(isCount) : [];
}
