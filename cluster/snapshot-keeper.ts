/**
 * Takes Raft snapshots in the background, and compacts the log up to them. A snapshot is taken:
 *
 * - when the log has grown enough, or sooner if disk space is low;
 * - after each membership change;
 * - when much of the previous snapshot's data has since been deleted, so that replacing it frees disk space.
 *
 * Compaction keeps the entries that a lagging member still needs, unless the log gets too large.
 */

import { asError, systemCode } from "../common/errors.ts";
import { asJob } from "../common/job-notes.ts";
import type { ClusterError } from "./base/errors.ts";
import type { LogIndex, NodeId, SnapshotMeta } from "./base/types.ts";
import type { DiskHealth } from "./disk-health.ts";
import type { CoreStatus } from "./engine/raft-core.ts";
import type { LogStore } from "./log/log-store.ts";
import type { SnapshotStore } from "./log/snapshot-store.ts";
import type { RaftMembership } from "./membership.ts";
import type { StateMachine } from "./state-machine.ts";

export interface SnapshotKeeperOptions {
  readonly log: LogStore;
  readonly diskHealth?: Pick<DiskHealth, "begin" | "end">;
  readonly snapshots: SnapshotStore;
  readonly machine: StateMachine;
  readonly membership: RaftMembership;
  /** The log may grow by this many bytes before a snapshot is taken. */
  readonly snapshotLogBytes: number;
  /** Returns the maximum size of the Raft log while disk space is low, or `null` if space is not low. */
  readonly tightLogBytes?: () => number | null;
  /**
   * Returns the oldest log index that another node, such as a lagging follower, has yet to receive from this
   * node. Log compaction tries to keep the entries from that index on. Returns `null` if no entries need to
   * be kept.
   */
  readonly neededFrom: () => LogIndex | null;
  /**
   * Returns whether this node is the only member, in which case it need not keep entries for lagging
   * followers.
   */
  readonly isAlone: () => boolean;
  /**
   * Returns whether a peer's snapshot is being received or installed. No local snapshot is taken meanwhile,
   * because the store allows one writer at a time.
   */
  readonly isReceiving: () => boolean;
  readonly onTaken: (meta: SnapshotMeta) => void;
  readonly onWarning: (facts: object, text: string) => void;
  /** Called when a corrupt snapshot cannot be replaced because the state itself is corrupt. */
  readonly onBeyondRepair: (error: unknown) => void;
  readonly crashPoint: (point: "snapshot-pinned" | "snapshot-written" | "compacted") => void;
}

/**
 * Limits how long log compaction waits for a lagging follower. The Raft log may grow to this many times its
 * usual growth between two snapshots, or further if the snapshot is large; see `#heldBackMaxBytes`. Then the
 * log is compacted anyway, and the follower has to catch up from a snapshot.
 */
const HELD_BACK_FACTOR = 8;
/** A log that is this many times its usual growth between two snapshots at startup is overdue for compaction. */
const OVERDUE_FACTOR = 2;
/**
 * The most that a large snapshot lets the log grow. Every entry costs memory and startup time, and every log file
 * a descriptor, so the log must not grow with the history.
 */
const HELD_BACK_FOR_SNAPSHOT_BYTES_MAX = 1024 * 1024 * 1024;
/**
 * How long to wait before trying again after taking a snapshot has failed. The wait is counted in rounds,
 * where a round is one Raft timer tick or one processed Raft Ready. In an idle cluster, this is about ten
 * seconds.
 */
const BACKOFF_ROUNDS = 256;
/**
 * The maximum number of partial compactions of the Raft log between two snapshots. A partial compaction stops
 * short of the snapshot, to keep entries that a lagging follower needs. The number is limited because each
 * compaction writes to the log, which delays publishers.
 */
const PARTIAL_CUTS = 8;
/**
 * How often to check whether a new snapshot would free disk space, because much of the previous one's data
 * has since been deleted. The interval is counted in rounds, where a round is one Raft timer tick or one
 * processed Raft Ready.
 */
