/**
 * The layout and ownership of the data directory. A lock restricts it to one process, and each Raft group has
 * a subdirectory. The file node.json binds it permanently to one node id. That file also holds a random id
 * for the directory, and a number that increases at every startup.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { open, readdir, readFile, rename, rm, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { isReplacementId } from "../../../cluster/base/replacement-ids.ts";
import { assertNotWindows, lockDirectory } from "../../../cluster/log/directory-lock.ts";
import { writeAtomically } from "../../../common/disk.ts";
import { asError, DAMAGE_REMEDY, isDiskFull } from "../../../common/errors.ts";
import { nodeDisk } from "../../../common/node-disk.ts";
import { FatalError } from "../../base/errors.ts";
import { fileSystemWarnings } from "../../store/file-system.ts";
import type { JoinTicket } from "../cluster-control.ts";
import { removeLeftoversIfRunOut, spendReserveIfRunOut } from "../disk/reserve.ts";
import { type FileSystemTraits, fileIdOf, isOtherFile, traitsOf } from "./file-id.ts";
import { LogFileIds } from "./log-file-ids.ts";
import {
  encodeIdentity,
  IDENTITY_VERSION,
  type NodeIdentity,
  newIdentity,
  parseIdentity,
} from "./node-identity.ts";

/**
 * The number of the only Raft group that exists so far. It appears in directory names, frames and event ids.
 */
export const GROUP = 0;

/**
 * The names of files and folders in the data directory. The entries from `log` onward are inside a Raft
 * group's subdirectory.
 */
export const NAMES = {
  identity: "node.json",
  groups: "groups",
  /** The directory that a restore writes to. It is renamed to `groups` when the restore is complete. */
  restoring: "groups.restoring",
  /** A marker file that exists while `jangada recover` has not finished. */
  recovering: "recovering",
  /**
   * A marker file written when members of another cluster say that this node belongs to them. That happens if
   * the node lost its data and bootstrapped a second cluster by accident (wiped-founder.ts), or is waiting to
   * be replaced (empty-node.ts).
   */
  disputed: "disputed",
  /** A marker file with which an operator says that the directory is a copy. Startup removes it. */
  copied: "copied",
  /** The folder into which outdated data is moved. It gets its final name when the move is complete. */
  settingAside: "outdated.tmp",
  log: "log",
  snapshots: "snapshots",
  /** The file that identifies the backup from which the data was restored. */
  restored: "restored",
  /**
   * If stricter retention settings or a clock jump would delete many messages, the node first waits 24 hours
   * in case it is a mistake. This file keeps track of that wait across restarts. See grace-period.ts.
   */
  retention: "retention.json",
  /** The sizes that the history has reached, below which the default limits do not fall. See size-limit.ts. */
  sizes: "history-size.json",
} as const;

const TAG_BYTES = 8;

const MISSES_COPIES =
  "the file system has neither birth times nor stable inode numbers, so the node may not notice that its data directory was put back from a copy, " +
  `and a cluster could then lose acknowledged messages; create the file "${NAMES.copied}" in a copy before you start a node on it`;

export interface DataDirectory {
  readonly root: string;
  readonly logDir: string;
  readonly snapshotDir: string;
  readonly storeDir: string;
  /** The id of the node that the directory belongs to. */
  readonly nodeId: string;
  /** A random identifier generated when the directory was created. Peers use it to recognize this node. */
  readonly tag: string;
  /**
   * A number that is higher than at every earlier startup on this directory, even if the clock was set back.
   */
  readonly incarnation: number;
  /** Whether the directory already contained a Raft log at startup. */
  readonly hasLog: boolean;
  /** The stored response to this node's join request, as read at startup, or `null` if it had not joined. */
  readonly ticket: JoinTicket | null;
  /**
   * Returns the retention settings received when this node joined its cluster, even if it joined after
   * startup.
   */
  inheritedRetention?(): JoinTicket["retention"];
  /**
   * The id of the backup that was restored into this directory. It is "" if there is none, or if the node has
   * already started a new cluster from it.
   */
  readonly restoredFrom: string;
  /**
   * Whether the data directory is a copy. A copy lacks any writes that the node acknowledged after it was
   * made. The flag is stored on disk, and stays set until `keepIsCopy` clears it.
   */
  readonly isCopy: boolean;
  /** One warning for each feature that the directory's file system lacks. */
  readonly warnings: readonly string[];
  /** The contents of retention.json at startup, or "" if the file did not exist. */
  readonly retentionNote: string;
  /** Replaces the contents of retention.json, and resolves once they are on disk. */
  keepRetentionNote(text: string): Promise<void>;
  /** The contents of history-size.json at startup, or "" if the file did not exist. */
  readonly sizeNote: string;
  /** Replaces the contents of history-size.json, and resolves once they are on disk. */
  keepSizeNote(text: string): Promise<void>;
  /**
   * Saves the response to this node's join request, and resolves once it is on disk. A member that replaces
   * itself passes its new id, which is saved in the same atomic write.
   */
  keepTicket(ticket: JoinTicket, nodeId?: string): Promise<void>;
  /** Records that Raft has started its log in this directory, and resolves once that is on disk. */
  keepHasRun(): Promise<void>;
  /** Stores the `isCopy` flag for the next startup, and resolves once it is on disk. */
  keepIsCopy(isCopy: boolean): Promise<void>;
  /** Records which files hold the Raft log (log-file-ids.ts). Call this whenever the log has a new file. */
  keepLogFileIds?(): Promise<void>;
  unlock(): Promise<void>;
}

