/**
 * Reconstructs a damaged part of a segment from what is still readable, from memory and from other members.
 *
 * A peer's bytes cannot simply be copied, because each member lays out the same messages differently in its
 * files. Messages are therefore collected one by one, until as many are found as were lost.
 */

import type { Scheduler } from "../../../common/scheduler.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import {
  BLOCK_HEADER_BYTES,
  type BlockEntry,
  decodeBlock,
  decodeBlockEntry,
  encodeBlock,
  encodedBytesMaxOf,
  isIntactBlock,
  scratch,
} from "../messages/format/block.ts";
import {
  decodePieceRecord,
  isPiece,
  MESSAGE_PIECE,
  openPiece,
  PieceCursor,
} from "../messages/format/piece.ts";
import { isLive } from "../messages/memory/holes.ts";
import type { RecentMessages } from "../messages/memory/recent-messages.ts";
import type { TopicTable } from "../messages/memory/topic-table.ts";
import type { Extent } from "../messages/recovery/salvage.ts";
import { type BlockSource, type Hole, type Shortfall, UNKNOWN_TOPIC } from "../repairs.ts";

/**
 * The approximate maximum number of messages that the repair of a file decodes at once. This bounds its
 * memory, because a single damaged section of a compressed file may contain thirty times as many.
 */
const MESSAGES_AT_ONCE = 8_192;
/**
 * The reasons why a repair could not fetch lost messages from peers, from most to least hopeful. If several
 * apply, the first is reported. For example, a peer that has not answered may still have messages that the
 * others have removed.
 */
const SHORTFALLS: readonly Shortfall[] = ["unanswered", "damaged", "removed"];

/**
 * One section of a damaged message file, as a repair has rebuilt it. `blocks` has the encoded messages for
 * the new file, and `holes` has the ranges of messages that could not be recovered.
 */
export interface Refilled {
  readonly after: number;
  readonly through: number;
  readonly blocks: readonly Buffer[];
  readonly holes: readonly Hole[];
  /**
   * Why the repair could not recover some messages, for example because a peer did not respond. Meaningless
   * if all were recovered, that is, if `holes` is empty.
   */
  readonly shortfall: Shortfall;
}

export function holeOf({ topicId, firstPosition, lastPosition, messages }: BlockEntry): Hole {
  return { topicId, after: firstPosition - 1, through: lastPosition, messages };
}

/**
 * Recovers the missing messages of a damaged segment. Each instance serves one repair attempt on one file.
 */
export class Refill {
  readonly #scheduler: Scheduler;
  readonly #table: TopicTable;
  readonly #recent: RecentMessages;
  readonly #sources: readonly BlockSource[];
  /**
   * The peers whose request has failed. They are not asked again, because each request would wait for its
   * timeout.
   */
  readonly #unresponsive = new Set<BlockSource>();

  constructor(
    scheduler: Scheduler,
    table: TopicTable,
    recent: RecentMessages,
    sources: readonly BlockSource[],
  ) {
    this.#scheduler = scheduler;
    this.#table = table;
    this.#recent = recent;
    this.#sources = sources;
  }

