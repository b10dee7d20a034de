/** Lists the kinds of file in a data directory, and damages such files for the corruption tests. */
import {
  closeSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readdirSync,
  readSync,
  rmSync,
  statSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";

/** The kinds of files, each with a pattern for its path in the data directory. */
export const FILE_KINDS = {
  "raft log": /^groups\/\d+\/log\/\d+\.seg$/,
  "end mark of the log": /^groups\/\d+\/log\/end\.mark$/,
  "spare segment of the log": /^groups\/\d+\/log\/spare-\d+\.free$/,
  "snapshot's state": /^groups\/\d+\/snapshots\/snapshot-\d+\/state\.bin$/,
  "snapshot's manifest": /^groups\/\d+\/snapshots\/snapshot-\d+\/manifest\.json$/,
  /** A snapshot's message files are hard links to the store's files, or copies of those that the store still writes to. */
  "snapshot's messages": /^groups\/\d+\/snapshots\/snapshot-\d+\/\d+\.(seg|idx|trims)$/,
  "message segment": /^groups\/\d+\/messages\/\d+\.seg$/,
  "index of messages": /^groups\/\d+\/messages\/\d+\.idx$/,
  "list of trims": /^groups\/\d+\/messages\/\d+\.trims$/,
  "state (lmdb)": /^groups\/\d+\/state\/data\.mdb$/,
  "lock of the state (lmdb)": /^groups\/\d+\/state\/lock\.mdb$/,
  "mark of the state's sum": /^groups\/\d+\/state\/summed$/,
  "node.json": /^node\.json$/,
} as const;
export type FileKind = keyof typeof FILE_KINDS;

export const DAMAGES = ["bit flipped", "cut short", "sector zeroed", "pages swapped", "removed"] as const;
export type Damage = (typeof DAMAGES)[number];

/** These files are empty, so the only possible damage is removing them. */
const EMPTY_KINDS: ReadonlySet<FileKind> = new Set(["mark of the state's sum"]);

/** These files are always shorter than two pages, so no pages can be swapped. */
const SHORT_KINDS: ReadonlySet<FileKind> = new Set(["snapshot's manifest", "list of trims", "node.json"]);

export function damagesOf(kind: FileKind): readonly Damage[] {
  const isPossible = (damage: Damage): boolean => damage !== "pages swapped" || !SHORT_KINDS.has(kind);
  return DAMAGES.filter((damage) => EMPTY_KINDS.has(kind) === (damage === "removed") && isPossible(damage));
}

const SECTOR_BYTES = 512;
const PAGE_BYTES = 4_096;
/** The probability that damage targets a file's first page. Headers are small, but hold most of the structure. */
const HEAD_CHANCE = 0.25;

/** Damages one file of this kind and returns a description, or `null` if there is no such file or it is too small. */
export function damageOne(root: string, kind: FileKind, damage: Damage, random: () => number): string | null {
  const bytesMin = damage === "pages swapped" ? 2 * PAGE_BYTES : 0;
  const names = readdirSync(root, { recursive: true, encoding: "utf8" }).filter(
    (name) => FILE_KINDS[kind].test(name) && statSync(join(root, name)).size >= bytesMin,
  );
  // The store records what retention has removed in `.trims` files. Only the newest is in use, so damage that one.
  const first = kind === "list of trims" ? names.length - 1 : 0;
  const name = names.sort()[first + Math.floor(random() * (names.length - first))];
  if (name === undefined) return null;
  if (damage === "removed") {
    rmSync(join(root, name));
    return `${name}: removed`;
  }
  const file = openSync(join(root, name), "r+");
  try {
    const where = inflict(file, fstatSync(file).size, damage, random);
    fsyncSync(file);
    return where === null ? null : `${name}: ${damage} ${where}`;
  } finally {
    closeSync(file);
  }
}

function inflict(file: number, bytes: number, damage: Damage, random: () => number): string | null {
  const span = random() < HEAD_CHANCE ? Math.min(bytes, PAGE_BYTES) : bytes;
  const at = Math.floor(random() * span);
  if (bytes === 0) return null;
  if (damage === "cut short") {
    ftruncateSync(file, at);
    return `to ${at} of ${bytes} bytes`;
  }
  if (damage === "bit flipped") {
    const byte = read(file, at, 1);
    byte[0] = (byte[0] ?? 0) ^ (1 << Math.floor(random() * 8));
    writeSync(file, byte, 0, 1, at);
    return `at ${at} of ${bytes}`;
  }
  if (damage === "sector zeroed") {
    const start = at - (at % SECTOR_BYTES);
    writeSync(file, Buffer.alloc(Math.min(SECTOR_BYTES, bytes - start)), 0, null, start);
    return `at ${start} of ${bytes}`;
  }
  return swapPages(file, Math.floor(bytes / PAGE_BYTES), random);
}

function swapPages(file: number, pages: number, random: () => number): string | null {
  if (pages < 2) return null;
  const one = Math.floor(random() * pages);
  const other = (one + 1 + Math.floor(random() * (pages - 1))) % pages;
  const [first, second] = [
    read(file, one * PAGE_BYTES, PAGE_BYTES),
    read(file, other * PAGE_BYTES, PAGE_BYTES),
  ];
  writeSync(file, first, 0, PAGE_BYTES, other * PAGE_BYTES);
  writeSync(file, second, 0, PAGE_BYTES, one * PAGE_BYTES);
  return `${one} and ${other} of ${pages}`;
}

function read(file: number, at: number, bytes: number): Buffer {
  const target = Buffer.alloc(bytes);
  readSync(file, target, 0, bytes, at);
  return target;
}
