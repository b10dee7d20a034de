/**
 * The state machine as replication sees it: decodes a committed entry, applies it to the pure machine, appends its
 * messages to the store and passes its effects on. Checkpoints make the applied state durable, so that a restart
 * replays little and the log can be compacted.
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
import type { MessageStore, StoreMark } from "../store/message-store.js";
import type { StateStore, StateView } from "../store/state/state-store.js";
import { addedBytes, RECORD_BYTES } from "./added-bytes.js";
import { AccessEvents, type Remnant, remnantOf, type Watched } from "./client-events.js";
import { ErasureDebt, type Owed, type StoredDebt } from "./erasure-debt.js";
import { readStateFile, STATE_FILE, stateFileBytes, writeStateFile } from "./state-file.js";

export interface ReplicaOptions {
  readonly stateStore: StateStore;
  readonly messageStore: MessageStore & { readonly unwrittenBytes?: number };
  /** Called in log order, synchronously, before `onApplied` of the same entry. */
  readonly onEffect: (effect: Effect) => void;
  readonly onApplied: (applied: Applied) => void;
  /** Called just before the entries are applied, so that edges apply them at the same time. */
  readonly onEntries?: (entries: readonly CommittedEntry[]) => void;
  /** A snapshot replaced the state `before`. The entries in between produced no effects on this node. */
  readonly onRestored?: (before: Remnant) => void;
  /** The parts of `before` that `onRestored` asks about. */
  readonly watched?: () => Watched;
  /** In place of those in limits.ts. */
  readonly ceilings?: MachineOptions | undefined;
  /** A state that does not fit stops the node with `memory_too_small`, before V8 aborts it. */
  readonly memory?: GivenMemory;
  /** Free bytes of an almost full disk, otherwise `null`. Snapshots are then replaced sooner. */
  readonly diskLeftBytes?: () => number | null;
  /** The size of a message segment, if it is not the default. */
  readonly segmentBytes?: number;
  /** A checkpoint encodes about `records` at a time, and lets other work run during `pause`. Without this it encodes all at once. */
  readonly slices?: { readonly records: number; readonly pause: () => Promise<void> };
  /** A snapshot or a backup has met damage in the state store. */
  readonly onStateDamaged?: () => void;
  /** A checkpoint could not be written: the node must stop. Called once. */
  readonly onBroken: (error: Error) => void;
}

/** `isHollow` is the stored name of `needsSnapshot`. */
type StoredMark = StoreMark & { readonly isHollow?: boolean; readonly unerased?: StoredDebt | undefined };

/** The store's mark lives beside the machine's records; no record of the machine has this key. */
const MARK_KEY = "mark";
const EMPTY_MARK: StoreMark = { segment: 0, bytes: 0, position: 0 };
/** Replaying an entry takes about as long as this many more bytes of small messages. */
const ENTRY_BYTES = 256;
const SLICES_TO_DOUBLE = 32;
/** A step ends when entries have added this part of a message segment to their own bytes. Segments shrink with a small disk. */
const STEP_SHARE = 1 / 16;
/** Entries wait for the disk while this part of a segment is not written. */
const UNWRITTEN_SHARE = 1 / 2;
/** They also wait for this many messages, each of which is an object in the heap however small it is. */
const UNWRITTEN_MESSAGES = { perSegmentByte: 1 / 512, min: 32_768 } as const;
/** Far above `checkpointAt`, so that only a node that replays or catches up, and has no housekeeping yet, waits for a checkpoint. */
const REPLAY_BYTES_MAX = 8 * limits.checkpointAt.logBytes;
/** About the room below which a disk is full. */
const SEGMENTS_LEFT_BY_SNAPSHOT = 3;
/** A login that many delays share in memory is in the record of each, and a checkpoint holds those so many times. */
const CHECKPOINT_COPIES = 3;
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

