/**
 * Disaster recovery: turns a stopped member, in place, into the only voter of a new cluster.
 *
 * The member's whole log is applied, because an entry may have been acknowledged to a client before this
 * member learned of the commit. A marker file prevents the node from starting during recovery, and every step
 * can be repeated after a crash.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { EMPTY_CONF_STATE, EntryKind, type RaftEntry, type Roster } from "../../../cluster/base/types.ts";
import { changeOf } from "../../../cluster/log/change-data.ts";
import { lockDirectory } from "../../../cluster/log/directory-lock.ts";
import { FileSnapshotStore } from "../../../cluster/log/file-snapshot-store.ts";
import { SegmentLog } from "../../../cluster/log/segment-log.ts";
import { RaftMembership, rosterAfter } from "../../../cluster/membership.ts";
import { restart } from "../../../cluster/restart.ts";
import { successorId } from "../../../cluster/transport/handshake.ts";
import { unlessMissing } from "../../../common/disk.ts";
import { nodeDisk } from "../../../common/node-disk.ts";
import { FatalError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { decodeEnvelope } from "../../commands/decode.ts";
import type { Replica } from "../../replica/applying/replica.ts";
import { GROUP, NAMES } from "../../replica/directory/data-directory.ts";
import { type NodeIdentity, parseIdentity } from "../../replica/directory/node-identity.ts";
import { Reserve } from "../../replica/disk/reserve.ts";
import { beginNewCluster, type Contents, contentsOf, withReplica, writeMark } from "./offline-replica.ts";

const PAGE_BYTES = 8 * 1024 * 1024;
/**
 * Options that let recovery open a store with corrupt message files, as a normal startup does. This member
 * may hold the only surviving data, so recovery must go ahead. The node reports the corrupt files once it is
 * running.
 */
const TOLERATE_DAMAGE = { toleratesDamage: true };
const NO_BYTES = new Uint8Array(0);

/** A summary of a surviving member's state after its whole log has been applied. */
export interface Survivor extends Contents {
  readonly nodeId: string;
  /**
   * The term of the last log entry. The most complete log is the one with the highest term, then the highest
   * index (Raft thesis, 3.6.1).
   */
  readonly term: number;
  readonly index: number;
  /** The number of entries at the end of the log that the member did not know to be committed. */
  readonly unconfirmed: number;
  readonly roster: Roster;
}

/**
 * Recovers the data directory `root` as a single-node cluster if `confirm` returns true. Before that, the
 * only changes are the repairs that any startup makes. Throws `recover_refused` if the directory is
 * unsuitable.
 */
export async function recoverDirectory(
  root: string,
  confirm: (survivor: Survivor) => Promise<boolean>,
): Promise<void> {
  const identity = await identityOf(root);
  const groupDir = join(root, NAMES.groups, String(GROUP));
  const mark = join(root, NAMES.recovering);
  const dir = join(groupDir, NAMES.log);
  if (!existsSync(dir)) throw refused(`${root} has no log: choose another survivor, or restore a backup`);
  const log = new SegmentLog({
    dir,
    group: GROUP,
    segmentBytes: limits.logSegmentBytes,
    durability: "fsync",
    // Do not preallocate spare log files: recovery appends only twice, and they could fill a small disk.
    isTight: () => true,
  });
  const lock = await lockDirectory(root);
  try {
    const survivor = await withReplica(
      groupDir,
      (replica) => examine(groupDir, identity, log, replica),
      TOLERATE_DAMAGE,
    );
    if (Object.keys(survivor.roster.members).join() === identity.nodeId && !existsSync(mark))
      throw refused(
        `node ${identity.nodeId} is the only member of its cluster and needs no recovery: start it`,
      );
    if (!(await confirm(survivor))) return;
    // Release the reserved disk space, because applying the log may need it. The next startup reserves it
    // again.
    await new Reserve(root).spend();
    await writeMark(mark);
    await withReplica(groupDir, (replica) => takeOver(log, replica, survivor, identity), TOLERATE_DAMAGE);
    await dropSnapshots(groupDir);
    await nodeDisk.unlink(mark);
    await nodeDisk.syncDirectory(root);
  } finally {
    await log.close().finally(() => lock.release());
  }
}

function refused(why: string): FatalError {
  return new FatalError("recover_refused", why);
}