  async *groups(extent: Extent): AsyncGenerator<Refilled> {
    const holes = extent.missing.map(holeOf).filter((hole) => isLive(this.#table, hole));
    const isListed = holes.every(({ topicId }) => topicId !== UNKNOWN_TOPIC);
    const isCompressed =
      extent.missing.some(({ compressed }) => compressed !== undefined) ||
      extent.blocks.some(({ entry }) => isPiece(entry.topicId));
    if (isCompressed && isListed) {
      yield await this.#compressedGroup(extent, holes);
      return;
    }
    let width = isListed ? Number.POSITIVE_INFINITY : MESSAGES_AT_ONCE;
    for (let { after } = extent; after < extent.through;) {
      const found = new RecoveredMessages(after, Math.min(extent.through, after + width), holes);
      for (const { bytes } of extent.blocks) await found.addBlocks(bytes, this.#scheduler);
      yield await this.#complete(found);
      after = found.through;
      // If this step recovered few messages, cover twice as many positions in the next. A compacted file may
      // have billions of positions without a message, which would take too long in steps of a fixed size.
      width = 2 * found.size < MESSAGES_AT_ONCE ? 2 * width : MESSAGES_AT_ONCE;
    }
  }

  /**
   * Reconstructs a damaged group of compressed messages. The compressed chunks that are intact (`blocks`) are
   * kept unchanged. The missing ranges of messages (`holes`) are recovered a few topics at a time, which
   * bounds the memory.
   */
  async #compressedGroup({ after, through, blocks }: Extent, holes: readonly Hole[]): Promise<Refilled> {
    const parts: Refilled[] = [];
    let first = 0;
    let messages = 0;
    let lowest = through;
    let highest = after;
    for (const [i, hole] of holes.entries()) {
      messages += hole.messages;
      lowest = Math.min(lowest, hole.after);
      highest = Math.max(highest, hole.through);
      if (messages < MESSAGES_AT_ONCE && i + 1 < holes.length) continue;
      parts.push(await this.#complete(new RecoveredMessages(lowest, highest, holes.slice(first, i + 1))));
      first = i + 1;
      messages = 0;
      lowest = through;
      highest = after;
    }
    const short = parts.filter((part) => part.holes.length > 0);
    return {
      after,
      through,
      blocks: blocks.map(({ bytes }) => bytes).concat(parts.flatMap((part) => part.blocks)),
      holes: short.flatMap((part) => part.holes),
      shortfall: SHORTFALLS.find((kind) => short.some(({ shortfall }) => shortfall === kind)) ?? "removed",
    };
  }

  async #complete(found: RecoveredMessages): Promise<Refilled> {
    found.addRecent(this.#recent);
    const shortfall = await this.#ask(found);
    const holes = found.holes().filter((hole) => this.#isNeeded(hole));
    return { after: found.after, through: found.through, blocks: found.blocks(), holes, shortfall };
  }

  /**
   * Returns whether a repair still has to recover a range of missing messages. It need not if their topic is
   * deleted, or if this node's retention has removed them anyway. A repair can thus succeed even if peers no
   * longer have the oldest of the damaged messages.
   */
  #isNeeded(hole: Hole): boolean {
    return isLive(this.#table, hole) && hole.through >= (this.#table.get(hole.topicId)?.firstPosition ?? 0);
  }

  async #ask(found: RecoveredMessages): Promise<Shortfall> {
    let isDamaged = this.#sources.length === 0;
    for (const source of this.#sources) {
      if (found.holes().length === 0) break;
      try {
        for (let { after } = found; after < found.through && !this.#unresponsive.has(source);) {
          const page = await source({ after, through: found.through, topicIds: found.topicIds });
          if (!(page.next > after)) throw new Error("the page does not go on");
          await found.addBlocks(page.bytes, this.#scheduler);
          isDamaged ||= page.isDamaged;
          after = page.next;
          // If the repair does not know which topics lost messages, it fetches all topics from the peer,
          // which could amount to a whole file. To bound the memory, stop at `after`, the position where this
          // response ended. A later step fetches the rest.
          if (found.topicIds === null) found.through = Math.min(found.through, after);
        }
      } catch {
        this.#unresponsive.add(source);
      }
    }
    if (this.#unresponsive.size > 0) return "unanswered";
    return isDamaged ? "damaged" : "removed";
  }
}

/** Collects the messages of a damaged range that have been recovered so far. */
class RecoveredMessages {
  readonly after: number;
  through: number;
  /**
   * The ids of the topics whose lost messages this repair is recovering. It is `null` if the file's index is
   * lost too, so that nothing tells which messages the damaged part held. The repair then looks for a message
   * at every position in that part.
   */
  readonly topicIds: readonly number[] | null;
  readonly #topics: ReadonlySet<number> | null;
  readonly #wanted: readonly Hole[];
  readonly #messages = new Map<number, StoredMessage>();

  constructor(after: number, through: number, wanted: readonly Hole[]) {
    const topicIds = wanted.map(({ topicId }) => topicId);
    this.after = after;
    this.through = through;
    this.topicIds = topicIds.includes(UNKNOWN_TOPIC) ? null : topicIds;
    this.#topics = this.topicIds && new Set(this.topicIds);
    this.#wanted = wanted;
  }

  /**
   * Decodes stored blocks of messages for a repair, and keeps the messages whose stream positions lie in the
   * range being repaired. Throws if a block is corrupt.
   */
  async addBlocks({ buffer, byteOffset, length }: Uint8Array, scheduler: Scheduler): Promise<void> {
    const from = scratch(Buffer.from(buffer, byteOffset, length));
    for (let at = 0; at < length;) {
      if (!isIntactBlock(from, at, length)) throw new Error("a block has a wrong checksum");
      const entry = decodeBlockEntry(from, at, at);
      if (!isPiece(entry.topicId)) {
        decodeBlock(from, at, { id: entry.topicId, name: "" }, this.after, this.through, (message) =>
          this.#messages.set(message.position, message),
        );
      } else if (entry.topicId === MESSAGE_PIECE) {
        this.#addPiece(new PieceCursor(openPiece(from, at)));
        if (scheduler.isDue()) await scheduler.nextTurn();
      }
      at += entry.length;
    }
  }

  #addPiece(cursor: PieceCursor): void {
    while (cursor.next()) {
      const { position, topicId } = cursor;
      if (position > this.after && position <= this.through && this.#topics?.has(topicId) !== false)
        this.#messages.set(position, decodePieceRecord(cursor, { id: topicId, name: "" }));
    }
  }

  get size(): number {
    return this.#messages.size;
  }

  addRecent(recent: RecentMessages): void {
    for (let at = Math.max(this.after + 1, recent.firstPosition); at <= this.through; at += 1) {
      const message = recent.at(at);
      if (this.#topics?.has(message.topic.id) !== false) this.#messages.set(at, message);
    }
  }

  holes(): Hole[] {
    if (this.topicIds === null) {
      let { after, through } = this;
      const messages = through - after - this.#sorted().length;
      if (messages === 0) return [];
      while (this.#messages.has(after + 1)) after += 1;
      while (this.#messages.has(through)) through -= 1;
      return [{ topicId: UNKNOWN_TOPIC, after, through, messages }];
    }
    const byTopic = this.#byTopic();
    return this.#wanted.flatMap((hole) => {
      const own = byTopic.get(hole.topicId) ?? [];
      const found = own.filter(({ position }) => position > hole.after && position <= hole.through);
      if (found.length >= hole.messages) return [];
      // Find where the last gapless sequence of recovered messages begins, to narrow down what is still
      // missing. If messages 1 to 100 were lost and 61 to 100 were recovered, `tail` is 61. This happens when
      // the peer that supplied them has already removed the older ones.
      const tail = found.findLast(({ offset }, i) => found[i - 1]?.offset !== offset - 1);
      const through = tail && found.at(-1)?.position === hole.through ? tail.position - 1 : hole.through;
      return [{ ...hole, through, messages: hole.messages - found.length }];
    });
  }

  /**
   * Encodes the messages that a repair has recovered, normally as one block per topic. The messages in a
   * block must have consecutive offsets, so a new block starts wherever a message is still missing.
   */
  blocks(): Buffer[] {
    const blocks: Buffer[] = [];
    for (const messages of this.#byTopic().values()) {
      let first = 0;
      for (const [i, { offset }] of messages.entries()) {
        if (messages[i + 1]?.offset === offset + 1) continue;
        blocks.push(blockOf(messages.slice(first, i + 1)));
        first = i + 1;
      }
    }
    return blocks;
  }

  #sorted(): StoredMessage[] {
    const messages = [...this.#messages.values()].filter(({ position }) => position <= this.through);
    return messages.sort((a, b) => a.position - b.position);
  }

  #byTopic(): Map<number, StoredMessage[]> {
    const byTopic = new Map<number, StoredMessage[]>();
    for (const message of this.#sorted()) {
      byTopic.getOrInsert(message.topic.id, []).push(message);
    }
    return byTopic;
  }
}

function blockOf(messages: readonly StoredMessage[]): Buffer {
  const capacity = messages.reduce((sum, message) => sum + encodedBytesMaxOf(message), BLOCK_HEADER_BYTES);
  const to = scratch(Buffer.alloc(capacity));
  const next = Int32Array.from(messages, (_, i) => (i + 1 < messages.length ? i + 1 : -1));
  return to.bytes.subarray(
    0,
    encodeBlock(to, 0, (i) => messages[i] as StoredMessage, 0, next),
  );
}
