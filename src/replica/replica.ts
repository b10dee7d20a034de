/**
 * Connects Raft to the state machine. It decodes each committed entry, applies it, appends the resulting
 * messages to the store and passes on the effects. Checkpoints make the applied state durable, so that a
 * restart has little to replay and the log can be compacted.
 */

import { ClusterError } from "../../cluster/base/errors.js";
import type { SnapshotFile, SnapshotSink, SnapshotSource } from "../../cluster/log/snapshot-store.js";
import type { CommittedEntry, PinnedState, StateMachine } from "../../cluster/state-machine.js";
import { asError, isDamage, systemCode } from "../../common/errors.js";
import { asJob, beginPiece, notePiece } from "../../common/job-notes.js";
import { assertInvariant, FatalError } from "../base/errors.js";
import { canHold, type GivenMemory, limits } from "../base/limits/limits.js";
import { decodeEnvelope } from "../commands/decode.js";
import type { Applied, Effect, StoredMessage } from "../state-machine/effects.js";
import { tooLittleMemory } from "../state-machine/footprint.js";
import {
  Machine,
  type MachineOptions,
  type StateChange,
  type StateRecord,
} from "../state-machine/machine.js";
import type { ErasableStore } from "../store/erasable-store.js";
import type { MessageStore, StoreMark } from "../store/message-store.js";
import type { SnapshotFiles } from "../store/snapshot-files.js";
import type { StateStore, StateView } from "../store/state/state-store.js";
import { addedBytes, RECORD_BYTES } from "./added-bytes.js";
import {
  AccessEvents,
  capturePreSnapshotState,
  type PreSnapshotState,
  type WatchedState,
} from "./client-events.js";
import { type ErasureBatch, PendingErasure, type StoredPendingErasure } from "./pending-erasure.js";
import { readStateFile, STATE_FILE, stateFileBytes, writeStateFile } from "./state-file.js";