/**
 * Creates the data directory (mode 0700) if it is missing, and locks it. Throws `ClusterError`
 * `directory_locked`, or `FatalError` with `wrong_node_id`, `data_version`, `directory_unusable`,
 * `directory_unfinished`, or `log_corrupt` if the Raft log has disappeared.
 *
 * With `autoReplace`, the directory may also belong to a replacement of `nodeId`.
 */
export async function openDataDirectory(
  dataDir: string,
  nodeId: string,
  group: number,
  nowMs: number,
  autoReplace = false,
): Promise<DataDirectory> {
  const root = resolve(dataDir);
  const groupDir = join(root, NAMES.groups, String(group));
  assertNotWindows();
  assertFinished(root);
  await makeGroupDirectory(root, groupDir);
  await spendReserveIfRunOut(root);
  const lock = await lockDirectory(root);
  const path = join(root, NAMES.identity);
  let hasLog: boolean;
  let identity: NodeIdentity;
  let warnings: readonly string[];
  let traits: FileSystemTraits;
  let fileIds: LogFileIds;
  try {
    if (existsSync(join(root, NAMES.settingAside))) {
      await moveAside(root, nowMs);
      await makeGroupDirectory(root, groupDir);
    }
    hasLog = (await readdir(join(groupDir, NAMES.log)).catch(() => [])).length > 0;
    await removeLeftoversIfRunOut(root, join(groupDir, "log"));
    warnings = await fileSystemWarnings(root).catch((error: NodeJS.ErrnoException) => {
      throw error instanceof FatalError ? error : unwritable(root, error);
    });
    traits = await traitsOf(root);
    if (!traits.hasBirthTimes && !traits.keepsInodes) warnings = [...warnings, MISSES_COPIES];
    fileIds = new LogFileIds(groupDir, NAMES.log, traits);
    identity = await claim(root, await readIdentity(path, nodeId, autoReplace), nowMs, traits, fileIds);
    if (identity.hasRun && !hasLog) throw lostLog(root);
  } catch (error) {
    await lock.release();
    throw error;
  }
  // Writes run one at a time, because they use the same files.
  let lastWrite = Promise.resolve();
  const inTurn = (task: () => Promise<void>): Promise<void> => {
    const write = lastWrite.then(task);
    lastWrite = write.catch(() => undefined);
    return write;
  };
  const amend = (news: Partial<NodeIdentity>): Promise<void> => {
    identity = { ...identity, ...news };
    return inTurn(() => saveIdentity(path, identity, traits));
  };
  const keepLogFileIds = (): Promise<void> => inTurn(() => fileIds.record());
  return {
    root,
    logDir: join(groupDir, NAMES.log),
    snapshotDir: join(groupDir, NAMES.snapshots),
    storeDir: groupDir,
    nodeId: identity.nodeId,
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
    keepRetentionNote: (text) => writeAtomically(nodeDisk, groupDir, NAMES.retention, Buffer.from(text)),
    sizeNote: await readFile(join(groupDir, NAMES.sizes), "utf8").catch(() => ""),
    keepSizeNote: (text) => writeAtomically(nodeDisk, groupDir, NAMES.sizes, Buffer.from(text)),
    keepTicket: (ticket, id = identity.nodeId) => amend({ ticket, nodeId: id }),
    keepHasRun: async () => {
      if (!identity.hasRun) await amend({ hasRun: true });
      await keepLogFileIds();
    },
    keepIsCopy: (isCopy) => amend({ isCopy }),
    keepLogFileIds,
    // The last record differs from the one in any copy that was made while the node was running.
    unlock: () => keepLogFileIds().then(() => lock.release()),
  };
}

async function makeGroupDirectory(root: string, groupDir: string): Promise<void> {
  try {
    // Sync the new directories to disk. Otherwise a power cut could lose a directory with all its files, even
    // if the files themselves were synced.
    await nodeDisk.makeDirectory(groupDir);
    await nodeDisk.syncDirectory(dirname(groupDir));
  } catch (error) {
    throw unusableDirectoryError(root, error);
  }
}

