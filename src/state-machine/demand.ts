/** What a command would take of the counted limits that all users share, for the node that submits it. Memory is in growth.ts. */

/** Each is also a sum of a `Holding`. */
export type Pool =
  | "topics"
  | "retained"
  | "retainedBytes"
  | "delayed"
  | "delayedBytes"
  | "sessions"
  | "subscriptions"
  | "willBytes";

export interface Demand {
  readonly pool: Pool;
  /** 0 or less for a replacement that is no larger. */
  readonly more: number;
  /** By all users. */
  readonly used: number;
  readonly max: number;
  /** See `WORK_SHARE`. */
  readonly isWork?: boolean;
  /** The new topic, which several commands in flight make only once. */
  readonly topic?: string;
}