export interface ReplicaOptions {
  readonly stateStore: StateStore;
  readonly messageStore: MessageStore & SnapshotFiles & Pick<ErasableStore, "hideLetters">;
  /**
   * Called for each event that applying a log entry produces, such as a topic being created. The calls are
   * synchronous and in log order, and come before `onApplied` for the same entry.
   */
  readonly onEffect: (effect: Effect) => void;
  readonly onApplied: (applied: Applied) => void;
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

/**
 * The record that each checkpoint saves about the message files. It says how far they had been written.
 * `isHollow` is set if this member has deleted all its messages to free disk space. `unerased` describes the
 * deleted topics whose data is still on disk.
 */
type StoredMark = StoreMark & {
  readonly isHollow?: boolean;
  readonly unerased?: StoredPendingErasure | undefined;
};

/**
 * The key under which each checkpoint saves how far the message files had been written. The state machine's
 * records are in the same key-value store, and never use this key.
 */
const MARK_KEY = "mark";
const EMPTY_MARK: StoreMark = { segment: 0, bytes: 0, position: 0 };
/**
 * The bytes added to each log entry's size when estimating how much work a restart needs to replay the log.
 * An entry has a fixed overhead, which costs as much time as replaying this many bytes of small messages.
 */
const ENTRY_BYTES = 256;
const SLICES_TO_DOUBLE = 32;
/**
 * How much data the replica may generate by applying log entries before it yields to the event loop. The
 * entries' own size would be a poor measure, because a small JSON patch can produce a large message. The
 * value is a fraction of the size of one message file, so the limit is lower on small disks, which use
 * smaller files.
 */
const STEP_RATIO = 1 / 16;
/**
 * The limit on the message bytes waiting to be written to disk, as a fraction of a segment file's size. Above
 * it, the replica waits for the disk before it applies more log entries.
 */
const UNWRITTEN_RATIO = 1 / 2;
/**
 * How many messages may wait to be written to disk before the node pauses applying log entries. It allows one
 * message per 512 bytes of a message file's size, and at least `min`. A byte limit alone would not bound
 * memory, because even an empty message is a heap object.
 */
const UNWRITTEN_MESSAGES = { perSegmentByte: 1 / 512, min: 32_768 } as const;
/**
 * The replica pauses to write a checkpoint after applying this many bytes of the Raft log without one. The
 * limit is reached only at startup, while the node replays its log or catches up. Once the node is running,
 * it writes checkpoints much more often anyway.
 */
const REPLAY_BYTES_MAX = 8 * limits.checkpointAt.logBytes;
/**
 * How much disk space must remain free after a snapshot is written, counted in message segment files. With
 * less than about this much free space, the node treats its disk as full.
 */
const SEGMENTS_LEFT_BY_SNAPSHOT = 3;
/**
 * Saving a record of the replicated state to disk briefly takes this many copies of it in memory. The node
 * uses this factor to estimate the cost of saving delayed messages. They can be much larger when serialized,
 * because each then repeats its publisher's identity.
 */
const CHECKPOINT_COPIES = 3;
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

export class Replica implements StateMachine {
  readonly accessEvents = new AccessEvents();
  readonly #options: ReplicaOptions;
  #machine: Machine;
  #pendingErasure: PendingErasure;
  #durableIndex = 0;
  #mark = EMPTY_MARK;
  #needsSnapshot = false;
  /** Whether the state has changed since the last checkpoint began. */
  #dirty = false;
  #replayBytes = 0;
  /**
   * Decides when the replica pauses applying log entries to let the event loop run. It counts the bytes that
   * the entries have generated beyond their own size since the last pause. For example, a small JSON patch
   * generates a whole message.
   */
  #stepBytes = 0;
  /** An upper bound on the messages that the store has not written yet. */
  #unwrittenMessages = 0;
  /**
   * An estimate of how much the running checkpoint has to write, or 0 if none is running. It is used to keep
   * enough disk space free. The estimate is the size of the log entries being checkpointed, plus the data
   * that applying them generated.
   */
  #committingBytes = 0;
  /**
   * How many bytes the state took in the last snapshot for each byte that it took in memory, and at least 1.
   * It is used to estimate the size of the next snapshot's state file.
   */
  #filePerMemory = 1;
  /**
   * The error from a failed checkpoint or a partially applied log entry, or `null`. Once it is set, no more
   * checkpoints are written. They could miss state changes, or refer to messages that were never stored.
   */
  #broken: Error | null = null;
  /** The tail of the promise chain that runs checkpoints and snapshot operations one at a time. */
  #turn: Promise<unknown> = Promise.resolve();

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.#machine = Machine.load([]);
    this.#pendingErasure = new PendingErasure(this.#machine);
  }

  /**
   * Loads the last checkpoint. Throws `directory_locked`, `store_corrupt`, `store_version`,
   * `memory_too_small`.
   */
  async open(): Promise<void> {
    await this.#options.stateStore.open();
    this.#load();
    await this.#openMessages();
  }

  /**
   * The current state machine, for queries. Do not keep a reference, because installing a snapshot replaces
   * it.
   */
  get machine(): Machine {
    return this.#machine;
  }

  /** The deleted data that is still to be erased from disk. Installing a snapshot replaces this object. */
  get pendingErasure(): PendingErasure {
    return this.#pendingErasure;
  }

  get durableIndex(): number {
    return this.#durableIndex;
  }

  get appliedIndex(): number {
    return this.#machine.appliedIndex;
  }

  /**
   * Measures how much work it would take to replay the Raft log if the node restarted now. It is the size of
   * the entries applied since the last checkpoint, plus the data that applying them generated.
   */
  get replayBytes(): number {
    return this.#replayBytes;
  }

