/**
 * Computes per-user quotas of a shared limit, so that the user who consumes the most is the first to be
 * rejected or evicted.
 */

export interface QuotaPolicy {
  /** The fraction that one user may take of the capacity that the other users are not using. */
  readonly ofRest: number;
  /** The minimum quota, as a fraction of the limit. A user below it is subject only to the overall limit. */
  readonly least: number;
}

/**
 * The per-user quota for creating long-lived resources. The `least` floor lets a fleet with one user per
 * device use the whole limit.
 */
export const GROWTH_QUOTA: QuotaPolicy = { ofRest: 0.9, least: 0.01 };
/**
 * The per-user quota for growth from routine operation, such as a connection or a slightly longer value. A
 * user that has reached `GROWTH_QUOTA` can keep working until the limit is nearly reached, but cannot exhaust
 * it.
 */
export const WORK_QUOTA: QuotaPolicy = { ofRest: 0.97, least: 0.5 };

export interface SharedUse {
  readonly max: number;
  /** The amount used by all users together. `held` is the part used by the requesting user. */
  readonly used: number;
  readonly held: number;
}

/**
 * Returns how much more of a shared limit a user may take. Larger users are rejected sooner, which leaves
 * capacity for smaller ones. The formula needs no list of users, which is unavailable with tokens and
 * certificates.
 */
export function remainingQuota({ max, used, held }: SharedUse, { ofRest, least }: QuotaPolicy): number {
  return Math.max(Math.floor(ofRest * (max - (used - held))), Math.ceil(least * max)) - held;
}

/**
 * Returns the cap that, applied to each size, reduces their sum to `total` (max-min fairness). Returns
 * `Infinity` if they already fit.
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
