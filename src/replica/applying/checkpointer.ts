/**
 * Writes checkpoints, which make the applied state durable, so that a restart has little to replay and the log can be
 * compacted. It also runs them and the snapshot operations one at a time.
 */

import { asError } from "../../../common/errors.ts";
import { asJob } from "../../../common/job-notes.ts";
import { assertInvariant } from "../../base/errors.ts";
import type { Machine, StateChange } from "../../state-machine/machine.ts";
import type { StoreMark } from "../../store/message-store.ts";
import type { PendingErasure } from "./pending-erasure.ts";
import type { ReplicaOptions } from "./replica-options.ts";
import { EMPTY_MARK, encodeMark, type StoredMark } from "./stored-mark.ts";

const SLICES_TO_DOUBLE = 32;

/** What a checkpoint saves. It is read anew each time, because installing a snapshot replaces it. */
export interface LiveState {
  readonly machine: Machine;
  readonly pendingErasure: PendingErasure;
  readonly needsSnapshot: boolean;
}

type Options = Pick<ReplicaOptions, "stateStore" | "messageStore" | "slices" | "syncLog" | "onBroken">;

export class Checkpointer {
  #durableIndex = 0;
  #mark: StoreMark = EMPTY_MARK;
  /** Whether the state has changed since the last checkpoint began. */
  #isDirty = false;
  #replayBytes = 0;
  /** The `replayBytes` that the running checkpoint covers, or 0 if none is running. */
  #committingBytes = 0;
  /**
   * The error from a failed checkpoint or a partially applied log entry, or `null`. Once it is set, no more
   * checkpoints are written. They could miss state changes, or refer to messages that were never stored.
   */
  #broken: Error | null = null;
  readonly #options: Options;
  readonly #live: LiveState;
  /** The tail of the promise chain that runs checkpoints and snapshot operations one at a time. */
  #turn: Promise<unknown> = Promise.resolve();

  constructor(options: Options, live: LiveState) {
    this.#options = options;
    this.#live = live;
  }

  /** The index of the last log entry that a completed checkpoint covers. */
  get durableIndex(): number {
    return this.#durableIndex;
  }

  /** Where the message files end at the last checkpoint. */
  get mark(): StoreMark {
    return this.#mark;
  }

  /** See `Replica.replayBytes`. */
  get replayBytes(): number {
    return this.#replayBytes;
  }

  /** See `Replica.unstoredBytes`. */
  get unstoredBytes(): number {
    return Math.min(this.#replayBytes + this.#committingBytes, unsharedBytesOf(this.#live.machine));
  }

  /** Records that the state was just loaded from a checkpoint, at which the message files end at `mark`. */
  loaded(mark: StoreMark): void {
    this.#mark = mark;
    this.#durableIndex = this.#live.machine.appliedIndex;
    this.#isDirty = false;
  }

  /** Records that the state has changed, and that a restart would have to replay `replayBytes` more. */
  changed(replayBytes = 0): void {
    this.#isDirty = true;
    this.#replayBytes += replayBytes;
  }

  /** Prevents all further checkpoints. Returns false if an earlier error already has. */
  fail(error: Error): boolean {
    const isFirst = this.#broken === null;
    this.#broken ??= error;
    return isFirst;
  }

  /** Runs `task` once the earlier checkpoints and snapshot operations have finished. */
  inTurn<Result>(task: () => Promise<Result>): Promise<Result> {
    const result = this.#turn.then(task);
    this.#turn = result.catch(() => undefined);
    return result;
  }

  /**
   * Saves the state to disk if it has changed, together with the position at which the stored messages end.
   * Both are captured without yielding, so that they reflect the same log entry. The messages are synced
   * first, so that the saved state never refers to messages lost in a crash. Call it only within `inTurn`.
   */
  async write(): Promise<void> {
    if (this.#broken !== null) throw this.#broken;
    if (!this.#isDirty) return;
    try {
      await asJob("checkpoint", this.#writeCheckpoint());
    } catch (error) {
      this.#broken = asError(error);
      this.#options.onBroken(this.#broken);
      throw this.#broken;
    }
  }

  async #writeCheckpoint(): Promise<void> {
    const { stateStore, messageStore, slices } = this.#options;
    const parts: (readonly StateChange[])[] = [];
    const records = slices?.records ?? Number.POSITIVE_INFINITY;
    // Collect the changed records a few at a time, pausing in between. Log entries applied during a pause add
    // more changes, so take more records each time to make sure that the loop ends.
    for (let slice = 0; ; slice += 1) {
      const part = this.#live.machine.takeSomeChanges(records * (1 + slice / SLICES_TO_DOUBLE));
      parts.push(part.changes);
      if (part.isLast) break;
      await slices?.pause();
      if (this.#broken !== null) throw this.#broken;
    }
    this.#isDirty = false;
    this.#committingBytes = this.#replayBytes;
    this.#replayBytes = 0;
    const index = this.#live.machine.appliedIndex;
    const unerased = this.#live.pendingErasure.stored;
    const mark = await messageStore.sync();
    assertInvariant(mark.position <= messageStore.lastPosition, "the store's mark is beyond its messages");
    const stored: StoredMark = { ...mark, ...(this.#live.needsSnapshot && { isHollow: true }), unerased };
    parts.push([encodeMark(stored)]);
    await this.#options.syncLog?.();
    await stateStore.commit(drained(parts));
    this.#committingBytes = 0;
    this.#mark = mark;
    this.#durableIndex = index;
    messageStore.checkpointed?.(mark);
  }
}

/**
 * Returns a measure of how large the replicated state is when written to disk. Its memory usage alone would
 * be too low. For example, many delayed messages can share one publisher identity in memory, but each needs
 * its own copy on disk, so those copies are added.
 */
export function unsharedBytesOf({ size, delays }: Machine): number {
  return size.memoryBytes + delays.reservedBytes;
}

/**
 * Yields the state changes in `parts`, emptying the array as it goes. The state store copies each change, so
 * a large checkpoint would otherwise hold all of them in memory twice.
 */
function* drained(parts: (readonly StateChange[])[]): Iterable<StateChange> {
  for (let part = parts.shift(); part !== undefined; part = parts.shift()) yield* part;
}
