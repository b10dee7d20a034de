/**
 * The topics that a shared subscription's cursor has passed, although their messages are still to be queued.
 * Added in cluster version 12, and stored as:
 *
 *     count (topicId position last messages)...
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { Audience } from "./audiences.ts";
import type { GroupParts } from "./dispatcher.ts";
import { laneKeyOf } from "./key-order.ts";
import type { Destination } from "./waiting-queue.ts";

/** A topic whose messages from `position` to `last` are only on disk. `messages` is their number. */
export interface Bookmark {
  readonly topicId: number;
  readonly position: number;
  last: number;
  messages: number;
}

/** Where a bookmark's messages would go with the present workers. */
interface Route {
  readonly keyHash: number;
  readonly audience: Audience;
}

interface Index {
  readonly layout: number;
  /** The bookmarks of topics that no working member may read are under `undefined`. */
  readonly byDestination: Map<Destination | undefined, Map<Bookmark, Route>>;
  readonly byLane: Map<number, Set<Bookmark>>;
}

export class Bookmarks {
  readonly #byTopic = new Map<number, Bookmark>();
  readonly #parts: GroupParts;
  #index: Index | null = null;
  #messages = 0;

  constructor(parts: GroupParts) {
    this.#parts = parts;
  }

  get size(): number {
    return this.#byTopic.size;
  }

  /** The number of messages behind all bookmarks. */
  get messages(): number {
    return this.#messages;
  }

  /** The number of those messages that none of the working members may read. */
  get unreadable(): number {
    if (this.size === 0 || this.#parts.members.working.size === 0) return 0;
    let count = 0;
    for (const { messages } of this.#current.byDestination.get(undefined)?.keys() ?? []) count += messages;
    return count;
  }

  all(): Iterable<Readonly<Bookmark>> {
    return this.#byTopic.values();
  }

  of(topicId: number): Readonly<Bookmark> | undefined {
    return this.size === 0 ? undefined : this.#byTopic.get(topicId);
  }

  /** Leaves a message on disk, and with it all later ones of its topic. */
  skip(topicId: number, position: number): void {
    const bookmark = this.#byTopic.get(topicId);
    if (bookmark === undefined) this.add({ topicId, position, last: position, messages: 1 });
    else {
      bookmark.last = position;
      bookmark.messages += 1;
      this.#messages += 1;
    }
  }

  add(bookmark: Bookmark): void {
    this.#byTopic.set(bookmark.topicId, bookmark);
    this.#messages += bookmark.messages;
    if (this.#index?.layout === this.#parts.queue.layout) this.#addToIndex(this.#index, bookmark);
  }

  /** Removes and returns a topic's bookmark. Call it before the topic itself is removed. */
  take(topicId: number): Bookmark | undefined {
    const bookmark = this.#byTopic.get(topicId);
    if (bookmark === undefined) return undefined;
    this.#byTopic.delete(topicId);
    this.#messages -= bookmark.messages;
    if (this.#index?.layout !== this.#parts.queue.layout) return bookmark;
    const { keyHash, audience } = this.#routeOf(bookmark);
    this.#index.byDestination.get(this.#parts.queue.destinationOf(keyHash, audience))?.delete(bookmark);
    const laneKey = laneKeyOf(keyHash, audience);
    const lane = this.#index.byLane.get(laneKey);
    if (lane?.delete(bookmark) === true && lane.size === 0) this.#index.byLane.delete(laneKey);
    return bookmark;
  }

  clear(): void {
    this.#byTopic.clear();
    this.#index = null;
    this.#messages = 0;
  }

  /** Returns whether another topic of a message's key has an earlier message on disk, which must go first. */
  precede(position: number, keyHash: number, audience: Audience): boolean {
    if (this.size === 0 || !this.#parts.queue.levels) return false;
    for (const bookmark of this.#current.byLane.get(laneKeyOf(keyHash, audience)) ?? [])
      if (bookmark.position < position) return true;
    return false;
  }

  /** Yields each destination that is running out of messages, with the bookmarks at which it could read on. */
  *hungry(): Iterable<{ readonly wanted: number; readonly bookmarks: () => Iterable<Readonly<Bookmark>> }> {
    if (this.size === 0) return;
    const { queue } = this.#parts;
    for (const [destination, routes] of this.#current.byDestination) {
      if (destination === undefined || 2 * destination.load >= queue.quota) continue;
      function* bookmarks(): Iterable<Bookmark> {
        for (const [bookmark, { keyHash, audience }] of routes)
          if (!queue.isBlocked(keyHash, audience)) yield bookmark;
      }
      const [first] = bookmarks();
      if (first !== undefined) yield { wanted: queue.quota - destination.load, bookmarks };
    }
  }

  write(writer: ByteWriter): void {
    writer.varint(this.size);
    for (const { topicId, position, last, messages } of [...this.all()].sort((a, b) => a.topicId - b.topicId))
      for (const value of [topicId, position, last, messages]) writer.varint(value);
  }

  read(reader: ByteReader): void {
    const next = (): number => reader.varint();
    reader.list(() => this.add({ topicId: next(), position: next(), last: next(), messages: next() }));
  }

  get #current(): Index {
    const { layout } = this.#parts.queue;
    if (this.#index?.layout === layout) return this.#index;
    const index: Index = { layout, byDestination: new Map(), byLane: new Map() };
    for (const bookmark of this.#byTopic.values()) this.#addToIndex(index, bookmark);
    this.#index = index;
    return index;
  }

  #routeOf({ topicId }: Bookmark): Route {
    const { queue, tally } = this.#parts;
    const topic = tally.topicNameOf(topicId) ?? "";
    return { keyHash: queue.keyHashOf(topic) ?? 0, audience: queue.index.audiences.of(topic) };
  }

  #addToIndex({ byDestination, byLane }: Index, bookmark: Bookmark): void {
    const { queue } = this.#parts;
    const route = this.#routeOf(bookmark);
    const destination = queue.destinationOf(route.keyHash, route.audience);
    byDestination.set(destination, (byDestination.get(destination) ?? new Map()).set(bookmark, route));
    // A key has several topics only if it consists of some of their levels.
    if (!queue.levels) return;
    const laneKey = laneKeyOf(route.keyHash, route.audience);
    byLane.set(laneKey, (byLane.get(laneKey) ?? new Set()).add(bookmark));
  }
}