  /**
   * An estimate of the bytes of state that checkpoints have yet to write. This much disk space must stay
   * free, because a checkpoint that runs out of space cannot wait or retry.
   */
  get unstoredBytes(): number {
    return Math.min(this.#replayBytes + this.#committingBytes, unsharedBytesOf(this.#machine));
  }

  /**
   * Whether this member has deleted all its stored messages to free disk space. Its data is then incomplete,
   * and must not be served or copied until a snapshot from a peer has replaced it.
   */
  get needsSnapshot(): boolean {
    return this.#needsSnapshot;
  }

  /**
   * Discards all of this member's stored messages, so that a snapshot from the leader fits on its full disk
   * (see cluster/disk-pressure.ts). Errors go to the `onBroken` callback instead of rejecting the promise.
   */
  async shed(): Promise<void> {
    const { messageStore, onBroken } = this.#options;
    const machine = this.#machine;
    await this.#inTurn(async () => {
      // The stored messages were to be discarded to make room for a snapshot. A different state machine
      // instance means that a snapshot has been installed meanwhile, so keep them.
      if (this.#machine !== machine) return;
      this.#needsSnapshot = true;
      this.#dirty = true;
      await this.#checkpoint();
      // Tell the store that no topic's messages are needed any more. Their files are deleted later, when
      // retention next runs.
      for (const { id } of machine.topics.all()) messageStore.forget(id);
    }).catch((error: unknown) => onBroken(asError(error)));
  }

  /**
   * Applies committed entries. Errors from the state machine or a listener are rethrown, and prevent all
   * further checkpoints.
   */
  apply(entries: readonly CommittedEntry[]): void {
    try {
      const startMs = beginPiece();
      this.#apply(entries);
      notePiece("applying the log", startMs);
    } catch (error) {
      this.#broken ??= asError(error);
      throw error;
    }
  }

