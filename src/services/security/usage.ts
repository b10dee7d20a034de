/**
 * Tracks each user's resource usage on this process, across all protocols, and enforces the user's limits.
 * All anonymous clients count as the single user "". In a node with workers, the processes combine their
 * usage through `UsageSharing`.
 */

import { ANONYMOUS, NO_LIMITS, type UserLimits } from "../../base/access/model.ts";
import { limits as ceilings } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Metrics } from "../../base/runtime/metrics.ts";
import { OverdraftShares } from "./overdraft-shares.ts";

/** The number of users whose usage counters are kept in memory before those of idle users are evicted. */
export const ACCOUNTS_CACHED = 10_000;

export const COUNTED = ["connections", "subscriptions"] as const;
type Counted = (typeof COUNTED)[number];
export type Counts = Readonly<Record<Counted, number>>;
export const NONE: Counts = { connections: 0, subscriptions: 0 };

export interface UserUsage extends Counts {
  readonly user: string;
  readonly limits: UserLimits;
  readonly waitMs: number;
}

/** A row of GET /access/usage. */
export type UsageRow = Pick<UserAccount, "user" | Counted | "slowed" | "refused" | "limits">;

/**
 * The interface for sharing per-user usage with a node's other processes. Only users with limits are
 * reported.
 */
export interface UsageSharing {
  /**
   * Called when a user's connection count, subscription count or limits have changed, so that the node's
   * other processes learn of it.
   */
  counted(account: UserAccount): void;
  /**
   * Called when a user has published on this process, so that the node's other processes also count those
   * publishes against the user's rate limit.
   */
  spent(account: UserAccount): void;
  /**
   * Reserves `wanted` connections and subscriptions for a user, across all processes of the node. Then calls
   * `decide` with the numbers that the user has on the other processes. The reservation lasts until `decide`
   * returns.
   */
  claim(account: UserAccount, wanted: Counts, decide: (elsewhere: Counts) => void): void;
  /**
   * Returns whether a user's usage counters must stay in memory, because they are still being reported to the
   * node's other processes.
   */
  needs(account: UserAccount): boolean;
  /** Returns the node-wide usage of the users with limits. Empty except in the node's main process. */
  limited(): Iterable<UserUsage>;
  /**
   * Returns the per-user usage counters of the node's worker processes, including users that have no limits.
   * The list is empty unless this is the node's main process.
   */
  rowsElsewhere(): Promise<readonly UsageRow[]>;
}

/**
 * Returns whether a user's limits allow `wanted` more connections and subscriptions. The user already has
 * `used` on this process and `elsewhere` on the node's other processes.
 */
export function fits(limits: UserLimits, used: Counts, wanted: Counts, elsewhere = NONE): boolean {
  return COUNTED.every(
    (kind) =>
      limits[kind] === 0 || wanted[kind] === 0 || used[kind] + elsewhere[kind] + wanted[kind] <= limits[kind],
  );
}

export function hasSameRates(one: UserLimits, other: UserLimits): boolean {
  return one.publishesPerSecond === other.publishesPerSecond && one.bytesPerSecond === other.bytesPerSecond;
}

