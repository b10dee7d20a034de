/** The stores that the replica writes to, and the listeners that it notifies. */

import type { CommittedEntry } from "../../../cluster/state-machine.ts";
import type { GivenMemory } from "../../base/limits/limits.ts";
import type { Applied, Effect } from "../../state-machine/effects.ts";
import type { MachineOptions } from "../../state-machine/machine.ts";
import type { TopicRef } from "../../state-machine/message.ts";
import type { ErasableStore } from "../../store/erasable-store.ts";
import type { MessageStore, TopicStats } from "../../store/message-store.ts";
import type { RepairableStore } from "../../store/repairs.ts";
import type { SnapshotFiles } from "../../store/snapshot-files.ts";
import type { StateStore } from "../../store/state/state-store.ts";
import type { PreSnapshotState, WatchedState } from "../client-events.ts";

export interface ReplicaOptions {
  readonly stateStore: StateStore;
  readonly messageStore: MessageStore &
    SnapshotFiles &
    Pick<ErasableStore, "hideLetters"> &
    Pick<RepairableStore, "repairs">;
  /**
   * Called for each event that applying a log entry produces, such as a topic being created. The calls are
   * synchronous and in log order, and come before `onApplied` for the same entry.
   */
  readonly onEffect: (effect: Effect) => void;
  readonly onApplied: (applied: Applied) => void;
  /** Called when a topic is removed automatically, with what this member had stored of it. */
  readonly onTopicEnded?: (topic: TopicRef, stored: TopicStats) => void;
  /**
   * Called just before committed log entries are applied. They can then be forwarded to edge nodes, which
   * apply them in parallel with this member.
   */
  readonly onEntries?: (entries: readonly CommittedEntry[]) => void;
  /**
   * Called after a snapshot has been installed. `before` describes the state that it replaced. `onEffect` is
   * not called for the log entries that the snapshot covers.
   */
  readonly onRestored?: (before: PreSnapshotState) => void;
  /**
   * Called when a snapshot is about to replace the state. Returns which sessions and topics to save from the
   * old state, so that `onRestored` can compare them with the new one.
   */
  readonly watched?: () => WatchedState;
  /**
   * Overrides the default limits on what the replicated state may hold, such as the number of topics,
   * sessions and retained messages.
   */
  readonly ceilings?: MachineOptions | undefined;
  /**
   * The memory available to this process. If the state does not fit, the node stops with `memory_too_small`
   * before V8 aborts it.
   */
  readonly memory?: GivenMemory;
  /**
   * Returns the free bytes if the disk is almost full, otherwise `null`. On an almost full disk, the Raft
   * snapshot is replaced sooner, to release the old message files that it holds.
   */
  readonly diskLeftBytes?: () => number | null;
  /** Overrides the default size of the message store's segment files. */
  readonly segmentBytes?: number;
  /**
   * Makes a checkpoint encode about `records` records at a time, and call `pause` in between to let other
   * work run. By default it encodes everything at once.
   */
  readonly slices?: { readonly records: number; readonly pause: () => Promise<void> };
  /** Makes the applied log entries durable, so that a checkpoint is never ahead of the log on disk. */
  readonly syncLog?: () => Promise<void>;
  /** Called when a snapshot or a backup finds corruption in the state store. */
  readonly onStateDamaged?: () => void;
  /** Called once if a checkpoint could not be written. The node must then stop. */
  readonly onBroken: (error: Error) => void;
}
