/**
 * Layout and ownership of the data directory: a lock admits one process, node.json binds it to one node id for ever,
 * and each Raft group has a subdirectory. node.json also holds the directory's unique tag and its incarnation.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { type FileHandle, open, readdir, readFile, rename, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { lockDirectory } from "../../cluster/log/directory-lock.js";
import { writeAside } from "../../common/disk.js";
import { asError, DAMAGE_REMEDY, isDiskFull } from "../../common/errors.js";
import { nodeDisk } from "../../common/node-disk.js";
import { FatalError } from "../base/errors.js";
import { fileSystemWarnings } from "../store/file-system.js";
import type { JoinTicket } from "./cluster-control.js";
import {
  encodeIdentity,
  IDENTITY_VERSION,
  type Identity,
  newIdentity,
  parseIdentity,
} from "./node-identity.js";
import { removeLeftoversIfRunOut, spendReserveIfRunOut } from "./reserve.js";

/** The one Raft group of today; directories, frames and event ids carry its number. */
export const GROUP = 0;

/** Names in the data directory, and from `log` on in a group's directory. */
export const NAMES = {
  identity: "node.json",
  groups: "groups",
  /** Becomes `groups` when a restore is complete. */
  restoring: "groups.restoring",
  /** Exists while a recovery is incomplete. */
  recovering: "recovering",
  /** Exists after members of another cluster have claimed this node; see wiped-founder.ts. */
  disputed: "disputed",
  log: "log",
  snapshots: "snapshots",
  /** Identifies the backup from which the group was restored. */
  restored: "restored",
  /** See postponement.ts. */
  retention: "retention.json",
} as const;

const TAG_BYTES = 8;

export interface DataDirectory {
  readonly root: string;
  readonly logDir: string;
  readonly snapshotDir: string;
  readonly storeDir: string;
  /** Drawn when the directory was made: peers know this node by it. */
  readonly tag: string;
  /** Higher than at every earlier start on this directory, even if the clock went back. */
  readonly incarnation: number;
  /** A Raft log was begun here. */
  readonly hasLog: boolean;
  /** As it was at the start. */
  readonly ticket: JoinTicket | null;
  /** The retention settings in the ticket, also if the node has joined since its start. */
  inheritedRetention?(): JoinTicket["retention"];
  /** Identifies a restored state that is still to found its cluster; otherwise "". */
  readonly restoredFrom: string;
  /** The directory is a copy and may lack writes that this node acknowledged. Stays set across starts until `keepSettled`. */
  readonly isCopy: boolean;
  /** A sentence for each feature that its file system lacks. */
  readonly warnings: readonly string[];
  /** As it was at the start; "" without one. */
  readonly retentionNote: string;
  /** Durable when it resolves. */
  keepRetentionNote(text: string): Promise<void>;
  /** Durable when it resolves. */
  keepTicket(ticket: JoinTicket): Promise<void>;
  /** Raft has begun its log here. Durable when it resolves. */
  keepHasRun(): Promise<void>;
  /** Records that the copy was dealt with. Durable when it resolves. */
  keepSettled(): Promise<void>;
  unlock(): Promise<void>;
}

/**
 * Makes the directory (mode 0700) when it is missing and locks it. Throws `ClusterError` `directory_locked`, `FatalError`
 * `wrong_node_id`, `data_version`, `directory_unusable`, `directory_unfinished`, or `log_corrupt` where a log was and is no more.
 */
export async function openDataDirectory(
  dataDir: string,
  nodeId: string,
  group: number,
  nowMs: number,
): Promise<DataDirectory> {
  const root = resolve(dataDir);
  const groupDir = join(root, NAMES.groups, String(group));
  assertFinished(root);
  try {
    // Each new directory entry is synced, or a power cut could lose the synced files below it.
    await nodeDisk.makeDirectory(groupDir);
    await nodeDisk.syncDirectory(dirname(groupDir));
  } catch (error) {
    throw unusable(root, error);
  }
  await spendReserveIfRunOut(root);
  const lock = await lockDirectory(root);
  const path = join(root, NAMES.identity);
  const hasLog = (await readdir(join(groupDir, NAMES.log)).catch(() => [])).length > 0;
  let identity: Identity;
  let warnings: readonly string[];
  try {
    await removeLeftoversIfRunOut(root, join(groupDir, "log"));
    warnings = await fileSystemWarnings(root).catch((error: NodeJS.ErrnoException) => {
      throw error instanceof FatalError ? error : unwritable(root, error);
    });
    identity = await claim(path, nodeId, nowMs);
    if (identity.hasRun && !hasLog) throw lostLog(root);
  } catch (error) {
    await lock.release();
    throw error;
  }
  const amend = async (news: Partial<Identity>): Promise<void> => {
    identity = { ...identity, ...news };
    await keep(path, identity);
  };
  return {
    root,
    logDir: join(groupDir, NAMES.log),
    snapshotDir: join(groupDir, NAMES.snapshots),
    storeDir: groupDir,
    tag: identity.tag,
    incarnation: identity.incarnation,
    hasLog,
    ticket: identity.ticket,
    inheritedRetention: () => identity.ticket?.retention,
    restoredFrom: identity.hasRun
      ? ""
      : await readFile(join(groupDir, NAMES.restored), "utf8").catch(() => ""),
    isCopy: identity.isCopy,
    warnings,
    retentionNote: await readFile(join(groupDir, NAMES.retention), "utf8").catch(() => ""),
    keepRetentionNote: (text) => writeAside(nodeDisk, groupDir, NAMES.retention, Buffer.from(text)),
    keepTicket: (ticket) => amend({ ticket }),
    keepHasRun: async () => {
      if (!identity.hasRun) await amend({ hasRun: true });
    },
    keepSettled: () => amend({ isCopy: false }),
    unlock: () => lock.release(),
  };
}

