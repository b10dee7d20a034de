/**
 * Writes newly appended messages from memory to the current segment file, in large batches.
 *
 * A write starts when enough messages are pending or `sync` is called. No timer is needed, because the
 * messages are already durable in the Raft log. Finishing a segment and applying retention use the same queue
 * as the writes, so they never overlap one.
 */
import { writeFully } from "../../../../common/disk.ts";
import { assertInvariant, type FatalError } from "../../../base/errors.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { StoreMark } from "../../message-store.ts";
import {
  BLOCK_HEADER_BYTES,
  decodeGroupHeader,
  encodeBlock,
  encodeGroupHeader,
  GROUP_HEADER_BYTES,
  type Scratch,
  scratch,
} from "../format/block.ts";
import { TIME_PIECE } from "../format/piece.ts";
import { diskError, encodeSegmentHeader, SEGMENT_HEADER_BYTES } from "../format/segment-format.ts";
import { GrowingIndex } from "../format/segment-index.ts";
import { BODY_BYTES, ENCODED_BYTES_MAX } from "../memory/message-page.ts";
import type { RecentMessages } from "../memory/recent-messages.ts";
import type { TopicTable } from "../memory/topic-table.ts";
import {
  type ActiveSegment,
  type SegmentCatalog,
  SegmentHandle,
  sealedSegment,
  storeClosed,
} from "../segments/segment-catalog.ts";
import { indexGroup } from "../segments/segment-walk.ts";
import { type IndexJob, writeIndex } from "./index-file.ts";

const KIB = 1024;
/**
 * The size range of one write to a segment file, chosen for disk efficiency. Writing starts once
 * `WRITE_BYTES_MIN` of messages are pending. No more messages are added to a write that has reached
 * `WRITE_BYTES_MAX`.
 */
const WRITE_BYTES_MIN = 256 * KIB;
const WRITE_BYTES_MAX = 1024 * KIB;
/**
 * The size limit of a group, the unit in which consecutive messages are written to a segment. A wildcard read
 * has to decode whole groups. They are therefore kept to about one page of results, so that little is decoded
 * in vain.
 */
const GROUP_BYTES_MAX = 256 * KIB;
/** The estimated size of a stored record, excluding its payload. */
const MESSAGE_BYTES = 24;
/**
 * A segment ends early once its index has this many more topics than the store. The index is in memory, and no
 * limit counts the topics in it that were removed, of which a flood of evictions would leave hundreds of thousands.
 */
const REMOVED_TOPICS_MAX = 16_384;

export interface WriterOptions {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly recent: RecentMessages;
  readonly segmentBytes: number;
  readonly mark: StoreMark;
  /**
   * Builds and writes a finished segment's index file in a background task, and resolves with its size. If it
   * resolves with `null`, no file was written, and the caller must write its in-memory index instead.
   */
  readonly indexInBackground: (job: IndexJob) => Promise<number | null>;
}

export class SegmentWriter {
  /** The estimated number of bytes appended since the store was opened. */
  appendedBytes = 0;
  readonly #catalog: SegmentCatalog;
  readonly #table: TopicTable;
  readonly #recent: RecentMessages;
  readonly #segmentBytes: number;
  readonly #encoder: GroupEncoder;
  readonly #indexInBackground: WriterOptions["indexInBackground"];
  #buffer: Scratch = scratch(Buffer.allocUnsafeSlow(512 * KIB));
  #queue: Promise<unknown> = Promise.resolve();
  #beside: Promise<unknown> = Promise.resolve();
  #writeQueued = false;
  #failure: FatalError | null = null;
  #isClosed = false;
  #unwrittenBytes = 0;
  /**
   * For each unfinished call of `sync`, the position of the last message that it must make durable. The
   * oldest call comes first.
   */
  readonly #syncTargets: number[] = [];
  #writtenThrough: number;
  #mark: StoreMark;
  /**
   * The number and size of the last segment file that was written to. The next file gets the following
   * number. This cannot be taken from the list of existing files, because retention may have deleted the last
   * one.
   */
  #end: { readonly segment: number; readonly bytes: number };

  constructor(options: WriterOptions) {
    this.#catalog = options.catalog;
    this.#table = options.table;
    this.#recent = options.recent;
    this.#segmentBytes = options.segmentBytes;
    this.#indexInBackground = options.indexInBackground;
    this.#mark = options.mark;
    this.#end = options.mark;
    this.#writtenThrough = options.recent.lastPosition;
    const groupBytesMax = Math.min(GROUP_BYTES_MAX, Math.ceil(options.segmentBytes / 4));
    this.#encoder = new GroupEncoder(this.#recent, groupBytesMax);
  }

