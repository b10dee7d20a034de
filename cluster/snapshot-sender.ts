/**
 * Serves the newest snapshot to peers, in pieces and at a limited rate, and reports each offer's outcome to the core (engine
 * rule 4). A snapshot stays on disk while a peer reads it.
 */

import { isDamage } from "../common/errors.js";
import { ClusterError } from "./base/errors.js";
import type { LogIndex, NodeId } from "./base/types.js";
import { type CallAnswer, type Calls, pause } from "./calls.js";
import { plainMeta } from "./log/snapshot-meta.js";
import type { HeldSnapshot, SnapshotSource, SnapshotStore } from "./log/snapshot-store.js";
import type { CallParams } from "./transport/transport.js";

export const SNAPSHOT_METHODS = {
  open: "snapshot-open",
  read: "snapshot-read",
  close: "snapshot-close",
} as const;

/** Large enough to make the overhead small, small enough not to stall the event loop. */
export const SNAPSHOT_PIECE_BYTES = 256 * 1024;

export interface SnapshotSenderOptions {
  readonly calls: Calls;
  readonly snapshots: SnapshotStore;
  /** Shared by all transfers, to leave disk, network and processor to publishers. */
  readonly bytesPerSecondMax: number;
  readonly after: (delayMs: number, task: () => void) => () => void;
  readonly monotonicMs: () => number;
  /** Decides whether a peer may begin to read the snapshot. By default it may. */
  readonly maySend?: (peer: NodeId) => Promise<boolean>;
  readonly onFailed: (peer: NodeId) => void;
  readonly onInstalled: (peer: NodeId) => void;
  /** The newest snapshot of this node does not match its manifest. */
  readonly onDamaged: (error: ClusterError) => void;
}

/** An offer fails unless the peer opens the snapshot within this time. */
const OFFER_MS = 1_000;
/**
 * A transfer fails after this long without a request: more than the receiver's longest timeout. A peer that restarts reports
 * the failure itself.
 */
const IDLE_MS = 15_000;
/** From the last piece until the peer has installed it and says so. */
const INSTALL_MS = 60_000;

interface Transfer {
  held: HeldSnapshot | null;
  index: LogIndex;
  state: "offered" | "reading" | "installing";
  sinceMs: number;
  /** By file, the end of the furthest piece that was read. */
  readonly sent?: Map<string, number>;
}

const PATIENCE_MS = { offered: OFFER_MS, reading: IDLE_MS, installing: INSTALL_MS } as const;

