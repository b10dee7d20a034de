/**
 * Connects Raft to the state machine. It decodes each committed entry, applies it, appends the resulting
 * messages to the store and passes on the effects. It also loads the state, from the last checkpoint or
 * from a snapshot.
 */

import { ClusterError } from "../../../cluster/base/errors.ts";
import type { SnapshotSource } from "../../../cluster/log/snapshot-store.ts";
import type { CommittedEntry, PinnedState, StateMachine } from "../../../cluster/state-machine.ts";
import { asError } from "../../../common/errors.ts";
import { beginPiece, notePiece } from "../../../common/job-notes.ts";
import { assertInvariant, FatalError } from "../../base/errors.ts";
import { canHold, limits } from "../../base/limits/limits.ts";
import { decodeEnvelope } from "../../commands/decode.ts";
import type { Effect } from "../../state-machine/effects.ts";
import { tooLittleMemory } from "../../state-machine/footprint.ts";
import { Machine, type StateRecord } from "../../state-machine/machine.ts";
import type { TopicRef } from "../../state-machine/message.ts";
import type { StoreMark } from "../../store/message-store.ts";
import type { StateView } from "../../store/state/state-store.ts";
import { AccessEvents, capturePreSnapshotState, type PreSnapshotState } from "../client-events.ts";
import { addedBytes } from "./added-bytes.ts";
import { Checkpointer } from "./checkpointer.ts";
import { type ErasureBatch, PendingErasure } from "./pending-erasure.ts";
import type { ReplicaOptions } from "./replica-options.ts";
import { Snapshotter } from "./snapshotter.ts";
import { readStateFile, STATE_FILE } from "./state-file.ts";
import { StoreBacklog } from "./store-backlog.ts";
import { decodeMark, EMPTY_MARK, MARK_KEY, type StoredMark, withPendingErasure } from "./stored-mark.ts";

/**
 * The bytes added to each log entry's size when estimating how much work a restart needs to replay the log.
 * An entry has a fixed overhead, which costs as much time as replaying this many bytes of small messages.
 */
const ENTRY_BYTES = 256;
/**
 * How much data the replica may generate by applying log entries before it yields to the event loop. The
 * entries' own size would be a poor measure, because a small JSON patch can produce a large message. The
 * value is a fraction of the size of one message file, so the limit is lower on small disks, which use
 * smaller files.
 */
const STEP_RATIO = 1 / 16;
/**
 * The replica pauses to write a checkpoint after applying this many bytes of the Raft log without one. The
 * limit is reached only at startup, while the node replays its log or catches up. Once the node is running,
 * it writes checkpoints much more often anyway.
 */
const REPLAY_BYTES_MAX = 8 * limits.checkpointAt.logBytes;
/**
 * Saving a record of the replicated state to disk briefly takes this many copies of it in memory. The node
 * uses this factor to estimate the cost of saving delayed messages. They can be much larger when serialized,
 * because each then repeats its publisher's identity.
 */
const CHECKPOINT_COPIES = 3;
/**
 * The replica pauses for a checkpoint once one topic per this many bytes of its memory has ended since the last.
 * Such topics count towards no limit, but stay in memory until their removal is saved. Under a flood of
 * evictions, a checkpoint in the background gets too little time, so each would be larger than the one before.
 */
const MEMORY_PER_ENDED_TOPIC = 24 * 1024;

