/** The arithmetic by which the user that takes most of a common limit is refused first, or loses first. */

/** The part of a limit that one of several users may take while the others hold nothing. */
export const LONE_SHARE = 0.9;
/** Up to this part of a limit a user meets only the limit itself, so a fleet with a user for each device can fill it. */
const SMALL_SHARE = 0.01;

export interface SharedUse {
  readonly max: number;
  /** By all users together, and by the one that asks. */
  readonly used: number;
  readonly held: number;
}

/**
 * How much more a user may take: its fair share is `part` of what the others leave. The more a user holds, the sooner it is
 * refused, and some room always stays for smaller ones. No list of users is needed, which tokens and certificates would not give.
 */
export function fairRoom({ max, used, held }: SharedUse, part = LONE_SHARE): number {
  return Math.max(Math.floor(part * (max - (used - held))), Math.ceil(SMALL_SHARE * max)) - held;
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
