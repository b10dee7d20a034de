/** The types of the clock information that nodes exchange. */

/**
 * A reading (`timeMs`) of the cluster's replicated clock, the monotonic clock with which the leader
 * timestamps log entries.
 *
 * After an outage, the cluster may not know exactly how long it was down. A wall-clock time derived from the
 * reading may then be too early by up to `lagMs`.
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
   * The round-trip time of the slowest voter that reported its clock, in milliseconds. `earliestMs` and
   * `latestMs` may be too early by this much, because the responses aged in transit.
   */
  readonly ageMs: number;
  /**
   * The latest Raft term in which this node had seen another node as leader when it collected the voters'
   * clock readings. It shows whether the readings predate a leader change.
   */
  readonly term: number;
  /**
   * The time on the cluster's replicated clock according to the voters: a majority of them read this value or
   * less. It is `null` if fewer than a majority reported a reading.
   */
  readonly runningMs: number | null;
  /** Whether the polling node is the only voter. */
  readonly isAlone: boolean;
  /**
   * Whether any voter runs an older release that reports only its wall clock, and not its reading of the
   * cluster's replicated clock.
   */
  readonly hasOlderVoter: boolean;
}
