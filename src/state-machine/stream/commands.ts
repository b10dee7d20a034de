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
   * The tag to replace when a node starts from an older copy of its data directory. The command has no effect
   * unless this is the current tag.
   */
  readonly renews?: string;
  /**
   * The newest stream position in the restored copy, at which the old tag ends. Messages that became due
   * after startup must get the new tag. Added in cluster version 7.
   */
  readonly through?: number;
}

/**
 * A command that only advances log time, so that due will messages, delayed publishes and expiries are
 * processed.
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
 * Records that the clocks of a majority of members were changed. From this entry on, the date is log time
 * plus `offsetMs`. Added in cluster version 8.
 */
export interface CorrectDatesCommand {
  readonly kind: "correct-dates";
  readonly offsetMs: number;
}

/**
 * Accounts for downtime that the clocks did not show when the cluster started. It takes effect once per
 * outage. Added in cluster version 9.
 */
export interface CountDowntimeCommand {
  readonly kind: "count-downtime";
  /** The log time of the last entry before the outage. All later entries have a later time. */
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
