/**
 * Takes snapshots in the background: when the log has grown, after each membership change, and when the newest snapshot
 * holds much deleted data on the disk. Compacts the log, never past the newest snapshot and, within a bound, not past
 * entries that a member needs. On a tight disk both happen early.
 */

import { asError, systemCode } from "../common/errors.js";
import { asJob } from "../common/job-notes.js";
import type { ClusterError } from "./base/errors.js";
import type { LogIndex, NodeId, SnapshotMeta } from "./base/types.js";
import type { LogStore } from "./log/log-store.js";
import type { SnapshotStore } from "./log/snapshot-store.js";
import type { Membership } from "./membership.js";
import type { CoreStatus } from "./raft-core.js";
import type { StateMachine } from "./state-machine.js";

export interface SnapshotKeeperOptions {
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  readonly machine: StateMachine;
  readonly membership: Membership;
  /** The log may grow by this many bytes before a snapshot is taken. */
  readonly snapshotLogBytes: number;
  /** See `Space.tightLogBytes`. */
  readonly tightLogBytes?: () => number | null;
  /** The lowest entry that a member or a transfer under way still needs from this log, `null` for none. */
  readonly neededFrom: () => LogIndex | null;
  /** A single voter needs no log behind its snapshot. */
  readonly isAlone: () => boolean;
  /** A snapshot is being received: there is one writer of snapshots at a time. */
  readonly isReceiving: () => boolean;
  readonly onTaken: (meta: SnapshotMeta) => void;
  readonly onWarning: (facts: object, text: string) => void;
  /** The state itself is damaged, so this node cannot make a sound snapshot. */
  readonly onBeyondRepair: (error: unknown) => void;
  readonly crashPoint: (point: "snapshot-pinned" | "snapshot-written" | "compacted") => void;
}

/** A lagging member may hold back this many times `snapshotLogBytes`, or a snapshot's size if larger; then it gets a snapshot. */
const HELD_BACK_FACTOR = 8;
/** Rounds between a failed snapshot and the next attempt: about ten seconds of heartbeats. */
const REST_ROUNDS = 256;
/** Most cuts between two snapshots that follow a lagging member: each cut is a write that publishers wait for. */
const PARTIAL_CUTS = 8;
/** Rounds between two calls of `StateMachine.hasOutgrown`. */
const LOOK_ROUNDS = 64;
const TIGHT_LOOK_ROUNDS = 4;

export class SnapshotKeeper {
  readonly #options: SnapshotKeeperOptions;
  #running: Promise<void> = Promise.resolve();
  #isRunning = false;
  #isStopping = false;
  #takeAtBytes: number;
  /** Payload bytes appended to the log since the start. */
  #appendedBytes = 0;
  /** The value of `#appendedBytes` from which the next partial cut is allowed. */
  #partialCutAtBytes = 0;
  /** A snapshot that covers this entry is wanted whatever the log's size. */
  #wantedIndex: LogIndex = 0;
  /** The newest snapshot is damaged. */
  #isRenewing = false;
  /** The newest snapshot holds much data on the disk that the state has deleted. */
  #isOutgrown = false;
  /** A paused member has asked for a new snapshot. */
  #isAsked = false;
  /** The index of that snapshot: the member is offered it only once the log is cut. */
  #askedIndex: LogIndex = 0;
  #rounds = 0;
  /** Rounds that go by before the next attempt. */
  #restRounds = 0;
  /** Snapshots that the log can be cut to, oldest first, each with `#appendedBytes` at its time. */
  #cuts: { readonly index: LogIndex; readonly atBytes: number }[] = [];

