/**
 * Tracks the messages of a shared subscription that are only on disk, and moves them into its queue when the
 * leader has read them. Added in cluster version 12, and stored as:
 *
 *     revision after through messages replayThrough isEstimate hasGap bookmarks   (bookmarks.ts)
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { PositionRange } from "../dead-letters/dead-letters.ts";
import { gapBetween } from "../drops.ts";
import type { Audience } from "./audiences.ts";
import { type Bookmark, Bookmarks } from "./bookmarks.ts";
import type { FillGroupCommand, FoundMessage } from "./commands.ts";
import type { GroupParts } from "./dispatcher.ts";
import type { Place } from "./outcomes.ts";
import { keyedWaiting, type UnassignedMessage } from "./shared-records.ts";

export class StoredBacklog {
  readonly bookmarks: Bookmarks;
  /** A number that changes with each read that is applied, so that an outdated or repeated read is refused. */
  revision = 0;
  /** The newest position at the last seek. Up to here, messages with QoS 0 are delivered too. */
  replayThrough = 0;
  /** The position from which new messages with QoS 0 wait too, or 0 if none has. It is stored in group-record.ts. */
  qos0From = 0;
  /** Whether the number of messages comes from a seek, which only estimates it. */
  isEstimate = false;
  readonly #parts: GroupParts;
  /** The cursor, and the newest message after it. Both are 0 while the subscription is caught up. */
  #after = 0;
  #through = 0;
  /** The number of messages after the cursor. */
  #messages = 0;
  /** Whether retention has removed any of the messages since the subscription fell behind. */
  #hasGap = false;

  constructor(parts: GroupParts) {
    this.#parts = parts;
    this.bookmarks = new Bookmarks(parts);
  }

  get isEmpty(): boolean {
    return this.#through === 0 && this.bookmarks.size === 0;
  }

  get isBlank(): boolean {
    return this.isEmpty && this.revision === 0;
  }

  get messages(): number {
    return this.#messages + this.bookmarks.messages;
  }

  /** The positions after the cursor that have messages, or `null` if there are none. */
  get unread(): PositionRange | null {
    return this.#through === 0 ? null : { after: this.#after, through: this.#through };
  }

  /**
   * The part of `unread` that the leader should read now, or `null`. After a seek, it ends before a message
   * that is still in flight from earlier, because that message can be sent again only once it is acknowledged.
   */
  get due(): PositionRange | null {
    if (this.#through === 0 || this.#parts.queue.wanted === 0) return null;
    let through = this.#through;
    if (this.#after < this.replayThrough)
      for (const member of this.#parts.members.working)
        for (const { position } of member.items())
          if (position > this.#after && !this.#parts.outcomes.isRedriven(position))
            through = Math.min(through, position - 1);
    return through > this.#after ? { after: this.#after, through } : null;
  }

  /** Whether the leader has anything to read. */
  get wantsMessages(): boolean {
    const [hungry] = this.bookmarks.hungry();
    return hungry !== undefined || this.due !== null;
  }

  /** Returns whether a message with QoS 0 at this position is part of the backlog. */
  includesQos0At(position: number): boolean {
    return position <= this.replayThrough || (this.qos0From !== 0 && position >= this.qos0From);
  }

  /** Returns whether a message of the subscription is still to be read from disk. */
  has({ position, topicId }: Place): boolean {
    if (this.#after < position && position <= this.#through) return true;
    const bookmark = this.bookmarks.of(topicId);
    return bookmark !== undefined && bookmark.position <= position && position <= bookmark.last;
  }

  /**
   * Queues a new message, or leaves it on disk. It grows the memory by at most the queue's usual size, because
   * only the leader knows whether the nodes have more.
   */
  take(item: UnassignedMessage, audience: Audience): void {
    const { queue, tally } = this.#parts;
    const { position, topicId } = item;
    if (this.#through === 0) {
      const hasBookmark = this.bookmarks.of(topicId) !== undefined;
      if (!hasBookmark && this.#mayQueue(item, audience)) {
        queue.add(item);
        return;
      }
      if (hasBookmark || (audience.isEmpty && this.bookmarks.size < tally.window())) {
        this.bookmarks.skip(topicId, position);
        return;
      }
      this.#after = position - 1;
    }
    this.#through = position;
    this.#messages += 1;
  }

  /** Applies a read from the cursor. Returns false if it does not fit the present state. */
  fill({ after, through, hasGap, messages }: FillGroupCommand): boolean {
    if (this.#through === 0 || after !== this.#after || through > this.#through) return false;
    this.#noteRead(after, through, hasGap);
    for (const found of messages) {
      this.#messages = Math.max(0, this.#messages - 1);
      const isSkipped = this.bookmarks.of(found.topicId) !== undefined || !this.#admit(found);
      if (isSkipped) this.bookmarks.skip(found.topicId, found.position);
    }
    this.#after = through;
    if (through === this.#through) {
      this.#countMissing(this.#messages);
      this.#catchUp();
    }
    return true;
  }

  /** Applies a read from the bookmarks of `topics`. Returns false if it does not fit the present state. */
  fillTopics({ after, through, hasGap, messages }: FillGroupCommand, topics: readonly number[]): boolean {
    if (topics.some((topicId) => (this.bookmarks.of(topicId)?.position ?? 0) <= after)) return false;
    this.#noteRead(after, through, hasGap);
    const reading = new Map<number, Bookmark>();
    for (const topicId of topics) {
      const bookmark = this.bookmarks.take(topicId);
      if (bookmark !== undefined) reading.set(topicId, bookmark);
    }
    for (const found of messages) {
      const { topicId, position } = found;
      const bookmark = reading.get(topicId);
      if (bookmark === undefined || position < bookmark.position || position > bookmark.last) continue;
      if (this.#admit(found)) bookmark.messages = Math.max(0, bookmark.messages - 1);
      else {
        reading.delete(topicId);
        this.bookmarks.add({ ...bookmark, position });
      }
    }
    for (const bookmark of reading.values()) {
      if (through >= bookmark.last) this.#countMissing(bookmark.messages, true);
      else this.bookmarks.add({ ...bookmark, position: Math.max(bookmark.position, through + 1) });
    }
    if (this.isEmpty) this.#hasGap = false;
    return true;
  }

  /** Forgets all messages, and continues after the position `after`. About `messages` follow it. */
  seek(after: number, messages: number, head: number): void {
    this.clear();
    this.revision += 1;
    this.replayThrough = head;
    if (after >= head) return;
    this.#after = after;
    this.#through = head;
    this.#messages = messages;
    this.isEstimate = true;
  }

  clear(): void {
    if (!this.isEmpty) this.revision += 1;
    this.bookmarks.clear();
    this.#catchUp();
  }

  /** Drops the bookmark of a topic that is about to be removed. */
  topicRemoving(topicId: number, isDeleted: boolean): void {
    const bookmark = this.bookmarks.take(topicId);
    if (bookmark !== undefined) this.#countLost(bookmark.messages, !isDeleted);
  }

  write(writer: ByteWriter): void {
    for (const value of [this.revision, this.#after, this.#through, this.#messages, this.replayThrough])
      writer.varint(value);
    writer.byte(Number(this.isEstimate));
    writer.byte(Number(this.#hasGap));
    this.bookmarks.write(writer);
  }

  read(reader: ByteReader): void {
    this.revision = reader.varint();
    this.#after = reader.varint();
    this.#through = reader.varint();
    this.#messages = reader.varint();
    this.replayThrough = reader.varint();
    this.isEstimate = reader.flag();
    this.#hasGap = reader.flag();
    this.bookmarks.read(reader);
  }

  #mayQueue({ position, keyHash = 0 }: UnassignedMessage, audience: Audience): boolean {
    return (
      !audience.isEmpty &&
      this.#parts.queue.hasRoomFor(keyHash, audience) &&
      !this.bookmarks.precede(position, keyHash, audience)
    );
  }

  /** Queues a message that the leader has read, unless it is not needed. Returns false if it must stay on disk. */
  #admit({ position, topicId, qos, isExpired }: FoundMessage): boolean {
    const { queue, members, outcomes, tally } = this.#parts;
    const topic = tally.topicNameOf(topicId);
    if (topic === undefined || isExpired) {
      outcomes.drop(position, "undeliverable", isExpired ? "expired" : "removed", true);
      return true;
    }
    const isFromBeforeSeek =
      position <= this.replayThrough &&
      (queue.backlog.has(position) || members.holderOf(position) !== undefined);
    if (isFromBeforeSeek) return true;
    const item = keyedWaiting({ position, topicId, qos, holder: 0 }, queue.keyHashOf(topic));
    const mayQueue = this.#mayQueue(item, queue.index.audiences.of(topic));
    if (mayQueue) queue.add(item);
    return mayQueue;
  }

  #noteRead(after: number, through: number, hasGap: boolean): void {
    this.revision += 1;
    if (!hasGap) return;
    this.#hasGap = true;
    this.#parts.outcomes.history.noteDrop(gapBetween(after, through, this.#parts.tally.nowMs()));
  }

  /** Counts the messages that were expected on disk, and that the leader did not find. */
  #countMissing(messages: number, isExact = !this.isEstimate): void {
    if (isExact) this.#countLost(messages, this.#hasGap);
  }

  #countLost(messages: number, isByRetention: boolean): void {
    if (isByRetention) this.#parts.tally.lost += messages;
    this.#parts.outcomes.count(isByRetention ? "backlogFull" : "undeliverable", messages);
  }

  #catchUp(): void {
    this.#after = 0;
    this.#through = 0;
    this.#messages = 0;
    this.isEstimate = false;
    if (this.isEmpty) this.#hasGap = false;
  }
}
