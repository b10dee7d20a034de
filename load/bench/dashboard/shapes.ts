/** The trees that the benchmark of the dashboard fills a node with. */

export interface Shape {
  readonly nameOf: (number: number) => string;
  /** The branches that are unfolded, one beneath the other. */
  readonly branches: readonly string[];
}

export const SHAPES = {
  /** 20 sites, whose devices have 10 sensors each. */
  nested: {
    nameOf: (n) => `site-${n % 20}/device-${Math.floor(n / 200)}/sensor-${Math.floor(n / 20) % 10}`,
    branches: ["site-0", "site-0/device-0"],
  },
  flat: { nameOf: (n) => `fleet/device-${n}`, branches: ["fleet"] },
} as const satisfies Record<string, Shape>;

export type ShapeName = keyof typeof SHAPES;
