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

/** The result of asking the voters for their clocks. */
export interface ClockPoll extends TimeBounds {
  /** The longest round trip. The bounds may be too early by this much. */
  readonly ageMs: number;
  /** See `RaftCore.followedTerm`. */
  readonly term: number;
  /** The log's time that a majority has not passed; `null` unless a majority has reported that time. */
  readonly runningMs: number | null;
  /** The asking node is the only voter. */
  readonly isAlone: boolean;
  /** A voter runs a release that does not tell the log's time. */
  readonly hasOlderVoter: boolean;
}