  rest(): Promise<void> | null {
    const { messageStore, slices, onBroken, segmentBytes = limits.messageSegmentBytes } = this.#options;
    let rest: Promise<unknown> | undefined;
    if (this.#replayBytes >= REPLAY_BYTES_MAX) rest = this.checkpoint();
    else if (this.#isStoreBehind(segmentBytes)) rest = this.#inTurn(() => messageStore.sync());
    else if (this.#stepBytes > STEP_RATIO * segmentBytes) rest = slices?.pause();
    if (rest === undefined) return null;
    this.#stepBytes = 0;
    return rest.then(
      () => undefined,
      (error: unknown) => {
        if (this.#broken !== null) return;
        this.#broken = asError(error);
        onBroken(this.#broken);
      },
    );
  }

  canRead(data: Uint8Array): boolean {
    // An empty proposal is invalid. The only log entries without data are the no-ops that a Raft leader
    // appends itself.
    if (data.byteLength === 0) return false;
    try {
      decodeEnvelope(data);
      return true;
    } catch (error) {
      if (error instanceof FatalError) return false;
      throw error;
    }
  }

  /** Makes the applied state durable, if it has changed. */
  checkpoint(): Promise<void> {
    return this.#inTurn(() => this.#checkpoint());
  }

  /**
   * Writes a checkpoint, even if nothing has changed, and then runs `work`. `mark` says where the message
   * files end at that checkpoint. No snapshot or backup begins, and no snapshot is installed, until `work`
   * has finished.
   */
  atCheckpoint<Result>(work: (mark: StoreMark) => Promise<Result>): Promise<Result> {
    return this.#inTurn(async () => {
      this.#dirty = true;
      await this.#checkpoint();
      return work(this.#mark);
    });
  }

  /**
   * Rewrites the state store into a new file, so that deleted values do not remain in free pages. Resolves
   * with `null` on success, or with the reason for skipping it. See `StateStore.renew`.
   */
  renewState(freeSpaceBytes: number, isWanted: () => boolean): Promise<"busy" | "room" | null> {
    return this.atCheckpoint(async () => this.#options.stateStore.renew?.(freeSpaceBytes, isWanted) ?? null);
  }

  /** Records that the data of the given deletions has been erased from disk. */
  erased(batch: ErasureBatch): void {
    this.#pendingErasure.settle(batch);
    this.#dirty = true;
  }

  /** Writes a checkpoint and returns a consistent view of its records. The caller must release the view. */
  view(): Promise<{ readonly index: number; readonly records: StateView }> {
    return this.#inTurn(async () => {
      await this.#checkpoint();
      return { index: this.#durableIndex, records: this.#options.stateStore.view() };
    });
  }

  /**
   * Writes a checkpoint, and returns a handle for copying it into a snapshot or a backup. The checkpoint's
   * state and message files are kept until the handle is released. Free disk space is checked only for a
   * snapshot, since a backup is not written to this disk.
   */
  pin(purpose: "snapshot" | "backup" = "snapshot"): Promise<PinnedState> {
    return this.#inTurn(async () => {
      await this.#checkpoint();
      const { stateStore, messageStore, onStateDamaged } = this.#options;
      const letGo = messageStore.hold();
      const view = stateStore.view();
      const files = messageStore.files(this.#mark);
      const memoryBytes = unsharedBytesOf(this.#machine);
      const writeState = async (sink: SnapshotSink): Promise<void> => {
        const bytes = await writeStateFile(
          view,
          sink,
          purpose === "snapshot" ? this.#freeSpaceCheck(view) : undefined,
        );
        this.#filePerMemory = Math.max(1, bytes / (memoryBytes + 1));
      };
      return {
        index: this.#durableIndex,
        async write(sink) {
          await writeState(sink).catch((error: unknown) => {
            if (systemCode(error) === "store_corrupt") onStateDamaged?.();
            throw error;
          });
          // The replicated state has been copied, so close its read-only view of the LMDB database now.
          // Copying the message files for a backup may take minutes, and LMDB cannot reuse freed pages while
          // a view is open.
          view.release();
          for (const { name, path, bytes } of files) {
            const from = await sink.link(name, path, bytes).catch(async (error: unknown) => {
              // The message file seems to be missing or truncated. Have the message store check it, so that
              // the store learns of the damage too.
              if (isDamage(error)) await messageStore.check({ name, path, from: 0, bytes });
              throw error;
            });
            // Check the message file for corruption now that it has been added to the snapshot. Checking
            // first would leave a gap: if the file became corrupt just after the check, the snapshot would
            // compute its checksum from the corrupt bytes, and would look valid.
            await messageStore.check({ name, path, from, bytes });
          }
        },
        release() {
          view.release();
          letGo();
        },
      };
    });
  }

  hasOutgrown({ files }: SnapshotSource): boolean {
    const { messageStore, diskLeftBytes, segmentBytes } = this.#options;
    const sizes = new Map(messageStore.files(this.#mark).map(({ name, bytes }) => [name, bytes]));
    // Find the snapshot's files that the message store still uses. Compare sizes as well as names, because
    // compaction replaces a file with a smaller one of the same name.
    const kept = files.filter(({ name, bytes }) => (sizes.get(name) ?? -1) >= bytes).map(({ name }) => name);
    const leftBytes = diskLeftBytes?.() ?? (this.#needsSnapshot ? Number.POSITIVE_INFINITY : null);
    // If the disk is nearly full (`leftBytes` is set), estimate how large the replicated state would be in a
    // new snapshot, to see whether it fits. Base that on the state's current size in memory, since it may
    // have shrunk a lot since the last snapshot.
    const stateBytesMax =
      leftBytes === null ? undefined : this.#filePerMemory * (unsharedBytesOf(this.#machine) + 1);
    return isOutgrown(files, new Set(kept), leftBytes, segmentBytes, stateBytesMax);
  }

  restore(source: SnapshotSource): Promise<void> {
    return this.#inTurn(async () => {
      const { stateStore, messageStore } = this.#options;
      const files = source.files.filter((file) => file.name !== STATE_FILE);
      await messageStore.replace(
        files,
        (name, offset, length) => source.read(name, offset, length),
        (name, path) => source.linkTo(name, path),
      );
      const records = readStateFile(source);
      const { appliedIndex, timeMs } = this.#machine;
      await stateStore.replace(
        appliedIndex === 0 ? records : withPendingErasure(timeMs, this.#pendingErasure, records),
      );
      const before = this.#dropMachine();
      this.#load();
      if (this.#durableIndex !== source.meta.index) {
        throw new ClusterError(
          "snapshot_corrupt",
          `the snapshot says entry ${source.meta.index}, its state says ${this.#durableIndex}`,
        );
      }
      await this.#openMessages();
      this.#dirty = false;
      this.#options.onRestored?.(before);
    });
  }

  /** Writes a last checkpoint and closes the stores, even if the checkpoint fails. */
  async close(): Promise<void> {
    try {
      await this.checkpoint();
    } finally {
      await this.abort();
    }
  }

  /**
   * Closes the stores without a checkpoint. It is used after a failure, when nothing more may be made
   * durable.
   */
  async abort(): Promise<void> {
    await this.#options.messageStore.close();
    await this.#options.stateStore.close();
  }

  #isStoreBehind(segmentBytes: number): boolean {
    const { unwrittenBytes = 0 } = this.#options.messageStore;
    const { perSegmentByte, min } = UNWRITTEN_MESSAGES;
    return (
      unwrittenBytes > UNWRITTEN_RATIO * segmentBytes ||
      Math.min(this.#unwrittenMessages, unwrittenBytes / RECORD_BYTES) >
        Math.max(min, perSegmentByte * segmentBytes)
    );
  }

  #append(messages: readonly StoredMessage[]): void {
    const { messageStore } = this.#options;
    const earlier = Math.min(this.#unwrittenMessages, (messageStore.unwrittenBytes ?? 0) / RECORD_BYTES);
    this.#unwrittenMessages = earlier + messages.length;
    messageStore.append(messages);
  }

  #apply(entries: readonly CommittedEntry[]): void {
    const machine = this.#machine;
    this.#options.onEntries?.(entries);
    for (const { index, data } of entries) {
      this.#replayBytes += ENTRY_BYTES + data.byteLength;
      if (data.byteLength === 0) {
        machine.skip(index);
        continue;
      }
      const before = machine.delays.reservedBytes;
      const applied = machine.apply(decodeEnvelope(data), index);
      const added =
        addedBytes(applied, data) + CHECKPOINT_COPIES * Math.max(0, machine.delays.reservedBytes - before);
      this.#replayBytes += added;
      this.#stepBytes += added;
      this.accessEvents.notice(machine.access);
      for (const effect of applied.effects) this.#perform(effect);
      this.#options.onApplied(applied);
    }
    this.#dirty = true;
    const { memory } = this.#options;
    if (memory !== undefined && !canHold(memory, machine.size)) throw tooLittleMemory(memory, machine.size);
  }

  /**
   * Returns a function to call while writing a snapshot. It throws `disk_full` as soon as it is clear that
   * the finished snapshot would leave too little disk space.
   *
   * Some space must remain for the node's periodic saves of its state (checkpoints), because the node stops
   * if one fails.
   */
  #freeSpaceCheck(view: StateView): (writtenBytes: number) => Promise<void> {
    const { messageStore, diskLeftBytes, segmentBytes = limits.messageSegmentBytes } = this.#options;
    const leftBytes = (): number => diskLeftBytes?.() ?? Number.POSITIVE_INFINITY;
    let fileBytes: number | undefined;
    return async (writtenBytes) => {
      if (leftBytes() === Number.POSITIVE_INFINITY) return;
      fileBytes ??= await stateFileBytes(view);
      const pendingBytes = fileBytes - writtenBytes + this.unstoredBytes + (messageStore.unwrittenBytes ?? 0);
      if (leftBytes() - pendingBytes < Math.min(fileBytes, SEGMENTS_LEFT_BY_SNAPSHOT * segmentBytes))
        throw new ClusterError("disk_full", "the disk has no free space for another copy of the state");
    };
  }

  /**
   * Discards the in-memory state before a snapshot is loaded, because the old and new state might not fit in
   * memory together. Returns a small extract of the old state, which is later compared with the new one to
   * tell clients what changed.
   */
  #dropMachine(): PreSnapshotState {
    const remnant = capturePreSnapshotState(this.#machine, this.#options.watched?.());
    this.#machine = new Machine();
    this.#pendingErasure = new PendingErasure(this.#machine);
    return remnant;
  }

  #load(): void {
    const { stateStore, messageStore, memory } = this.#options;
    let stored: StoredMark = EMPTY_MARK;
    // Stream the records one at a time, because together they take more memory than the loaded state.
    function* records(): Iterable<StateRecord> {
      for (const record of stateStore.load()) {
        if (record.key === MARK_KEY) stored = JSON.parse(DECODER.decode(record.value));
        else yield record;
      }
    }
    this.#machine = Machine.load(records(), this.#options.ceilings, memory);
    const { isHollow: needsSnapshot = false, unerased, ...mark } = stored;
    this.#pendingErasure = new PendingErasure(this.#machine, unerased);
    messageStore.hideLetters(this.#pendingErasure.names);
    this.#mark = mark;
    this.#needsSnapshot = needsSnapshot;
    this.#durableIndex = this.#machine.appliedIndex;
    this.accessEvents.notice(this.#machine.access);
  }

  /**
   * Opens the message store and truncates it to the last checkpoint, so that it ends at the same position as
   * the loaded state.
   */
  async #openMessages(): Promise<void> {
    const { messageStore } = this.#options;
    await messageStore.open(this.#mark, (id) => this.#machine.topics.byId(id)?.ref);
    assertInvariant(
      messageStore.lastPosition === this.#machine.head,
      "the store ends elsewhere than the state",
    );
  }

  #perform(effect: Effect): void {
    const { messageStore, onEffect } = this.#options;
    if (effect.kind === "append") this.#append(effect.messages);
    if (effect.kind === "topic-deleted" || effect.kind === "topic-ended")
      messageStore.forget(effect.topic.id);
    if (effect.kind === "topic-created") this.#pendingErasure.created(effect.topic);
    if (effect.kind === "topic-deleted")
      this.#pendingErasure.deleted(effect.topic, messageStore.lastPosition);
    if (effect.kind === "name-deleted") this.#pendingErasure.deleted(effect, messageStore.lastPosition);
    onEffect(effect);
  }

  #inTurn<Result>(task: () => Promise<Result>): Promise<Result> {
    const result = this.#turn.then(task);
    this.#turn = result.catch(() => undefined);
    return result;
  }

  /**
   * Saves the state to disk if it has changed, together with the position at which the stored messages end.
   * Both are captured without yielding, so that they reflect the same log entry. The messages are synced
   * first, so that the saved state never refers to messages lost in a crash.
   */
  async #checkpoint(): Promise<void> {
    if (this.#broken !== null) throw this.#broken;
    if (!this.#dirty) return;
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
      const part = this.#machine.takeSomeChanges(records * (1 + slice / SLICES_TO_DOUBLE));
      parts.push(part.changes);
      if (part.isLast) break;
      await slices?.pause();
      if (this.#broken !== null) throw this.#broken;
    }
    this.#dirty = false;
    this.#committingBytes = this.#replayBytes;
    this.#replayBytes = 0;
    const index = this.#machine.appliedIndex;
    const unerased = this.#pendingErasure.stored;
    const mark = await messageStore.sync();
    assertInvariant(mark.position <= messageStore.lastPosition, "the store's mark is beyond its messages");
    const stored: StoredMark = { ...mark, ...(this.#needsSnapshot && { isHollow: true }), unerased };
    parts.push([{ key: MARK_KEY, value: ENCODER.encode(JSON.stringify(stored)) }]);
    await this.#options.syncLog?.();
    await stateStore.commit(drained(parts));
    this.#committingBytes = 0;
    this.#mark = mark;
    this.#durableIndex = index;
  }
}

/**
 * Returns a measure of how large the replicated state is when written to disk. Its memory usage alone would
 * be too low. For example, many delayed messages can share one publisher identity in memory, but each needs
 * its own copy on disk, so those copies are added.
 */
function unsharedBytesOf({ size, delays }: Machine): number {
  return size.memoryBytes + delays.reservedBytes;
}

/**
 * Yields the records of a peer's snapshot (`chunks`), with a reminder added that deleted topics' data must
 * still be wiped from disk. This node skips the log entries that the snapshot covers, and any of them may
 * have deleted a topic.
 *
 * The reminder covers deletions since `timeMs`, the time of this node's last applied entry. It goes further
 * back if this node (`own`) or the peer has older deletions left to wipe.
 */
async function* withPendingErasure(
  timeMs: number,
  own: PendingErasure,
  chunks: AsyncIterable<readonly StateRecord[]>,
): AsyncIterable<readonly StateRecord[]> {
  const markPending = ({ key, value }: StateRecord): StateRecord => {
    const mark: StoredMark = JSON.parse(DECODER.decode(value));
    const sinceMs = Math.min(timeMs, own.stored?.sinceMs ?? timeMs, mark.unerased?.sinceMs ?? timeMs);
    const unerased = { sinceMs, names: mark.unerased?.names ?? [] };
    return { key, value: ENCODER.encode(JSON.stringify({ ...mark, unerased })) };
  };
  for await (const chunk of chunks)
    yield chunk.map((record) => (record.key === MARK_KEY ? markPending(record) : record));
}

/**
 * Returns where the message files ended when the replicated state was last saved to disk. That is stored
 * among the saved state's `records`, all of which are read.
 */
export function markIn(records: Iterable<StateRecord>): StoreMark {
  let mark = EMPTY_MARK;
  for (const { key, value } of records) if (key === MARK_KEY) mark = JSON.parse(DECODER.decode(value));
  return mark;
}

/**
 * Yields the state changes in `parts`, emptying the array as it goes. The state store copies each change, so
 * a large checkpoint would otherwise hold all of them in memory twice.
 */
function* drained(parts: (readonly StateChange[])[]): Iterable<StateChange> {
  for (let part = parts.shift(); part !== undefined; part = parts.shift()) yield* part;
}

/**
 * A Raft snapshot keeps old message files on disk until a new snapshot replaces it. It is normally replaced
 * to free space only if more than this fraction of its bytes would be freed. That keeps snapshots from being
 * taken too often.
 */
const FREED_RATIO_MIN = 1 / 4;
/**
 * A Raft snapshot keeps old message files on disk until a new snapshot replaces it. If more than this
 * fraction of its bytes is obsolete, the new snapshot will be small and cheap. It is then worth taking to
 * free just 1/16 of a message file, instead of the usual whole file.
 */
const FREED_RATIO_HIGH = 3 / 4;

/**
 * Returns whether replacing the current Raft snapshot would free enough disk space to be worthwhile. A
 * snapshot holds hard links to message files, which keeps them on disk even after retention has removed them.
 *
 * - `files`: the files of the current snapshot.
 * - `kept`: the names of those that are still in use, and so would not be freed.
 * - `leftBytes`: the free space if the disk is nearly full, and otherwise `null`.
 * - `segmentBytes`: the size of a full message file, which is normally the smallest worthwhile gain.
 * - `stateBytesMax`: an upper bound on the space that the new snapshot needs for the replicated state.
 */
export function isOutgrown(
  files: readonly Pick<SnapshotFile, "name" | "bytes">[],
  kept: ReadonlySet<string>,
  leftBytes: number | null,
  segmentBytes: number = limits.messageSegmentBytes,
  stateBytesMax = Number.POSITIVE_INFINITY,
): boolean {
  let bytes = 0;
  let stateBytes = 0;
  let freedBytes = 0;
  for (const file of files) {
    bytes += file.bytes;
    if (file.name === STATE_FILE) stateBytes += file.bytes;
    else if (!kept.has(file.name)) freedBytes += file.bytes;
  }
  freedBytes += Math.max(0, stateBytes - stateBytesMax);
  stateBytes = Math.min(stateBytes, stateBytesMax);
  // The disk is nearly full. The new snapshot's copy of the state must be smaller than the space gained. It
  // must also leave half of the free space for the Raft log and checkpoints.
  if (leftBytes !== null) return freedBytes > stateBytes && stateBytes < leftBytes / 2;
  if (freedBytes > Math.max(segmentBytes / 16, bytes * FREED_RATIO_HIGH)) return true;
  return freedBytes > Math.max(segmentBytes, bytes * FREED_RATIO_MIN);
}
