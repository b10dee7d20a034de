/**
 * Tracks the total usage of users with limits across all processes of a node with workers. Each process
 * reports its own usage to this ledger (see usage-reporter.ts).
 */
import type { UserLimits } from "../../../base/access/model.ts";
import { limits as ceilings } from "../../../base/limits/limits.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import { ACCOUNTS_CACHED, COUNTED, type Counts, fits, hasSameRates, NONE, type UserUsage } from "../usage.ts";

/** One process's report of one user's resource usage. */
export interface UsageReport {
  readonly user: string;
  readonly limits: UserLimits;
  /** The revision of the access rules from which `limits` was taken. */
  readonly revision: number;
  readonly held: Counts;
  /**
   * The connections and subscriptions that the user's clients are waiting to open on this process. There is
   * one entry per waiting client, in arrival order.
   */
  readonly wanted: readonly Counts[];
  /**
   * How much of its rate limit the user has consumed on this process since the previous report, expressed as
   * time. For example, 50 publishes at a limit of 100 per second are 500 ms.
   */
  readonly spentMs: number;
}

export interface UsageResponse {
  /** The connections and subscriptions that the user holds or has reserved on the node's other processes. */
  readonly elsewhere: Counts;
  /**
   * How much of its publish rate limit the user has used up across all of the node's processes, expressed as
   * the time needed to earn it back. For example, a burst of 50 publishes at a limit of 100 per second gives
   * 500 ms.
   */
  readonly debtMs: number;
  /**
   * The number of this node's processes through which the user has recently published, and which therefore
   * share the user's rate limit. The count starts over whenever the user's token bucket has refilled
   * completely.
   */
  readonly spenders: number;
}

interface Entry {
  limits: UserLimits;
  revision: number;
  paidAtMs: number;
  readonly spenders: Set<string>;
  /** The user's connections and subscriptions, keyed by process name. */
  readonly held: Map<string, Counts>;
}

function sum(one: Counts, other: Counts): Counts {
  return {
    connections: one.connections + other.connections,
    subscriptions: one.subscriptions + other.subscriptions,
  };
}

export class UsageLedger {
  readonly #clock: Clock;
  readonly #isAlive: (process: string) => boolean;
  readonly #entries = new Map<string, Entry>();
  #sweepAt = ACCOUNTS_CACHED;

  /**
   * `isAlive` tells whether a process is still running. The connections and subscriptions on a dead process
   * no longer count against their users' limits.
   */
  constructor(clock: Clock, isAlive: (process: string) => boolean) {
    this.#clock = clock;
    this.#isAlive = isAlive;
  }

  /**
   * Records a user's connections, subscriptions and publishes on `process`, and returns that user's usage on
   * the node's other processes.
   *
   * It also reserves the connections and subscriptions in `report.wanted`, as far as the user's limits allow,
   * until `process` reports again. Two processes therefore cannot both admit a client when there is room for
   * only one.
   */
  take(process: string, report: UsageReport): UsageResponse {
    const entry = this.#entryOf(report);
    const debtMs = this.#charge(entry, process, report);
    entry.held.delete(process);
    const elsewhere = this.#heldOf(entry);
    const { limits } = report;
    let { held } = report;
    for (const wanted of report.wanted) {
      const used = sum(held, elsewhere);
      if (!fits(limits, used, { ...wanted, subscriptions: 0 })) continue;
      // Reserve as many of a SUBSCRIBE's filters as fit within the limit.
      const capacity =
        limits.subscriptions === 0 ? wanted.subscriptions : limits.subscriptions - used.subscriptions;
      held = sum(held, { ...wanted, subscriptions: Math.max(0, Math.min(wanted.subscriptions, capacity)) });
    }
    if (COUNTED.some((kind) => held[kind] > 0)) entry.held.set(process, held);
    return { elsewhere, debtMs, spenders: entry.spenders.size };
  }

  *all(): Iterable<UserUsage> {
    for (const [user, entry] of this.#entries) {
      const waitMs = Math.max(0, this.#debtMs(entry) - ceilings.userBurstMs);
      yield { user, limits: entry.limits, waitMs, ...this.#heldOf(entry) };
    }
  }

  #entryOf({ user, limits, revision }: UsageReport): Entry {
    let entry = this.#entries.get(user);
    if (entry === undefined) {
      if (this.#entries.size >= this.#sweepAt) this.#sweep();
      entry = { limits, revision, paidAtMs: 0, spenders: new Set(), held: new Map() };
      this.#entries.set(user, entry);
    }
    return entry;
  }

  /**
   * Deducts the publishes that `process` reports from the token bucket that limits the user's publish rate.
   * Returns the milliseconds until the bucket is full again.
   *
   * When the user's limit is changed, the bucket starts out full. A report from a process that still uses the
   * old limit is ignored.
   */
  #charge(entry: Entry, process: string, { limits, revision, spentMs }: UsageReport): number {
    if (!hasSameRates(limits, entry.limits)) {
      if (revision < entry.revision) return 0;
      if (revision > entry.revision) entry.paidAtMs = 0;
    }
    if (revision >= entry.revision) Object.assign(entry, { limits, revision });
    const debtMs = this.#debtMs(entry);
    if (debtMs === 0) entry.spenders.clear();
    if (spentMs > 0) entry.spenders.add(process);
    for (const spender of entry.spenders) if (!this.#isAlive(spender)) entry.spenders.delete(spender);
    entry.paidAtMs = this.#clock.monotonicMs() + debtMs + spentMs;
    return debtMs + spentMs;
  }

  #debtMs({ paidAtMs }: Entry): number {
    return Math.max(0, paidAtMs - this.#clock.monotonicMs());
  }

  #heldOf({ held }: Entry): Counts {
    let total = NONE;
    for (const [process, counts] of held) {
      if (this.#isAlive(process)) total = sum(total, counts);
      else held.delete(process);
    }
    return total;
  }

  #sweep(): void {
    for (const [user, entry] of this.#entries)
      if (this.#heldOf(entry) === NONE && this.#debtMs(entry) === 0) this.#entries.delete(user);
    this.#sweepAt = Math.max(ACCOUNTS_CACHED, 2 * this.#entries.size);
  }
}