export class Replica implements StateMachine {
  readonly accessEvents = new AccessEvents();
  readonly #options: ReplicaOptions;
  #machine: Machine;
  #debt: ErasureDebt;
  #durableIndex = 0;
  #mark = EMPTY_MARK;
  #needsSnapshot = false;
  /** Applied since the last checkpoint began. */
  #dirty = false;
  #replayBytes = 0;
  /** See `addedBytes`; since the last rest. */
  #stepBytes = 0;
  /** An upper bound on the messages that the store has not written yet. */
  #unwrittenMessages = 0;
  /** The `replayBytes` of the checkpoint that is being written. */
  #committingBytes = 0;
  /** The last state file that this replica wrote, over the memory of that state; at least 1. */
  #filePerMemory = 1;
  /**
   * Set when a checkpoint failed or an entry was only half applied. No checkpoint may follow: it would lack changes, or
   * store a state that is ahead of the messages.
   */
  #broken: Error | null = null;
  /** Checkpoints and pins come one after the other. */
  #turn: Promise<unknown> = Promise.resolve();

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.#machine = Machine.load([]);
    this.#debt = new ErasureDebt(this.#machine);
  }

  /** Loads the last checkpoint. Throws `directory_locked`, `store_corrupt`, `store_version`, `memory_too_small`. */
  async open(): Promise<void> {
    await this.#options.stateStore.open();
    this.#load();
    await this.#openMessages();
  }

  /** The state for queries. Another object after a snapshot was installed: do not keep it. */
  get machine(): Machine {
    return this.#machine;
  }

  /** Another object after a snapshot was installed. */
  get debt(): ErasureDebt {
    return this.#debt;
  }

  get durableIndex(): number {
    return this.#durableIndex;
  }

  get appliedIndex(): number {
    return this.#machine.appliedIndex;
  }

  /** The work of a restart now, in bytes of log and of what its entries add. */
  get replayBytes(): number {
    return this.#replayBytes;
  }

  /** About what checkpoints have yet to write. Unlike other writes, they can neither wait for room nor use the reserve. */
  get unstoredBytes(): number {
    return Math.min(this.#replayBytes + this.#committingBytes, unsharedBytesOf(this.#machine));
  }

  /** The messages were shed: the state must not be served or copied until a peer's snapshot has replaced it. */
  get needsSnapshot(): boolean {
    return this.#needsSnapshot;
  }

  /** Drops all messages to make room for a snapshot; see cluster/disk-pressure.ts. An error is reported through `onBroken`. */
  async shed(): Promise<void> {
    const { messageStore, onBroken } = this.#options;
    const machine = this.#machine;
    await this.#inTurn(async () => {
      // A snapshot came first.
      if (this.#machine !== machine) return;
      this.#needsSnapshot = true;
      this.#dirty = true;
      await this.#checkpoint();
      // The next round of retention removes the files.
      for (const { id } of machine.topics.all()) messageStore.forget(id);
    }).catch((error: unknown) => onBroken(asError(error)));
  }

  /** Rethrows errors of the machine and of listeners; no checkpoint is written after one. */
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
    else if (this.#stepBytes > STEP_SHARE * segmentBytes) rest = slices?.pause();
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
    // Only the leader's own entries are empty, never a proposal.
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

  /** Writes a checkpoint even if nothing was applied, and runs `work` with its mark before any pin or restore. */
  atCheckpoint<Result>(work: (mark: StoreMark) => Promise<Result>): Promise<Result> {
    return this.#inTurn(async () => {
      this.#dirty = true;
      await this.#checkpoint();
      return work(this.#mark);
    });
  }

  /** See `StateStore.renew`. */
  renewState(roomBytes: number, isWanted: () => boolean): Promise<"busy" | "room" | null> {
    return this.atCheckpoint(async () => this.#options.stateStore.renew?.(roomBytes, isWanted) ?? null);
  }

  /** An erasure has ended. */
  erased(owed: Owed): void {
    this.#debt.settle(owed);
    this.#dirty = true;
  }

  /** The records of the applied state. The caller releases the view. */
  view(): Promise<{ readonly index: number; readonly records: StateView }> {
    return this.#inTurn(async () => {
      await this.#checkpoint();
      return { index: this.#durableIndex, records: this.#options.stateStore.view() };
    });
  }

  /** A backup is sent away, so it needs no room on this disk. */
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
          purpose === "snapshot" ? this.#roomCheck(view) : undefined,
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
          // A backup may take minutes, and LMDB reuses no page while a view is open.
          view.release();
          for (const { name, path, bytes } of files) {
            const from = await sink.link(name, path, bytes).catch(async (error: unknown) => {
              // The store must learn of a file that is missing or cut short.
              if (isDamage(error)) await messageStore.check({ name, path, from: 0, bytes });
              throw error;
            });
            // Checked after the snapshot's checksum was computed, so that no damage can slip in between.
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
    // A rewritten file keeps its name and is smaller.
    const kept = files.filter(({ name, bytes }) => (sizes.get(name) ?? -1) >= bytes).map(({ name }) => name);
    const leftBytes = diskLeftBytes?.() ?? (this.#needsSnapshot ? Number.POSITIVE_INFINITY : null);
    // Deleting what fills the state must free a full disk too, although the old state file would not fit once more.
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
      await stateStore.replace(appliedIndex === 0 ? records : owingSince(timeMs, this.#debt, records));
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

  /** Closes the stores as they are (the node has failed: nothing may be made durable any more). */
  async abort(): Promise<void> {
    await this.#options.messageStore.close();
    await this.#options.stateStore.close();
  }

  #isStoreBehind(segmentBytes: number): boolean {
    const { unwrittenBytes = 0 } = this.#options.messageStore;
    const { perSegmentByte, min } = UNWRITTEN_MESSAGES;
    return (
      unwrittenBytes > UNWRITTEN_SHARE * segmentBytes ||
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
   * A snapshot that took the last room would make a checkpoint fail, which stops the node. A small one may take half of what is left.
   * One that cannot fit ends at once, or each attempt would fill the disk for a moment, and writes would be refused.
   */
  #roomCheck(view: StateView): (writtenBytes: number) => Promise<void> {
    const { messageStore, diskLeftBytes, segmentBytes = limits.messageSegmentBytes } = this.#options;
    const leftBytes = (): number => diskLeftBytes?.() ?? Number.POSITIVE_INFINITY;
    let fileBytes: number | undefined;
    return async (writtenBytes) => {
      if (leftBytes() === Number.POSITIVE_INFINITY) return;
      fileBytes ??= await stateFileBytes(view);
      const owedBytes = fileBytes - writtenBytes + this.unstoredBytes + (messageStore.unwrittenBytes ?? 0);
      if (leftBytes() - owedBytes < Math.min(fileBytes, SEGMENTS_LEFT_BY_SNAPSHOT * segmentBytes))
        throw new ClusterError("disk_full", "the disk has no room for another copy of the state");
    };
  }

  /** The old state and the new one might not fit into memory together. */
  #dropMachine(): Remnant {
    const remnant = remnantOf(this.#machine, this.#options.watched?.());
    this.#machine = new Machine();
    this.#debt = new ErasureDebt(this.#machine);
    return remnant;
  }

  #load(): void {
    const { stateStore, messageStore, memory } = this.#options;
    let stored: StoredMark = EMPTY_MARK;
    // One at a time: all records together take more memory than the state.
    function* records(): Iterable<StateRecord> {
      for (const record of stateStore.load()) {
        if (record.key === MARK_KEY) stored = JSON.parse(DECODER.decode(record.value));
        else yield record;
      }
    }
    this.#machine = Machine.load(records(), this.#options.ceilings, memory);
    const { isHollow: needsSnapshot = false, unerased, ...mark } = stored;
    this.#debt = new ErasureDebt(this.#machine, unerased);
    messageStore.hideLetters(this.#debt.names);
    this.#mark = mark;
    this.#needsSnapshot = needsSnapshot;
    this.#durableIndex = this.#machine.appliedIndex;
    this.accessEvents.notice(this.#machine.access);
  }

  /** Cut back to the mark, the store ends where the state says that the stream ends. */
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
    if (effect.kind === "topic-created") this.#debt.created(effect.topic);
    if (effect.kind === "topic-deleted") this.#debt.deleted(effect.topic, messageStore.lastPosition);
    if (effect.kind === "name-deleted") this.#debt.deleted(effect, messageStore.lastPosition);
    onEffect(effect);
  }

  #inTurn<Result>(task: () => Promise<Result>): Promise<Result> {
    const result = this.#turn.then(task);
    this.#turn = result.catch(() => undefined);
    return result;
  }

  /**
   * The last changes and the mark are taken synchronously, so both belong to the same entry. The messages are on disk
   * before the transaction that refers to them.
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
    // Slices grow, so that they overtake the entries that are applied in between.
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
    const unerased = this.#debt.stored;
    const mark = await messageStore.sync();
    assertInvariant(mark.position <= messageStore.lastPosition, "the store's mark is beyond its messages");
    const stored: StoredMark = { ...mark, ...(this.#needsSnapshot && { isHollow: true }), unerased };
    parts.push([{ key: MARK_KEY, value: ENCODER.encode(JSON.stringify(stored)) }]);
    await stateStore.commit(drained(parts));
    this.#committingBytes = 0;
    this.#mark = mark;
    this.#durableIndex = index;
  }
}

/** The memory of the state if nothing were shared, which its records follow. */
function unsharedBytesOf({ size, delays }: Machine): number {
  return size.memoryBytes + delays.reservedBytes;
}

/**
 * A snapshot hides which topics were deleted since `timeMs`, whose payloads the log and the free pages of the state may still have.
 * The names are the peer's, because so are the files of messages.
 */
async function* owingSince(
  timeMs: number,
  own: ErasureDebt,
  chunks: AsyncIterable<readonly StateRecord[]>,
): AsyncIterable<readonly StateRecord[]> {
  const owing = ({ key, value }: StateRecord): StateRecord => {
    const mark: StoredMark = JSON.parse(DECODER.decode(value));
    const sinceMs = Math.min(timeMs, own.stored?.sinceMs ?? timeMs, mark.unerased?.sinceMs ?? timeMs);
    const unerased = { sinceMs, names: mark.unerased?.names ?? [] };
    return { key, value: ENCODER.encode(JSON.stringify({ ...mark, unerased })) };
  };
  for await (const chunk of chunks)
    yield chunk.map((record) => (record.key === MARK_KEY ? owing(record) : record));
}

/** Reads all records of a state store, and returns the mark among them. */
export function markIn(records: Iterable<StateRecord>): StoreMark {
  let mark = EMPTY_MARK;
  for (const { key, value } of records) if (key === MARK_KEY) mark = JSON.parse(DECODER.decode(value));
  return mark;
}

/** Lets go of each part as it is read: the store makes its own copy, and a checkpoint may hold every record of the state. */
function* drained(parts: (readonly StateChange[])[]): Iterable<StateChange> {
  for (let part = parts.shift(); part !== undefined; part = parts.shift()) yield* part;
}

/** A new snapshot must free this fraction of the old one, or snapshots would be taken too often. */
const SHARE_MIN = 1 / 4;
/** Above this fraction the new snapshot is cheap, so a sixteenth of a segment is gain enough. */
const SHARE_MOST = 3 / 4;

/**
 * Whether a snapshot is worth replacing to free space: its hard links keep segments on disk that retention has removed.
 * A new one must free more than a segment and `SHARE_MIN`; on a full disk (`leftBytes` is not `null`), more than the
 * state file that it writes, which must fit. `kept` names the files that the message store still has. The state may have shrunk to
 * `stateBytesMax`.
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
  // The log and the checkpoints need the other half.
  if (leftBytes !== null) return freedBytes > stateBytes && stateBytes < leftBytes / 2;
  if (freedBytes > Math.max(segmentBytes / 16, bytes * SHARE_MOST)) return true;
  return freedBytes > Math.max(segmentBytes, bytes * SHARE_MIN);
}
