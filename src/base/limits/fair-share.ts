/** The arithmetic by which the user that takes most of a common limit is refused first, or loses first. */

export interface FairShare {
  /** A user may have this part of what the other users leave of a limit. */
  readonly ofRest: number;
  /** Up to this part of the limit a user meets only the limit itself. */
  readonly least: number;
}

/** For what is new and stays. With `least`, a fleet that has a user for each device can fill a limit. */
export const GROWTH_SHARE: FairShare = { ofRest: 0.9, least: 0.01 };
/**
 * For what comes with ordinary work, such as a connection or a slightly longer value. A user at its `GROWTH_SHARE` goes on working
 * until the limit is nearly reached, but cannot fill it that way.
 */
export const WORK_SHARE: FairShare = { ofRest: 0.97, least: 0.5 };

export interface SharedUse {
  readonly max: number;
  /** By all users together, and by the one that asks. */
  readonly used: number;
  readonly held: number;
}

/**
 * How much more a user may take. The more a user holds, the sooner it is
 * refused, and some room always stays for smaller ones. No list of users is needed, which tokens and certificates would not give.
 */
export function fairRoom({ max, used, held }: SharedUse, { ofRest, least }: FairShare): number {
  return Math.max(Math.floor(ofRest * (max - (used - held))), Math.ceil(least * max)) - held;
}

/** The ceiling on each size that brings their sum down to `total`. */
export function levelFor(sizes: Iterable<number>, total: number): number {
  const rising = Float64Array.from(sizes).sort();
  let left = total;
  for (const [place, size] of rising.entries()) {
    const level = left / (rising.length - place);
    if (size > level) return level;
    left -= size;
  }
  return Number.POSITIVE_INFINITY;
}