  /** The position up to which all messages can be read from disk. */
  get writtenThrough(): number {
    return this.#writtenThrough;
  }

  /** Bytes appended and not yet written. */
  get unwrittenBytes(): number {
    return this.#unwrittenBytes;
  }

  /**
   * Notifies the writer that messages were appended in memory. Starts a write once enough bytes are pending.
   */
  appended(messages: number, bytes: number): void {
    this.appendedBytes += bytes + messages * MESSAGE_BYTES;
    this.#unwrittenBytes += bytes + messages * MESSAGE_BYTES;
    if (this.#unwrittenBytes < WRITE_BYTES_MIN || this.#writeQueued || this.#failure !== null) return;
    this.#writeQueued = true;
    const write = this.#turn("writing messages", async () => {
      this.#writeQueued = false;
      while (this.#unwrittenBytes >= WRITE_BYTES_MIN && this.#writtenThrough < this.#writableThrough) {
        await this.#writeSome();
      }
    });
    // Ignore the rejection here: the error is stored, and the next `sync` reports it.
    write.catch(() => undefined);
  }

  /**
   * Makes the messages appended before the call durable, and returns the point in the files at which they
   * end. Later messages are not written meanwhile, because that point must match the state that the caller is
   * about to checkpoint.
   */
  sync(): Promise<StoreMark> {
    const target = this.#recent.lastPosition;
    this.#syncTargets.push(target);
    const sync = this.#turn("syncing messages", async () => {
      await this.#writeThrough(target);
      this.#syncTargets.shift();
      if (this.#mark.position === this.#writtenThrough && this.#mark.segment === this.#end.segment)
        return this.#mark;
      const mark = { ...this.#end, position: this.#writtenThrough };
      await this.#catalog.active?.handle.file.sync();
      this.#mark = mark;
      return mark;
    });
    // Messages that arrive during a sync are not written until it ends. Once it does, `appended(0, 0)` starts
    // a write if enough of them are pending.
    sync.then(
      () => this.appended(0, 0),
      () => undefined,
    );
    return sync;
  }

  /** Writes all messages appended so far, then runs `work` while further writes are paused. */
  exclusive<T>(work: () => Promise<T>): Promise<T> {
    const target = this.#recent.lastPosition;
    return this.#turn("removing messages", async () => {
      await this.#writeThrough(target);
      return work();
    });
  }

  /**
   * Finishes the active segment and writes its index; the next write begins another. To be called within
   * `exclusive`.
   */
  async seal(): Promise<void> {
    const catalog = this.#catalog;
    const { active } = catalog;
    if (active === null) return;
    await active.handle.file.sync();
    const { number, bytes, basePosition, lastPosition, index } = active;
    const paths = {
      segmentPath: catalog.path(number, "seg"),
      indexPath: catalog.temporaryPath(number, "idx"),
    };
    const job = { number, bytes, basePosition, lastPosition, blocks: index.blockCount, ...paths };
    const indexBytes =
      (await this.#indexInBackground(job)) ?? (await writeIndex(catalog, job.indexPath, job, index));
    await catalog.disk.rename(job.indexPath, catalog.path(number, "idx"));
    await catalog.disk.syncDirectory(catalog.directory);
    catalog.sealed.push(sealedSegment(active, bytes, indexBytes, index));
    catalog.active = null;
    active.handle.retire();
  }

  /**
   * Finishes the segment file that is being written and starts an empty one. Must be called within
   * `exclusive`.
   *
   * To compact or repair the current file, first call this and take a checkpoint. A restart truncates the
   * file that was current at the last checkpoint to its length at that time, which would corrupt a rewritten
   * file.
   */
  async roll(): Promise<void> {
    await this.seal();
    const { number, bytes } = await this.#segmentWithCapacity(0);
    this.#end = { segment: number, bytes };
  }

  /**
   * Runs `work` without pausing message writes, for operations on the store's other files. Such calls run one
   * at a time, and `close` waits for them.
   */
  beside<T>(work: () => Promise<T>): Promise<T> {
    if (this.#isClosed) return Promise.reject(storeClosed());
    const done = this.#beside.then(work);
    this.#beside = done.catch(() => undefined);
    return done;
  }

  /** The disk error that has permanently stopped the writer, or `null` if there is none. */
  get failure(): FatalError | null {
    return this.#failure;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Closes the writer, and resolves when its queued work is done. Any work requested later is rejected with
   * `JangadaError` `not_ready`. It could otherwise modify the files that a snapshot installs under the same
   * names.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#queue;
    await this.#beside;
  }

  /**
   * Runs `work` after all earlier disk operations of this writer. Once one has failed, all later ones fail
   * with the same error. `doing` names the operation in that error, as in "syncing messages".
   */
  #turn<T>(doing: string, work: () => Promise<T>): Promise<T> {
    if (this.#isClosed) return Promise.reject(storeClosed());
    const turn = this.#queue.then(async () => {
      if (this.#failure !== null) throw this.#failure;
      try {
        return await work();
      } catch (error) {
        this.#failure = diskError(error, doing);
        throw this.#failure;
      }
    });
    this.#queue = turn.catch(() => undefined);
    return turn;
  }

  async #writeThrough(position: number): Promise<void> {
    while (this.#writtenThrough < position) await this.#writeSome();
  }

  /**
   * The position of the last message that may be written to disk now. While a `sync` is pending, messages
   * appended after it was called must wait, so that the file length that it returns does not include them.
   */
  get #writableThrough(): number {
    return this.#syncTargets[0] ?? this.#recent.lastPosition;
  }

  /**
   * Writes pending messages in a single disk write, limited by the segment's remaining capacity and by
   * `WRITE_BYTES_MAX`.
   */
  async #writeSome(): Promise<void> {
    const last = this.#writableThrough;
    if (this.#writtenThrough === last) return;
    this.#encoder.plan(this.#writtenThrough + 1, last);
    const active = await this.#segmentWithCapacity(this.#encoder.encodedBytesMax);
    let used = 0;
    for (;;) {
      this.#reserve(used, this.#encoder.encodedBytesMax);
      used = this.#encoder.encode(this.#buffer, used);
      if (this.#encoder.lastPosition === last || used >= WRITE_BYTES_MAX) break;
      const through = this.#encoder.lastPosition;
      this.#encoder.plan(through + 1, last);
      if (active.bytes + used + this.#encoder.encodedBytesMax > this.#segmentBytes) break;
    }
    await writeFully(active.handle.file, [this.#buffer.bytes.subarray(0, used)], active.bytes);
    this.#publish(active, used);
  }

  /**
   * Adds the `used` bytes of messages that were just written to the segment's index. Readers can then find
   * them on disk, so they may be evicted from memory.
   */
  #publish(active: ActiveSegment, used: number): void {
    const from = this.#writtenThrough;
    for (let at = 0; at < used;) {
      const head = decodeGroupHeader(this.#buffer, at);
      assertInvariant(head !== null, "a group that was just encoded can be decoded");
      indexGroup(this.#buffer, at, active.bytes + at, head, active.index);
      active.lastPosition = head.lastPosition;
      at += head.bytes;
    }
    active.bytes += used;
    this.#end = { segment: active.number, bytes: active.bytes };
    this.#writtenThrough = active.lastPosition;
    for (let position = from + 1; position <= this.#writtenThrough; position += 1) {
      this.#unwrittenBytes -= this.#recent.fieldAt(position, BODY_BYTES) + MESSAGE_BYTES;
    }
    this.#table.countThrough(this.#recent, this.#writtenThrough);
    this.#recent.evict(this.#writtenThrough);
  }

  /**
   * Returns the segment file to which the next `bytes` of messages should be written. That is the current
   * file if they fit, and otherwise a new one. An empty file accepts a write of any size.
   */
  async #segmentWithCapacity(bytes: number): Promise<ActiveSegment> {
    const active = this.#catalog.active;
    if (active !== null) {
      const isEmpty = active.lastPosition === active.basePosition;
      const hasRoom = active.bytes + bytes <= this.#segmentBytes;
      if (isEmpty || (hasRoom && active.index.topicCount - this.#table.size < REMOVED_TOPICS_MAX))
        return active;
      await this.seal();
    }
    const number = this.#end.segment + 1;
    const { directory, disk } = this.#catalog;
    const path = this.#catalog.path(number, "seg");
    const file = await disk.open(path, "replace");
    await writeFully(file, [encodeSegmentHeader({ number, basePosition: this.#writtenThrough })], 0);
    await disk.syncDirectory(directory);
    const created = newActiveSegment(number, this.#writtenThrough, path, file);
    this.#catalog.active = created;
    return created;
  }

  #reserve(used: number, bytes: number): void {
    if (used + bytes <= this.#buffer.bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(Math.max(used + bytes, this.#buffer.bytes.length * 2));
    this.#buffer.bytes.copy(grown, 0, 0, used);
    this.#buffer = scratch(grown);
  }
}

/** Returns the state of an empty active segment, whose next write follows the file header. */
export function newActiveSegment(
  number: number,
  basePosition: number,
  path: string,
  file: ActiveSegment["handle"]["file"],
  index = new GrowingIndex(),
): ActiveSegment {
  return {
    kind: "active",
    number,
    basePosition,
    lastPosition: basePosition,
    bytes: SEGMENT_HEADER_BYTES,
    index,
    handle: new SegmentHandle(path, file, index, 0, () => file.close()),
  };
}

/**
 * Encodes consecutive messages from memory for writing to disk. The output is one group: a header, followed
 * by a block of messages for each topic.
 *
 * Call `plan` to select the messages and compute the buffer size, and then `encode`. Messages are sorted by
 * topic with linked lists of array indexes, which avoids allocating an object per message or topic.
 */
class GroupEncoder {
  readonly #recent: RecentMessages;
  readonly #bytesMax: number;
  #next = new Int32Array(1024);
  /**
   * The messages about to be written are chained into one linked list per topic. `#heads` has the first
   * message of each list, and `#tails` the last. Messages are numbered from 0 in stream order.
   */
  #heads: number[] = [];
  #tails: number[] = [];
  /**
   * Finds a topic's linked list of messages to write: maps the topic id to an index in `#heads` and `#tails`.
   *
   * To empty it, assign a new `Map`. With `clear()`, V8 links each discarded hash table to its successor, and
   * minor garbage collections then fail to free those tables.
   */
  #places = new Map<number, number>();
  #first = 0;
  #last = 0;
  #encodedBytesMax = 0;

  /**
   * Creates an encoder for the messages in `recent`. It stops adding messages to an encoded group once they
   * reach `bytesMax` bytes, so the last message may take the group over that size.
   */
  constructor(recent: RecentMessages, bytesMax: number) {
    this.#recent = recent;
    this.#bytesMax = bytesMax;
  }

  /** The stream position of the last message that `plan` selected for encoding. */
  get lastPosition(): number {
    return this.#last;
  }

  /** The buffer size, in bytes, that is enough to encode the messages that `plan` selected. */
  get encodedBytesMax(): number {
    return this.#encodedBytesMax;
  }

  /**
   * Selects the messages that the next call of `encode` will write. It takes them from the position `first`
   * on, until it reaches the position `last` or the size limit. It always takes at least one.
   */
  plan(first: number, last: number): void {
    this.#places = new Map();
    this.#heads.length = 0;
    this.#tails.length = 0;
    this.#first = first;
    let recordBytes = 0;
    let topicId = -1;
    let place = -1;
    let position = first;
    for (; position <= last && (recordBytes < this.#bytesMax || position === first); position += 1) {
      const { id } = this.#recent.topicAt(position);
      recordBytes += this.#recent.fieldAt(position, ENCODED_BYTES_MAX);
      if (id !== topicId) {
        topicId = id;
        place = this.#places.get(topicId) ?? -1;
      }
      place = this.#link(position - first, topicId, place);
    }
    this.#last = position - 1;
    this.#encodedBytesMax = GROUP_HEADER_BYTES + this.#heads.length * BLOCK_HEADER_BYTES + recordBytes;
  }

  /**
   * Groups the messages to be written by topic, by appending message number `index` to its topic's linked
   * list. `place` says which list that is, or is -1 if the topic has none yet. Returns the `place` to pass
   * for the topic's next message.
   */
  #link(index: number, topicId: number, place: number): number {
    if (index >= this.#next.length) {
      const grown = new Int32Array(this.#next.length * 2);
      grown.set(this.#next);
      this.#next = grown;
    }
    this.#next[index] = -1;
    if (place === -1) {
      assertInvariant(topicId < TIME_PIECE, "topic ids have 32 bits on disk");
      this.#places.set(topicId, this.#heads.length);
      this.#heads.push(index);
      return this.#tails.push(index) - 1;
    }
    this.#next[this.#tails[place] ?? 0] = index;
    this.#tails[place] = index;
    return place;
  }

  /**
   * Writes the messages that `plan` selected into the buffer `to` at offset `start`, and returns the end
   * offset. The buffer must have `encodedBytesMax` free bytes there.
   */
  encode(to: Scratch, start: number): number {
    const first = this.#first;
    const messageAt = (index: number): StoredMessage => this.#recent.peek(first + index);
    const end = this.#heads.reduce(
      (at, head) => encodeBlock(to, at, messageAt, head, this.#next),
      start + GROUP_HEADER_BYTES,
    );
    encodeGroupHeader(to, start, {
      bytes: end - start,
      blocks: this.#heads.length,
      firstPosition: first,
      lastPosition: this.#last,
    });
    return end;
  }
}
