/**
 * The format of the `.trims` file, which records what has been removed from the message store:
 * - `topics`: the position up to which retention has removed each topic's messages (`floor`).
 * - `dropped`: the deleted segment files. All numbers up to `dropped through` are deleted too.
 * - `holes`: other ranges of messages that are permanently missing, for example after disk damage.
 * - `backlog`: the position after which a topic's removed messages all had QoS 0 (`BacklogFloor`).
 *
 *     header   magic u32 | version u32 | crc u32 of the rest | topics u32 | dropped u32 | holes u32 |
 *              dropped through f64
 *     topics   topic id f64, floor f64 ...
 *     dropped  version 1: segment number f64 ...   from version 2: first f64, last f64 ...
 *     holes    from version 3: topic id f64, after f64, through f64, messages f64 ...
 *     backlog  version 4, up to the end of the file: topic id f64, position f64 ...
 *
 * The file is replaced as a whole, and made durable before a removal takes effect. A restart therefore
 * neither brings a removed message back nor mistakes a deleted segment for damage.
 */

import { crc32 } from "node:zlib";
import { lowerBound } from "../../../../common/search.ts";
import type { Hole } from "../../repairs.ts";
import { storeCorrupt } from "./segment-format.ts";

const HEADER_BYTES = 32;
const HOLE_BYTES = 32;
const BACKLOG_FLOOR_BYTES = 16;
const MAGIC = 0x5254_474a; // ASCII "JGTR", which identifies a `.trims` file.

type Range = readonly [first: number, last: number];

export interface Drops {
  /** All segments up to this number were dropped. */
  readonly droppedThrough: number;
  /**
   * The deleted segments with numbers above `droppedThrough`, as inclusive ranges of segment numbers in
   * ascending order.
   */
  readonly dropped: readonly Range[];
}

/**
 * Records that the messages which retention removed from a topic after `position` were no loss to offline
 * sessions. They had QoS 0, which such sessions do not receive.
 */
export type BacklogFloor = readonly [topicId: number, position: number];

export interface Trims extends Drops {
  /**
   * The ranges in which messages are permanently missing, sorted by start position. The messages were either
   * lost to disk damage, or omitted by a rewrite. The list needs format version 3 or later.
   */
  readonly lost?: readonly Hole[];
  /**
   * How far retention has removed each topic's messages, as `[topic id, last removed position, ...]`. Topics
   * that have lost nothing are omitted. A flat array avoids an object for each of possibly very many topics.
   */
  readonly floors: Float64Array;
  /**
   * The topics whose most recently removed messages all had QoS 0, each with the position after which that
   * holds. Offline sessions do not receive such messages, so they are not told of a loss. The list needs
   * format version 4.
   */
  readonly backlogFloors?: readonly BacklogFloor[];
}

export const NO_TRIMS: Trims = Object.freeze({
  floors: new Float64Array(0),
  droppedThrough: 0,
  dropped: [],
});

export function isDropped({ droppedThrough, dropped }: Drops, segment: number): boolean {
  const range = dropped[lowerBound(dropped.length, (i) => (dropped[i]?.[1] ?? 0) >= segment)];
  return segment <= droppedThrough || (range !== undefined && range[0] <= segment);
}

/**
 * Returns the set of deleted segment numbers `drops` with `segments` added. Adjacent numbers are merged: if 1
 * to 4 and 6 are deleted, adding 5 gives `droppedThrough: 6`.
 */
export function withDropped(drops: Drops, segments: Iterable<number>): Drops {
  const ranges = [...drops.dropped, ...[...segments].map((number): Range => [number, number])];
  const start: [number, number] = [0, drops.droppedThrough];
  const dropped: [number, number][] = [];
  for (const [first, last] of ranges.sort((a, b) => a[0] - b[0])) {
    const previous = dropped.at(-1) ?? start;
    if (first <= previous[1] + 1) previous[1] = Math.max(previous[1], last);
    else dropped.push([first, last]);
  }
  return { dropped, droppedThrough: start[1] };
}

/**
 * Takes a set of deleted segment numbers, and returns a copy without the numbers above `segment`. Returns
 * `null` if the set has no such number.
 */
export function withoutAbove({ droppedThrough, dropped }: Drops, segment: number): Drops | null {
  if ((dropped.at(-1)?.[1] ?? droppedThrough) <= segment) return null;
  return {
    droppedThrough: Math.min(droppedThrough, segment),
    dropped: dropped
      .filter(([first]) => first <= segment)
      .map(([first, last]) => [first, Math.min(last, segment)]),
  };
}

