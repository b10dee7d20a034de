/** The types of the clock information that nodes exchange. */

/**
 * A reading of the cluster's replicated clock, with which the leader timestamps Raft log entries. `timeMs` is
 * the time on that clock.
 *
 * `lagMs` is how far the clock may have fallen behind real time. It can fall behind in an outage, because the
 * cluster may not know exactly how long it was down.
 */
export interface LogTime {
  readonly timeMs: number;
  readonly lagMs: number;
  /**
   * The difference between wall-clock time and `timeMs`, the time on the cluster's replicated clock. So
   * `timeMs + offsetMs` is a wall-clock time. The value comes from the log entries that the node has applied,
   * and defaults to 0.
   */
  readonly offsetMs?: number | undefined;
}

/**
 * A reading of the cluster's replicated clock, which timestamps log entries, together with the Raft term in
 * which it was valid. A new leader may reset the clock, so the term is used to recognize readings from before
 * a leader change.
 */
export interface TermTime extends LogTime {
  readonly term: number;
}

/** The leader's reading of the cluster's replicated clock, as received over the network by another node. */
export interface LeaderTime extends TermTime {
  /** The longest that the leader's clock reading can have taken to reach this node, in milliseconds. */
  readonly ageMs: number;
}

/**
 * An estimate of the current time from the Raft voters' clocks, as an interval. It contains the true time
 * unless a majority of those clocks are wrong. A voter that does not respond can widen the interval.
 */
export interface TimeBounds {
  readonly earliestMs: number;
  readonly latestMs: number;
}

/** The result of asking the voters for their clocks. */
export interface ClockPoll extends TimeBounds {
  /**
   * The longest round-trip time of the requests for the voters' clocks, in milliseconds. A clock keeps
   * running while its reading is in transit, so the estimated time (`earliestMs` to `latestMs`) may be too
   * early by this much.
   */
  readonly ageMs: number;
  /**
   * The last Raft term in which this node was a follower. That term's leader may have adjusted the cluster's
   * time, so this node's copy of the time is reliable only if it was synchronized in that term or later.
   */
  readonly term: number;
  /**
   * The time on the cluster's replicated clock, according to the voters that stayed up and kept that clock
   * running. It is `null` unless they are a majority.
   *
   * If they disagree, it is the lowest time that a majority does not exceed. With three voters, the times 10,
   * 12 and 99 give 12.
   */
  readonly runningMs: number | null;
  /** Whether the node that asked for the voters' clocks is itself the only Raft voter. */
  readonly isAlone: boolean;
}
