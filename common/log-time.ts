/** What nodes tell each other about the time. */

/** The log's time at a node, and how far that may be behind the true time. */
export interface LogTime {
  readonly timeMs: number;
  readonly lagMs: number;
  /** The date minus the log's time, as the node has applied it. Missing means 0. */
  readonly offsetMs?: number | undefined;
}

/** The true time lies between these two, unless a majority's clocks are wrong. They differ when a voter is silent. */
export interface TimeBounds {
  readonly earliestMs: number;
  readonly latestMs: number;
}
