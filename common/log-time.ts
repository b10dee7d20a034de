/** What nodes tell each other about the time. */

/** The log's time at a node, and how much downtime may be missing from its date. */
export interface LogTime {
  readonly timeMs: number;
  readonly lagMs: number;
  /** The date minus the log's time, as the node has applied it. Missing means 0. */
  readonly offsetMs?: number | undefined;
}

/** The log's time at a member. It is out of date once another node has led a later Raft term than `term`. */
export interface TermTime extends LogTime {
  readonly term: number;
}

/** The leader's time, as a follower or an edge receives it. */
export interface LeaderTime extends TermTime {
  /** The longest that it can have been in transit. */
  readonly ageMs: number;
}

/** The true time lies between these two, unless a majority's clocks are wrong. They differ when a voter is silent. */
export interface TimeBounds {
  readonly earliestMs: number;
  readonly latestMs: number;
}
