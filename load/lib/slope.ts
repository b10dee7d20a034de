/** Estimates how fast a noisy figure grows. */

export interface Point {
  readonly group: string;
  readonly x: number;
  readonly y: number;
}

/**
 * Returns the median slope between all pairs of points in a group, weighted by their distance (Theil-Sen). Outliers, such as
 * a subscriber's backlog during a partition or a newly started segment, therefore do not distort it.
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
