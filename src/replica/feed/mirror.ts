/**
 * An edge server's in-memory copy of the replicated state. It is loaded from a snapshot that a Raft member
 * sends, and then updated with that member's committed log entries. Nothing is written to disk.
 */
import type { CommittedEntry } from "../../../cluster/state-machine.ts";
import { assertInvariant, FatalError } from "../../base/errors.ts";
import { canHold, type GivenMemory } from "../../base/limits/limits.ts";
import { decodeEnvelope } from "../../commands/decode.ts";
import { tooLittleMemory } from "../../state-machine/footprint.ts";
import { Machine, type MachineOptions, type StateRecord } from "../../state-machine/machine.ts";
import { addedBytes } from "../applying/added-bytes.ts";
import type { ReplicaOptions } from "../applying/replica-options.ts";
import { decodeRecords } from "../applying/state-file.ts";
import { AccessEvents, capturePreSnapshotState } from "../client-events.ts";
import type { MirrorStore } from "./mirror-store.ts";

export interface MirrorOptions
  extends Required<Pick<ReplicaOptions, "onEffect" | "onApplied" | "watched" | "onRestored">> {
  readonly store: Pick<MirrorStore, "reset" | "append" | "forget">;
  readonly ceilings: MachineOptions | undefined;
  readonly memory: GivenMemory;
}

interface Waiter {
  readonly index: number;
  readonly resolve: () => void;
}

export class Mirror {
  readonly accessEvents = new AccessEvents();
  /**
   * Always false. A Raft member that has lost stored messages needs a snapshot to get them back, but an edge
   * server stores none. It reads them from a member on demand.
   */
  readonly needsSnapshot = false;
  readonly #options: MirrorOptions;
  readonly #waiters = new Set<Waiter>();
  #machine = new Machine();
  #term = 0;
  /**
   * Measures the work done since applying log entries last paused for the event loop. It counts the message
   * bytes generated beyond the entries' own size, as when a small JSON patch produces a large document.
   * `apply` pauses when the count gets too high.
   */
  #stepBytes = 0;

  constructor(options: MirrorOptions) {
    this.#options = options;
  }

  /** The current state machine. Do not keep a reference, because `load` replaces it. */
  get machine(): Machine {
    return this.#machine;
  }

  /** The Raft term of the last applied entry, or 0 if no entry was applied since the state was loaded. */
  get term(): number {
    return this.#term;
  }

  /**
   * Replaces the state with the records in `chunks`, and empties that array. Throws `FatalError` as
   * `Machine.load` does.
   */
  load(chunks: Buffer[]): void {
    const { store, ceilings, memory, watched, onRestored } = this.#options;
    const { head, appliedIndex } = this.#machine;
    const before = capturePreSnapshotState(this.#machine, watched());
    // Drop the old state first, because the old and the new state might not fit into memory together.
    this.#machine = new Machine();
    this.#machine = Machine.load(recordsOf(chunks), ceilings, memory);
    if (this.#machine.head < head || this.#machine.appliedIndex < appliedIndex)
      throw new FatalError(
        "history_differs",
        "the member's state is older than this edge's: start the edge again",
      );
    this.#term = 0;
    store.reset(this.#machine.head);
    this.accessEvents.notice(this.#machine.access);
    onRestored(before);
    this.#wake();
  }

  /**
   * Applies committed log entries, and normally returns `null`.
   *
   * A small entry can generate much data, as when a JSON patch produces a large document. To avoid blocking
   * the event loop, this method stops after `stepBytesMax` of such data, and returns the remaining entries,
   * possibly none. The caller should yield before applying those.
   */
  apply(entries: readonly CommittedEntry[], stepBytesMax: number): readonly CommittedEntry[] | null {
    const { store, memory, onEffect, onApplied } = this.#options;
    const machine = this.#machine;
    let left: readonly CommittedEntry[] | null = null;
    for (const [at, { index, term, data }] of entries.entries()) {
      assertInvariant(index === machine.appliedIndex + 1, "a member sends every entry, in order");
      this.#term = term;
      if (data.byteLength === 0) {
        machine.skip(index);
        continue;
      }
      const applied = machine.apply(decodeEnvelope(data), index);
      this.accessEvents.notice(machine.access);
      for (const effect of applied.effects) {
        if (effect.kind === "append") store.append(effect.messages);
        else if (effect.kind === "topic-deleted" || effect.kind === "topic-ended")
          store.forget(effect.topic.id);
        onEffect(effect);
      }
      onApplied(applied);
      this.#stepBytes += addedBytes(applied, data);
      if (this.#stepBytes < stepBytesMax) continue;
      this.#stepBytes = 0;
      left = entries.slice(at + 1);
      break;
    }
    if (!canHold(memory, machine.size)) throw tooLittleMemory(memory, machine.size);
    if (this.#waiters.size > 0) this.#wake();
    return left;
  }

  /** Calls `resolve` once the entry at `index` has been applied. Returns a function that cancels the wait. */
  whenApplied(index: number, resolve: () => void): () => void {
    const waiter = { index, resolve };
    if (index <= this.#machine.appliedIndex) resolve();
    else this.#waiters.add(waiter);
    return () => this.#waiters.delete(waiter);
  }

  /**
   * Clears the list of changes that the state machine keeps for the next checkpoint. An edge writes no
   * checkpoints, so it must call this periodically.
   */
  dropChanges(): void {
    this.#machine.dropChanges();
  }

  #wake(): void {
    for (const waiter of this.#waiters) {
      if (waiter.index > this.#machine.appliedIndex) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
  }
}

function* recordsOf(chunks: Buffer[]): Iterable<StateRecord> {
  for (let chunk = chunks.shift(); chunk !== undefined; chunk = chunks.shift())
    yield* decodeRecords(chunk).records;
}
