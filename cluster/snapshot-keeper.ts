/**
 * Takes snapshots in the background and compacts the log. A snapshot is taken when the log has grown, after
 * each membership change, and when the newest snapshot keeps a lot of deleted data on disk. Compaction never
 * goes beyond the newest snapshot and, up to a size limit, keeps the entries that a member still needs. Both
 * happen earlier when disk space is low.
 */

import { asError, systemCode } from "../common/errors.js";
import { asJob } from "../common/job-notes.js";
import type { ClusterError } from "./base/errors.js";
import type { LogIndex, NodeId, SnapshotMeta } from "./base/types.js";
import type { LogStore } from "./log/log-store.js";
import type { SnapshotStore } from "./log/snapshot-store.js";
import type { RaftMembership } from "./membership.js";
import type { CoreStatus } from "./raft-core.js";
import type { StateMachine } from "./state-machine.js";

export interface SnapshotKeeperOptions {
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  readonly machine: StateMachine;
  readonly membership: RaftMembership;
  /** The log may grow by this many bytes before a snapshot is taken. */
  readonly snapshotLogBytes: number;
  /** Returns the maximum size of the Raft log while disk space is low, or `null` if space is not low. */
  readonly tightLogBytes?: () => number | null;
  /**
   * Returns the lowest log index that a member, a log reader or a snapshot's recipient still needs, or `null`
   * if there is none.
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
 * How large the Raft log may grow to keep entries for a lagging follower, as a multiple of the usual growth
 * between snapshots. The limit is never less than the snapshot's size. Beyond it, the log is compacted anyway
 * and the follower is sent a snapshot.
 */
const HELD_BACK_FACTOR = 8;
/**
 * The backoff after a failed snapshot, counted in ticks and Ready loop iterations. It is about ten seconds in
 * an idle cluster.
 */
const BACKOFF_ROUNDS = 256;
/**
 * While a lagging follower catches up, the Raft log is compacted in steps behind it. This is the maximum
 * number of such steps between two snapshots. They are limited because each is a log write that delays
 * publishers.
 */
const PARTIAL_CUTS = 8;
/**
 * How often to check whether replacing the newest snapshot would free disk space. The interval is counted in
 * events: each Raft tick and each processed Ready counts as one.
 */
const CHECK_ROUNDS = 64;
const LOW_SPACE_CHECK_ROUNDS = 4;

export class SnapshotKeeper {
  readonly #options: SnapshotKeeperOptions;
  #running: Promise<void> = Promise.resolve();
  #isRunning = false;
  #isStopping = false;
  #takeAtBytes: number;
  /** The total payload bytes appended to the log since startup. */
  #appendedBytes = 0;
  /**
   * While a lagging follower catches up, the Raft log is compacted in steps behind it. The next step is
   * allowed once the total bytes appended to the log (`#appendedBytes`) reach this value.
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
  /** Whether a new snapshot was requested through `refresh`, for example by a member whose disk is full. */
  #isAsked = false;
  /**
   * The log index of the last snapshot that was taken on request (`refresh`). The log must be compacted up to
   * it promptly. Until then, Raft would send a lagging follower log entries instead of this snapshot.
   */
  #askedIndex: LogIndex = 0;
  #rounds = 0;
  /** The remaining backoff after a failed snapshot, counted in ticks and Ready loop iterations. */
  #backoffRounds = 0;
  /**
   * The planned compactions of the Raft log, one per snapshot, oldest first. `index` is the snapshot's last
   * entry. `atBytes` is the total of bytes appended to the log when the snapshot was taken, and shows how
   * much the log has grown since.
   */
  #cuts: { readonly index: LogIndex; readonly atBytes: number }[] = [];