export function unusable(root: string, cause: unknown): FatalError {
  return new FatalError(
    "directory_unusable",
    `cannot use data directory ${root}: ${asError(cause).message}`,
    { cause },
  );
}

function assertFinished(root: string): void {
  for (const [command, name] of Object.entries({ restore: NAMES.restoring, recover: NAMES.recovering })) {
    if (existsSync(join(root, name)))
      throw new FatalError(
        "directory_unfinished",
        `jangada ${command} has not finished in ${root}: wait for it, or run it again`,
      );
  }
}

/** A directory belongs to the node that made it: two ids on one history would let one node vote twice. */
async function claim(path: string, nodeId: string, nowMs: number): Promise<Identity> {
  const text = await readFile(path, "utf8").catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return null;
    throw new FatalError("directory_unusable", `cannot read ${path}: ${asError(error).message}`, {
      cause: error,
    });
  });
  const known = text === null ? newIdentity(nodeId) : parseIdentity(path, text);
  if (known.nodeId !== nodeId) {
    throw new FatalError(
      "wrong_node_id",
      `the data directory belongs to node ${known.nodeId}; start with --node-id ${known.nodeId} or another --data-dir`,
    );
  }
  // On disk before anything is proposed under it: the clock may go back, this number does not.
  const incarnation = Math.max(nowMs, known.incarnation + 1);
  const isCopy = known.isCopy || (known.place !== "" && known.place !== (await placeOf(path)));
  const identity = { ...known, version: IDENTITY_VERSION, tag: known.tag || newTag(), incarnation, isCopy };
  await keep(path, identity);
  return identity;
}

function lostLog(root: string): FatalError {
  return new FatalError(
    "log_corrupt",
    `the Raft log in ${root} is missing, and the node cannot rejoin safely without it; ${DAMAGE_REMEDY}`,
  );
}

function newTag(): string {
  return randomBytes(TAG_BYTES).toString("hex");
}

async function keep(path: string, identity: Identity): Promise<void> {
  try {
    const place = await writeDurably(path, (there) => encodeIdentity({ ...identity, place: there }));
    // Copies cannot be detected on a file system where a rename changes the file's place.
    if (place !== (await placeOf(path)))
      await writeDurably(path, () => encodeIdentity({ ...identity, place: "" }));
  } catch (error) {
    throw unwritable(path, error as NodeJS.ErrnoException);
  }
}

/** Inode number and birth time, which no copy shares with its original; "" if the file system has no birth times. */
async function placeOf(file: string | FileHandle): Promise<string> {
  const options = { bigint: true } as const;
  const { ino, birthtimeNs } = await (typeof file === "string" ? stat(file, options) : file.stat(options));
  return birthtimeNs === 0n ? "" : `${ino}-${birthtimeNs}`;
}

function unwritable(path: string, error: NodeJS.ErrnoException): FatalError {
  const code = isDiskFull(error) ? "disk_full" : "directory_unusable";
  return new FatalError(code, `cannot write ${path}: ${asError(error).message}`, { cause: error });
}

/** Passes the new file's place (see `placeOf`) to `textAt`, and returns it. */
async function writeDurably(path: string, textAt: (place: string) => string): Promise<string> {
  const aside = `${path}.tmp`;
  const file = await open(aside, "w", 0o600);
  let place: string;
  try {
    place = await placeOf(file);
    await file.writeFile(textAt(place));
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(aside, path);
  await nodeDisk.syncDirectory(dirname(path));
  return place;
}