const CHECK_ROUNDS = 64;
const LOW_SPACE_CHECK_ROUNDS = 4;
/** That check looks at every file, so its interval is repeated for each this many files of the snapshot. */
const FILES_PER_CHECK = 512;

export class SnapshotKeeper {
  readonly #options: SnapshotKeeperOptions;
  #running: Promise<void> = Promise.resolve();
  #isRunning = false;
  #isStopping = false;
  #takeAtBytes: number;
  /** The total payload bytes appended to the log since startup. */
  #appendedBytes = 0;
  /**
   * Limits how often the Raft log is compacted while a lagging follower catches up. Each time the follower
   * advances, a few more entries could be discarded, but every compaction costs a disk write. So the next
   * such compaction waits until the total bytes appended to the log (`#appendedBytes`) reach this value.
   */
  #partialCutAtBytes = 0;
  /**
   * The highest log index for which a snapshot has been requested, for example after a membership change.
   * While the newest snapshot is older than this, a new one is due even if the log is small.
   */
  #wantedIndex: LogIndex = 0;
  /** Whether the newest snapshot is corrupt and must be replaced. */
  #isRenewing = false;
  /** Whether the newest snapshot keeps a lot of data on disk that has since been deleted from the state. */
  #isOutgrown = false;
  /**
   * Whether a caller has explicitly requested a snapshot, through `refresh`, and it has not been started yet.
   * That snapshot is taken even if the state has not changed.
   */
  #isAsked = false;
  /**
   * The log index of the last snapshot requested through `refresh()`. The log is compacted up to here without
   * the usual delay. That forces Raft to send a lagging follower the snapshot instead of the old entries.
   */
  #askedIndex: LogIndex = 0;
  #rounds = 0;
  /**
   * A countdown to the next attempt after taking a snapshot has failed. While a snapshot is due, it drops by
   * one for each Raft timer tick and each processed Raft Ready.
   */
  #backoffRounds = 0;
  /**
   * The planned compactions of the Raft log, one per snapshot, oldest first. A compaction is normally delayed
   * until the log has grown further, so that slightly lagging followers can still catch up from the log.
   *
   * - `index`: the last entry that the snapshot covers.
   * - `atBytes`: the total bytes appended to the log when the snapshot was taken, from which the growth is
   *   measured.
   */
  #cuts: { readonly index: LogIndex; readonly atBytes: number }[] = [];

  constructor(options: SnapshotKeeperOptions) {
    this.#options = options;
    const { log, snapshotLogBytes } = options;
    // The log's growth is counted from startup. A node that always restarts before the next snapshot or
    // compaction is due would never get to either, so a log that is already long makes both due at once.
    const isOverdue = log.bytes() >= OVERDUE_FACTOR * snapshotLogBytes;
    this.#takeAtBytes = isOverdue ? 0 : log.bytes() + snapshotLogBytes;
    // At startup, plan to compact the Raft log up to the newest snapshot on disk, provided that the state
    // machine has reached that snapshot's index. It may not have, if the snapshot came from a peer and was
    // never installed. Compacting would then discard entries that have yet to be applied.
    const newest = options.snapshots.latest()?.meta.index ?? 0;
    if (newest > 0 && newest <= options.machine.durableIndex)
      this.#cuts.push({ index: newest, atBytes: isOverdue ? -snapshotLogBytes : 0 });
  }

  /** Counts payload bytes appended to the log. */
  appended(bytes: number): void {
    this.#appendedBytes += bytes;
  }

  /** Resolves when no snapshot is being taken. */
  idle(): Promise<void> {
    return this.#running;
  }

  /**
   * Requests a snapshot that covers entry `index`. One is needed after every membership change, because a new
   * member rejects a snapshot that does not list it.
   */
  want(index: LogIndex): void {
    this.#wantedIndex = Math.max(this.#wantedIndex, index);
  }

