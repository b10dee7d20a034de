/** The types of the clock information that nodes exchange. */

/**
 * A node's reading of log time, the cluster-wide clock that the leader writes into log entries. `lagMs` is
 * the amount of downtime that may be missing from the corresponding date.
 */
export interface LogTime {
  readonly timeMs: number;
  readonly lagMs: number;
  /**
   * The offset that converts log time to a date (date minus log time), as applied by the node. Defaults to 0.
   */
  readonly offsetMs?: number | undefined;
}

/**
 * A member's log time with the Raft term that it belongs to. The reading is stale once another node has been
 * leader in a term after `term`.
 */
export interface TermTime extends LogTime {
  readonly term: number;
}

/** The leader's log time, as received by a follower or an edge. */
export interface LeaderTime extends TermTime {
  /** An upper bound on how long the reading was in transit from the leader, in milliseconds. */
  readonly ageMs: number;
}

/**
 * An interval that contains the true time, unless a majority of the voters have wrong clocks. The bounds
 * differ when a voter does not respond.
 */
export interface TimeBounds {
  readonly earliestMs: number;
  readonly latestMs: number;
}

/** The result of asking the voters for their clocks. */
export interface ClockPoll extends TimeBounds {
  /**
   * The longest round-trip time of the poll, in milliseconds. The time bounds may be too early by this much.
   */
  readonly ageMs: number;
  /**
   * The latest Raft term in which the polling node has seen another node as leader (`RaftCore.followedTerm`).
   */
  readonly term: number;
  /**
   * An upper bound on the log time of a majority of the voters, or `null` if no majority reported its log
   * time.
   */
  readonly runningMs: number | null;
  /** Whether the polling node is the only voter. */
  readonly isAlone: boolean;
  /** Whether any voter runs an older release that does not report its log time. */
  readonly hasOlderVoter: boolean;
}
