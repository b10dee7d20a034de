/** What the submitter needs from its node. */

import type { Clock } from "../../base/runtime/clock.ts";
import type { DurationHistogram } from "../../base/runtime/metrics.ts";
import type { AdmissionControl } from "../admission/admission.ts";
import type { Ledger } from "../admission/ledger.ts";
import type { SchemaCheck } from "./schema-revision.ts";

export interface SubmitterOptions {
  /** This node's id. */
  readonly origin: string;
  /**
   * Returns a number that is higher than in every earlier run of this node. The caller must store it durably.
   * It is read when the first command is submitted.
   */
  readonly incarnation: () => number;
  /**
   * Proposes a batch to Raft, and returns false if it cannot be accepted now. An accepted batch may still be
   * lost on the way to the leader.
   */
  readonly propose: (payload: Uint8Array) => boolean;
  /**
   * Returns whether this node is the leader. An accepted batch is then in its own log, and cannot be lost in
   * transit.
   */
  readonly isLeader: () => boolean;
  /**
   * Returns whether the cluster has only one member. Commits then wait only for the local disk, so a second
   * batch in flight would not speed them up.
   */
  readonly isAlone?: () => boolean;
  /** Returns whether this member has paused applying its log, for example until a checkpoint is written. */
  readonly isResting?: (() => boolean) | undefined;
  /** Returns whether the node refuses every write, as when it has no leader. */
  readonly isRefusing?: () => boolean;
  readonly schemas?: SchemaCheck;
  readonly admission: Pick<AdmissionControl, "reserveInternal">;
  readonly ledger: Ledger;
  /**
   * The clock that timestamps batches of commands. Its `nowMs` must return the cluster-wide time that is
   * recorded in Raft log entries.
   */
  readonly clock: Clock;
  readonly publishSeconds: DurationHistogram;
  readonly limits: {
    /**
     * Commands are proposed to Raft in batches. Once a batch has this many bytes, further commands go into a
     * new one.
     */
    readonly proposalBytesTarget: number;
    readonly proposalsInFlightMax: number;
    readonly queueWorkMax: number;
    /**
     * The longest time that a caller waits for a result, unless a single node pauses its log meanwhile. After
     * that, the command fails with `outcome_unknown`.
     */
    readonly submitTimeoutMs: number;
  };
}