/**
 * Moves a stopped member's data into a new subfolder, so that it next starts like a member that has lost its
 * disk. Returns the subfolder's path. If a crash interrupts the move, `openDataDirectory` finishes it.
 */
export async function setDataAside(dataDir: string, nowMs: number): Promise<string> {
  const root = resolve(dataDir);
  const lock = await lockDirectory(root);
  return await moveAside(root, nowMs).finally(() => lock.release());
}

async function moveAside(root: string, nowMs: number): Promise<string> {
  const staging = join(root, NAMES.settingAside);
  const target = join(root, `outdated-${nowMs}`);
  try {
    await nodeDisk.makeDirectory(staging);
    // The marker keeps the emptied node from bootstrapping a new cluster.
    await writeAtomically(nodeDisk, root, NAMES.disputed, Buffer.from("outdated\n"));
    for (const name of [NAMES.groups, NAMES.identity])
      if (!existsSync(join(staging, name))) await rename(join(root, name), join(staging, name));
    await nodeDisk.syncDirectory(staging);
    await nodeDisk.syncDirectory(root);
    await rename(staging, target);
    await nodeDisk.syncDirectory(root);
  } catch (error) {
    throw unwritable(staging, error as NodeJS.ErrnoException);
  }
  return target;
}

export function unusableDirectoryError(root: string, cause: unknown): FatalError {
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

/**
 * Reads node.json or returns its initial contents, and verifies that it belongs to `nodeId`. A directory is
 * bound to one id, because using the same history under two ids would let one node vote twice.
 */
async function readIdentity(path: string, nodeId: string, autoReplace: boolean): Promise<NodeIdentity> {
  const text = await readFile(path, "utf8").catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return null;
    throw new FatalError("directory_unusable", `cannot read ${path}: ${asError(error).message}`, {
      cause: error,
    });
  });
  const known = text === null ? newIdentity(nodeId) : parseIdentity(path, text);
  const isReplacement = isReplacementId(known.nodeId, nodeId);
  if (known.nodeId !== nodeId && !(autoReplace && isReplacement)) {
    const hint = isReplacement ? `, or with --auto-replace if it has replaced node ${nodeId}` : "";
    throw new FatalError(
      "wrong_node_id",
      `the data directory belongs to node ${known.nodeId}; start with --node-id ${known.nodeId} or another --data-dir${hint}`,
    );
  }
  return known;
}

/** Stores a new number that identifies this run of the node, and whether the directory is a copy. */
async function claim(
  root: string,
  known: NodeIdentity,
  nowMs: number,
  traits: FileSystemTraits,
  fileIds: LogFileIds,
): Promise<NodeIdentity> {
  const path = join(root, NAMES.identity);
  const marker = join(root, NAMES.copied);
  // Raft proposals carry `incarnation`, to tell this run of the node from earlier ones. It must therefore
  // increase at every startup, even if the clock was set back, and be on disk before the first proposal.
  const incarnation = Math.max(nowMs, known.incarnation + 1);
  const isReplaced =
    known.place !== "" &&
    isOtherFile(known.place, fileIdOf(await stat(path, { bigint: true }), traits), traits);
  const isMarked = known.hasRun && existsSync(marker);
  // A release before 1.3.0 may have run here last. It left the record outdated, so that it would show a copy.
  if (!known.hasFileIds) await fileIds.discard();
  const isCopy = known.isCopy || isReplaced || isMarked || (await fileIds.showsCopy());
  const tag = known.tag || newTag();
  const identity = { ...known, version: IDENTITY_VERSION, tag, incarnation, isCopy, hasFileIds: true };
  await saveIdentity(path, identity, traits);
  // The evidence may go only now that the finding is on disk.
  await rm(marker, { force: true });
  await fileIds.discard();
  await fileIds.record();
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

/** Replaces node.json atomically, and syncs it. The new file records its own id. */
async function saveIdentity(path: string, identity: NodeIdentity, traits: FileSystemTraits): Promise<void> {
  const aside = `${path}.tmp`;
  try {
    const file = await open(aside, "w", 0o600);
    try {
      // A changed id marks the directory as a copy, so record only one that cannot change by itself.
      const isStable = traits.hasBirthTimes && traits.keepsInodes;
      const place = isStable ? fileIdOf(await file.stat({ bigint: true }), traits) : "";
      await file.writeFile(encodeIdentity({ ...identity, place }));
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(aside, path);
    await nodeDisk.syncDirectory(dirname(path));
  } catch (error) {
    throw unwritable(path, error as NodeJS.ErrnoException);
  }
}

function unwritable(path: string, error: NodeJS.ErrnoException): FatalError {
  const code = isDiskFull(error) ? "disk_full" : "directory_unusable";
  return new FatalError(code, `cannot write ${path}: ${asError(error).message}`, { cause: error });
}
