/**
 * Tracks the deleted data that has not yet been erased from this member's files. It describes files, so it is
 * not part of the replicated state. It is stored with the message store's checkpoint position, and therefore
 * accompanies those files in snapshots and backups.
 */
import { limits } from "../base/limits/limits.js";
import { DEAD_PREFIX } from "../base/topic-names/topic-name.js";
import { ERASED_LETTERS_SINCE } from "../state-machine/cluster-version.js";
import type { TopicRef } from "../state-machine/effects.js";
import type { Machine } from "../state-machine/machine.js";
import type { DeletedNames } from "../store/erased-dead-letters.js";

export interface StoredPendingErasure {
  /** The time of the oldest topic deletion whose data is still on disk, on the cluster's replicated clock. */
  readonly sinceMs: number;
  readonly names: readonly (readonly [name: string, position: number])[];
}

/** The deletions that were pending when an erasure run began. */
export interface ErasureBatch {
  readonly index: number;
  readonly deleted: DeletedNames;
}

export class PendingErasure {
  /**
   * The deleted topics whose payloads may still be on disk as copies in dead letters. Maps each topic name to
   * the position of the cluster's newest message when the topic was deleted.
   */
  readonly names: Map<string, number>;
  /** The log index up to which all deleted data has been erased, as far as this process has observed. */
  erasedThrough = 0;
  readonly #machine: Machine;
  #sinceMs: number;
  /**
   * When the first topic was deleted after the latest erasure from disk began, or `Infinity` if none was.
   * That erasure does not cover it. The time is on the cluster's replicated clock.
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
   * Returns whether the data of deleted topics should be erased from disk now. That is the case if a topic
   * deleted at or before `timeMs` has not been erased yet. It is also the case if `names` has grown too
   * large, because every checkpoint writes all of it.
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
