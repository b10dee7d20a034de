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
   * The smallest quota that any user gets, as a fraction of a resource that all users share. A user who
   * consumes less is rejected only when the whole resource is exhausted.
   */
  readonly least: number;
}

/**
 * The per-user quota for creating long-lived data, such as topics. A user may take 90% of the capacity that
 * others leave free. The quota is never below 1% of the total, so that many small users, such as one per
 * device, can together use all of it.
 */
export const GROWTH_QUOTA: QuotaPolicy = { ofRest: 0.9, least: 0.01 };
/**
 * The per-user quota for the small amounts of a shared resource that routine work needs, such as a new
 * connection or a slightly longer retained message. It is more generous than `GROWTH_QUOTA`. A user who may
 * create no more data can thus keep working, but still cannot exhaust the resource.
 */
export const WORK_QUOTA: QuotaPolicy = { ofRest: 0.97, least: 0.5 };

export interface SharedUse {
  readonly max: number;
  /**
   * How much of a shared resource, such as memory, all users consume together. `held`, below, is the part
   * consumed by the user whose quota is being checked.
   */
  readonly used: number;
  readonly held: number;
}

/**
 * Returns how much more of a shared resource one user may take. `max` is the capacity, `used` is everyone's
 * usage, and `held` is this user's part of it.
 *
 * Heavy users run out first, which leaves capacity for light ones. The formula needs no list of users,
 * because the broker has none for users with tokens or certificates.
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
