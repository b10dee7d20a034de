/**
 * `jangada backup DIR`: names the dated backups in a directory, and deletes the old ones.
 *
 * On a member's disk, the backups take no more space than they leave free. A backup is about as large as the
 * history, and history stops growing only when less than its own size is free. So the older backups make way
 * as the history grows, and a small history keeps all of its backups even on a disk that is mostly full.
 */

import { mkdir, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { unlessMissing } from "../../../common/disk.ts";
import { systemCode } from "../../../common/errors.ts";
import { formatCount } from "../../../common/format.ts";
import { ConfigError } from "../../base/errors.ts";
import { diskSpace } from "../../store/file-system.ts";
import { noteWarning, print } from "../base/output.ts";
import { type BackupOrigin, isIntact, positionOf, readHeader, saveToFile, supersedes } from "./files.ts";
import { type Destination, destinationOf, directoryReserve, doesNotFit, spaceCheck } from "./free-space.ts";
import { estimateAt, reportFailure } from "./reports.ts";

const DATED_NAME = /^jangada-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}Z\.backup$/;
const PARTIAL_SUFFIX = /\.[\da-f]{8}\.partial$/;
/** A partial file that has not grown for this long was left by a command that was killed. */
const ABANDONED_AFTER_MS = 10 * 60_000;
/** The extra room to make for a backup, as a fraction of its size, because the node keeps writing meanwhile. */
const GROWTH_RATIO = 1 / 8;

interface DirectoryOptions {
  /** How many of the cluster's backups to keep at most, including the new one. The default is all of them. */
  readonly keep: number | undefined;
  /** The data directory of a node on this machine. It need not exist. */
  readonly dataDir: string;
}

interface StoredBackup {
  readonly path: string;
  readonly bytes: number;
}

/** The dated backups in a directory, as a new backup finds them. */
interface Earlier {
  /** Those that the new backup supersedes, newest first. Only these are ever deleted. */
  readonly own: readonly StoredBackup[];
  readonly others: readonly StoredBackup[];
}

/** Adds a dated backup to `directory`. The last good backup stays until the new one has been verified. */
export async function saveToDirectory(
  base: URL,
  directory: string,
  options: DirectoryOptions,
): Promise<void> {
  try {
    await rotate(base, directory, options);
  } catch (failure) {
    if (!(failure instanceof ConfigError)) await reportFailure(base, failure);
    throw failure;
  }
}

async function rotate(base: URL, directory: string, { keep, dataDir }: DirectoryOptions): Promise<void> {
  await ensureDirectory(directory);
  // List the files first, so that two concurrent commands never delete each other's new backup.
  const names = await readdir(directory);
  await removeAbandoned(directory, names);
  const paths = names.filter((name) => DATED_NAME.test(name)).map((name) => join(directory, name));
  const estimate = await estimateAt(base);
  const destination = await destinationOf(directory, dataDir, estimate.disks);
  if (destination !== null)
    await makeRoom(destination, estimate.bytes, await earlierThan(estimate, paths), keep);
  const path = join(directory, `jangada-${new Date().toISOString().replaceAll(":", "-")}.backup`);
  const { header, description } = await saveToFile(base, path, spaceCheck(destination, directoryReserve));
  await print(`saved ${path}: ${description}\n`);
  if (keep === undefined) return;

  const { own, others } = await earlierThan(header, paths);
  const kept = own.slice(0, keep - 1);
  // Measure before deleting, because some file systems report freed space only later.
  const space = destination?.isShared ? await diskSpace(directory) : null;
  await remove(own.slice(keep - 1));
  if (space !== null) {
    const freeBytes = space.freeBytes + bytesOf(own.slice(keep - 1));
    const usedBytes = (await stat(path)).size + bytesOf(kept) + bytesOf(others);
    // Each deleted byte counts twice: the backups take one less, and one more is free.
    const surplus = oldestCovering(kept, (usedBytes - freeBytes) / 2);
    await remove(surplus);
    if (surplus.length > 0) warnOfFewer(surplus.length, keep, "the node needs the space on this disk");
  }
  if (others[0] !== undefined)
    noteWarning(
      `--keep ignores ${formatCount(others.length, "backup")}, such as ${others[0].path}, which is unreadable, is of another cluster, ` +
        "or has messages that this cluster lacks. If you did not expect that, check whether the node has lost its data",
    );
}

/**
 * Deletes as many of the oldest backups as a new one of `bytes` needs, but never the last good one. Throws
 * `disk_full` and deletes nothing if that would not be enough.
 */
