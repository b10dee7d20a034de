/** A delayed publish that waits, as the protocol servers see it. */
import type { AccessRules } from "../../base/access/rules.js";
import type { Schedule } from "./commands.js";

/** The publisher may not write the topic; the topic is missing, and may not be made by a publish. */
export const STOP_REASONS = ["not_authorized", "topic_not_found"] as const;
export type StopReason = (typeof STOP_REASONS)[number];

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
  /** Why it would be dropped if it were due now; `null` if it would be published, or has ended. */
  stopReason(access: AccessRules, hasTopic: boolean): StopReason | null;
}