export class UserAccount {
  readonly user: string;
  /** The user's limits as of the user's most recent operation. */
  limits: UserLimits;
  /**
   * The number of publishes delayed by a rate limit. `refused` counts the operations
   * rejected by any limit.
   */
  slowed = 0;
  refused = 0;
  /** The revision of the access rules from which `limits` was taken. */
  revision = 0;
  /**
   * The user's usage on the node's other processes. It is set only while the callback of
   * `UsageTracker.withCapacity` runs.
   */
  elsewhere = NONE;
  /**
   * Whether this process tells the node's other processes how many connections and subscriptions the user
   * has, so that they can enforce a common limit.
   *
   * Once true, it stays true. Limits can differ between a user's login tokens, so one login without a limit
   * does not mean that the counts are no longer needed.
   */
  isCountShared = false;
  readonly #usage: UsageTracker;
  /**
   * The state of the user's rate limiter, as a monotonic time. Each publish moves it later, for example by
   * 100 ms at a limit of 10 per second. The further it is in the future, the longer the next publish must
   * wait.
   */
  #paidAtMs = 0;
  /**
   * Like `#paidAtMs`, but it also includes the overdraft: the publishes that were submitted without waiting, because
   * their connection ended. An overdraft thus delays no other publish, and is repaid while the user stays below its
   * rate.
   */
  #repaidAtMs = 0;
  #overdraftShares: OverdraftShares | null = null;
  /** Whether the latest connection that ended with a queue has lost publishes. */
  #hasLostPublishes = false;
  #publishedAtMs = 0;
  /**
   * How much of its publish rate limit the user has used on this process since the node's other processes
   * were last told. The unit is time: at a limit of 10 per second, 5 publishes count as 500 ms. A refund
   * can make it negative.
   */
  #unreportedMs = 0;
  #reportedLimits: UserLimits;
  #waitMsMax: number = ceilings.userWaitMsMax;
  #connections = 0;
  #subscriptions = 0;

  constructor(usage: UsageTracker, user: string, limits: UserLimits) {
    this.#usage = usage;
    this.user = user;
    this.limits = limits;
    this.#reportedLimits = limits;
  }

  /** The number of the user's MQTT connections and SSE streams. The protocol servers update it. */
  get connections(): number {
    return this.#connections;
  }

  set connections(count: number) {
    this.#usage.connections += count - this.#connections;
    this.#connections = count;
    if (this.isCountShared) this.#usage.sharing?.counted(this);
  }

  /** The number of topic filters to which the user's connections are subscribed. */
  get subscriptions(): number {
    return this.#subscriptions;
  }

