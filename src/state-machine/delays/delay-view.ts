/** Defines the read-only view of a pending delayed publish that the protocol servers use. */

import type { AccessRules } from "../../base/access/rules.ts";
import type { OutgoingMessage } from "../message.ts";
import type { Schedule } from "./commands.ts";

/**
 * The reasons why a delayed publish would be dropped: the publisher may not write to the topic, or the topic
 * does not exist and may not be auto-created.
 */
export const STOP_REASONS = ["not_authorized", "topic_not_found"] as const;
export type StopReason = (typeof STOP_REASONS)[number];

export interface DelayedView {
  /**
   * The id of the delayed publish. Ids increase in order of arrival, and break ties between equal due times.
   */
  readonly number: number;
  /**
   * When the delayed message is next due to be published, on the cluster's replicated clock. It is 0 once the
   * delayed publish is no longer pending.
   */
  readonly dueMs: number;
  readonly topic: string;
  readonly key: string;
  /** The publisher's user name, or "" for an anonymous client. */
  readonly user: string;
  /** The number of messages, which is more than one for a batch. */
  readonly count: number;
  readonly payloadBytes: number;
  readonly schedule?: Schedule | undefined;
  /** Decodes the messages that are to be published. */
  messages(): readonly OutgoingMessage[];
  /** Returns whether it is pending, and was sent before authentication was enabled. See owners.ts. */
  hasNoOwner(): boolean;
  /** Returns whether removing its user cancels it, which is so if the user had logged in with a password. */
  endsWithUser(): boolean;
  /**
   * Returns why this delayed publish would be dropped if it were due now. `hasTopic` says whether its topic
   * exists. Returns `null` if it would succeed or is no longer pending.
   */
  stopReason(access: AccessRules, hasTopic: boolean): StopReason | null;
}
