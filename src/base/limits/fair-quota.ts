/**
 * Divides a limited resource, such as memory, fairly among users. As the resource runs out, the user who
 * consumes the most is the first to have requests rejected or data evicted.
 */

export interface QuotaPolicy {
  /**
   * The fraction of a shared resource that one user may take, out of what the other users leave free. With
   * 0.9, a limit of 100 and 50 used by others, the user may take 45.
   */
  readonly ofRest: number;
  /**
   * The minimum quota of each user, as a fraction of a shared resource such as memory. With 0.01, a user who
   * holds less than 1% may take more, unless the whole resource is exhausted.
   */
  readonly least: number;
}

/**
 * The per-user quota for creating long-lived data, such as topics. A user may take 90% of the capacity that
 * other users leave free. The quota is never below 1% of the total. That minimum lets many small users, such
 * as one per device, fill the capacity completely.
 */
export const GROWTH_QUOTA: QuotaPolicy = { ofRest: 0.9, least: 0.01 };
/**
 * The per-user quota for routine operations, such as opening a connection or replacing a retained message
 * with a slightly longer one. It is higher than the quota for creating data (`GROWTH_QUOTA`). A user who has
 * reached that lower quota can therefore keep working, but cannot take all capacity from other users.
 */
export const WORK_QUOTA: QuotaPolicy = { ofRest: 0.97, least: 0.5 };

export interface SharedUse {
  readonly max: number;
  /** How much of a shared resource, such as memory, all users consume together. */
  readonly used: number;
  readonly held: number;
}

/**
 * Returns how much more of a shared resource one user may take. `max` is the capacity, `used` is everyone's
 * usage, and `held` is this user's part of it.
 *
 * A user's quota is the fraction `ofRest` of what the others leave free, but no less than the fraction
 * `least` of the capacity. Heavy users thus run out first. Equal shares are not possible, because the broker
 * does not know how many users have tokens or certificates.
 */
export function remainingQuota({ max, used, held }: SharedUse, { ofRest, least }: QuotaPolicy): number {
  return Math.max(Math.floor(ofRest * (max - (used - held))), Math.ceil(least * max)) - held;
}

/**
 * Returns the value at which to cap each of `sizes` so that they add up to `total` (max-min fairness). For
 * sizes 2, 10 and 10 and a total of 12, the cap is 5. Returns `Infinity` if the sizes already fit.
 */
export function maxMinFairCap(sizes: Iterable<number>, total: number): number {
  const rising = Float64Array.from(sizes).sort();
  let left = total;
  for (const [place, size] of rising.entries()) {
    const level = left / (rising.length - place);
    if (size > level) return level;
    left -= size;
  }
  return Number.POSITIVE_INFINITY;
}
