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
   * The smallest quota that a user can have, as a fraction of a shared resource such as memory. With 0.01,
   * each user may take 1% of the resource however much the others use, as long as that much is free.
   */
  readonly least: number;
}

/**
 * The per-user quota for creating long-lived data, such as topics. A user may take 90% of the capacity that
 * other users leave free, or 1% of the total capacity if that is more.
 *
 * With the 90% rule alone, some capacity would always stay unused. The 1% rule lets small users, such as
 * single devices, take that remainder.
 */
export const GROWTH_QUOTA: QuotaPolicy = { ofRest: 0.9, least: 0.01 };
/**
 * The per-user quota for routine operations, such as opening a connection or replacing a retained message
 * with a slightly longer one. A user may take 97% of the capacity that other users leave free, or half of the
 * total if that is more.
 *
 * This is more generous than the quota for creating data (`GROWTH_QUOTA`), so that a user who may create no
 * more topics can still connect and work.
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
 * `least` of the capacity. Heavy users thus run out first.
 *
 * The capacity cannot simply be divided by the number of users. That number is unknown, because users with
 * tokens or certificates need no stored account.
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
