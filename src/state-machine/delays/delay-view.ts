/** A delayed publish that waits, as the edges see it. */
import type { Schedule } from "./commands.js";

export interface DelayedView {
  /** Grows in the order of arrival, which decides between equal due times. */
  readonly number: number;
  /** By the log's time; 0 once it was published, replaced or cancelled. For a schedule, its next occurrence. */
  readonly dueMs: number;
  readonly topic: string;
  readonly key: string;
  /** "" without a login. */
  readonly user: string;
  /** Its messages: several for a batch. */
  readonly count: number;
  readonly payloadBytes: number;
  readonly schedule?: Schedule | undefined;
}
