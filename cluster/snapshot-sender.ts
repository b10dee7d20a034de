/**
 * Serves the newest snapshot to peers, in chunks and at a limited rate. A snapshot stays on disk while a peer
 * reads it. The outcome of every offer is reported to the Raft core, because the leader sends that peer no
 * entries until then.
 */

import { isDamage } from "../common/errors.ts";
import { ClusterError } from "./base/errors.ts";
import type { LogIndex, NodeId } from "./base/types.ts";
import { type CallResponse, type Calls, pause } from "./calls.ts";
import { plainMeta } from "./log/snapshot-meta.ts";
import type { HeldSnapshot, SnapshotFile, SnapshotSource, SnapshotStore } from "./log/snapshot-store.ts";
import type { CallParams } from "./transport/transport.ts";

export const SNAPSHOT_METHODS = {
  open: "snapshot-open",
  read: "snapshot-read",
  close: "snapshot-close",
} as const;

/**
 * The chunk size of snapshot transfers: large enough to keep the overhead low, and small enough not to stall
 * the event loop.
 */
export const SNAPSHOT_CHUNK_BYTES = 256 * 1024;

export interface SnapshotSenderOptions {
  readonly calls: Calls;
  readonly snapshots: SnapshotStore;
  /**
   * The combined rate limit of all snapshot transfers, which leaves disk, network and CPU capacity for
   * publishers.
   */
  readonly bytesPerSecondMax: number;
  readonly after: (delayMs: number, task: () => void) => () => void;
  readonly monotonicMs: () => number;
  /** Decides whether a peer may begin to read the snapshot. By default it may. */
  readonly maySend?: (peer: NodeId) => Promise<boolean>;
  readonly onFailed: (peer: NodeId) => void;
  readonly onInstalled: (peer: NodeId) => void;
  /** Called when this node's newest snapshot turns out to be corrupt. */
  readonly onDamaged: (error: ClusterError) => void;
}

/** The time within which a peer must start downloading an offered snapshot, or the offer fails. */
const OFFER_MS = 1_000;
/**
 * How long the sender of a snapshot waits for the follower to request the next chunk before it abandons the
 * transfer. It is longer than the follower's own timeout for a chunk request, so that the follower has time
 * to repeat a lost request.
 */
const IDLE_MS = 15_000;
/** The time within which a peer must install a downloaded snapshot and report that it has done so. */
const INSTALL_MS = 60_000;
/** The further time for installing each file of a snapshot. The peer links it, and reads its index. */
const INSTALL_MS_PER_FILE = 20;

interface Transfer {
  held: HeldSnapshot | null;
  index: LogIndex;
  state: "offered" | "reading" | "installing";
  sinceMs: number;
  /** The files of the snapshot by name, once the peer has begun to read it. */
  readonly files?: ReadonlyMap<string, SnapshotFile>;
  /** The highest offset that the peer has read in each snapshot file, by file name. */
  readonly sent?: Map<string, number>;
}

function timeoutMsOf({ state, files }: Transfer): number {
  if (state === "installing") return INSTALL_MS + INSTALL_MS_PER_FILE * (files?.size ?? 0);
  return state === "offered" ? OFFER_MS : IDLE_MS;
}

