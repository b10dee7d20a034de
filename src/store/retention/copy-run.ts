/**
 * Copies the live messages of adjacent segments into one temporary segment, either block by block or with
 * compression.
 */

import type { Pace } from "../../../common/disk.ts";
import { asError } from "../../../common/errors.ts";
import type { Scheduler } from "../../../common/scheduler.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { type DeletedNames, eraseDeadLetterIfDeleted } from "../erased-dead-letters.ts";
import { decodeBlockEntry } from "../messages/format/block.ts";
import type { MessageSegmentHeader } from "../messages/format/segment-format.ts";
import type { SegmentIndex } from "../messages/format/segment-index.ts";
import { openGroup, readSegmentBytes } from "../messages/reading/block-reader.ts";
import {
  type SealedSegment,
  SegmentCatalog,
  type SegmentHandle,
  type StorePorts,
} from "../messages/segments/segment-catalog.ts";
import { SuspectSegments } from "../messages/segments/suspects.ts";
import type { Hole } from "../repairs.ts";
import type { LaterJobs } from "../retention-store.ts";
import { type CompressedLayout, type Edit, SegmentCompressor, type SourceGroup } from "./compressor.ts";
import { type Copy, writeCopy } from "./copy.ts";
import { type Omissions, omissionOf } from "./omissions.ts";
import { visitTopics } from "./segment-usage.ts";

/** The number of bytes read at a time from a segment that is being copied. */
const STEP_BYTES = 1024 * 1024;
const HAS_LIVE = 1;
const HAS_DEAD = 2;

type FloorOf = (topicId: number) => number;

type Source = Pick<SealedSegment, "kind" | "number" | "bytes">;

export interface CopyJob extends MessageSegmentHeader, CompressedLayout {
  readonly directory: string;
  readonly lastPosition: number;
  readonly segments: readonly Source[];
  /**
   * Selects the messages to copy, in the form `[topic id, position, ...]`. Only a topic's messages above its
   * position are copied, because retention has removed the rest. Topics that are not listed are left out
   * entirely.
   */
  readonly floors: Float64Array;
  /**
   * If set, the copy erases the content of dead letters whose original message was in one of the `deleted`
   * topics. `topics` maps the ids of the dead-letter topics to their names. Requires `isCompressed`, because
   * only compression re-encodes each message.
   */
  readonly letters?:
    | { readonly topics: ReadonlyMap<number, string>; readonly deleted: DeletedNames }
    | undefined;
  /** The messages to leave out. Ignored if the new file is not compressed, or if `letters` is set. */
  readonly omissions?: Omissions | undefined;
}

/**
 * What one topic lost while segments were copied, because messages were omitted or dead letters were erased.
 * Messages that retention had already removed are not counted.
 */
interface Removed {
  messages: number;
  bytes: number;
  /** The position of the last omitted message. */
  lastPosition: number;
  /** The position of the last omitted message that an offline session may have been waiting for, or 0. */
  lastLost: number;
  /** The messages that were omitted from a backlog (`Omissions.held`). */
  held?: LaterJobs;
}

export interface Copied {
  /**
   * The segment into which the old segments were compacted, or `null` if they had no message left to copy.
   */
  readonly segment: Omit<SealedSegment, "marks"> | null;
  readonly topicIds: Uint32Array;
  /**
   * The messages and dead-letter payloads that were left out of the new segment, as counts by topic id.
   * Messages that retention had already removed are not counted.
   */
  readonly removed: ReadonlyMap<number, Removed>;
}

/**
 * Copies the live messages of the job's segments into one temporary segment. If copying a source segment
 * fails, the error's `segment` property has its number.
 */
export async function copyRun({ disk, scheduler }: StorePorts, job: CopyJob, pace: Pace): Promise<Copied> {
  const catalog = new SegmentCatalog(job.directory, disk, new SuspectSegments(null), scheduler, 0);
  const floors = new Map<number, number>();
  for (let at = 0; at < job.floors.length; at += 2) floors.set(job.floors[at] ?? 0, job.floors[at + 1] ?? 0);
  const floorOf: FloorOf = (id) => floors.get(id) ?? Number.POSITIVE_INFINITY;
  let topicIds = new Uint32Array();
  const removed = new Map<number, Removed>();
  const edit = editOf(job, removed);
  const copied = await writeCopy(catalog, job, async (copy) => {
    const compressor = job.isCompressed ? new SegmentCompressor(copy, job, scheduler, floorOf, edit) : null;
    // When compressing, reuse one buffer for all reads, because the compressor keeps no reference to its
    // input.
    const reusableBuffer = compressor === null ? undefined : Buffer.allocUnsafeSlow(STEP_BYTES);
    for (const segment of job.segments) {
      await catalog
        .use(segment, async (handle) => {
          for await (const group of liveGroups(scheduler, handle, segment, floorOf, reusableBuffer)) {
            await (compressor?.add(group) ?? copyLiveBlocks(group, copy, floorOf));
            await pace(group.blocks.reduce((bytes, at) => bytes + group.from.view.getUint32(at, true), 0));
          }
        })
        .catch((error: unknown) => {
          throw Object.assign(asError(error), { segment: segment.number });
        });
    }
    await compressor?.finish();
    topicIds = Uint32Array.from(copy.index.topicIds());
  }).finally(() => catalog.close());
  return { segment: copied, topicIds, removed };
}

/**
 * Returns the transformation to apply to each message while segments are copied, if there is one. It either
 * erases the content of dead letters or omits messages. It counts what it removes in `removed`, by
 * topic id.
 */