/** Returns the format version of a `.trims` file, which says which of the optional lists it has. */
function versionOf({ backlogFloors = [], lost = [] }: Trims): number {
  if (backlogFloors.length > 0) return 4;
  return lost.length > 0 ? 3 : 2;
}

export function encodeTrims(trims: Trims): Buffer {
  const { floors, dropped, droppedThrough, lost = [], backlogFloors = [] } = trims;
  const numbers = dropped.flat();
  for (const { topicId, after, through, messages } of lost) numbers.push(topicId, after, through, messages);
  for (const [topicId, position] of backlogFloors) numbers.push(topicId, position);
  const droppedAt = HEADER_BYTES + floors.byteLength;
  const bytes = Buffer.alloc(droppedAt + numbers.length * 8);
  bytes.writeUInt32LE(MAGIC, 0);
  bytes.writeUInt32LE(versionOf(trims), 4);
  bytes.writeUInt32LE(floors.length / 2, 12);
  bytes.writeUInt32LE(dropped.length, 16);
  bytes.writeUInt32LE(lost.length, 20);
  bytes.writeDoubleLE(droppedThrough, 24);
  for (let i = 0; i < floors.length; i += 1) bytes.writeDoubleLE(floors[i] ?? 0, HEADER_BYTES + i * 8);
  for (const [i, number] of numbers.entries()) bytes.writeDoubleLE(number, droppedAt + i * 8);
  bytes.writeUInt32LE(crc32(bytes.subarray(12)), 8);
  return bytes;
}

/**
 * Decodes a `.trims` file, which records the messages and segments that retention has removed. Throws
 * `FatalError` `store_corrupt` if it is invalid.
 */
export function decodeTrims(bytes: Buffer, path: string): Trims {
  const version = bytes.length >= HEADER_BYTES && bytes.readUInt32LE(0) === MAGIC ? bytes.readUInt32LE(4) : 0;
  if (
    (version !== 1 && version !== 2 && version !== 3 && version !== 4) ||
    crc32(bytes.subarray(12)) !== bytes.readUInt32LE(8)
  ) {
    throw storeCorrupt(path, "the list of trimmed topics has a wrong checksum");
  }
  const topics = bytes.readUInt32LE(12);
  const drops = bytes.readUInt32LE(16);
  const dropBytes = version > 1 ? 16 : 8;
  const holes = version >= 3 ? bytes.readUInt32LE(20) : 0;
  const holesAt = HEADER_BYTES + topics * 16 + drops * dropBytes;
  const backlogAt = holesAt + holes * HOLE_BYTES;
  const backlogBytes = bytes.length - backlogAt;
  const hasValidLength =
    version === 4 ? backlogBytes > 0 && backlogBytes % BACKLOG_FLOOR_BYTES === 0 : backlogBytes === 0;
  if (!hasValidLength || (version === 3 && holes === 0)) {
    throw storeCorrupt(path, "the list of trimmed topics is not as long as it says");
  }
  const floors = new Float64Array(topics * 2);
  for (let i = 0; i < floors.length; i += 1) floors[i] = bytes.readDoubleLE(HEADER_BYTES + i * 8);
  const numberAt = (at: number): number => {
    const number = bytes.readDoubleLE(at);
    if (!Number.isSafeInteger(number) || number < 0)
      throw storeCorrupt(path, `${number} is no segment's number`);
    return number;
  };
  const dropped: Range[] = [];
  for (let at = HEADER_BYTES + floors.byteLength; at < holesAt; at += dropBytes) {
    dropped.push([numberAt(at), numberAt(at + dropBytes - 8)]);
  }
  const lost: Hole[] = [];
  for (let at = holesAt; at < backlogAt; at += HOLE_BYTES) {
    lost.push({
      topicId: numberAt(at),
      after: numberAt(at + 8),
      through: numberAt(at + 16),
      messages: numberAt(at + 24),
    });
  }
  const backlogFloors: BacklogFloor[] = [];
  for (let at = backlogAt; at < bytes.length; at += BACKLOG_FLOOR_BYTES) {
    backlogFloors.push([numberAt(at), numberAt(at + 8)]);
  }
  return {
    floors,
    ...(holes > 0 && { lost }),
    ...(backlogFloors.length > 0 && { backlogFloors }),
    ...withDropped({ dropped, droppedThrough: numberAt(24) }, []),
  };
}
