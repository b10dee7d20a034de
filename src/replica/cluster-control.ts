/** Port: the group as operators see it. Any node takes a request and forwards it to the leader. */
import * as z from "zod";
import type { RetentionSettings } from "../config/serve-config.js";
import type { NodeStatus } from "./broker.js";

/** A node that asks to join. */
export interface NewMember {
  /** A positive whole number in decimal digits, never used before. */
  readonly id: string;
  /** The `host:port` that peers dial. */
  readonly peer: string;
  /** The tag of the node's data directory; "" when an operator announces a node that is not there yet. */
  readonly tag: string;
  /** True: voter as soon as it has caught up. False: learner for good. */
  readonly wantsVote: boolean;
}

/** `RetentionSettings` as members send and store them. */
export const retentionSettingsShape = z.object({
  retentionAgeMs: z.number(),
  retentionBytes: z.number(),
  sessionBacklogBytes: z.number(),
});

/** The facts that a new member needs before its first frame. */
export interface JoinTicket {
  readonly clusterId: string;
  /** All members, the new one included; `peer` is `host:port`. */
  readonly members: readonly { readonly id: string; readonly peer: string; readonly role: string }[];
  /** The settings of the member that was asked. Release 1.0.0 and older ones do not send them. */
  readonly retention?: RetentionSettings | undefined;
}

/** Every call rejects with `JangadaError` `no_leader` when there is none within its time, besides the codes named. */
export interface ClusterControl {
  /** Resolves when everything that was committed anywhere before the call is applied here (ReadIndex, Raft thesis section 6.4). */
  readBarrier(): Promise<void>;
  /** The group as its leader sees it, or with `local` as this node does (no waiting, match indexes only where it leads). */
  status(local: boolean): Promise<NodeStatus>;
  /** Resolves when the node is a learner. Asking again for the same id and tag is no error. `member_exists`, `member_removed`, `change_pending`. */
  addMember(member: NewMember): Promise<JoinTicket>;
  /** A learner gets a vote when it has caught up. `member_unknown`. */
  promoteMember(id: string): Promise<void>;
  /** Resolves when the member is removed. `member_unknown`, `change_pending`, `quorum_at_risk`. */
  removeMember(id: string): Promise<void>;
  /** To that voter, or to the one that is furthest. Resolves with the new leader's id. `member_unknown`, `transfer_failed`. */
  transferLeadership(to: string | null): Promise<string>;
}
