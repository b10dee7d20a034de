/** Content negotiation by the headers `Accept` and `Accept-Encoding` (RFC 9110, 12.5). */

interface MediaRange {
  readonly type: string;
  readonly quality: number;
}

function parseRange(part: string): MediaRange {
  const [type = "", ...parameters] = part.split(";").map((piece) => piece.trim().toLowerCase());
  const weight = parameters.find((parameter) => parameter.startsWith("q="));
  const quality = weight === undefined ? 1 : Number(weight.slice(2));
  return { type, quality: Number.isFinite(quality) ? Math.min(1, Math.max(0, quality)) : 0 };
}

/**
 * Returns the quality value (`q`) of the most specific media range that matches `type`, or 0 if none matches.
 */
function qualityOf(type: string, ranges: readonly MediaRange[]): number {
  const family = `${type.slice(0, type.indexOf("/"))}/*`;
  for (const candidate of [type, family, "*/*"]) {
    const range = ranges.find((one) => one.type === candidate);
    if (range !== undefined) return range.quality;
  }
  return 0;
}

/**
 * Returns the offered media type that the `Accept` header prefers, or `null` if none is acceptable. On a tie,
 * or without the header, the earliest offer wins. `offers` must be lowercase and have no parameters.
 */
export function preferredType<Offer extends string>(
  accept: string | undefined,
  offers: readonly [Offer, ...Offer[]],
): Offer | null {
  if (accept === undefined || accept.trim() === "") return offers[0];
  const ranges = accept.split(",").map(parseRange);
  let best: Offer | null = null;
  let bestQuality = 0;
  for (const offer of offers) {
    const quality = qualityOf(offer, ranges);
    if (quality > bestQuality) {
      best = offer;
      bestQuality = quality;
    }
  }
  return best;
}

/** Returns the offered coding that `Accept-Encoding` prefers, or `null` if it names none. On a tie, the earliest wins. */
export function preferredCoding<Offer extends string>(
  accepted: string | undefined,
  offers: readonly [Offer, ...Offer[]],
): Offer | null {
  return accepted?.trim() ? preferredType(accepted, offers) : null;
}
