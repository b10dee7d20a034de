/**
 * Each user's use of this process, over all protocols, against the user's limits. Clients without a login count as the one user "".
 * In a node with workers, the processes add up their use through `Sharing`.
 */

import { ANONYMOUS, NO_LIMITS, type UserLimits } from "../../base/access/model.js";
import { limits as ceilings } from "../../base/limits/limits.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { Metrics } from "../../base/runtime/metrics.js";

/** Accounts that are not in use are forgotten when there are more than this. */
export const ACCOUNTS_KEPT = 10_000;

export const COUNTED = ["connections", "subscriptions"] as const;
type Counted = (typeof COUNTED)[number];
export type Counts = Readonly<Record<Counted, number>>;
export const NONE: Counts = { connections: 0, subscriptions: 0 };

export interface UserUse extends Counts {
  readonly user: string;
  readonly limits: UserLimits;
  readonly waitMs: number;
}

/** A row of GET /access/usage. */
export type UsageRow = Pick<Account, "user" | Counted | "slowed" | "refused" | "limits">;

/** Port: the other processes of a node with workers. It hears only of users with limits. */
export interface Sharing {
  /** The account's connections, subscriptions or limits have changed. */
  counted(account: Account): void;
  /** The account has publishes to report. */
  spent(account: Account): void;
  /** Calls `decide` later with the use of the other processes, which leave the wanted room free until it returns. */
  claim(account: Account, wanted: Counts, decide: (elsewhere: Counts) => void): void;
  /** Whether the account must not be forgotten yet. */
  needs(account: Account): boolean;
  /** The whole node's use by the users with limits. Only the node's own process lists any. */
  limited(): Iterable<UserUse>;
  /** The accounts of the workers, with and without limits. Only the node's own process lists any. */
  rowsElsewhere(): Promise<readonly UsageRow[]>;
}

/** Whether there is room for all that is wanted. */
export function fits(limits: UserLimits, used: Counts, wanted: Counts, elsewhere = NONE): boolean {
  return COUNTED.every(
    (kind) =>
      limits[kind] === 0 || wanted[kind] === 0 || used[kind] + elsewhere[kind] + wanted[kind] <= limits[kind],
  );
}

export function hasSameRates(one: UserLimits, other: UserLimits): boolean {
  return one.publishesPerSecond === other.publishesPerSecond && one.bytesPerSecond === other.bytesPerSecond;
}

export class Account {
  readonly user: string;
  /** As of the user's latest action. */
  limits: UserLimits;
  /** Publishes that had to wait, and refusals by any limit. */
  slowed = 0;
  refused = 0;
  /** The revision of the rules that `limits` are from. */
  revision = 0;
  /** What the node's other processes use. It is known only within `Usage.withRoom`. */
  elsewhere = NONE;
  /** The other processes are told of the counts. It stays true, because a token of the same user may have no limits. */
  isCountShared = false;
  readonly #usage: Usage;
  /** Monotonic time at which the publishes so far are paid for at the user's rates. */
  #paidAtMs = 0;
  /** The part of that time that the other processes do not know of, and the latest rates that they were told of. */
  #unreportedMs = 0;
  #reportedLimits: UserLimits;
  #waitMsMax: number = ceilings.userWaitMsMax;
  #connections = 0;
  #subscriptions = 0;

  constructor(usage: Usage, user: string, limits: UserLimits) {
    this.#usage = usage;
    this.user = user;
    this.limits = limits;
    this.#reportedLimits = limits;
  }

  /** MQTT connections and event streams. The protocol servers count them up and down. */
  get connections(): number {
    return this.#connections;
  }

  set connections(count: number) {
    this.#usage.connections += count - this.#connections;
    this.#connections = count;
    if (this.isCountShared) this.#usage.sharing?.counted(this);
  }

  /** The filters of those connections. */
  get subscriptions(): number {
    return this.#subscriptions;
  }

