/**
 * What one copy of the data has yet to erase. It is no replicated state, because it describes files: it is stored beside the mark of
 * the messages, and so travels with those files in snapshots and backups.
 */
import { limits } from "../base/limits/limits.js";
import { DEAD_PREFIX } from "../base/topic-names/topic-name.js";
import { ERASED_LETTERS_SINCE } from "../state-machine/behaviour.js";
import type { TopicRef } from "../state-machine/effects.js";
import type { Machine } from "../state-machine/machine.js";
import type { DeletedNames } from "../store/erased-letters.js";

export interface StoredDebt {
  /** The log's time of the first deletion that is not erased. */
  readonly sinceMs: number;
  readonly names: readonly (readonly [name: string, position: number])[];
}

/** The debt at the beginning of an erasure. */
export interface Owed {
  readonly index: number;
  readonly deleted: DeletedNames;
}

export class ErasureDebt {
  /** The topics whose dead letters still have their payloads on the disk. */
  readonly names: Map<string, number>;
  /** All deletions up to this entry of the log are erased, as far as this process has seen. */
  erasedThrough = 0;
  readonly #machine: Machine;
  #sinceMs: number;
  /** The same, for the deletions since an erasure began. */
  #laterSinceMs = Number.POSITIVE_INFINITY;
  #hasLetters = false;

  constructor(machine: Machine, stored?: StoredDebt) {
    this.#machine = machine;
    this.#sinceMs = stored?.sinceMs ?? Number.POSITIVE_INFINITY;
    this.names = new Map(stored?.names);
    for (const topic of machine.topics.all()) this.created(topic);
  }

  get stored(): StoredDebt | undefined {
    return Number.isFinite(this.#sinceMs) ? { sinceMs: this.#sinceMs, names: [...this.names] } : undefined;
  }

  /** Whether a deletion at this time or before is not erased. Too many names do not wait, since each checkpoint writes them all. */
  reachesBackTo(timeMs: number): boolean {
    return this.#sinceMs <= timeMs || this.names.size > limits.erasureNamesMax;
  }

  created({ name }: TopicRef): void {
    this.#hasLetters ||= name.startsWith(DEAD_PREFIX);
  }

  deleted({ name }: Pick<TopicRef, "name">, head: number): void {
    const { timeMs, behaviour } = this.#machine;
    this.#sinceMs = Math.min(this.#sinceMs, timeMs);
    this.#laterSinceMs = Math.min(this.#laterSinceMs, timeMs);
    if (this.#hasLetters && behaviour >= ERASED_LETTERS_SINCE) this.names.set(name, head);
  }

  begin(): Owed {
    this.#laterSinceMs = Number.POSITIVE_INFINITY;
    return { index: this.#machine.appliedIndex, deleted: new Map(this.names) };
  }

  settle({ index, deleted }: Owed): void {
    this.erasedThrough = index;
    this.#sinceMs = this.#laterSinceMs;
    for (const [name, position] of deleted) if (this.names.get(name) === position) this.names.delete(name);
  }
}