export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  readonly #transfers = new Map<NodeId, Transfer>();
  /** How many transfers each peer has abandoned. `#open` uses it to notice that its request is outdated. */
  readonly #abandoned = new Map<NodeId, number>();
  /** The monotonic time at which the rate limit allows the next snapshot chunk to be sent. */
  #freeAtMs = 0;
  #isStopped = false;
  #isExamining = false;
  /**
   * The last queued read of a snapshot chunk. Reads run one at a time, because on a slow disk concurrent
   * reads would occupy the threads that log appends need.
   */
  #lastRead: Promise<unknown> = Promise.resolve();

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
    const { calls } = options;
    calls.handle(SNAPSHOT_METHODS.open, (from) => this.#open(from));
    calls.handle(SNAPSHOT_METHODS.read, async (from, params) => this.#read(from, params));
    calls.handle(SNAPSHOT_METHODS.close, async (from, params) => this.#close(from, params));
  }

  /** Records that Raft offered the snapshot at `index` to a peer, and starts the offer's timeout. */
  offered(peer: NodeId, index: LogIndex): void {
    if (this.#transfers.get(peer)?.state === "reading") return;
    this.#set(peer, { held: null, index, state: "offered", sinceMs: this.#options.monotonicMs() });
  }

  /**
   * Fails the snapshot transfer to an unreachable `peer`, so that Raft offers the snapshot again. The peer
   * may never have received the offer, or may have crashed while installing the snapshot. An unnecessary
   * second offer is harmless.
   *
   * If the peer is in the middle of the download, nothing is done, because it resumes when it reconnects.
   */
  unreachable(peer: NodeId): void {
    const state = this.#transfers.get(peer)?.state;
    if (state === undefined || state === "reading") return;
    this.#forget(peer);
    this.#options.onFailed(peer);
  }

  /**
   * Returns the oldest log index to keep for followers that are receiving a snapshot, or `null` if there are
   * none. Each will continue with the entry after its snapshot.
   */
  neededFrom(): LogIndex | null {
    const indexes = [...this.#transfers.values()].map(({ index }) => index + 1);
    return indexes.length === 0 ? null : Math.min(...indexes);
  }

  /**
   * Returns the index of the snapshot that a peer is downloading or installing, and the bytes that it has yet
   * to download. Returns `null` if it is doing neither.
   */
  unsent(peer: NodeId): { readonly index: LogIndex; readonly bytes: number } | null {
    const transfer = this.#transfers.get(peer);
    if (transfer?.sent === undefined) return null;
    const { index, held, sent } = transfer;
    const files = held?.source.files ?? [];
    return { index, bytes: files.reduce((sum, { name, bytes }) => sum + bytes - (sent.get(name) ?? 0), 0) };
  }

  /**
   * Cleans up the snapshot transfers to peers. It discards those that are no longer needed, and fails those
   * that have timed out. `awaits` returns whether Raft is still waiting for a peer to install a snapshot.
   */
  settle(awaits: (peer: NodeId) => boolean): void {
    const nowMs = this.#options.monotonicMs();
    for (const [peer, transfer] of this.#transfers) {
      const isLate = nowMs - transfer.sinceMs > timeoutMsOf(transfer);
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

  async #open(from: NodeId): Promise<Partial<CallResponse>> {
    const abandoned = this.#abandoned.get(from);
    if ((await this.#options.maySend?.(from)) === false || this.#isStopped)
      throw new ClusterError(
        "call_failed",
        "this node is no longer the leader; the new one sends a snapshot",
      );
    // The peer may have given up meanwhile. A transfer that nobody reads would block new offers for `IDLE_MS`.
    if (this.#abandoned.get(from) !== abandoned)
      throw new ClusterError("call_failed", "that transfer has been closed: begin again");
    const held = this.#options.snapshots.hold();
    if (held === null) throw new ClusterError("call_failed", "this node has no snapshot");
    const { meta, files } = held.source;
    const sinceMs = this.#options.monotonicMs();
    const byName = new Map(files.map((file) => [file.name, file]));
    this.#set(from, { held, index: meta.index, state: "reading", sinceMs, files: byName, sent: new Map() });
    return {
      params: {
        meta: plainMeta(meta),
        files: files.map(({ name, bytes, crc }) => ({ name, bytes, crc })),
        pieceBytes: SNAPSHOT_CHUNK_BYTES,
      },
    };
  }

  async #read(from: NodeId, params: CallParams): Promise<Partial<CallResponse>> {
    const transfer = this.#transfers.get(from);
    const { index, name, offset } = params;
    if (transfer?.held === undefined || transfer.held === null || transfer.index !== index) {
      throw new ClusterError("call_failed", "that snapshot is not being read any more: begin again");
    }
    const file = transfer.files?.get(String(name));
    if (file === undefined || typeof offset !== "number" || !Number.isSafeInteger(offset) || offset < 0) {
      throw new ClusterError("call_failed", "the snapshot has no such piece");
    }
    transfer.sinceMs = this.#options.monotonicMs();
    await this.#throttle(Math.min(SNAPSHOT_CHUNK_BYTES, file.bytes - offset));
    transfer.sinceMs = this.#options.monotonicMs();
    const bytes = await this.#readChunk(transfer.held.source, file.name, offset);
    const end = Math.min(file.bytes, offset + bytes.byteLength);
    transfer.sent?.set(file.name, Math.max(end, transfer.sent.get(file.name) ?? 0));
    return { bytes };
  }

  async #readChunk(source: SnapshotSource, name: string, offset: number): Promise<Uint8Array> {
    const read = this.#lastRead.then(() => source.read(name, offset, SNAPSHOT_CHUNK_BYTES));
    this.#lastRead = read.catch(() => undefined);
    try {
      return await read;
    } catch (error) {
      this.#reportDamage(error, source.meta.index);
      throw error;
    }
  }

  /**
   * Handles an error from reading the snapshot at log index `index`. If that snapshot is corrupt and is still
   * the newest, calls `onDamaged` so that the node replaces it.
   *
   * Other I/O errors are not reported here. If the whole disk is failing, the node will notice at its next
   * disk operation.
   */
  #reportDamage(error: unknown, index: LogIndex): void {
    if (
      error instanceof ClusterError &&
      isDamage(error) &&
      this.#options.snapshots.latest()?.meta.index === index
    )
      this.#options.onDamaged(error);
  }

  /** Waits until the rate limit allows sending a chunk of this size. */
  async #throttle(bytes: number): Promise<void> {
    const { monotonicMs, after, bytesPerSecondMax } = this.#options;
    const nowMs = monotonicMs();
    const atMs = Math.max(nowMs, this.#freeAtMs);
    this.#freeAtMs = atMs + (Math.max(0, bytes) * 1_000) / bytesPerSecondMax;
    if (atMs > nowMs) await pause(after, atMs - nowMs);
  }

  /**
   * Verifies the local snapshot after a peer reported receiving corrupt data. The report alone proves
   * nothing, because the network or the peer may be at fault.
   */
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

  #close(from: NodeId, { isComplete, isInstalled, index, isDamaged }: CallParams): Partial<CallResponse> {
    if (isComplete !== true) this.#abandoned.set(from, (this.#abandoned.get(from) ?? 0) + 1);
    const transfer = this.#transfers.get(from);
    if (transfer === undefined) return {};
    if (isInstalled === true) {
      // The follower says that it has installed a snapshot. Ignore that if the snapshot is older than the one
      // being sent. Otherwise end the transfer even if the download seems unfinished, because the follower's
      // earlier "download complete" message may have been lost.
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
