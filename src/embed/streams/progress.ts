/** Tracks how far an app's stream has come, and provides the signed id from which its client can resume. */
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import { type IdOrder, withoutSuffixes } from "./id-order.ts";
import { latestDateMsOf } from "./options.ts";
import type { SignedIds } from "./signed-ids.ts";
import { type FilterStart, RETAINED_TO_COME, type StreamStart } from "./start.ts";

/**
 * How long one token is used. Whoever holds an id can lower its cursor to the token's bound, so the bound
 * follows the cursor. A token for each event would cost more CPU than the delivery.
 */
const TOKEN_USE_MS = 1_000;

export class StreamProgress {
  readonly #ids: SignedIds;
  readonly #order: IdOrder;
  readonly #start: StreamStart;
  readonly #sinceMs: number;
  #cursor: string;
  #token: string | null;
  #tokenAtMs = performance.now();
  /** The event id by which all filters have started, or `null` once the cursor has reached it. */
  #catchUpEnd: string | null;
  /** The latest date of the stream or any filter, or 0 once a message has reached it. */
  #latestSinceMs: number;
  #byTopic: TopicTrie<FilterStart> | undefined;

  /** `sinceMs` is the date that applies to all filters. */
  constructor(ids: SignedIds, order: IdOrder, start: StreamStart, sinceMs = 0) {
    const { cursor, filters } = start;
    this.#ids = ids;
    this.#order = order;
    this.#start = start;
    this.#sinceMs = sinceMs;
    this.#cursor = cursor;
    this.#latestSinceMs = Math.max(latestDateMsOf(filters), sinceMs);
    const first = withoutSuffixes(cursor);
    const end = filters.reduce((id, { after }) => order.atLeast(after, id), order.newest);
    const isUniform = filters.every((filter) => filter.after === first && filter.sinceMs === undefined);
    this.#catchUpEnd = isUniform || order.hasReached(first, end) ? null : end;
    this.#token = this.#catchUpEnd === null ? ids.commonToken(first) : ids.catchUpToken(filters);
  }

  get cursor(): string {
    return this.#cursor;
  }

  get signedId(): string {
    return this.#ids.idOf(this.#cursor, this.#token);
  }

  /** Where each filter continues on a new connection to a node. */
  get filters(): readonly FilterStart[] {
    if (this.#cursor === this.#start.cursor) return this.#start.filters;
    const id = withoutSuffixes(this.#cursor);
    return this.#start.filters.map((filter) => ({
      ...filter,
      after: this.#catchUpEnd === null ? id : this.#order.atLeast(id, filter.after),
      needsRetained: this.#cursor.includes(RETAINED_TO_COME),
    }));
  }

  /** Whether the next message must be checked with `allows`. */
  get isRestricted(): boolean {
    return this.#catchUpEnd !== null || this.#latestSinceMs > 0;
  }

  /**
   * Returns whether a message lies after the start and the date of a filter that matches it. The node has
   * normally ensured that, but not if the date is still ahead of it.
   */
  allows(id: string, topic: string, timestamp: number): boolean {
    if (timestamp < this.#sinceMs) return false;
    if (timestamp >= this.#latestSinceMs) this.#latestSinceMs = 0;
    if (!this.isRestricted) return true;
    if (this.#byTopic === undefined) {
      this.#byTopic = new TopicTrie();
      for (const filter of this.#start.filters) this.#byTopic.add(filter.topic, filter);
    }
    const isNewer = this.#order.hasNewerTag(id);
    return [...this.#byTopic.match(topic)].some(
      ({ after, sinceMs = 0 }) => timestamp >= sinceMs && (isNewer || !this.#order.hasReached(after, id)),
    );
  }

  /** Moves the cursor forwards. */
  advance(cursor: string): void {
    this.#cursor = cursor;
    const end = this.#catchUpEnd;
    if (end === null && performance.now() - this.#tokenAtMs < TOKEN_USE_MS) return;
    const id = withoutSuffixes(cursor);
    if (end !== null && !this.#order.hasReached(id, end) && !this.#order.hasNewerTag(id)) return;
    this.#catchUpEnd = null;
    this.#tokenAtMs = performance.now();
    this.#token = this.#ids.commonToken(id);
  }

  /**
   * Returns a function that advances to each message of one chunk, and returns its signed id. The messages
   * share a token, so that the clock is read only once. The stream must not be restricted.
   */
  signer(): (cursor: string) => string {
    let isFirst = true;
    return (cursor) => {
      if (isFirst) this.advance(cursor);
      isFirst = false;
      this.#cursor = cursor;
      return this.signedId;
    };
  }

  /** Moves the cursor to where the node says. That is backwards if a restore has lost the newest messages. */
  moveTo(cursor: string): void {
    const id = withoutSuffixes(cursor);
    if (this.#catchUpEnd === null && !this.#order.hasReached(id, withoutSuffixes(this.#cursor)))
      this.#token = this.#ids.commonToken(id);
    this.advance(cursor);
  }
}
