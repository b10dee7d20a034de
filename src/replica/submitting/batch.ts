/** A batch of commands that is proposed to Raft, and the callers that wait for its results. */

import { markOutlivedLeader, markOverdue } from "../../commands/patch-header.ts";
import type { CommandResult } from "../../state-machine/effects.ts";
import type { Reservation } from "../admission/ledger.ts";

/** Called once with the command's result. */
export type Done = (result: CommandResult) => void;

/**
 * The work that was waiting for its commit when a batch was begun, and since when the cluster has been busy with it.
 * Without that time, a batch behind a large one that is almost done would suggest a very fast cluster.
 */
export interface Ahead {
  readonly work: number;
  readonly sinceMs: number;
}

/**
 * A finished batch of commands. It may be proposed several times and any of those copies may be applied, so its commands
 * change only once the state machine skips all earlier copies (see schema-revision.ts).
 */
export interface Batch {
  readonly sequence: number;
  payload: Uint8Array;
  /** The revision of the schemas that `payload` names. */
  schemaRevision: number;
  /** Whether `payload` has yet to be marked as having outlived a leader (see `markedPayload`). */
  needsOutlivedMark: boolean;
  /** Whether `payload` has yet to be marked as overdue. */
  needsOverdueMark: boolean;
  /**
   * The result callbacks, one per command in the batch. On a timeout, they are called with `outcome_unknown`
   * and removed. The batch must still reach the Raft log: batches are applied strictly in sequence, so a
   * missing one would block all later ones.
   */
  waiting: readonly Done[];
  /**
   * The memory, disk space and quota set aside for each command in this batch while it awaits its Raft
   * commit, in the order of the commands.
   */
  readonly reservations: readonly Reservation[];
  /** The total cost of the batch's commands, in the unit of `workOf`. */
  readonly work: number;
  readonly ahead: Ahead;
  readonly begunMs: number;
  /**
   * Whether this batch of commands was started while callers were still waiting for the previous batch. If
   * so, and the previous batch is dropped for missing its deadline, this one must fail too. Otherwise a
   * client's second publish could take effect without its first.
   */
  readonly follows: boolean;
  /** When Raft first accepted the batch. */
  proposedMs: number;
}

/**
 * Returns the payload to propose, with its pending marks. Each mark copies the payload, so marking a full queue at
 * once would double its memory.
 */
export function markedPayload(batch: Batch): Uint8Array {
  if (batch.needsOutlivedMark) batch.payload = markOutlivedLeader(batch.payload);
  if (batch.needsOverdueMark) batch.payload = markOverdue(batch.payload);
  batch.needsOutlivedMark = false;
  batch.needsOverdueMark = false;
  return batch.payload;
}

export type Callers = Pick<Batch, "waiting" | "reservations">;

/** Removes and returns a batch's result callbacks, so that none of them can be called twice. */
export function takeCallers(batch: Callers): Callers {
  const { waiting, reservations } = batch;
  batch.waiting = [];
  return { waiting, reservations };
}
