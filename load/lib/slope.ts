/** How fast a noisy figure grows. */

export interface Point {
  readonly group: string;
  readonly x: number;
  readonly y: number;
}

/**
 * The median of the slopes between any two points of a group, each weighing as much as they are apart (Theil and Sen): a subscriber that
 * is far behind while a node is cut off, or a segment that has just been begun, does not tilt it.
 */
export function slopeWithin(points: readonly Point[]): number {
  const slopes: { readonly slope: number; readonly weight: number }[] = [];
  points.forEach((a, at) => {
    for (let other = at + 1; other < points.length; other += 1) {
      const b = points[other];
      if (b === undefined || b.group !== a.group || b.x === a.x) continue;
      slopes.push({ slope: (b.y - a.y) / (b.x - a.x), weight: Math.abs(b.x - a.x) });
    }
  });
  slopes.sort((a, b) => a.slope - b.slope);
  let left = slopes.reduce((sum, { weight }) => sum + weight, 0) / 2;
  for (const { slope, weight } of slopes) {
    left -= weight;
    if (left <= 0) return slope;
  }
  return 0;
}
