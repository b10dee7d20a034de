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
   * The milliseconds to add to the cluster's replicated clock to get wall-clock time, according to the
   * entries that the node has applied. Defaults to 0.
   */
  readonly offsetMs?: number | undefined;
}

/**
 * A reading of the cluster's replicated clock, with the Raft term in which it was valid. A new leader may
 * reset that clock, so the reading is stale once another node has led a later term.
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
   * The last Raft term in which this node followed another leader, as of when the voters' clocks were read.
   * If the node has followed a leader in a later term since, the readings are from before that leader change.
   */
  readonly term: number;
  /**
   * The voters' combined reading of the cluster's replicated clock, which timestamps log entries. It is the
   * median of their readings, with a missing reading counted as the highest. It is `null` if fewer than a
   * majority reported a reading.
   */
  readonly runningMs: number | null;
  /** Whether the node that asked for the voters' clocks is itself the only Raft voter. */
  readonly isAlone: boolean;
  /**
   * Whether any voter that responded runs an older release, which reports only its wall clock and not its
   * reading of the cluster's replicated clock.
   */
  readonly hasOlderVoter: boolean;
}