  /** Requests a snapshot even if the state has not changed, followed immediately by log compaction. */
  refresh(): void {
    this.#isAsked = true;
  }

  /** Requests a snapshot to replace the newest one, which is corrupt, even if the state has not changed. */
  renew({ code, message }: ClusterError): void {
    const { snapshots, onWarning } = this.#options;
    if (this.#isRenewing) return;
    onWarning({ code, reason: message }, "this node's snapshot is damaged; the node takes a new one");
    this.#isRenewing = true;
    snapshots.distrust();
  }

  get isRenewing(): boolean {
    return this.#isRenewing;
  }

  /** Cancels the backoff after a failed snapshot. Call this when the cause of the failure is fixed. */
  cancelBackoff(): void {
    this.#backoffRounds = 0;
  }

  /** Resets the snapshot and compaction schedule after a snapshot from a peer has been installed. */
  installed(): void {
    this.#isRenewing = false;
    this.#cuts = [];
    this.#takeAtBytes = this.#options.log.bytes() + this.#options.snapshotLogBytes;
  }

  /**
   * Starts a snapshot if one is due and none is in progress. It is called after each Raft Ready, and also on
   * timer ticks, because an idle node may have no Readys.
   *
   * `rounds` is the number of ticks or Readys since the last call. Delays, such as the wait after a failed
   * snapshot, are counted in this unit instead of in milliseconds.
   */
  takeWhenDue(rounds = 1): void {
    const { log, snapshots, snapshotLogBytes } = this.#options;
    if (this.#isRunning || this.#isStopping || this.#options.isReceiving()) return;
    this.#rounds += rounds;
    const tightBytes = this.#tightLogBytes();
    const intervals = 1 + Math.floor((snapshots.latest()?.files.length ?? 0) / FILES_PER_CHECK);
    const checkRounds = intervals * (tightBytes === null ? CHECK_ROUNDS : LOW_SPACE_CHECK_ROUNDS);
    if (this.#rounds % checkRounds < rounds) this.#isOutgrown = this.#hasOutgrown();
    const isBehind = (snapshots.latest()?.meta.index ?? 0) < this.#wantedIndex;
    const isTooLong = tightBytes !== null && log.bytes() > tightBytes && !this.hasCutAhead;
    const isWanted = this.#isRenewing || this.#isOutgrown || this.#isAsked || isBehind || isTooLong;
    if (!isWanted && log.bytes() < this.#takeAtBytes) return;
    this.#backoffRounds -= rounds;
    if (this.#backoffRounds >= 0) return;
    this.#isRunning = true;
    this.#backoffRounds = 0;
    this.#running = asJob("snapshot", this.#take())
      .catch((error: unknown) => this.#failed(error))
      .finally(() => {
        this.#isRunning = false;
        this.#takeAtBytes = log.bytes() + snapshotLogBytes;
      });
  }

  /**
   * Whether the Raft log must be compacted right now. Normally compaction waits until the next batch of Raft
   * work (a Ready) has been processed. But a node with a full disk accepts no new entries, so that batch
   * might never come, and the space would never be freed.
   */
  get hasUrgentCut(): boolean {
    if (!this.hasCutAhead || !this.isUrgent) return false;
    const { index, isPartial } = this.#cutIndex();
    return !isPartial && index >= this.#options.log.firstIndex();
  }

  /**
   * Compacts the log if a compaction is due, and returns whether it did. The Ready loop calls this between
   * Readys.
   */
  async compactWhenDue(): Promise<boolean> {
    const { log, diskHealth, membership, snapshotLogBytes, crashPoint } = this.#options;
    const { index, isPartial } = this.#cutIndex();
    if (index < log.firstIndex()) return false;
    if (isPartial && this.#appendedBytes < this.#partialCutAtBytes) return false;
    // A compaction counts as a write, because nothing is appended until it has finished.
    diskHealth?.begin();
    try {
      await log.compact({ index, term: log.term(index), confState: membership.asOf(index) });
    } finally {
      diskHealth?.end();
    }
    membership.forgetBefore(index);
    this.#cuts = this.#cuts.filter((cut) => cut.index > index);
    this.#partialCutAtBytes = this.#appendedBytes + snapshotLogBytes / PARTIAL_CUTS;
    if (!isPartial) this.#takeAtBytes = log.bytes() + snapshotLogBytes;
    crashPoint("compacted");
    return true;
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
  }

  #tightLogBytes(): number | null {
    return this.#options.tightLogBytes?.() ?? null;
  }

  /** Whether a snapshot covers entries that are still in the log, so that the log can be compacted. */
  get hasCutAhead(): boolean {
    const last = this.#cuts.at(-1);
    return last !== undefined && last.index >= this.#options.log.firstIndex();
  }

  /**
   * Whether to compact the Raft log right after a snapshot. Normally the entries are kept a while longer for
   * lagging followers. There are two reasons not to wait:
   *
   * - The log is too large for the remaining disk space.
   * - A caller requested the compaction through `refresh`, for example to force Raft to send a follower a
   *   snapshot instead of old entries.
   */
  get isUrgent(): boolean {
    const { log } = this.#options;
    return (
      this.#askedIndex >= log.firstIndex() ||
      log.bytes() > (this.#tightLogBytes() ?? Number.POSITIVE_INFINITY)
    );
  }

  /**
   * Returns the index up to which the Raft log may be compacted now, or 0 if no compaction is due. This is
   * normally a snapshot's index. It is lower, and `isPartial` is true, if another node still needs some of
   * those entries.
   *
   * After a snapshot, compaction usually waits until the log has grown by half of the amount that triggers
   * the next snapshot. Slightly lagging followers can thus still catch up from the log.
   */
  #cutIndex(): { readonly index: LogIndex; readonly isPartial: boolean } {
    const { log, snapshotLogBytes, neededFrom, isAlone } = this.#options;
    const tailBytes = isAlone() || this.isUrgent ? 0 : snapshotLogBytes / 2;
    const due = this.#cuts.findLast((cut) => this.#appendedBytes - cut.atBytes >= tailBytes);
    if (due === undefined) return { index: 0, isPartial: false };
    // If a log file is corrupt, compact without regard for lagging members, so that the file can be deleted.
    // Its entries cannot be sent to them anyway, and this node cannot restart while the file exists.
    const needed = log.repairs?.damaged().length ? null : neededFrom();
    const isWhole = needed === null || needed > due.index || log.bytes() >= this.#heldBackMaxBytes();
    return isWhole ? { index: due.index, isPartial: false } : { index: needed - 1, isPartial: true };
  }

  /**
   * Returns how large the Raft log may grow while compaction is postponed for lagging followers.
   *
   * The limit is at least the size of the newest snapshot. Up to that size, sending a follower the entries
   * that it missed costs less than sending it a snapshot. This matters for a follower that has just
   * downloaded one snapshot, and needs the entries written during the download. If those exceed
   * `HELD_BACK_FOR_SNAPSHOT_BYTES_MAX`, it downloads the files of a newer snapshot that it lacks.
   */
  #heldBackMaxBytes(): number {
    const { snapshots, snapshotLogBytes } = this.#options;
    let snapshotBytes = 0;
    // Stop adding at the limit, because this runs after every Ready while a follower lags.
    for (const { bytes } of snapshots.latest()?.files ?? []) {
      snapshotBytes += bytes;
      if (snapshotBytes >= HELD_BACK_FOR_SNAPSHOT_BYTES_MAX) break;
    }
    return Math.max(
      HELD_BACK_FACTOR * snapshotLogBytes,
      Math.min(snapshotBytes, HELD_BACK_FOR_SNAPSHOT_BYTES_MAX),
    );
  }

  #failed(error: unknown): void {
    const { onWarning, onBeyondRepair } = this.#options;
    if (this.#isRenewing && isDamage(error)) {
      onBeyondRepair(error);
      return;
    }
    // Taking a snapshot fails with `not_ready` while the state machine is repairing a corrupt file. That
    // error does not say which file, so log its `cause`, which does.
    const cause = systemCode(error) === "not_ready" ? asError(error).cause : undefined;
    onWarning(
      { error: cause ?? error },
      "a snapshot could not be taken; the Raft log keeps growing until a snapshot succeeds",
    );
    this.#backoffRounds = BACKOFF_ROUNDS;
  }

  #hasOutgrown(): boolean {
    const { machine, snapshots } = this.#options;
    const newest = snapshots.latest();
    return newest !== null && machine.hasOutgrown(newest);
  }

  async #take(): Promise<void> {
    const { machine, snapshots, log, membership, onTaken, crashPoint } = this.#options;
    const atBytes = this.#appendedBytes;
    const isAsked = this.#isAsked;
    this.#isAsked = false;
    this.#isOutgrown = false;
    const pinned = await machine.pin();
    try {
      crashPoint("snapshot-pinned");
      const { index } = pinned;
      const newest = snapshots.latest()?.meta.index ?? 0;
      // Decide whether a snapshot at log index `index` is worth writing, given the existing one at `newest`.
      // At the same index, it is only if the existing one is corrupt (`#isRenewing`), a new one was
      // requested, or replacing it would free much disk space. `newest` can be higher if a peer has sent a
      // snapshot meanwhile.
      const isNew =
        index > newest || (index === newest && (this.#isRenewing || isAsked || this.#hasOutgrown()));
      if (!isNew || index < log.firstIndex() - 1) return;
      const meta = { index, term: log.term(index), confState: membership.asOf(index) };
      await snapshots.create(meta, (sink) => pinned.write(sink));
      this.#isRenewing = false;
      crashPoint("snapshot-written");
      this.#cuts.push({ index, atBytes });
      if (isAsked) this.#askedIndex = index;
      onTaken(meta);
    } finally {
      pinned.release();
    }
  }
}

/** Whether the state machine or one of its stores reported corrupt data. */
function isDamage(error: unknown): boolean {
  return /^[a-z]+_corrupt$/.test(systemCode(error));
}

export interface LogNeeds {
  /** The id of this node. */
  readonly id: NodeId;
  readonly status: CoreStatus;
  readonly isAlive: (id: NodeId) => boolean;
  /**
   * The oldest log index to keep for followers that are receiving a snapshot, or `null` if there are none.
   * Each will continue with the entry after its snapshot.
   */
  readonly ofTransfers: LogIndex | null;
  /**
   * The oldest log index that an edge node has yet to receive from this node, or `null` if no entries need to
   * be kept. Edge nodes follow the log without being Raft members.
   */
  readonly ofReaders?: LogIndex | null;
}

/**
 * Returns the oldest log index that compaction should keep for other nodes, or `null` if they need none.
 *
 * A leader keeps the entries that its reachable followers are missing, and those that a follower will need
 * after its snapshot download. Every member also keeps entries for its edge nodes, which copy its log without
 * taking part in Raft.
 */
export function neededFrom({
  id,
  status,
  isAlive,
  ofTransfers,
  ofReaders = null,
}: LogNeeds): LogIndex | null {
  if (status.role !== "leader") return ofReaders;
  const needed = [ofTransfers, ofReaders].filter((index) => index !== null);
  for (const [member, { match, awaitsSnapshot }] of status.progress) {
    if (member !== id && !awaitsSnapshot && match > 0 && isAlive(member)) needed.push(match + 1);
  }
  return needed.length === 0 ? null : Math.min(...needed);
}