  constructor(options: SnapshotKeeperOptions) {
    this.#options = options;
    this.#takeAtBytes = options.log.bytes() + options.snapshotLogBytes;
    // At startup, plan a log compaction up to the newest snapshot, but only if the state machine has reached
    // it. A snapshot received from a peer may not be installed yet, and unapplied entries must never be
    // compacted.
    const newest = options.snapshots.latest()?.meta.index ?? 0;
    if (newest > 0 && newest <= options.machine.durableIndex) this.#cuts.push({ index: newest, atBytes: 0 });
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
   * Starts a snapshot if one is due and none is in progress. It is called after each Raft Ready, and also
   * from the tick timer, because an idle node may have no Readys. `rounds` is the number of ticks or Readys
   * that this call stands for.
   */
  takeWhenDue(rounds = 1): void {
    const { log, snapshots, snapshotLogBytes } = this.#options;
    if (this.#isRunning || this.#isStopping || this.#options.isReceiving()) return;
    this.#rounds += rounds;
    const tightBytes = this.#tightLogBytes();
    const checkRounds = tightBytes === null ? CHECK_ROUNDS : LOW_SPACE_CHECK_ROUNDS;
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
   * Whether a log compaction is due that must not wait for the next Raft Ready. A node with a full disk may
   * not get another Ready.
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
    const { log, membership, snapshotLogBytes, crashPoint } = this.#options;
    const { index, isPartial } = this.#cutIndex();
    if (index < log.firstIndex()) return false;
    if (isPartial && this.#appendedBytes < this.#partialCutAtBytes) return false;
    await log.compact({ index, term: log.term(index), confState: membership.asOf(index) });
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
    return (this.#cuts.at(-1)?.index ?? 0) >= this.#options.log.firstIndex();
  }

  /**
   * Whether the Raft log should be compacted without the usual delay. One reason is that the log is too large
   * for the remaining disk space. The other is that a member has requested a snapshot, which Raft sends only
   * once the entries that it covers are compacted.
   */
  get isUrgent(): boolean {
    const { log } = this.#options;
    return (
      this.#askedIndex >= log.firstIndex() ||
      log.bytes() > (this.#tightLogBytes() ?? Number.POSITIVE_INFINITY)
    );
  }

  /**
   * Returns the index up to which the Raft log may be compacted now. That is normally a snapshot's index. It
   * is lower, and `isPartial` is true, if a lagging node still needs earlier entries.
   *
   * Compaction normally waits until the log has grown by half of `snapshotLogBytes` since the snapshot. This
   * lets slightly lagging followers catch up from the log.
   */
  #cutIndex(): { readonly index: LogIndex; readonly isPartial: boolean } {
    const { log, snapshotLogBytes, neededFrom, isAlone } = this.#options;
    const tailBytes = isAlone() || this.isUrgent ? 0 : snapshotLogBytes / 2;
    const due = this.#cuts.findLast((cut) => this.#appendedBytes - cut.atBytes >= tailBytes);
    if (due === undefined) return { index: 0, isPartial: false };
    // If a log file is corrupt, do not keep entries for lagging members. They could not use the file, and it
    // would prevent this node from restarting.
    const needed = log.repairs?.damaged().length ? null : neededFrom();
    const isWhole = needed === null || needed > due.index || log.bytes() >= this.#heldBackMaxBytes();
    return isWhole ? { index: due.index, isPartial: false } : { index: needed - 1, isPartial: true };
  }

  /**
   * Returns how large the Raft log may grow while it keeps entries for lagging followers.
   *
   * The limit is at least the snapshot's size, because a follower that downloads a snapshot then needs all
   * entries written meanwhile. Those fit as long as the download is faster than the writes. If they do not
   * fit, sending another snapshot is cheaper.
   */
  #heldBackMaxBytes(): number {
    const { snapshots, snapshotLogBytes } = this.#options;
    const files = snapshots.latest()?.files ?? [];
    const snapshotBytes = files.reduce((sum, { bytes }) => sum + bytes, 0);
    return Math.max(HELD_BACK_FACTOR * snapshotLogBytes, snapshotBytes);
  }

  #failed(error: unknown): void {
    const { onWarning, onBeyondRepair } = this.#options;
    if (this.#isRenewing && isDamage(error)) {
      onBeyondRepair(error);
      return;
    }
    // A snapshot fails with `not_ready` while the state machine is repairing a file. Log the underlying error
    // in that case, because only it names the file.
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
      // Skip the snapshot if nothing has changed, or if a newer snapshot has arrived from a peer.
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
   * The oldest log index still needed by processes that replicate from this node without being Raft members,
   * or `null` if none needs any.
   */
  readonly ofReaders?: LogIndex | null;
}

/**
 * Returns the oldest log index that compaction should keep for other nodes, or `null` if they need none.
 *
 * Any node keeps entries for the non-member processes that replicate from it. A leader also keeps them for
 * its reachable followers, and for those that are receiving a snapshot.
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
