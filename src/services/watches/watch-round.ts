/**
 * A round takes a watcher from one state of the retained messages to a later one. It refers to the messages as they
 * were at one moment between two commands, so the topics of a transaction always change in the same round.
 */
import { limits } from "../../base/limits/limits.ts";
import { bodyBytes, copyMessage, type StoredMessage } from "../../state-machine/message.ts";

const PAGE_CHANGES_MAX = 256;

/** A topic's new retained message, or the name of a topic that no longer has one. */
export type Change = StoredMessage | string;

export interface RoundEnd {
  /** The position of the newest message that the round takes into account. */
  readonly position: number;
  /** The `checksumOf` the whole state. Only a resumed watch has one, because it omits what the client should have. */
  readonly checksum?: number;
  /** Tells a client that waits for a write whether the state includes it, or never will. Only a first round has this. */
  readonly reach?: { readonly reached: string } | { readonly lost: string } | undefined;
}

/** The part of a round that is written at once. */
export interface WatchPage {
  /** Whether the watcher must first forget all its values. */
  readonly isReset: boolean;
  readonly removed: readonly string[];
  readonly values: readonly StoredMessage[];
  /** Set on the round's last page. */
  readonly end: RoundEnd | null;
  /** The index of the next page's first change. */
  readonly next: number;
}

export class WatchRound {
  readonly #changes: readonly Change[];
  readonly #end: RoundEnd;
  readonly #isReset: boolean;
  /** The first page, which is usually the only one. It is cached so that all watchers share one encoding of it. */
  #first: WatchPage | undefined;

  constructor(changes: readonly Change[], end: RoundEnd, isReset = false) {
    this.#changes = changes;
    this.#end = end;
    this.#isReset = isReset;
  }

  pageAt(from: number): WatchPage {
    if (from > 0) return this.#cut(from);
    this.#first ??= this.#cut(0);
    return this.#first;
  }

  #cut(from: number): WatchPage {
    const removed: string[] = [];
    const values: StoredMessage[] = [];
    let bytes = 0;
    for (const change of this.#changes.slice(from, from + PAGE_CHANGES_MAX)) {
      if (bytes >= limits.catchUpPageBytesMax) break;
      if (typeof change === "string") removed.push(change);
      else {
        // A retained message would otherwise copy its payload on each access.
        const value = copyMessage(change);
        values.push(value);
        bytes += bodyBytes(value);
      }
    }
    const next = from + removed.length + values.length;
    const end = next === this.#changes.length ? this.#end : null;
    return { isReset: this.#isReset && from === 0, removed, values, end, next };
  }
}

/** Identifies a set of messages by their positions. The JavaScript client computes the same number. */
export function checksumOf(messages: readonly StoredMessage[]): number {
  let sum = 0;
  for (const { position } of messages) {
    const mixed = Math.imul(position, 0x9e3779b1);
    sum = (sum + Math.imul(mixed ^ (mixed >>> 15), 0x85ebca6b)) >>> 0;
  }
  return sum;
}
