/** Downloads a backup from a node to a file or a pipe, and reads and verifies backups. */

import { randomBytes } from "node:crypto";
import { createReadStream, rmSync } from "node:fs";
import { open as openFile, realpath, rename, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { buffer } from "node:stream/consumers";
import { asError, systemCode } from "../../../common/errors.ts";
import { formatBytes } from "../../../common/format.ts";
import { nodeDisk } from "../../../common/node-disk.ts";
import { ConfigError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import {
  BACKUP_MAGIC,
  type BackupHeader,
  BackupReader,
  PAYLOAD_BYTES_MAX,
  type WriteBytes,
} from "../../services/backup/backup-file.ts";
import { ClientFailure } from "../base/failure.ts";
import { note, noteWarning, print } from "../base/output.ts";
import { open, withRetryAfter } from "../remote/http.ts";
import { destinationOf, doesNotFit, fileReserve, type SpaceCheck, spaceCheck } from "./free-space.ts";
import { confirm, estimateAt, reportFailure } from "./reports.ts";

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/**
 * The number of bytes to write between syncs. A single sync of gigabytes would stall the Raft log of a node
 * on the same disk.
 */
const SYNC_STEP_BYTES = 4 * 1024 * 1024;

export function describeBackup({ id, bytes }: BackupReader, { takenAt, nodeId }: BackupHeader): string {
  return `backup ${id}, ${formatBytes(bytes, "compact")}, taken ${takenAt} at node ${nodeId}`;
}

/** Yields the contents of a backup file, or of standard input if `file` is `-`. */
export async function* readBackupInput(file: string): AsyncIterable<Uint8Array> {
  if (file === "-" && process.stdin.isTTY)
    throw new ConfigError("- reads the backup from standard input, but nothing is piped into it");
  try {
    yield* file === "-" ? process.stdin : createReadStream(file, { highWaterMark: PAYLOAD_BYTES_MAX });
  } catch (error) {
    throw new ClientFailure("input_failed", `cannot read ${file}: ${asError(error).message}`);
  }
}

export async function verify(file: string): Promise<void> {
  await print(`intact: ${(await checked(readBackupInput(file))).description}\n`);
}

/** Reads a whole backup file, and returns whether it is undamaged. */
export function isIntact(path: string): Promise<boolean> {
  return checked(readBackupInput(path)).then(
    () => true,
    () => false,
  );
}

/**
 * Saves a backup as `file`, or writes it to standard output if that is `-`. `dataDir` is the data directory
 * of a node on this machine, and need not exist.
 */
export async function save(base: URL, file: string, dataDir: string): Promise<void> {
  if (file === "-") return await saveToOutput(base);
  const directory = dirname(await realpath(file).catch(() => file));
  try {
    const estimate = await estimateAt(base);
    const destination = await destinationOf(directory, dataDir, estimate.disks);
    if (destination !== null) {
      const reservedBytes = fileReserve(destination, estimate.bytes);
      if (destination.freeBytes - estimate.bytes < reservedBytes)
        throw doesNotFit(destination, estimate.bytes, reservedBytes);
    }
    await print(
      `saved ${(await saveToFile(base, file, spaceCheck(destination, fileReserve))).description}\n`,
    );
  } catch (failure) {
    // Other failures, such as a mistyped name, are no problem of the cluster.
    if (systemCode(failure) === "disk_full") await reportFailure(base, failure);
    throw failure;
  }
}

/** Writes a backup to a pipe. It is not confirmed, because the receiving program may yet fail to store it. */
async function saveToOutput(base: URL): Promise<void> {
  if (process.stdout.isTTY)
    throw new ConfigError("a backup is binary: name a file, or pipe it into a program");
  // Set the exit code to 1 while the backup is written to standard output. If the reader closes the pipe,
  // the process exits at once with whatever code is set, and a partial backup must not look like a success.
  process.exitCode = 1;
  const write: WriteBytes = (bytes) =>
    new Promise((resolve) => process.stdout.write(bytes, (error) => error ?? resolve()));
  note(`saved ${(await checked(download(base, write))).description}`);
}

/** Downloads a backup to `file`, verifies the file, and tells the cluster that it has a good backup. */
export async function saveToFile(base: URL, file: string, checkSpace: SpaceCheck): Promise<VerifiedBackup> {
  const take = (write: WriteBytes): Promise<VerifiedBackup> =>
    checked(
      download(base, async (bytes) => {
        await checkSpace(bytes.length);
        await write(bytes);
      }),
    );
  const backup = await intoFile(file, take).catch((error: unknown) => {
    if (!/^E[A-Z]/.test(systemCode(error))) throw error;
    throw new ClientFailure("output_failed", `cannot write ${file}: ${asError(error).message}`);
  });
  await confirm(base);
  return backup;
}

interface VerifiedBackup {
  readonly header: BackupHeader;
  readonly description: string;
}

/** Verifies a backup by reading all of it. */
async function checked(chunks: AsyncIterable<Uint8Array>): Promise<VerifiedBackup> {
  const reader = new BackupReader(chunks);
  const header = await reader.header();
  await reader.files();
  return {
    header,
    description: `${describeBackup(reader, header)}, complete through event id ${header.eventId}`,
  };
}

async function* download(base: URL, write: WriteBytes): AsyncIterable<Uint8Array> {
  try {
    const request = { method: "POST", path: "backup", responseMsMax: limits.backupStallMs } as const;
    const { body } = await withRetryAfter(() => open(base, request));
    for await (const chunk of body) {
      await write(chunk);
      yield chunk;
    }
  } catch (failure) {
    if (systemCode(failure) !== "connection_lost") throw failure;
    throw new ClientFailure(
      "connection_lost",
      "the backup was interrupted: see jangada doctor and the node's log, then try again or ask another node",
    );
  }
}

/**
 * Writes a backup file atomically: `fill` writes to a temporary file with mode 0600, which is read back,
 * verified and then renamed to `name`.
 */
async function intoFile(
  name: string,
  fill: (write: WriteBytes) => Promise<unknown>,
): Promise<VerifiedBackup> {
  const path = await replaceable(name);
  const aside = `${path}.${randomBytes(4).toString("hex")}.partial`;
  const file = await openFile(aside, "wx", 0o600);
  const interrupted = (signal: NodeJS.Signals): void => {
    rmSync(aside, { force: true });
    process.kill(process.pid, signal);
  };
  for (const signal of SIGNALS) process.once(signal, interrupted);
  try {
    let unsynced = 0;
    await fill(async (bytes) => {
      await file.appendFile(bytes);
      unsynced += bytes.length;
      if (unsynced < SYNC_STEP_BYTES) return;
      await file.datasync();
      unsynced = 0;
    });
    await file.sync();
    const backup = await checked(readBackupInput(aside));
    await keepIfOfOtherCluster(path, backup.header);
    await rename(aside, path);
    // Windows cannot sync a directory.
    if (process.platform !== "win32") await nodeDisk.syncDirectory(dirname(path));
    return backup;
  } finally {
    for (const signal of SIGNALS) process.off(signal, interrupted);
    rmSync(aside, { force: true });
    await file.close();
  }
}

/**
 * Renames the old backup at `path` if replacing it with the new backup `fresh` could lose data. That is
 * the case if the old backup is unreadable, comes from another cluster, or has later messages.
 *
 * For example, a node that has lost its disk starts again as a new, empty cluster. Its next backup must not
 * overwrite the only remaining copy of the data.
 */
async function keepIfOfOtherCluster(path: string, fresh: BackupHeader): Promise<void> {
  const found = await stat(path).catch(() => null);
  if (found === null || found.size === 0) return;
  const old = await readHeader(path).catch(() => null);
  if (old !== null && supersedes(fresh, old)) return;
  const kept = `${path}.${found.mtime.toISOString().replace(/[-:.]/g, "")}`;
  await rename(path, kept);
  noteWarning(
    `the earlier backup ${old === null ? "cannot be read by this release" : "is of another cluster, or has messages that this one lacks"}, ` +
      `so it was kept as ${kept}. If you did not expect that, check whether the node has lost its data`,
  );
}

/** The fields that tell which cluster a backup comes from, and how recent it is. */
export type BackupOrigin = Pick<BackupHeader, "eventId" | "streamTag" | "directoryTag">;

/** Returns whether `fresh` comes from the same cluster as `old`, and is at least as recent. */
export function supersedes(fresh: BackupOrigin, old: BackupOrigin): boolean {
  const isSameDirectory = old.directoryTag !== undefined && old.directoryTag === fresh.directoryTag;
  return (isSameDirectory || streamOf(old) === streamOf(fresh)) && positionOf(old) <= positionOf(fresh);
}

/** Returns the tag that identifies a backup's cluster. Release 1.0.0 writes it only in the event id. */
const streamOf = ({ streamTag, eventId }: BackupOrigin): string =>
  streamTag ?? eventId.slice(eventId.lastIndexOf("-") + 1);
export const positionOf = ({ eventId }: BackupOrigin): number => Number.parseInt(eventId, 10);

export async function readHeader(path: string): Promise<BackupHeader> {
  const file = createReadStream(path);
  return await new BackupReader(file).header().finally(() => file.destroy());
}

/**
 * Returns the path to write a backup to, with symbolic links resolved. Throws if `name` exists and is neither
 * an empty file nor an earlier backup.
 */
async function replaceable(name: string): Promise<string> {
  const found = await stat(name).catch(() => null);
  if (found === null) return name;
  const start = found.isFile()
    ? await buffer(createReadStream(name, { end: BACKUP_MAGIC.length - 1 }))
    : null;
  if (start?.length === 0 || start?.equals(BACKUP_MAGIC)) return await realpath(name);
  throw new ClientFailure(
    "output_failed",
    `${name} exists and is not a backup: name another file, or - for standard output`,
  );
}