  set subscriptions(count: number) {
    if (count === this.#subscriptions) return;
    this.#usage.subscriptions += count - this.#subscriptions;
    this.#subscriptions = count;
    if (this.isCountShared) this.#usage.sharing?.counted(this);
  }

  /** A wait that an earlier rate caused ends with that rate. */
  setLimits(limits: UserLimits, revision: number): void {
    // Within one revision limits differ between tokens of the same user, which must not clear each other's wait.
    if (revision !== this.revision && !hasSameRates(limits, this.limits)) {
      this.#paidAtMs = 0;
      this.#unreportedMs = 0;
    }
    const { sharing } = this.#usage;
    if (sharing !== null) this.#shareCounts(sharing, limits);
    this.revision = revision;
    this.limits = limits;
  }

  /** On the whole node, as far as it is known. */
  used(kind: Counted): number {
    return this[kind] + this.elsewhere[kind];
  }

  /** Whether `more` fit under the limit. False is counted as a refusal. */
  hasRoom(kind: Counted, more: number): boolean {
    return this.limits[kind] === 0 || this.used(kind) + more <= this.limits[kind] || this.#refuse();
  }

  /** False, and counted as a refusal, when the user is so far ahead of the rates that slowing down has not helped. */
  mayPublish(): boolean {
    return this.waitMs <= this.#waitMsMax || this.#refuse();
  }

  /** How long the user has to wait before the next publish. */
  get waitMs(): number {
    return Math.max(0, this.#paidAtMs - this.#usage.clock.monotonicMs() - ceilings.userBurstMs);
  }

  /** Counts a publish, and returns how long it has to wait for its turn. */
  publish(messages: number, bytes: number): number {
    const { publishesPerSecond, bytesPerSecond } = this.limits;
    const { waitMs } = this;
    const seconds = Math.max(
      publishesPerSecond === 0 ? 0 : messages / publishesPerSecond,
      bytesPerSecond === 0 ? 0 : bytes / bytesPerSecond,
    );
    this.#paidAtMs = Math.max(this.#paidAtMs, this.#usage.clock.monotonicMs()) + seconds * 1000;
    const { sharing } = this.#usage;
    if (sharing !== null && seconds > 0) {
      if (this.#unreportedMs === 0) sharing.spent(this);
      this.#unreportedMs += seconds * 1000;
    }
    if (waitMs > 0) {
      this.slowed += 1;
      this.#usage.slowed += 1;
    }
    return waitMs;
  }

  takeUnreportedMs(): number {
    const spentMs = this.#unreportedMs;
    this.#unreportedMs = 0;
    this.#reportedLimits = this.limits;
    return spentMs;
  }

  /** Takes the node's answer to the last report: how long the publishes at all its processes take, and at how many they came in. */
  takeDebt(debtMs: number, spenders: number): void {
    if (!hasSameRates(this.limits, this.#reportedLimits)) return;
    const paidAtMs = this.#usage.clock.monotonicMs() + debtMs + this.#unreportedMs;
    this.#paidAtMs = Math.max(this.#paidAtMs, paidAtMs);
    // Each process may have let a burst in before it heard of the others. That is not the clients' fault, so it only slows them.
    this.#waitMsMax = ceilings.userWaitMsMax + Math.max(0, spenders - 1) * ceilings.userBurstMs;
  }

  #shareCounts(sharing: Sharing, limits: UserLimits): void {
    if (this.isCountShared ? limits === this.limits : limits.connections + limits.subscriptions === 0) return;
    this.isCountShared = true;
    if (this.#connections > 0) sharing.counted(this);
  }

  #refuse(): false {
    this.refused += 1;
    this.#usage.refused += 1;
    return false;
  }
}

/** Publishes need an account only under such limits. */
export function hasRates({ publishesPerSecond, bytesPerSecond }: UserLimits): boolean {
  return publishesPerSecond !== 0 || bytesPerSecond !== 0;
}

export class Usage {
  readonly clock: Clock;
  /** That of the rules. */
  revision = 0;
  /** Set before the first client, in each process of a node with workers. */
  sharing: Sharing | null = null;
  /** Totals of all accounts, including forgotten ones. */
  slowed = 0;
  refused = 0;
  connections = 0;
  subscriptions = 0;
  /** The memory of the filters that wait for their retained messages. */
  passBytes = 0;
  readonly #accounts = new Map<string, Account>();
  #sweepAt = ACCOUNTS_KEPT;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** The user's account under these limits. It stays the same object while it has a connection. */
  of(user: string, limits: UserLimits): Account {
    let account = this.#accounts.get(user);
    if (account === undefined) {
      if (this.#accounts.size >= this.#sweepAt) this.#sweep();
      account = new Account(this, user, limits);
      this.#accounts.set(user, account);
    }
    account.setLimits(limits, this.revision);
    return account;
  }

  /** The user's account, if it has one. */
  find(user: string): Account | undefined {
    return this.#accounts.get(user);
  }

  /** Whether `withRoom` has to ask the node's other processes first. */
  mustAsk(limits: UserLimits, kind: Counted): boolean {
    return this.sharing !== null && limits[kind] !== 0;
  }

  /**
   * Runs `work`, which checks the user's room with `hasRoom` and takes up to `wanted` of it without waiting. It runs at once
   * unless other processes may hold some of a limit.
   */
  withRoom<Result>(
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

  /** The accounts of this process. */
  all(): Iterable<Account> {
    return this.#accounts.values();
  }

  /** The users that may be near a limit. In a node with workers, its own process lists them for all. */
  limited(): Iterable<UserUse> {
    return this.sharing?.limited() ?? this.all();
  }

  /** One row for each user of this process and of its workers. */
  async rows(): Promise<readonly UsageRow[]> {
    const elsewhere = (await this.sharing?.rowsElsewhere()) ?? [];
    const rows = new Map<string, UsageRow>();
    for (const row of [...this.all(), ...elsewhere]) {
      const before = rows.get(row.user);
      const sum = (kind: Counted | "slowed" | "refused"): number => row[kind] + (before?.[kind] ?? 0);
      // An account without a connection does not learn of new limits.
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
      const { user, connections, waitMs } = account;
      if (connections === 0 && waitMs === 0 && !this.sharing?.needs(account)) this.#accounts.delete(user);
    }
    this.#sweepAt = Math.max(ACCOUNTS_KEPT, 2 * this.#accounts.size);
  }
}

/** So many users are named in a metric: a fleet has a user for each device. */
const USERS_IN_METRICS = 100;

export function registerUsage(metrics: Metrics, usage: Usage): void {
  const highest = (kind: "connections" | "subscriptions" | "slowed" | "refused") => () =>
    [...usage.all()]
      .filter((account) => account[kind] > 0 && account.limits !== NO_LIMITS)
      .sort((a, b) => b[kind] - a[kind])
      .slice(0, USERS_IN_METRICS)
      .map((account) => [account.user || ANONYMOUS, account[kind]] as const);
  const some = `the ${USERS_IN_METRICS} highest users with limits`;
  metrics.gauges("user_connections", `Connections and streams of ${some}`, "user", highest("connections"));
  metrics.gauges("user_subscriptions", `Subscriptions of ${some}`, "user", highest("subscriptions"));
  metrics.totals("user_slowed", `Publishes that had to wait, of ${some}`, "user", highest("slowed"));
  metrics.totals("user_refused", `Refusals by a limit, of ${some}`, "user", highest("refused"));
  metrics.totals("limited", "Times that a limit of any user applied", "action", () => [
    ["slowed", usage.slowed],
    ["refused", usage.refused],
  ]);
}
