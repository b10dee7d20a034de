/** Defines the commands that affect the whole message stream: its tag, its time and the cluster version. */

/**
 * Sets the tag that identifies the message stream in event ids. Once a tag is set, the command has an effect
 * only if `renews` names that tag.
 */
export interface GenesisCommand {
  readonly kind: "genesis";
  /** The new stream tag: four characters from [a-z0-9] that become part of every event id. */
  readonly streamTag: string;
  /**
   * Set when a node starts from an older copy of its data directory, and so needs a new tag for its event
   * ids. It names the old tag, and the command has no effect unless that tag is still in use.
   */
  readonly renews?: string;
  /**
   * The position of the newest message in the restored backup. Event ids keep the old tag up to this
   * position. Later messages get the new tag, including delayed messages that were published between startup
   * and this command. Added in cluster version 7.
   */
  readonly through?: number;
}

/**
 * A command that does nothing except advance the cluster's replicated clock, so that due will messages,
 * delayed publishes and expiries are processed.
 */
export interface TickCommand {
  readonly kind: "tick";
}

/**
 * Raises the cluster version (see cluster-version.ts). It may be proposed only when every member supports the
 * new version.
 */
export interface AdoptClusterVersionCommand {
  readonly kind: "adopt-behaviour";
  readonly clusterVersion: number;
}

/**
 * Records that the wall clocks of a majority of Raft members were changed. From this log entry on, wall-clock
 * time is the cluster's replicated clock plus `offsetMs`. Added in cluster version 8.
 */
export interface CorrectDatesCommand {
  readonly kind: "correct-dates";
  readonly offsetMs: number;
}

/**
 * Reports an outage that went unnoticed at startup, because the nodes' wall clocks had stopped too. Expiries
 * and delays that were running during the outage are shortened by its length. It takes effect once per
 * outage. Added in cluster version 9.
 */
export interface CountDowntimeCommand {
  readonly kind: "count-downtime";
  /**
   * The timestamp of the last Raft log entry before the outage. All entries after the outage have a later
   * timestamp.
   */
  readonly stoppedMs: number;
  readonly lengthMs: number;
  /**
   * The id of the first delayed publish created after the outage. Those with a lower id were created before
   * it.
   */
  readonly nextDelay: number;
}

export type StreamCommand =
  | GenesisCommand
  | TickCommand
  | AdoptClusterVersionCommand
  | CorrectDatesCommand
  | CountDowntimeCommand;
