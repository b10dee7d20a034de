/**
 * Tracks the deleted topics whose data has not yet been erased from this member's files. Each member has its
 * own files, so this information is not replicated through Raft. It is saved with every checkpoint, so
 * snapshots and backups of those files include it.
 */
import { limits } from "../../base/limits/limits.ts";
import { DEAD_PREFIX } from "../../base/topic-names/topic-name.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { TopicRef } from "../../state-machine/message.ts";
import { ERASED_LETTERS_SINCE } from "../../state-machine/replay-rules.ts";
import type { DeletedNames } from "../../store/erased-dead-letters.ts";

export interface StoredPendingErasure {
  /** The time of the oldest topic deletion whose data is still on disk, on the cluster's replicated clock. */
  readonly sinceMs: number;
  readonly names: readonly (readonly [name: string, position: number])[];
}

/**
 * The deleted topics whose data is being erased from disk together: those deleted up to the Raft log index
 * `index`.
 */
export interface ErasureBatch {
  readonly index: number;
  readonly deleted: DeletedNames;
}

export class PendingErasure {
  /**
   * The deleted topics whose payloads must still be erased from dead letters, which hold copies of failed
   * messages. Maps each topic name to the position of the cluster's newest message at the time of deletion.
   * Later messages belong to a new topic with the same name, and are kept.
   */
  readonly names: Map<string, number>;
  /**
   * Topics deleted at or before this Raft log index have had their data erased from disk. The value is not
   * saved, so it is 0 until this process has completed an erasure.
   */
  erasedThrough = 0;
  readonly #machine: Machine;
  #sinceMs: number;
  /**
   * The time of the oldest topic deletion that is left for the next erasure run, or `Infinity` if there is
   * none. A run wipes deleted topics' data from disk, but does not cover topics that are deleted after it has
   * started. The time is on the cluster's replicated clock.
   */
  #laterSinceMs = Number.POSITIVE_INFINITY;
  #hasLetters = false;

  constructor(machine: Machine, stored?: StoredPendingErasure) {
    this.#machine = machine;
    this.#sinceMs = stored?.sinceMs ?? Number.POSITIVE_INFINITY;
    this.names = new Map(stored?.names);
    for (const topic of machine.topics.all()) this.created(topic);
  }

  get stored(): StoredPendingErasure | undefined {
    return Number.isFinite(this.#sinceMs) ? { sinceMs: this.#sinceMs, names: [...this.names] } : undefined;
  }

  /**
   * Returns whether it is time to erase the data of deleted topics from disk. That is so in two cases:
   *
   * - A topic deleted at or before `timeMs` is still on disk.
   * - The list of topics waiting to be erased has grown too long. Every checkpoint has to write that list.
   */
  reachesBackTo(timeMs: number): boolean {
    return this.#sinceMs <= timeMs || this.names.size > limits.erasureNamesMax;
  }

  created({ name }: TopicRef): void {
    this.#hasLetters ||= name.startsWith(DEAD_PREFIX);
  }

  deleted({ name }: Pick<TopicRef, "name">, head: number): void {
    const { timeMs, clusterVersion } = this.#machine;
    this.#sinceMs = Math.min(this.#sinceMs, timeMs);
    this.#laterSinceMs = Math.min(this.#laterSinceMs, timeMs);
    if (this.#hasLetters && clusterVersion >= ERASED_LETTERS_SINCE) this.names.set(name, head);
  }

  begin(): ErasureBatch {
    this.#laterSinceMs = Number.POSITIVE_INFINITY;
    return { index: this.#machine.appliedIndex, deleted: new Map(this.names) };
  }

  settle({ index, deleted }: ErasureBatch): void {
    this.erasedThrough = index;
    this.#sinceMs = this.#laterSinceMs;
    for (const [name, position] of deleted) if (this.names.get(name) === position) this.names.delete(name);
  }
}
