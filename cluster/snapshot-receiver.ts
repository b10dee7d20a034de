/**
 * Downloads the snapshot that a leader offers. It requests the files in chunks, resumes after a broken
 * connection, verifies every file, and stores the snapshot atomically. Only then is the offer passed to the
 * Raft core.
 *
 * Files that the node's own snapshot already has are not downloaded again. If the leader compacts its log during a
 * long transfer, the next transfer therefore brings only what was written meanwhile.
 *
 * A download ends when another member becomes leader. The former one may have lost the leadership because it is
 * overloaded, and the cluster may be unable to commit until this node has caught up.
 */

import { crc32 } from "node:zlib";
import { asError } from "../common/errors.ts";
import { ClusterError, isSnapshotDamage } from "./base/errors.ts";
import type { LogIndex, NodeId, PeerMessage, SnapshotMeta, Term } from "./base/types.ts";
import { type Calls, pause } from "./calls.ts";
import { isCount, objectFields, parseMeta } from "./log/snapshot-meta.ts";
import type { SnapshotFile, SnapshotSink, SnapshotSource, SnapshotStore } from "./log/snapshot-store.ts";
import { SNAPSHOT_METHODS } from "./snapshot-sender.ts";
import type { CallParams } from "./transport/transport.ts";

export interface SnapshotReceiverOptions {
  readonly calls: Calls;
  readonly snapshots: SnapshotStore;
  /**
   * Resolves once this node is not taking a snapshot, and has installed every snapshot that it received
   * earlier.
   */
  readonly idle: () => Promise<void>;
  /**
   * Called once the snapshot that the leader offered, or a newer one, is on this node's disk. The leader's
   * Raft message, `offer`, may only now be passed to the Raft engine.
   */
  readonly onReady: (offer: PeerMessage) => void;
  /** Whether a snapshot of this size fits on the disk. */
  readonly hasFreeSpace?: (bytes: number) => boolean;
  readonly after: (delayMs: number, task: () => void) => () => void;
  readonly onWarning: (facts: object, text: string) => void;
}

const CHUNK_TIMEOUT_MS = 1_500;
/**
 * The longest timeout for downloading one snapshot chunk. The timeout doubles each time it expires, up to
 * this value. On a slow connection, retrying with the same timeout would fail again, because the retry waits
 * behind the data of the first request.
 */
const CHUNK_TIMEOUT_MAX_MS = 12_000;
/** The maximum number of attempts to fetch one snapshot chunk, or to report a transfer's outcome. */
const ATTEMPTS_MAX = 8;
const PAUSE_MS = 200;
/** The number of snapshot chunks requested concurrently, so that disk I/O and network transfer overlap. */
const AHEAD = 3;

interface Listing {
  readonly meta: SnapshotMeta;
  readonly files: readonly SnapshotFile[];
  /** The chunk size chosen by the sender. Only the last chunk of a file may be smaller. */
  readonly pieceBytes: number;
}