  set subscriptions(count: number) {
    if (count === this.#subscriptions) return;
    this.#usage.subscriptions += count - this.#subscriptions;
    this.#subscriptions = count;
    if (this.isCountShared) this.#usage.sharing?.counted(this);
  }

  /**
   * Sets the user's limits, which come from the given `revision` of the access rules. If a new revision
   * changes the allowed publish rate, the user's rate limiter starts afresh.
   */
  setLimits(limits: UserLimits, revision: number): void {
    // Reset the user's rate limiter only if the new rate comes with a change to the access rules. One user
    // can have several login tokens with different rates, and switching between them must not reset the
    // limiter.
    if (revision !== this.revision && !hasSameRates(limits, this.limits)) {
      this.#paidAtMs = 0;
      this.#repaidAtMs = 0;
      this.#unreportedMs = 0;
    }
    const { sharing } = this.#usage;
    if (sharing !== null) this.#shareCounts(sharing, limits);
    this.revision = revision;
    this.limits = limits;
  }

  /** Returns the user's connections or subscriptions on the whole node, as far as this process knows them. */
  used(kind: Counted): number {
    return this[kind] + this.elsewhere[kind];
  }

  /**
   * Returns whether `more` connections or subscriptions fit within the limit, and counts a rejection if not.
   */
  hasCapacity(kind: Counted, more: number): boolean {
    return this.limits[kind] === 0 || this.used(kind) + more <= this.limits[kind] || this.refuse();
  }

  /**
   * Returns whether the user may publish. Publishes above the user's rate limit are normally only delayed. If
   * the delay would exceed its maximum, this returns false and counts a rejection. `ownMs` is the part of the delay that
   * the same connection has caused, which does not count.
   */
  mayPublish(ownMs = 0): boolean {
    return this.waitMs - ownMs <= this.#waitMsMax || this.refuse();
  }

  /** How long the user has to wait before the next publish. */
  get waitMs(): number {
    return Math.max(0, this.#paidAtMs - this.#usage.clock.monotonicMs() - ceilings.userBurstMs);
  }

  /** How far the user is ahead of its rate, including overdrafts. */
  get aheadMs(): number {
    return Math.max(0, this.#repaidAtMs - this.#usage.clock.monotonicMs() - ceilings.userBurstMs);
  }

  get isOverdraftUsedUp(): boolean {
    return (
      this.#hasLostPublishes && this.#overdraftMs(this.#usage.clock.monotonicMs()) > ceilings.userOverdraftMs
    );
  }

  /**
   * Charges a client's publishes that cannot wait to the overdraft, given their sizes, and returns how many of the
   * first ones fit. As much as the client is ahead must stay free, so that it leaves space for those less far ahead.
   */
  overdraw(client: string, sizes: readonly number[]): number {
    const nowMs = this.#usage.clock.monotonicMs();
    const limitMs =
      ceilings.userOverdraftMs + this.costMs(ceilings.userOverdraftPublishes, ceilings.userOverdraftBytes);
    const costsMs = sizes.map((bytes) => this.costMs(1, bytes));
    const overdraftMs = this.#overdraftMs(nowMs);
    // Once the overdraft is repaid, no client has a share of it any more.
    const shares = (overdraftMs > 0 ? this.#overdraftShares : null) ?? new OverdraftShares();
    this.#overdraftShares = shares;
    const aheadMs = costsMs.reduce(
      (sum, costMs) => sum + costMs,
      Math.min(overdraftMs, shares.of(client, nowMs)),
    );
    let chargedMs = 0;
    let count = 0;
    for (const costMs of costsMs) {
      if (overdraftMs + chargedMs + costMs + aheadMs > limitMs) break;
      chargedMs += costMs;
      count += 1;
    }
    this.#repaidAtMs = Math.max(this.#repaidAtMs, nowMs) + chargedMs;
    shares.add(client, chargedMs, nowMs);
    this.#hasLostPublishes = count < sizes.length;
    this.refuse(sizes.length - count);
    return count;
  }

  /** Charges a publish to the user's rate limits, and returns how many milliseconds it must be delayed. */
  publish(messages: number, bytes: number): number {
    const nowMs = this.#usage.clock.monotonicMs();
    this.#repay(nowMs);
    const { waitMs } = this;
    const costMs = this.costMs(messages, bytes);
    this.#charge(costMs, nowMs);
    this.#shareCost(costMs);
    if (waitMs > 0) this.#countDelay();
    return waitMs;
  }

  /** Takes back what `publish` has charged, also from the total of the node's processes. */
  refund(messages: number, bytes: number): void {
    const costMs = this.costMs(messages, bytes);
    this.#paidAtMs -= costMs;
    this.#repaidAtMs -= costMs;
    this.#shareCost(-costMs);
  }

  takeUnreportedMs(): number {
    const spentMs = this.#unreportedMs;
    this.#unreportedMs = 0;
    this.#reportedLimits = this.limits;
    return spentMs;
  }

  /**
   * Makes this process's rate limiter for a user count what the user has published through the node's other
   * processes too.
   *
   * `debtMs` is the user's node-wide excess as a time: 50 publishes too many at 100 per second are 500 ms.
   * `spenders` is the number of processes through which the user published.
   */
  applyNodeUsage(debtMs: number, spenders: number): void {
    if (!hasSameRates(this.limits, this.#reportedLimits)) return;
    const nowMs = this.#usage.clock.monotonicMs();
    const knownMs = Math.max(0, this.#paidAtMs - nowMs);
    this.#charge(Math.max(0, debtMs + this.#unreportedMs - knownMs), nowMs);
    // Set the longest time for which a rate-limited publish may wait before it is rejected instead. Allow
    // longer if the user publishes through several processes (`spenders`). Each of them lets an initial burst
    // through, and later publishes must wait to make up for all of those bursts.
    this.#waitMsMax = ceilings.userWaitMsMax + Math.max(0, spenders - 1) * ceilings.userBurstMs;
  }

  /** Returns how long the user's rate limits take to let these publishes through. */
  costMs(messages: number, bytes: number): number {
    const { publishesPerSecond, bytesPerSecond } = this.limits;
    const seconds = Math.max(
      publishesPerSecond === 0 ? 0 : messages / publishesPerSecond,
      bytesPerSecond === 0 ? 0 : bytes / bytesPerSecond,
    );
    return seconds * 1000;
  }

  /**
   * Gives a large overdraft half of the time since the last publish in which the rate was fully used. Otherwise one
   * busy connection would keep it from being repaid, and the user's other devices would lose their publishes.
   */
  #repay(nowMs: number): void {
    const busyMs = Math.min(nowMs, this.#paidAtMs) - this.#publishedAtMs;
    this.#publishedAtMs = nowMs;
    if (busyMs <= 0 || this.#overdraftMs(nowMs) <= ceilings.userOverdraftMs) return;
    this.#paidAtMs += busyMs / 2;
    this.#shareCost(busyMs / 2);
  }

  #overdraftMs(nowMs: number): number {
    return Math.max(0, this.#repaidAtMs - Math.max(this.#paidAtMs, nowMs));
  }

  #charge(costMs: number, nowMs: number): void {
    this.#paidAtMs = Math.max(this.#paidAtMs, nowMs) + costMs;
    this.#repaidAtMs = Math.max(this.#repaidAtMs, nowMs) + costMs;
  }

  #shareCost(costMs: number): void {
    const { sharing } = this.#usage;
    if (sharing === null || costMs === 0) return;
    if (this.#unreportedMs === 0) sharing.spent(this);
    this.#unreportedMs += costMs;
  }

  #shareCounts(sharing: UsageSharing, limits: UserLimits): void {
    if (this.isCountShared ? limits === this.limits : limits.connections + limits.subscriptions === 0) return;
    this.isCountShared = true;
    if (this.#connections > 0) sharing.counted(this);
  }

  /** Counts an operation that the user's rate limit has delayed. */
  #countDelay(): void {
    this.slowed += 1;
    this.#usage.slowed += 1;
  }

  /** Counts operations that one of the user's limits has rejected. */
  refuse(count = 1): false {
    this.refused += count;
    this.#usage.refused += count;
    return false;
  }
}

/**
 * Returns whether the limits include a publish or byte rate. Publishes need to be counted only if they do.
 */
export function hasRates({ publishesPerSecond, bytesPerSecond }: UserLimits): boolean {
  return publishesPerSecond !== 0 || bytesPerSecond !== 0;
}

export class UsageTracker {
  readonly clock: Clock;
  /** The current revision of the access rules. */
  revision = 0;
  /**
   * Shares usage with the node's other processes. It is set before the first client connects, and stays
   * `null` in a node without workers.
   */
  sharing: UsageSharing | null = null;
  /**
   * The number of publishes that a rate limit has slowed down. This and the following counters are totals for
   * all users, including idle users whose own counters have been evicted from memory.
   */
  slowed = 0;
  refused = 0;
  connections = 0;
  subscriptions = 0;
  /** The memory used by subscription filters that are still waiting for their retained messages. */
  passBytes = 0;
  readonly #accounts = new Map<string, UserAccount>();
  #sweepAt = ACCOUNTS_CACHED;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /**
   * Returns a user's usage counters, creating them if needed, and sets the user's limits to `limits`. The
   * same object is returned for as long as the user has a connection.
   */
  of(user: string, limits: UserLimits): UserAccount {
    let account = this.#accounts.get(user);
    if (account === undefined) {
      if (this.#accounts.size >= this.#sweepAt) this.#sweep();
      account = new UserAccount(this, user, limits);
      this.#accounts.set(user, account);
    }
    account.setLimits(limits, this.revision);
    return account;
  }

  /** Returns a user's usage counters, or `undefined` if this process has none for the user. */
  find(user: string): UserAccount | undefined {
    return this.#accounts.get(user);
  }

  /** Returns whether checking this limit requires asking the node's other processes (see `withCapacity`). */
  mustAsk(limits: UserLimits, kind: Counted): boolean {
    return this.sharing !== null && limits[kind] !== 0;
  }

  /**
   * Runs `work`, which opens up to `wanted` connections or subscriptions for a user. If the user has a limit
   * on those and the node has several processes, it first fetches the user's counts from the other processes.
   * Otherwise `work` runs immediately. `work` must itself check the limits, synchronously, with
   * `hasCapacity`.
   */
  withCapacity<Result>(
    user: string,
    limits: UserLimits,
    wanted: Counts,
    work: () => Result,
  ): Result | Promise<Result> {
    const { sharing } = this;
    if (sharing === null || !COUNTED.some((kind) => wanted[kind] > 0 && limits[kind] !== 0)) return work();
    const account = this.of(user, limits);
    return new Promise((resolve, reject) =>
      sharing.claim(account, wanted, (elsewhere) => {
        account.elsewhere = elsewhere;
        try {
          resolve(work());
        } catch (error) {
          reject(error);
        } finally {
          account.elsewhere = NONE;
        }
      }),
    );
  }

  /** Returns the usage counters of all users on this process. */
  all(): Iterable<UserAccount> {
    return this.#accounts.values();
  }

  /**
   * Returns the per-user usage that monitoring checks to find users near their limits. In a node with worker
   * processes, the main process returns node-wide totals and the workers return nothing.
   */
  limited(): Iterable<UserUsage> {
    return this.sharing?.limited() ?? this.all();
  }

  /** Returns one row per user, with usage summed over this process and its workers. */
  async rows(): Promise<readonly UsageRow[]> {
    const elsewhere = (await this.sharing?.rowsElsewhere()) ?? [];
    const rows = new Map<string, UsageRow>();
    for (const row of [...this.all(), ...elsewhere]) {
      const before = rows.get(row.user);
      const sum = (kind: Counted | "slowed" | "refused"): number => row[kind] + (before?.[kind] ?? 0);
      // Show the limits from a process where the user is connected, if there is one. A process updates its
      // copy of a user's limits only when the user is active there, so other copies may be stale.
      const { user, limits } = before !== undefined && row.connections === 0 ? before : row;
      rows.set(user, {
        user,
        connections: sum("connections"),
        subscriptions: sum("subscriptions"),
        slowed: sum("slowed"),
        refused: sum("refused"),
        limits,
      });
    }
    return [...rows.values()];
  }

  #sweep(): void {
    for (const account of this.#accounts.values()) {
      const { user, connections, aheadMs } = account;
      if (connections === 0 && aheadMs === 0 && !this.sharing?.needs(account)) this.#accounts.delete(user);
    }
    this.#sweepAt = Math.max(ACCOUNTS_CACHED, 2 * this.#accounts.size);
  }
}

/**
 * The maximum number of users with their own series in a metric, since a fleet may have one user per device.
 */
const USERS_IN_METRICS = 100;

export function registerUsage(metrics: Metrics, usage: UsageTracker): void {
  const highest = (kind: "connections" | "subscriptions" | "slowed" | "refused") => () =>
    [...usage.all()]
      .filter((account) => account[kind] > 0 && account.limits !== NO_LIMITS)
      .sort((a, b) => b[kind] - a[kind])
      .slice(0, USERS_IN_METRICS)
      .map((account) => [account.user || ANONYMOUS, account[kind]] as const);
  const some = `the top ${USERS_IN_METRICS} users with limits`;
  metrics.gauges("user_connections", `Connections and streams of ${some}`, "user", highest("connections"));
  metrics.gauges("user_subscriptions", `Subscriptions of ${some}`, "user", highest("subscriptions"));
  metrics.totals("user_slowed", `Publishes delayed by a rate limit, for ${some}`, "user", highest("slowed"));
  metrics.totals("user_refused", `Operations rejected by a limit, for ${some}`, "user", highest("refused"));
  metrics.totals("limited", "Operations delayed or rejected by any user's limits", "action", () => [
    ["slowed", usage.slowed],
    ["refused", usage.refused],
  ]);
}
