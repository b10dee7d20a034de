/** The interface for cluster administration. Any node accepts a request and forwards it to the leader. */
import * as z from "zod";
import type { ClusterStatus } from "./broker.ts";

/** A node that asks to join. */
export interface NewMember {
  /** The new node's id: a positive decimal integer that the cluster has never used. */
  readonly id: string;
  /** The `host:port` that peers dial. */
  readonly peer: string;
  /**
   * The random tag that identifies the node's data directory, or "" if an operator is adding a node that is
   * not running yet.
   */
  readonly tag: string;
  /** Whether the node becomes a voter once it has caught up. If false, it stays a learner. */
  readonly wantsVote: boolean;
}

/**
 * The schema of `RetentionSettings`, in the form in which members send and store them. A size that is derived
 * from the disk appears with its present value, and is listed in `automatic`. Up to release 1.3.0, that list
 * is missing.
 */
export const retentionSettingsShape = z.object({
  retentionAgeMs: z.number(),
  retentionBytes: z.number(),
  sessionBacklogBytes: z.number(),
  automatic: z.array(z.string()).optional(),
});
export type SharedRetentionSettings = z.infer<typeof retentionSettingsShape>;

/** The response to a join request: what a new member must know before it can talk to its peers. */
export interface JoinTicket {
  readonly clusterId: string;
  /** All members, the new one included; `peer` is `host:port`. */
  readonly members: readonly { readonly id: string; readonly peer: string; readonly role: string }[];
  /**
   * The retention settings of the member that handled the join request. A member that replaces itself
   * fetches them later, and a ticket that a release up to 1.0.0 has stored has none.
   */
  readonly retention?: SharedRetentionSettings | undefined;
}

/**
 * Operations on the cluster's membership and leadership. In addition to the error codes listed, every method
 * rejects with `JangadaError` `no_leader` if no leader is found in time.
 */
export interface ClusterControl {
  /**
   * Resolves when everything that was committed anywhere before the call is applied here (ReadIndex, Raft
   * thesis section 6.4).
   */
  readBarrier(): Promise<void>;
  /**
   * Returns the cluster status once this node has caught up with the leader, with each member's replication
   * progress as the leader reports it. With `local`, returns this node's view without waiting; it includes
   * match indexes only if this node is the leader.
   */
  status(local: boolean): Promise<ClusterStatus>;
  /**
   * Returns the highest cluster version that every member supports and its `--max-cluster-version` allows, or
   * `null` if a member does not respond.
   */
  commonVersion(): Promise<number | null>;
  /**
   * Adds a node, and resolves once it is a learner. Repeating the call with the same id and tag is not an
   * error. Rejects with `member_exists`, `member_removed` or `change_pending`.
   */
  addMember(member: NewMember): Promise<JoinTicket>;
  /** Makes a learner a voter once it has caught up. Rejects with `member_unknown`. */
  promoteMember(id: string): Promise<void>;
  /**
   * Removes a member, and resolves once that is done. Rejects with `member_unknown`, `change_pending` or
   * `quorum_at_risk`.
   */
  removeMember(id: string): Promise<void>;
  /**
   * Transfers leadership to the voter `to`, or to the fittest voter if `to` is `null`. Resolves with
   * the new leader's id. Rejects with `member_unknown` or `transfer_failed`.
   */
  transferLeadership(to: string | null): Promise<string>;
}
