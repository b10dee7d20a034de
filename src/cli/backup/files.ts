/** Downloads a backup from a node to a file or a pipe, and reads and verifies backups. */

import { randomBytes } from "node:crypto";
import { createReadStream, rmSync } from "node:fs";
import { open as openFile, realpath, rename, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { buffer } from "node:stream/consumers";
import { asError, systemCode } from "../../../common/errors.js";
import { nodeDisk } from "../../../common/node-disk.js";
import { ConfigError } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import { approximateBytes } from "../../config/units.js";
import {
  BACKUP_MAGIC,
  type BackupHeader,
  BackupReader,
  PAYLOAD_BYTES_MAX,
  type WriteBytes,
} from "../../services/backup/backup-file.js";
import { ClientFailure } from "../base/failure.js";
import { note, noteWarning, print } from "../base/output.js";
import { open, withRetryAfter } from "../remote/http.js";

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/**
 * The number of bytes to write between syncs. A single sync of gigabytes would stall the Raft log of a node
 * on the same disk.
 */
const SYNC_STEP_BYTES = 4 * 1024 * 1024;

export function describeBackup({ id, bytes }: BackupReader, { takenAt, nodeId }: BackupHeader): string {
  return `backup ${id}, ${approximateBytes(bytes)}, taken ${takenAt} at node ${nodeId}`;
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
  await print(`intact: ${await checked(readBackupInput(file))}\n`);
}

export async function save(base: URL, file: string): Promise<void> {
  const take = (write: WriteBytes): Promise<string> => checked(download(base, write));
  if (file === "-") {
    if (process.stdout.isTTY)
      throw new ConfigError("a backup is binary: name a file, or pipe it into a program");
    // Set the exit code to 1 while the backup is written to standard output. If the reader closes the pipe,
    // the process exits at once with whatever code is set, and a partial backup must not look like a success.
    process.exitCode = 1;
    note(
      `saved ${await take((bytes) => new Promise((resolve) => process.stdout.write(bytes, (error) => error ?? resolve())))}`,
    );
    return;
  }
  const description = await intoFile(file, take).catch((error: unknown) => {
    if (!/^E[A-Z]/.test(systemCode(error))) throw error;
    throw new ClientFailure("output_failed", `cannot write ${file}: ${asError(error).message}`);
  });
  await print(`saved ${description}\n`);
}

/** Verifies a backup by reading all of it, and returns a one-line description. */
async function checked(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const reader = new BackupReader(chunks);
  const header = await reader.header();
  await reader.files();
  return `${describeBackup(reader, header)}, complete through event id ${header.eventId}`;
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
    if (systemCode(failure) === "not_found")
      throw new ClientFailure(
        "not_found",
        `${base.origin} has no backups: upgrade that node, or check --url`,
      );
    if (systemCode(failure) !== "connection_lost") throw failure;
    throw new ClientFailure(
      "connection_lost",
      "the backup was interrupted: see the node's log, then try again or ask another node",
    );
  }
}

/**
 * Writes a backup file atomically: `fill` writes to a temporary file with mode 0600, which is renamed to
 * `name` on success.
 */
async function intoFile(name: string, fill: (write: WriteBytes) => Promise<string>): Promise<string> {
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
    const result = await fill(async (bytes) => {
      await file.appendFile(bytes);
      unsynced += bytes.length;
      if (unsynced < SYNC_STEP_BYTES) return;
      await file.datasync();
      unsynced = 0;
    });
    await file.sync();
    await keepIfOfOtherCluster(path, aside);
    await rename(aside, path);
    await nodeDisk.syncDirectory(dirname(path));
    return result;
  } finally {
    for (const signal of SIGNALS) process.off(signal, interrupted);
    rmSync(aside, { force: true });
    await file.close();
  }
}

/**
 * Renames the old backup at `path` if replacing it with the new backup at `newPath` could lose data. That is
 * the case if the old backup is unreadable, comes from another cluster, or has later messages.
 *
 * For example, a node that has lost its disk starts again as a new, empty cluster. Its next backup must not
 * overwrite the only remaining copy of the data.
 */
async function keepIfOfOtherCluster(path: string, newPath: string): Promise<void> {
  const found = await stat(path).catch(() => null);
  if (found === null || found.size === 0) return;
  const [old, fresh] = await Promise.all([readHeader(path).catch(() => null), readHeader(newPath)]);
  if (old !== null && streamOf(old) === streamOf(fresh) && positionOf(old) <= positionOf(fresh)) return;
  const kept = `${path}.${found.mtime.toISOString().replace(/[-:.]/g, "")}`;
  await rename(path, kept);
  noteWarning(
    `the earlier backup ${old === null ? "cannot be read by this release" : "is of another cluster, or has messages that this one lacks"}, ` +
      `so it was kept as ${kept}. If you did not expect that, check whether the node has lost its data`,
  );
}

/**
 * Returns the part of a backup's event id that identifies the cluster's message history, which is everything
 * from the first dash on. Two backups with the same result come from the same cluster.
 */
const streamOf = ({ eventId }: BackupHeader): string => eventId.slice(eventId.indexOf("-"));
const positionOf = ({ eventId }: BackupHeader): number => Number.parseInt(eventId, 10);

async function readHeader(path: string): Promise<BackupHeader> {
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