async function identityOf(root: string): Promise<NodeIdentity> {
  const path = join(root, NAMES.identity);
  const file = await unlessMissing(stat(path));
  if (!file) throw refused(`no node has run in ${root}: name a survivor's directory with --data-dir`);
  if (process.geteuid?.() === 0 && file.uid !== 0)
    throw refused(
      `the node could not read files that root makes: run this as the owner of ${root} (sudo -u '#${file.uid}')`,
    );
  return parseIdentity(path, await readFile(path, "utf8"));
}

function* pagesAfter(log: SegmentLog, index: number): Iterable<readonly RaftEntry[]> {
  for (let next = Math.max(index + 1, log.firstIndex()); next <= log.lastIndex();) {
    const page = log.entries(next, log.lastIndex() + 1, PAGE_BYTES);
    yield page;
    next += page.length;
  }
}

/** Opens the log, applies it to the state machine in memory only, and returns a summary of the result. */
async function examine(
  groupDir: string,
  { nodeId }: NodeIdentity,
  log: SegmentLog,
  replica: Replica,
): Promise<Survivor> {
  const snapshots = new FileSnapshotStore({ dir: join(groupDir, NAMES.snapshots), group: GROUP });
  const membership = new RaftMembership();
  const { hardState, from } = await restart({ log, snapshots, machine: replica }, null, membership);
  if (replica.needsSnapshot)
    throw refused(
      `node ${nodeId} dropped its messages on a full disk: choose another survivor, or restore a backup`,
    );
  const { machine } = replica;
  let { roster } = membership;
  for (const page of pagesAfter(log, from)) {
    for (const entry of page) {
      if (entry.kind === EntryKind.ConfChange) {
        const change = changeOf(entry);
        // Apply each membership change in the log to the member list, except an uncommitted removal. A member
        // still counts as a voter until its removal is committed.
        if (change !== null && (change.kind !== "remove" || entry.index <= hardState.commit))
          roster = rosterAfter(roster, change);
      } else if (entry.index > machine.appliedIndex && entry.data.length > 0)
        machine.apply(decodeEnvelope(entry.data), entry.index);
    }
  }
  if (machine.streamTag === "" && machine.formerTags.length === 0)
    throw refused(
      `node ${nodeId} never received its cluster's data: choose another survivor, or restore a backup`,
    );
  const index = log.lastIndex();
  return {
    ...contentsOf(machine),
    nodeId,
    term: log.term(index),
    index,
    unconfirmed: index - hardState.commit,
    roster,
  };
}

async function takeOver(
  log: SegmentLog,
  replica: Replica,
  survivor: Survivor,
  { nodeId, tag }: NodeIdentity,
): Promise<void> {
  for (const page of pagesAfter(log, replica.appliedIndex)) {
    replica.apply(
      page.map((entry) => (entry.kind === EntryKind.Command ? entry : { ...entry, data: NO_BYTES })),
    );
    await replica.checkpoint();
  }
  const index = survivor.index + 1;
  const term = survivor.term + 1;
  const hardState = { term, vote: "", commit: index };
  // Append the entry before updating the state, because a state ahead of its log is treated as corruption.
  await log.append({ entries: [{ index, term, kind: EntryKind.Command, data: NO_BYTES }], hardState });
  await beginNewCluster(replica, term);
  const { clusterId, members, removed } = survivor.roster;
  const roster = {
    clusterId: successorId(clusterId, randomBytes(8).toString("hex")),
    members: { [nodeId]: { peer: members[nodeId]?.peer ?? "", tag, wantsVote: true } },
    removed: [...removed, ...Object.keys(members)].filter((id) => id !== nodeId),
  };
  const confState = { ...EMPTY_CONF_STATE, voters: [nodeId], roster };
  await log.append({ entries: [], hardState, snapshot: { index, term, confState } });
}

/**
 * Deletes the snapshots, which contain the old membership. The directory is renamed first, because a partly
 * deleted snapshot would be treated as corruption.
 */
async function dropSnapshots(groupDir: string): Promise<void> {
  const dir = join(groupDir, NAMES.snapshots);
  const aside = `${dir}.outgoing`;
  await nodeDisk.removeTree(aside);
  await nodeDisk.rename(dir, aside);
  await nodeDisk.syncDirectory(groupDir);
  await nodeDisk.removeTree(aside);
}