export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  #running: Promise<void> = Promise.resolve();
  #from: NodeId | null = null;
  /** The number of snapshot transfers started since startup. */
  #begun = 0;
  /** The latest offer, or `null` if the member that made it no longer leads. */
  #offer: PeerMessage | null = null;
  /** The timeout for the next chunk request of the current snapshot transfer. */
  #chunkTimeoutMs = CHUNK_TIMEOUT_MS;
  /** The timeout for the list of a snapshot's files. It doubles when it expires, since the list can be megabytes. */
  #listingTimeoutMs = CHUNK_TIMEOUT_MS;
  /**
   * The peers that this node has connected to since it started. On the first connection, a peer is told to
   * abandon any snapshot transfer that this node's restart interrupted.
   */
  readonly #met = new Set<NodeId>();
  #isStopping = false;

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
  }

  get isReceiving(): boolean {
    return this.#from !== null;
  }

  /**
   * Called when a connection to `peer` is established. If it is the first since this node started, tells the
   * peer to abandon any snapshot transfer to this node. The restart may have interrupted such a transfer, and
   * the peer would otherwise wait for a timeout before trying again.
   */
  met(peer: NodeId): void {
    if (this.#met.has(peer)) return;
    this.#met.add(peer);
    void this.#reportFailed(peer, { isComplete: false });
  }

  /** Handles a leader's snapshot offer. Starts the download as soon as no other is in progress. */
  offered(offer: PeerMessage): void {
    if (this.#isStopping || offer.term < (this.#offer?.term ?? 0)) return;
    this.leaderFound(offer.from, offer.term);
    this.#offer = offer;
    if (this.#from === null) this.#begin(offer);
  }

  /** Ends a download from a former leader. The new one offers its own snapshot if this node still needs one. */
  leaderFound(leader: NodeId, term: Term): void {
    const offer = this.#offer;
    if (offer === null || offer.from === leader || term < offer.term) return;
    this.#offer = null;
    this.#options.calls.giveUp(offer.from, SNAPSHOT_METHODS.open);
    this.#options.calls.giveUp(offer.from, SNAPSHOT_METHODS.read);
  }

  #begin(offer: PeerMessage): void {
    this.#from = offer.from;
    this.#begun += 1;
    this.#chunkTimeoutMs = CHUNK_TIMEOUT_MS;
    this.#running = this.#receive(offer)
      .catch((error: unknown) => this.#failed(offer, error))
      .finally(() => {
        this.#from = null;
        // This download has ended, so look at the latest snapshot offer. If a different leader has made it
        // meanwhile, that leader's snapshot is downloaded next.
        const next = this.#offer;
        if (next !== null && next.from !== offer.from && !this.#isStopping) this.#begin(next);
      });
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
  }

  async #receive(offer: PeerMessage): Promise<void> {
    const { calls, snapshots, idle, onReady } = this.#options;
    const { from } = offer;
    const timeoutMs = CHUNK_TIMEOUT_MS;
    // Wait until this node has finished taking or installing any other snapshot. That one may be recent
    // enough to make the download unnecessary.
    await idle();
    // Download until this node has the latest snapshot that the leader has offered. That can take several
    // downloads, because the leader may offer a newer snapshot during a transfer.
    for (let received: SnapshotSource | null = null; !(await this.#hasOffered(from, received));) {
      const listing = await this.#fetchListing(from);
      if (listing.meta.index < this.#wanted(from)) {
        throw new ClusterError("call_failed", "the peer has only an older snapshot");
      }
      if (this.#options.hasFreeSpace?.(listing.files.reduce((sum, { bytes }) => sum + bytes, 0)) === false) {
        void this.#reportFailed(from, { isComplete: false });
        return;
      }
      received = await snapshots.create(listing.meta, (sink) => this.#fetchAll(from, listing, sink));
    }
    await calls
      .call(from, SNAPSHOT_METHODS.close, { isComplete: true }, { timeoutMs })
      .catch(() => undefined);
    const newest = snapshots.latest();
    // Give the Raft engine the newest snapshot on disk, even if it is newer than the one that the leader
    // offered. Snapshots hold only committed entries, so the newer one includes everything in the offered
    // one.
    if (newest === null || this.#isStopping) return;
    onReady({ ...(this.#offer ?? offer), snapshot: newest.meta });
    void this.#reportInstalled(from, newest.meta.index);
  }

  /**
   * Notifies the sender once the snapshot is installed, with retries. The Raft engine acknowledges a snapshot
   * only once, and if that message were lost, the leader would keep waiting and send no entries.
   */
  async #reportInstalled(from: NodeId, index: LogIndex): Promise<void> {
    await this.#options.idle();
    await this.#report(from, { isComplete: true, isInstalled: true, index });
  }

  /**
   * Reports a failed snapshot transfer, so that the sender offers the snapshot again without waiting for a
   * timeout. Stops retrying when a new transfer starts.
   */
  #reportFailed(to: NodeId, params: CallParams): Promise<void> {
    const begun = this.#begun;
    return this.#report(to, params, () => this.#begun === begun);
  }

  /**
   * Reports a snapshot transfer's outcome to the sender. Retries until the sender responds, `isCurrent`
   * returns false, or the attempts run out.
   */
  async #report(to: NodeId, params: CallParams, isCurrent: () => boolean = () => true): Promise<void> {
    const { calls } = this.#options;
    let isTold = false;
    for (let attempt = 1; attempt <= ATTEMPTS_MAX && !isTold; attempt += 1) {
      if (this.#isStopping || !isCurrent()) return;
      isTold = await calls.call(to, SNAPSHOT_METHODS.close, params, { timeoutMs: CHUNK_TIMEOUT_MS }).then(
        () => true,
        () => false,
      );
    }
  }

  /**
   * Returns whether this node already has an intact snapshot that is at least as new as the one offered by
   * the leader `from`.
   *
   * The checksums are verified, so that a corrupt snapshot is never installed. That is skipped for
   * `received`, the snapshot that was just downloaded and verified.
   */
  async #hasOffered(from: NodeId, received: SnapshotSource | null): Promise<boolean> {
    const { snapshots, onWarning } = this.#options;
    const newest = snapshots.latest();
    if (newest === null || newest.meta.index < this.#wanted(from)) return false;
    if (newest === received) return true;
    try {
      await newest.verify();
      return true;
    } catch (error) {
      if (!isSnapshotDamage(error)) throw error;
      onWarning(
        { reason: error.message },
        "a snapshot on this disk is damaged; the node fetches a new one from a peer",
      );
      snapshots.distrust();
      return false;
    }
  }

  /**
   * Returns the log index of the snapshot that this node was most recently asked to install. Returns 0 if
   * that request did not come from the node `from`, for example because the leader has changed.
   */
  #wanted(from: NodeId): LogIndex {
    return this.#offer?.from === from ? (this.#offer.snapshot?.index ?? 0) : 0;
  }

  #failed(offer: PeerMessage, error: unknown): void {
    const { onWarning } = this.#options;
    if (this.#isStopping) return;
    onWarning({ from: offer.from, reason: asError(error).message }, "a snapshot could not be received");
    void this.#reportFailed(offer.from, { isComplete: false, isDamaged: isSnapshotDamage(error) });
  }

  async #fetchListing(from: NodeId): Promise<Listing> {
    const timeoutMs = this.#listingTimeoutMs;
    try {
      const { params } = await this.#options.calls.call(from, SNAPSHOT_METHODS.open, {}, { timeoutMs });
      this.#listingTimeoutMs = CHUNK_TIMEOUT_MS;
      return listingOf(params);
    } catch (error) {
      if (error instanceof ClusterError && error.code === "call_timeout")
        this.#listingTimeoutMs = Math.min(2 * timeoutMs, CHUNK_TIMEOUT_MAX_MS);
      throw error;
    }
  }

  async #fetchAll(from: NodeId, { meta, files, pieceBytes }: Listing, sink: SnapshotSink): Promise<void> {
    for (const file of files) {
      if (await sink.reuse?.(file)) {
        // Request the empty chunk at the file's end. The sender thus sees progress, and keeps the transfer open.
        await this.#fetchChunk(from, meta, file.name, file.bytes);
        continue;
      }
      await sink.write(file.name, new Uint8Array(0));
      let crc = 0;
      const ahead: Promise<Uint8Array>[] = [];
      let asked = 0;
      let offset = 0;
      while (offset < file.bytes) {
        while (ahead.length < this.#ahead && asked < file.bytes) {
          const piece = this.#fetchChunk(from, meta, file.name, asked);
          piece.catch(() => undefined);
          ahead.push(piece);
          asked += pieceBytes;
        }
        const bytes = await ahead.shift();
        if (bytes === undefined || bytes.byteLength === 0)
          throw new ClusterError("snapshot_corrupt", `${file.name} ended early`);
        crc = crc32(bytes, crc);
        offset += bytes.byteLength;
        await sink.write(file.name, bytes);
      }
      if (crc !== file.crc || offset !== file.bytes) {
        throw new ClusterError("snapshot_corrupt", `${file.name} of the snapshot arrived damaged`);
      }
    }
  }

  /**
   * The number of snapshot chunks to request concurrently. It drops to 1 once a request has timed out, so
   * that chunks do not compete for a slow connection.
   */
  get #ahead(): number {
    return this.#chunkTimeoutMs > CHUNK_TIMEOUT_MS ? 1 : AHEAD;
  }

  /** Fetches one chunk of a snapshot file. Retries after a timeout. Rejects once `from` no longer leads. */
  async #fetchChunk(from: NodeId, meta: SnapshotMeta, name: string, offset: number): Promise<Uint8Array> {
    const { calls, after } = this.#options;
    const params = { index: meta.index, name, offset };
    for (let attempt = 1; this.#offer?.from === from; attempt += 1) {
      const timeoutMs = this.#chunkTimeoutMs;
      try {
        return (await calls.call(from, SNAPSHOT_METHODS.read, params, { timeoutMs, isBulk: true })).bytes;
      } catch (error) {
        if (this.#offer?.from !== from) break;
        const isOver = attempt >= ATTEMPTS_MAX || this.#isStopping;
        const isTimeout = error instanceof ClusterError && error.code === "call_timeout";
        if (isOver || !isTimeout) throw error;
        // The chunk request timed out, so double the timeout. Start from the value that this request used,
        // not the current one. Otherwise several requests that time out together would each double it again.
        this.#chunkTimeoutMs = Math.max(this.#chunkTimeoutMs, Math.min(2 * timeoutMs, CHUNK_TIMEOUT_MAX_MS));
        await pause(after, PAUSE_MS);
      }
    }
    throw new ClusterError("call_failed", `node ${from} is no longer the leader`);
  }
}

/** Parses a peer's list of its snapshot's files. Throws `snapshot_corrupt`. */
function listingOf({ meta, files, pieceBytes }: CallParams): Listing {
  const parsed = parseMeta(meta);
  const list: readonly unknown[] = Array.isArray(files) ? files : [];
  const known = list
    .map(objectFields)
    .flatMap(({ name, bytes, crc }) =>
      typeof name === "string" && isCount(bytes) && isCount(crc) ? [{ name, bytes, crc }] : [],
    );
  const isWhole = Array.isArray(files) && known.length === list.length;
  if (parsed === null || !isWhole || !isCount(pieceBytes) || pieceBytes === 0) {
    throw new ClusterError("snapshot_corrupt", "a peer's list of its snapshot's files is malformed");
  }
  return { meta: parsed, files: known, pieceBytes };
}