function editOf({ letters, omissions }: CopyJob, removed: Map<number, Removed>): Edit | undefined {
  const note = ({ topic, payload }: StoredMessage): Removed => {
    const ofTopic = removed.getOrInsert(topic.id, { messages: 0, bytes: 0, lastPosition: 0, lastLost: 0 });
    ofTopic.bytes += payload.length;
    return ofTopic;
  };
  if (letters !== undefined) {
    return {
      topics: letters.topics,
      of(letter) {
        const left = eraseDeadLetterIfDeleted(letter, letters.deleted);
        if (left !== letter) note(letter);
        return left;
      },
    };
  }
  if (omissions === undefined) return undefined;
  return {
    topics: new Map([...omissions.held.keys(), ...omissions.gone.keys()].map((id) => [id, ""])),
    of(message) {
      const reason = omissionOf(omissions, message);
      if (reason === null) return message;
      const { topic, position, qos } = message;
      const ofTopic = note(message);
      ofTopic.messages += 1;
      ofTopic.lastPosition = position;
      if (qos > 0 && reason !== "unneeded") ofTopic.lastLost = position;
      if (reason !== "held") return null;
      const { after = position - 1, messages = 0 } = ofTopic.held ?? {};
      ofTopic.held = { topicId: topic.id, after, through: position, messages: messages + 1 };
      return null;
    },
  };
}

/**
 * Returns the holes through which readers learn of the messages that a copy has omitted. Each begins where its
 * topic's omissions do, so that it can be merged with those of earlier copies.
 */
export function holesOf({ removed }: Copied, omissions: Omissions | undefined): Hole[] {
  return [...removed].flatMap(([topicId, { messages, lastPosition, lastLost }]) => {
    const after = omissions?.gone.has(topicId) ? 0 : (omissions?.held.get(topicId)?.after ?? 0);
    return [
      ...(lastLost > 0 ? [{ topicId, after, through: lastLost, messages }] : []),
      ...(lastPosition > lastLost ? [{ topicId, after, through: lastPosition, messages: 0 }] : []),
    ];
  });
}

function copyLiveBlocks(
  { firstPosition, from, blocks }: SourceGroup,
  copy: Copy,
  floorOf: FloorOf,
): Promise<void> {
  const live = blocks
    .map((at) => decodeBlockEntry(from, at, at))
    .filter(({ topicId, lastPosition }) => lastPosition > floorOf(topicId))
    .map(({ offset, length }) => from.bytes.subarray(offset, offset + length));
  return copy.addGroup(firstPosition, live);
}

/**
 * Reads a segment one group of messages at a time, and skips the groups whose messages have all been removed.
 * `floorOf` returns a topic's last removed position. With `reusableBuffer`, reading the next group may
 * overwrite the previous one.
 */
export async function* liveGroups(
  scheduler: Scheduler,
  handle: SegmentHandle,
  segment: Pick<Source, "bytes">,
  floorOf: FloorOf,
  reusableBuffer: Buffer | undefined,
): AsyncGenerator<SourceGroup> {
  const { index } = handle;
  const kinds = await groupKinds(scheduler, index, floorOf);
  const wanted = kinds.map((kind) => kind & HAS_LIVE);
  const offsetOf = (group: number): number =>
    group < wanted.length ? index.groupOffset(group) : segment.bytes;
  for (let group = wanted.indexOf(HAS_LIVE); group !== -1; group = wanted.indexOf(HAS_LIVE, group)) {
    const start = offsetOf(group);
    let end = group + 1;
    for (let next = end; next < wanted.length && offsetOf(next + 1) - start <= STEP_BYTES; next += 1) {
      if (wanted[next] === HAS_LIVE) end = next + 1;
    }
    const from = await readSegmentBytes(handle, start, offsetOf(end), reusableBuffer);
    for (; group < end; group += 1) {
      if (wanted[group] !== HAS_LIVE) continue;
      const { head, blocks } = openGroup(handle, from, offsetOf(group) - start, start);
      yield { firstPosition: head.firstPosition, from, blocks, isWhole: kinds[group] === HAS_LIVE };
    }
  }
}

/**
 * Returns flags for each group of messages in a segment: `HAS_LIVE` if it has messages to keep, and
 * `HAS_DEAD` if it has removed ones. `floorOf` returns a topic's last removed position. The index rows are
 * read only if the segment has removed messages.
 */
async function groupKinds(scheduler: Scheduler, index: SegmentIndex, floorOf: FloorOf): Promise<Uint8Array> {
  const kinds = new Uint8Array(index.groupCount);
  let hasDead = false;
  const look = (id: number): boolean => {
    hasDead ||= floorOf(id) >= (index.summary(id)?.firstPosition ?? 0);
    return false;
  };
  await visitTopics(scheduler, index, look, () => undefined);
  if (!hasDead) return kinds.fill(HAS_LIVE);
  await visitTopics(
    scheduler,
    index,
    // Choose the topics to look up in the index. For an uncompressed file, those that still have messages are
    // enough. For a compressed file, include fully removed topics too. Their messages are compressed together
    // with those of other topics, so the copy must know where to filter them out.
    (id) => index.isCompressed || floorOf(id) < (index.summary(id)?.lastPosition ?? 0),
    (id, blocks) => {
      const floor = floorOf(id);
      for (const { firstPosition, lastPosition } of blocks) {
        const group = index.groupAt(firstPosition);
        const kind = (lastPosition > floor ? HAS_LIVE : 0) | (firstPosition > floor ? 0 : HAS_DEAD);
        kinds[group] = (kinds[group] ?? 0) | kind;
      }
    },
  );
  return kinds;
}
