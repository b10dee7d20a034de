/** A copy of the retained messages that a watch sees, which the node's rounds keep up to date. */
import type { MessageRecord } from "../messages/message.ts";
import { positionIn, type Round } from "../streams/stream-item.ts";

/** The topics that a round has changed, which may be none. `undefined` means removed. */
export type Changes = ReadonlyMap<string, MessageRecord | undefined>;

export class RetainedCopy {
  /** The id of the last round, or `undefined` if the next one must have all values. */
  id: string | undefined;
  readonly #records = new Map<string, MessageRecord>();
  readonly #onChange: (changes: Changes, round: Round) => void;

  constructor(onChange: (changes: Changes, round: Round) => void) {
    this.#onChange = onChange;
  }

  get records(): Changes {
    return this.#records;
  }

  /** Returns a round that gives another copy all values of this one. */
  snapshot(): Round | undefined {
    const { id } = this;
    return id === undefined
      ? undefined
      : { kind: "round", id, isReset: true, records: [...this.#records.values()], removed: [] };
  }

  /**
   * Applies a round. It changes nothing and returns false if the result would differ from the node's state. That
   * happens when a watch resumes, and a topic was removed or the permissions changed meanwhile.
   */
  apply(round: Round): boolean {
    const { id, isReset, records, removed, checksum } = round;
    const changes = new Map<string, MessageRecord | undefined>();
    for (const topic of isReset ? this.#records.keys() : removed)
      if (this.#records.has(topic)) changes.set(topic, undefined);
    for (const record of records) {
      if (this.#records.get(record.topic)?.id === record.id) changes.delete(record.topic);
      else changes.set(record.topic, record);
    }
    if (checksum !== undefined && checksum !== checksumOf(new Map([...this.#records, ...changes]).values())) {
      this.id = undefined;
      return false;
    }
    for (const [topic, record] of changes) {
      if (record === undefined) this.#records.delete(topic);
      else this.#records.set(topic, record);
    }
    this.id = id;
    this.#onChange(changes, round);
    return true;
  }
}

/** Identifies a set of messages by their positions, as a node does. */
function checksumOf(records: Iterable<MessageRecord | undefined>): number {
  let sum = 0;
  for (const record of records) {
    if (record === undefined) continue;
    const mixed = Math.imul(positionIn(record.id), 0x9e3779b1);
    sum = (sum + Math.imul(mixed ^ (mixed >>> 15), 0x85ebca6b)) >>> 0;
  }
  return sum;
}
