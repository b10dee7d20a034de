/**
 * Corrupts a node's files: it flips a bit, truncates or empties a file, or overwrites the end of the log with zeros.
 *
 * The log has an "end mark", a small file that records how far the log is known to be complete. The log is never
 * damaged beyond that point, because a node could not tell such damage from a write that a crash interrupted.
 */
import { decodeEndMark, END_MARK_NAME } from "../../../cluster/log/end-mark.ts";
import { FrameReader } from "../../../cluster/log/frame-reader.ts";
import { decodeHeader } from "../../../cluster/log/segment-header.ts";
import { LOG_DIRECTORY, MESSAGE_DIRECTORY, SNAPSHOT_DIRECTORY } from "../disks/file-stores.ts";
import type { SimFile } from "../disks/sim-file.ts";
import type { SimFiles } from "../disks/sim-files.ts";
import type { Chance } from "../world/chance.ts";

export interface Damage {
  readonly kind: "bit flipped" | "file cut short" | "file lost with its index" | "end of the log lost";
  readonly text: string;
  /** Returns whether the damage is gone, because the file was rewritten or deleted. */
  isGone(): boolean;
  /** The path of the lost file, if it was compressed. */
  readonly packedPath?: string;
}

/** The probability that damage to the log or the message files targets their newest part. */
const END_CHANCE = 0.4;
/** The probability that damage to the message files loses a whole file. */
const LOSS_CHANCE = 0.35;
/** Replaces LOSS_CHANCE in runs with retention size limits. It is higher, to test that a repaired file is counted correctly against a limit. */
const LOSS_CHANCE_UNDER_BUDGETS = 0.75;
/** The largest number of frames that are zeroed at the end of the log. */
const END_FRAMES_MAX = 3;
/** The offset of the format version in a message file's header. */
const VERSION_AT = 8;
const PACKED_VERSION = 2;
const NEWEST_BYTES = 512;
/** The length of the magic bytes that begin a frame, which are not zero. */
const MAGIC_BYTES = 4;

/** Damages one random file. Returns `null` if the randomly chosen place has nothing that may be damaged. */
export function damageSomewhere(files: SimFiles, chance: Chance, hasBudgets = false): Damage | null {
  if (hasBudgets && chance.of(LOSS_CHANCE_UNDER_BUDGETS))
    return loseFile(files, files.paths(MESSAGE_DIRECTORY), chance);
  const directory = chance.pick([
    LOG_DIRECTORY,
    LOG_DIRECTORY,
    SNAPSHOT_DIRECTORY,
    MESSAGE_DIRECTORY,
    MESSAGE_DIRECTORY,
  ]);
  const paths = files.paths(directory).filter((path) => files.file(path).size > 0);
  if (paths.length === 0) return null;
  if (directory === LOG_DIRECTORY && chance.of(END_CHANCE)) return loseEnd(files, paths, chance);
  if (directory === MESSAGE_DIRECTORY && chance.of(LOSS_CHANCE)) return loseFile(files, paths, chance);
  if (directory === MESSAGE_DIRECTORY && chance.of(END_CHANCE)) return flipNewest(files, paths, chance);
  const path = chance.pick(paths);
  const file = files.file(path);
  const at = chance.whole(0, file.size - 1);
  if (directory === LOG_DIRECTORY && isUnproven(files, paths, path, at)) return null;
  return chance.of(0.8) ? flip(files, path, at, chance.whole(0, 7)) : cut(files, path, at);
}

function flip(files: SimFiles, path: string, at: number, bit: number): Damage {
  const file = files.file(path);
  file.flip(at, bit);
  const damaged = bytesOf(file, at, 1);
  return {
    kind: "bit flipped",
    text: `bit ${bit} of byte ${at} of ${path}`,
    isGone: () => !isNamed(files, file) || !bytesOf(file, at, 1).equals(damaged),
  };
}

function cut(files: SimFiles, path: string, at: number): Damage {
  const file = files.file(path);
  const lost = bytesOf(file, at, file.size - at);
  file.shorten(at);
  return {
    kind: "file cut short",
    text: `${path} at byte ${at}`,
    isGone: () => !isNamed(files, file) || bytesOf(file, at, lost.byteLength).equals(lost),
  };
}