  constructor(options: SnapshotKeeperOptions) {
    this.#options = options;
    this.#takeAtBytes = options.log.bytes() + options.snapshotLogBytes;
    // A received snapshot may not be installed yet, and the log must not be cut beyond the applied index.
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

  /** Requests a snapshot that covers entry `index`, as a new member needs one (engine rule 4). */
  want(index: LogIndex): void {
    this.#wantedIndex = Math.max(this.#wantedIndex, index);
  }

  /** Takes a snapshot even if the state has not changed, and cuts the log up to it at once. */
  refresh(): void {
    this.#isAsked = true;
  }

  /** Replaces the damaged newest snapshot, even if the state has not changed. */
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

  /** The cause of the last failure is gone, so the next attempt need not wait. */
  endRest(): void {
    this.#restRounds = 0;
  }

  /** A snapshot came from a peer and is the newest. */
  installed(): void {
    this.#isRenewing = false;
    this.#cuts = [];
    this.#takeAtBytes = this.#options.log.bytes() + this.#options.snapshotLogBytes;
  }

  /** Begins a snapshot if one is due and none is under way. Called after each round, and at each tick: a node that takes no writes has no rounds. */
  takeWhenDue(rounds = 1): void {
    const { log, snapshots, snapshotLogBytes } = this.#options;
    if (this.#isRunning || this.#isStopping || this.#options.isReceiving()) return;
    this.#rounds += rounds;
    const tightBytes = this.#tightLogBytes();
    const lookRounds = tightBytes === null ? LOOK_ROUNDS : TIGHT_LOOK_ROUNDS;
    if (this.#rounds % lookRounds < rounds) this.#isOutgrown = this.#hasOutgrown();
    const isBehind = (snapshots.latest()?.meta.index ?? 0) < this.#wantedIndex;
    const isTooLong = tightBytes !== null && log.bytes() > tightBytes && !this.hasCutAhead;
    const isWanted = this.#isRenewing || this.#isOutgrown || this.#isAsked || isBehind || isTooLong;
    if (!isWanted && log.bytes() < this.#takeAtBytes) return;
    this.#restRounds -= rounds;
    if (this.#restRounds >= 0) return;
    this.#isRunning = true;
    this.#restRounds = 0;
    this.#running = asJob("snapshot", this.#take())
      .catch((error: unknown) => this.#failed(error))
      .finally(() => {
        this.#isRunning = false;
        this.#takeAtBytes = log.bytes() + snapshotLogBytes;
      });
  }

  /** Whether a cut is due that must not wait for the next round: a node with a full disk may have none. */
  get hasUrgentCut(): boolean {
    if (!this.hasCutAhead || !this.isUrgent) return false;
    const { index, isPartial } = this.#cutIndex();
    return !isPartial && index >= this.#options.log.firstIndex();
  }

  /** Called by the loop between two rounds. True when the log was cut. */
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

  /** A snapshot covers entries that the log still has. */
  get hasCutAhead(): boolean {
    return (this.#cuts.at(-1)?.index ?? 0) >= this.#options.log.firstIndex();
  }

  /** The log is too long for a tight disk, or hides a snapshot that a member has asked for. */
  get isUrgent(): boolean {
    const { log } = this.#options;
    return (
      this.#askedIndex >= log.firstIndex() ||
      log.bytes() > (this.#tightLogBytes() ?? Number.POSITIVE_INFINITY)
    );
  }

  /** A cut waits for half of `snapshotLogBytes` after its snapshot, so that slightly lagging members catch up from the log. */
  #cutIndex(): { readonly index: LogIndex; readonly isPartial: boolean } {
    const { log, snapshotLogBytes, neededFrom, isAlone } = this.#options;
    const tailBytes = isAlone() || this.isUrgent ? 0 : snapshotLogBytes / 2;
    const due = this.#cuts.findLast((cut) => this.#appendedBytes - cut.atBytes >= tailBytes);
    if (due === undefined) return { index: 0, isPartial: false };
    // A damaged log is of no use to a member that lags, and would keep this node from starting.
    const needed = log.repairs?.damaged().length ? null : neededFrom();
    const isWhole = needed === null || needed > due.index || log.bytes() >= this.#heldBackMaxBytes();
    return isWhole ? { index: due.index, isPartial: false } : { index: needed - 1, isPartial: true };
  }

  /**
   * A member that receives a snapshot then needs the entries logged during the transfer. They are smaller than the snapshot
   * as long as the transfer outpaces the writes; beyond that size, another snapshot is cheaper.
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
    // The state machine is repairing a file, which only the cause names.
    const cause = systemCode(error) === "not_ready" ? asError(error).cause : undefined;
    onWarning(
      { error: cause ?? error },
      "a snapshot could not be taken; the Raft log keeps growing until a snapshot succeeds",
    );
    this.#restRounds = REST_ROUNDS;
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
      // Nothing new, or overtaken by a snapshot that a peer sent.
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
  /** This node. */
  readonly id: NodeId;
  readonly status: CoreStatus;
  readonly isAlive: (id: NodeId) => boolean;
  /** The lowest entry needed after a snapshot that is on its way; `null` when none is. */
  readonly ofTransfers: LogIndex | null;
  /** See `RaftNodeOptions.readersNeedFrom`. */
  readonly ofReaders?: LogIndex | null;
}

/** The lowest entry that a reader, a live member or a snapshot's recipient still needs; `null` for none. Only a leader serves members. */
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
