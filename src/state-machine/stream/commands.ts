/** The commands about the stream as a whole: its identity, its time and its behaviour. */

/** Gives the stream its identity. A later genesis has an effect only if it `renews` the current tag. */
export interface GenesisCommand {
  readonly kind: "genesis";
  /** Four characters of [a-z0-9], part of every event id. */
  readonly streamTag: string;
  /** The tag to replace when a node resumes from an older copy of its directory; no effect unless it is the current tag. */
  readonly renews?: string;
  /** The copy's newest position. A message that has become due since the start must get the new tag. Since behaviour 7. */
  readonly through?: number;
}

/** Only advances the log's time, so that due wills, delayed publishes and expiries happen. */
export interface TickCommand {
  readonly kind: "tick";
}

/** From here on the group has this behaviour (behaviour.ts). No node may propose it before every member knows it. */
export interface AdoptBehaviourCommand {
  readonly kind: "adopt-behaviour";
  readonly behaviour: number;
}

/** The clocks of a majority were set. From here on, the date is the log's time plus this offset. Since behaviour 8. */
export interface CorrectDatesCommand {
  readonly kind: "correct-dates";
  readonly offsetMs: number;
}

/** Counts downtime that the clocks did not show at the cluster's start, once for each stop. Since behaviour 9. */
export interface CountDowntimeCommand {
  readonly kind: "count-downtime";
  /** The time of the last entry before the stop. All later entries have a later time. */
  readonly stoppedMs: number;
  readonly lengthMs: number;
  /** Delayed publishes with a lower number were made before the stop. */
  readonly nextDelay: number;
}

export type StreamCommand =
  | GenesisCommand
  | TickCommand
  | AdoptBehaviourCommand
  | CorrectDatesCommand
  | CountDowntimeCommand;