export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  readonly #transfers = new Map<NodeId, Transfer>();
  /** When the next piece may go. */
  #freeAtMs = 0;
  #isStopped = false;
  #isExamining = false;
  /** Pieces are read one at a time: on a slow disk several would occupy the threads that append to the log. */
  #lastRead: Promise<unknown> = Promise.resolve();

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
    const { calls } = options;
    calls.handle(SNAPSHOT_METHODS.open, (from) => this.#open(from));
    calls.handle(SNAPSHOT_METHODS.read, async (from, params) => this.#read(from, params));
    calls.handle(SNAPSHOT_METHODS.close, async (from, params) => this.#close(from, params));
  }

  /** The core offered a peer the snapshot at `index`. */
  offered(peer: NodeId, index: LogIndex): void {
    if (this.#transfers.get(peer)?.state === "reading") return;
    this.#set(peer, { held: null, index, state: "offered", sinceMs: this.#options.monotonicMs() });
  }

  /**
   * Fails a transfer in which the offer may be lost or the peer may have crashed while installing; a false alarm costs one
   * more offer. A peer that is reading resumes by itself.
   */
  unreachable(peer: NodeId): void {
    const state = this.#transfers.get(peer)?.state;
    if (state === undefined || state === "reading") return;
    this.#forget(peer);
    this.#options.onFailed(peer);
  }

  /** The lowest entry that a peer will need after the snapshot it is getting; `null` when none gets one. */
  neededFrom(): LogIndex | null {
    const indexes = [...this.#transfers.values()].map(({ index }) => index + 1);
    return indexes.length === 0 ? null : Math.min(...indexes);
  }

  /** The index of the snapshot that a peer reads or installs, and the bytes still to be read; otherwise `null`. */
  unsent(peer: NodeId): { readonly index: LogIndex; readonly bytes: number } | null {
    const transfer = this.#transfers.get(peer);
    if (transfer?.sent === undefined) return null;
    const { index, held, sent } = transfer;
    const files = held?.source.files ?? [];
    return { index, bytes: files.reduce((sum, { name, bytes }) => sum + bytes - (sent.get(name) ?? 0), 0) };
  }

  /** Drops the transfers that the core no longer waits for, and fails the overdue ones. */
  settle(awaits: (peer: NodeId) => boolean): void {
    const nowMs = this.#options.monotonicMs();
    for (const [peer, transfer] of this.#transfers) {
      const isLate = nowMs - transfer.sinceMs > PATIENCE_MS[transfer.state];
      const isDone = transfer.state !== "reading" && !awaits(peer);
      if (!isLate && !isDone) continue;
      this.#forget(peer);
      if (isLate && awaits(peer)) this.#options.onFailed(peer);
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const peer of [...this.#transfers.keys()]) this.#forget(peer);
  }

  #set(peer: NodeId, transfer: Transfer): void {
    this.#forget(peer);
    this.#transfers.set(peer, transfer);
  }

  #forget(peer: NodeId): void {
    this.#transfers.get(peer)?.held?.release();
    this.#transfers.delete(peer);
  }

  async #open(from: NodeId): Promise<Partial<CallAnswer>> {
    if ((await this.#options.maySend?.(from)) === false || this.#isStopped)
      throw new ClusterError(
        "call_failed",
        "this node is no longer the leader; the new one sends a snapshot",
      );
    const held = this.#options.snapshots.hold();
    if (held === null) throw new ClusterError("call_failed", "this node has no snapshot");
    const { meta, files } = held.source;
    const sinceMs = this.#options.monotonicMs();
    this.#set(from, { held, index: meta.index, state: "reading", sinceMs, sent: new Map() });
    return {
      params: {
        meta: plainMeta(meta),
        files: files.map(({ name, bytes, crc }) => ({ name, bytes, crc })),
        pieceBytes: SNAPSHOT_PIECE_BYTES,
      },
    };
  }

  async #read(from: NodeId, params: CallParams): Promise<Partial<CallAnswer>> {
    const transfer = this.#transfers.get(from);
    const { index, name, offset } = params;
    if (transfer?.held === undefined || transfer.held === null || transfer.index !== index) {
      throw new ClusterError("call_failed", "that snapshot is not being read any more: begin again");
    }
    const file = transfer.held.source.files.find((known) => known.name === name);
    if (file === undefined || typeof offset !== "number" || !Number.isSafeInteger(offset) || offset < 0) {
      throw new ClusterError("call_failed", "the snapshot has no such piece");
    }
    transfer.sinceMs = this.#options.monotonicMs();
    await this.#throttle(Math.min(SNAPSHOT_PIECE_BYTES, file.bytes - offset));
    transfer.sinceMs = this.#options.monotonicMs();
    const bytes = await this.#piece(transfer.held.source, file.name, offset);
    const end = Math.min(file.bytes, offset + bytes.byteLength);
    transfer.sent?.set(file.name, Math.max(end, transfer.sent.get(file.name) ?? 0));
    return { bytes };
  }

  async #piece(source: SnapshotSource, name: string, offset: number): Promise<Uint8Array> {
    const read = this.#lastRead.then(() => source.read(name, offset, SNAPSHOT_PIECE_BYTES));
    this.#lastRead = read.catch(() => undefined);
    try {
      return await read;
    } catch (error) {
      this.#reportDamage(error, source.meta.index);
      throw error;
    }
  }

  /** Reports damage of the newest snapshot only. Other disk errors surface at the next use of the disk. */
  #reportDamage(error: unknown, index: LogIndex): void {
    if (
      error instanceof ClusterError &&
      isDamage(error) &&
      this.#options.snapshots.latest()?.meta.index === index
    )
      this.#options.onDamaged(error);
  }

  /** Waits until the rate limit allows a piece of this size. */
  async #throttle(bytes: number): Promise<void> {
    const { monotonicMs, after, bytesPerSecondMax } = this.#options;
    const nowMs = monotonicMs();
    const atMs = Math.max(nowMs, this.#freeAtMs);
    this.#freeAtMs = atMs + (Math.max(0, bytes) * 1_000) / bytesPerSecondMax;
    if (atMs > nowMs) await pause(after, atMs - nowMs);
  }

  /** Verifies the local snapshot after a peer received it damaged, which the network or the peer may also have caused. */
  async #examine(index: LogIndex): Promise<void> {
    const held = this.#isExamining ? null : this.#options.snapshots.hold();
    if (held === null) return;
    this.#isExamining = true;
    try {
      if (held.source.meta.index === index) await held.source.verify();
    } catch (error) {
      this.#reportDamage(error, index);
    } finally {
      this.#isExamining = false;
      held.release();
    }
  }

  #close(from: NodeId, { isComplete, isInstalled, index, isDamaged }: CallParams): Partial<CallAnswer> {
    const transfer = this.#transfers.get(from);
    if (transfer === undefined) return {};
    if (isInstalled === true) {
      // Counts in any state, since the report of the last piece may be lost, but not for an older snapshot than this
      // transfer's.
      if (typeof index !== "number" || index < transfer.index) return {};
      this.#forget(from);
      this.#options.onInstalled(from);
    } else if (isComplete === true) {
      this.#set(from, { ...transfer, held: null, state: "installing", sinceMs: this.#options.monotonicMs() });
    } else {
      this.#forget(from);
      this.#options.onFailed(from);
      if (isDamaged === true) void this.#examine(transfer.index);
    }
    return {};
  }
}
