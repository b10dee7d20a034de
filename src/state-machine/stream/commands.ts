/**
 * Defines the commands that affect the whole cluster. They set the suffix of event ids, advance the
 * replicated clock, record wall-clock corrections and missed downtime, and raise the cluster version.
 */

/**
 * Sets the random suffix (`streamTag`) that distinguishes this cluster's event ids from those of any other.
 * If a suffix is already set, the command replaces it only if `renews` equals that suffix.
 */
export interface GenesisCommand {
  readonly kind: "genesis";
  /** The new stream tag: four characters from [a-z0-9] that become part of every event id. */
  readonly streamTag: string;
  /**
   * The event id suffix to replace. The command is ignored unless this is the current suffix.
   *
   * An event id consists of a message's sequence number and the cluster's random suffix. After a restore from
   * an older backup, some sequence numbers are used a second time, so only a new suffix keeps the ids unique.
   */
  readonly renews?: string;
  /**
   * The position of the newest message in the restored backup. Later messages get event ids with a new random
   * suffix, so that they differ from ids issued before the restore.
   *
   * The stream's current position would not do, because overdue delayed messages may be published before this
   * command is applied.
   */
  readonly through?: number;
  /**
   * Replaces the current suffix, whatever it is, after a crash that may have lost unsynced messages. Webhooks
   * and bridges are not paused, as they are for a copy of the data.
   */
  readonly afterCrash?: true;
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
 * time is the cluster's replicated clock plus `offsetMs`.
 */
export interface CorrectDatesCommand {
  readonly kind: "correct-dates";
  readonly offsetMs: number;
}

/**
 * Reports an outage that went unnoticed at startup, because the nodes' wall clocks had stopped too. Expiries
 * and delays that were running during the outage are shortened by its length. It takes effect once per
 * outage.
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
  GenesisCommand | TickCommand | AdoptClusterVersionCommand | CorrectDatesCommand | CountDowntimeCommand;