/** Empties a message file and its index, so that no trace of the file's contents or compression remains. */
function loseFile(files: SimFiles, paths: readonly string[], chance: Chance): Damage | null {
  const indexOf = (path: string): string => path.replace(".seg", ".idx");
  const sealed = paths.filter((path) => path.endsWith(".seg") && paths.includes(indexOf(path)));
  const packed = sealed.filter((path) => isPacked(files, path));
  if (sealed.length === 0) return null;
  const path = chance.pick(packed.length > 0 ? packed : sealed);
  const lost = [files.file(path), files.file(indexOf(path))];
  for (const file of lost) file.shorten(0);
  return {
    kind: "file lost with its index",
    text: path,
    isGone: () => !lost.some((file) => isNamed(files, file)),
    ...(packed.length > 0 && { packedPath: path }),
  };
}

export function isPacked(files: SimFiles, path: string): boolean {
  return bytesOf(files.file(path), VERSION_AT, 1)[0] === PACKED_VERSION;
}

/** Returns whether any path still refers to the file. Snapshots have their own hard links to the store's files. */
function isNamed(files: SimFiles, file: SimFile): boolean {
  return files.paths().some((path) => files.find(path) === file);
}

function bytesOf(file: SimFile, at: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  return bytes.subarray(0, file.read(bytes, at));
}

/** Flips a bit among the newest message bytes, which no snapshot has read yet. */
function flipNewest(files: SimFiles, paths: readonly string[], chance: Chance): Damage | null {
  const path = paths.filter((each) => each.endsWith(".seg")).at(-1);
  if (path === undefined) return null;
  const { size } = files.file(path);
  return flip(files, path, size - chance.whole(1, Math.min(size, NEWEST_BYTES)), chance.whole(0, 7));
}

/** Zeroes the last frames that the log's end mark covers, as if they had never been written. */
function loseEnd(files: SimFiles, paths: readonly string[], chance: Chance): Damage | null {
  const path = newestOf(paths);
  if (path === undefined) return null;
  const { proven, end } = framesOf(files, path);
  const [at] = proven.slice(-chance.whole(1, END_FRAMES_MAX));
  if (at === undefined) return null;
  const file = files.file(path);
  file.clear(at, end);
  return {
    kind: "end of the log lost",
    text: `${path} from byte ${at} to ${end}`,
    // A running node appends after the zeroed range, so the damage remains until that range is rewritten or deleted.
    isGone: () => !isNamed(files, file) || !isZero(bytesOf(file, at, MAGIC_BYTES)),
  };
}

function isZero(bytes: Uint8Array): boolean {
  return bytes.every((byte) => byte === 0);
}

function newestOf(paths: readonly string[]): string | undefined {
  return paths.filter((each) => each.endsWith(".seg")).at(-1);
}

/** Returns whether the offset lies in a frame that was written after the end mark, the record of how far the log is complete. */
function isUnproven(files: SimFiles, paths: readonly string[], path: string, at: number): boolean {
  if (path !== newestOf(paths)) return false;
  const { provenEnd, end } = framesOf(files, path);
  return at >= provenEnd && at < end;
}

/** Scans a log file. Returns the offsets of the frames that the end mark covers, the end of those frames, and the end of all frames. */
function framesOf(
  files: SimFiles,
  path: string,
): { readonly proven: readonly number[]; readonly provenEnd: number; readonly end: number } {
  const file = files.file(path);
  const readSync = (target: Uint8Array, position: number): number => file.read(target, position);
  const handle = { readSync } as ConstructorParameters<typeof FrameReader>[0];
  const header = decodeHeader(path, (bytes) => {
    const target = Buffer.alloc(bytes);
    return target.subarray(0, readSync(target, 0));
  });
  const reader = new FrameReader(handle, header.seed, {
    end: file.size,
    windowBytes: file.size,
  });
  const marked = provenSequence(files);
  const proven: number[] = [];
  let end = header.headerBytes;
  let provenEnd = end;
  for (let frame = reader.frame(end); frame !== null; frame = reader.frame(end)) {
    if (frame.sequence <= marked) proven.push(end);
    end += frame.bytes;
    if (frame.sequence <= marked) provenEnd = end;
  }
  return { proven, provenEnd, end };
}

/** Returns the sequence number of the last frame that a synced end mark records as complete. An unsynced mark may be lost in a crash. */
function provenSequence(files: SimFiles): number {
  const path = `${LOG_DIRECTORY}/${END_MARK_NAME}`;
  if (files.find(path) === undefined) return 0;
  const bytes = files.file(path).settled();
  return Math.max(decodeEndMark(bytes, path), decodeEndMark(bytes.subarray(bytes.byteLength >> 1), path));
}
