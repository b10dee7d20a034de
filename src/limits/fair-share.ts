/** The arithmetic by which the user that takes most of a common limit is refused first, or loses first. */

export interface FairShare {
  /** A user may have this part of what the other users leave of a limit. */
  readonly ofRest: number;
  /** Up to this part of the limit a user meets only the limit itself. */
  readonly least: number;
}

/** With `least`, a fleet that has a user for each device can fill a limit. */
const USUAL: FairShare = { ofRest: 0.9, least: 0.01 };

/**
 * By the kinds of `ALLOWANCES`. A user at its share can go on working, but cannot fill the memory that way. Ordinary work is
 * refused early only to a user that has over half of the memory.
 */
export const MEMORY_SHARES = Object.freeze({
  lasting: USUAL,
  passing: { ofRest: 0.94, least: 0.5 },
  connection: { ofRest: 0.96, least: 0.5 },
  session: { ofRest: 0.97, least: 0.5 },
});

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
export function fairRoom({ max, used, held }: SharedUse, { ofRest, least }: FairShare = USUAL): number {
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