async function makeRoom(
  destination: Destination,
  bytes: number,
  { own, others }: Earlier,
  keep: number | undefined,
): Promise<void> {
  const earlierBytes = bytesOf(own) + bytesOf(others);
  // Without --keep nothing is deleted afterwards, so the series has to end before it takes the node's space.
  const isUnbounded = keep === undefined && destination.isShared && earlierBytes > 0;
  const reservedBytes = Math.max(
    directoryReserve(destination, bytes),
    isUnbounded ? earlierBytes + bytes : 0,
  );
  const missingBytes = bytes + reservedBytes - destination.freeBytes;
  const wantedBytes = missingBytes + GROWTH_RATIO * bytes;
  const mayDelete = keep !== undefined && wantedBytes > 0 && bytesOf(own.slice(1)) >= missingBytes;
  const surplus = mayDelete ? oldestCovering(await olderThanLastGood(own), wantedBytes) : [];
  if (bytesOf(surplus) < missingBytes) throw doesNotFit(destination, bytes, reservedBytes);
  if (!mayDelete) return;
  await remove(surplus);
  const earlyCount = Math.min(own.length, keep - 1) - (own.length - surplus.length);
  if (earlyCount > 0) warnOfFewer(earlyCount, keep, "the new one needs the space");
}

/** Verifies the newest backups until one is intact, since a file can be damaged after it was written. */
async function olderThanLastGood(newestFirst: readonly StoredBackup[]): Promise<readonly StoredBackup[]> {
  for (const [index, { path }] of newestFirst.entries()) {
    if (await isIntact(path)) return newestFirst.slice(index + 1);
    noteWarning(`${path} is damaged`);
  }
  return [];
}

/** Returns the fewest of the oldest backups that together take `bytes`, or else all of them. */
function oldestCovering(newestFirst: readonly StoredBackup[], bytes: number): readonly StoredBackup[] {
  const oldest: StoredBackup[] = [];
  let missingBytes = bytes;
  for (const backup of newestFirst.toReversed()) {
    if (missingBytes <= 0) break;
    oldest.push(backup);
    missingBytes -= backup.bytes;
  }
  return oldest;
}

function bytesOf(backups: readonly StoredBackup[]): number {
  return backups.reduce((sum, { bytes }) => sum + bytes, 0);
}

async function remove(backups: readonly StoredBackup[]): Promise<void> {
  for (const { path } of backups) {
    await rm(path, { force: true });
    await print(`deleted ${path}\n`);
  }
}

function warnOfFewer(count: number, keep: number, reason: string): void {
  noteWarning(
    `deleted ${formatCount(count, "backup")} that --keep ${keep} would have kept, because ${reason}. To keep them all, use another or a larger disk`,
  );
}

/** Creates the directory, but not its parents, whose absence suggests that a volume is not mounted. */
async function ensureDirectory(directory: string): Promise<void> {
  await mkdir(directory, { mode: 0o700 }).catch((error: unknown) => {
    if (systemCode(error) !== "EEXIST") throw error;
  });
  if (!(await stat(directory)).isDirectory())
    throw new ConfigError(`flag --keep: needs a directory, but ${directory} is a file`);
}

async function removeAbandoned(directory: string, names: readonly string[]): Promise<void> {
  for (const name of names) {
    if (!PARTIAL_SUFFIX.test(name) || !DATED_NAME.test(name.replace(PARTIAL_SUFFIX, ""))) continue;
    const path = join(directory, name);
    const found = await unlessMissing(stat(path));
    if (found !== null && Date.now() - found.mtimeMs > ABANDONED_AFTER_MS) await rm(path, { force: true });
  }
}

/** Sorts those of `paths` that still exist by whether the backup `fresh` supersedes them. */
async function earlierThan(fresh: BackupOrigin, paths: readonly string[]): Promise<Earlier> {
  const own: (StoredBackup & { readonly position: number })[] = [];
  const others: StoredBackup[] = [];
  for (const path of paths.toSorted().reverse()) {
    const found = await unlessMissing(stat(path));
    if (found === null) continue;
    const backup = { path, bytes: found.size };
    const header = await readHeader(path).catch(() => null);
    if (header !== null && supersedes(fresh, header)) own.push({ ...backup, position: positionOf(header) });
    else others.push(backup);
  }
  // The date only breaks ties, because the clock may have been wrong.
  return { own: own.sort((one, other) => other.position - one.position), others };
}