export class Replica implements StateMachine {
  readonly accessEvents = new AccessEvents();
  readonly #options: ReplicaOptions;
  readonly #checkpoints: Checkpointer;
  readonly #snapshots: Snapshotter;
  readonly #backlog: StoreBacklog;
  #machine: Machine;
  #pendingErasure: PendingErasure;
  #needsSnapshot = false;
  /**
   * Decides when the replica pauses applying log entries to let the event loop run. It counts the bytes that
   * the entries have generated beyond their own size since the last pause. For example, a small JSON patch
   * generates a whole message.
   */
  #stepBytes = 0;
  /** The number of topics that have ended since the checkpoint at `durableIndex` was completed. */
  #ended = { durableIndex: 0, count: 0 };

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.#checkpoints = new Checkpointer(options, this);
    this.#snapshots = new Snapshotter(options, this, this.#checkpoints);
    this.#backlog = new StoreBacklog(options.messageStore);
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
    return this.#checkpoints.durableIndex;
  }

  get appliedIndex(): number {
    return this.#machine.appliedIndex;
  }

  /**
   * Measures how much work it would take to replay the Raft log if the node restarted now. It is the size of
   * the entries applied since the last checkpoint, plus the data that applying them generated.
   */
  get replayBytes(): number {
    return this.#checkpoints.replayBytes;
  }

  /**
   * An estimate of the bytes of state that checkpoints have yet to write. This much disk space must stay
   * free, because a checkpoint that runs out of space cannot wait or retry.
   */
  get unstoredBytes(): number {
    return this.#checkpoints.unstoredBytes;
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
    await this.#checkpoints
      .inTurn(async () => {
        // The stored messages were to be discarded to make room for a snapshot. A different state machine
        // instance means that a snapshot has been installed meanwhile, so keep them.
        if (this.#machine !== machine) return;
        this.#needsSnapshot = true;
        this.#checkpoints.changed();
        await this.#checkpoints.write();
        // Tell the store that no topic's messages are needed any more. Their files are deleted later, when
        // retention next runs.
        for (const { id } of machine.topics.all()) messageStore.forget(id);
      })
      .catch((error: unknown) => onBroken(asError(error)));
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
      this.#checkpoints.fail(asError(error));
      throw error;
    }
  }

  rest(): Promise<void> | null {
    const { messageStore, slices, onBroken, segmentBytes = limits.messageSegmentBytes } = this.#options;
    const endedMax = (this.#options.memory?.totalBytes ?? Number.POSITIVE_INFINITY) / MEMORY_PER_ENDED_TOPIC;
    let rest: Promise<unknown> | undefined;
    if (this.#checkpoints.replayBytes >= REPLAY_BYTES_MAX || this.#ended.count > endedMax) {
      this.#ended.count = 0;
      rest = this.checkpoint();
    } else if (this.#backlog.isTooLarge(segmentBytes))
      rest = this.#checkpoints.inTurn(() => messageStore.sync());
    else if (this.#stepBytes > STEP_RATIO * segmentBytes) rest = slices?.pause();
    if (rest === undefined) return null;
    this.#stepBytes = 0;
    return rest.then(
      () => undefined,
      (thrown: unknown) => {
        const error = asError(thrown);
        if (this.#checkpoints.fail(error)) onBroken(error);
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
    return this.#checkpoints.inTurn(() => this.#checkpoints.write());
  }

  /**
   * Writes a checkpoint, even if nothing has changed, and then runs `work`. `mark` says where the message
   * files end at that checkpoint. No snapshot or backup begins, and no snapshot is installed, until `work`
   * has finished.
   */
  atCheckpoint<Result>(work: (mark: StoreMark) => Promise<Result>): Promise<Result> {
    return this.#checkpoints.inTurn(async () => {
      this.#checkpoints.changed();
      await this.#checkpoints.write();
      return work(this.#checkpoints.mark);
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
    this.#checkpoints.changed();
  }

  /** Writes a checkpoint and returns a consistent view of its records. The caller must release the view. */
  view(): Promise<{ readonly index: number; readonly records: StateView }> {
    return this.#checkpoints.inTurn(async () => {
      await this.#checkpoints.write();
      return { index: this.#checkpoints.durableIndex, records: this.#options.stateStore.view() };
    });
  }

  /**
   * Writes a checkpoint, and returns a handle for copying it into a snapshot or a backup. The checkpoint's
   * state and message files are kept until the handle is released. Free disk space is checked only for a
   * snapshot, since a backup is not written to this disk.
   */
  pin(purpose: "snapshot" | "backup" = "snapshot"): Promise<PinnedState> {
    return this.#snapshots.pin(purpose);
  }

  hasOutgrown(source: SnapshotSource): boolean {
    return this.#snapshots.hasOutgrown(source);
  }

  restore(source: SnapshotSource): Promise<void> {
    return this.#checkpoints.inTurn(async () => {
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
      if (this.#checkpoints.durableIndex !== source.meta.index) {
        throw new ClusterError(
          "snapshot_corrupt",
          `the snapshot says entry ${source.meta.index}, its state says ${this.#checkpoints.durableIndex}`,
        );
      }
      await this.#openMessages();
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

  #apply(entries: readonly CommittedEntry[]): void {
    const machine = this.#machine;
    this.#options.onEntries?.(entries);
    for (const { index, data } of entries) {
      if (data.byteLength === 0) {
        machine.skip(index);
        this.#checkpoints.changed(ENTRY_BYTES);
        continue;
      }
      const before = machine.delays.reservedBytes;
      const applied = machine.apply(decodeEnvelope(data), index);
      const added =
        addedBytes(applied, data) + CHECKPOINT_COPIES * Math.max(0, machine.delays.reservedBytes - before);
      this.#checkpoints.changed(ENTRY_BYTES + data.byteLength + added);
      this.#stepBytes += added;
      this.accessEvents.notice(machine.access);
      for (const effect of applied.effects) this.#perform(effect);
      this.#options.onApplied(applied);
    }
    const { memory } = this.#options;
    if (memory !== undefined && !canHold(memory, machine.size)) throw tooLittleMemory(memory, machine.size);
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
        if (record.key === MARK_KEY) stored = decodeMark(record.value);
        else yield record;
      }
    }
    this.#machine = Machine.load(records(), this.#options.ceilings, memory);
    const { isHollow: needsSnapshot = false, unerased, ...mark } = stored;
    this.#pendingErasure = new PendingErasure(this.#machine, unerased);
    messageStore.hideLetters(this.#pendingErasure.names);
    this.#needsSnapshot = needsSnapshot;
    this.#checkpoints.loaded(mark);
    this.accessEvents.notice(this.#machine.access);
  }

  /**
   * Opens the message store and truncates it to the last checkpoint, so that it ends at the same position as
   * the loaded state.
   */
  async #openMessages(): Promise<void> {
    const { messageStore } = this.#options;
    await messageStore.open(this.#checkpoints.mark, (id) => this.#machine.topics.byId(id)?.ref);
    assertInvariant(
      messageStore.lastPosition === this.#machine.head,
      "the store ends elsewhere than the state",
    );
  }

  #topicEnded(topic: TopicRef): void {
    const { messageStore, onTopicEnded } = this.#options;
    const { durableIndex } = this;
    if (this.#ended.durableIndex !== durableIndex) this.#ended = { durableIndex, count: 0 };
    this.#ended.count += 1;
    onTopicEnded?.(topic, messageStore.stats(topic.id));
  }

  #perform(effect: Effect): void {
    const { messageStore, onEffect } = this.#options;
    if (effect.kind === "append") this.#backlog.append(effect.messages);
    if (effect.kind === "topic-ended") this.#topicEnded(effect.topic);
    if (effect.kind === "topic-deleted" || effect.kind === "topic-ended")
      messageStore.forget(effect.topic.id);
    if (effect.kind === "topic-created") this.#pendingErasure.created(effect.topic);
    if (effect.kind === "topic-deleted")
      this.#pendingErasure.deleted(effect.topic, messageStore.lastPosition);
    if (effect.kind === "name-deleted") this.#pendingErasure.deleted(effect, messageStore.lastPosition);
    onEffect(effect);
  }
}
