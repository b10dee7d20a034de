/**
 * Reserves memory in the pool for large MQTT packets, request bodies and responses, before they are read or built. A
 * transfer that has begun can thus always finish, and the data of the others stays with their clients. The rules are:
 *
 * 1. A transfer that does not fit waits, and the waiting ones start in fair order (fair-order.ts).
 * 2. A transfer within its share of `LIGHT_BYTES` never waits.
 * 3. If the queue stands still, the transfers whose clients have stalled are dropped.
 */
import type { BufferPool } from "../base/limits/buffer-pool.ts";
import type { Cancel, Clock } from "../base/runtime/clock.ts";
import { FairOrder, Flow } from "../replica/scheduling/fair-order.ts";

const KIB = 1024;
const MIB = 1024 * KIB;
/** A transfer of at most this size needs no reservation, because one read from a socket can return as much. */
export const SMALL_TRANSFER_BYTES = 64 * KIB;
/** The memory beyond the pool that is divided among the users with transfers, and then among a user's transfers. */
const LIGHT_BYTES = 4 * MIB;
/** No further transfer starts in a turn of the event loop in which this much has started, so that turns stay short. */
const TURN_BYTES = MIB;
/** No transfer starts while the node has this much to process, because it would only wait in memory. */
const BACKLOG_BYTES_MAX = 64 * MIB;
/** A larger reservation counts as this much in the fair order, because it is usually an upper bound. */
const WORK_MAX = 2 * MIB;
/** A client has stalled if it takes longer than this to transfer `PROGRESS_BYTES`. */
export const STALLED_MS = 10_000;
const PROGRESS_BYTES = 16 * KIB;
/** The queue stands still if no transfer has left it for this long. */
const STANDSTILL_MS = 1_000;
/** While transfers wait, the memory is checked at this interval, because other buffers shrink without notice. */
const RETRY_MS = 20;

export type TransferKind = "packet" | "body" | "response";

export interface TransferOwner {
  /** Continues the transfer, for which the memory has been reserved after a wait. */
  start(waitedMs: number): void;
  /** Ends the transfer, because it has stalled or the node has too little memory for it. It is released already. */
  drop(): void;
}

/** One large packet, body or response. Only `TransferQueue` changes its fields. */
export class Transfer extends Flow {
  readonly kind: TransferKind;
  readonly user: string;
  readonly owner: TransferOwner;
  /** The reserved bytes, and the limit against which they count. A transfer that waits to grow keeps its bytes. */
  bytes = 0;
  part: "pool" | "light" | "waiting" | null = null;
  wantedBytes = 0;
  waitingSinceMs = 0;
  /** When its client last made progress, or `null` while the node has to act. */
  progressMs: number | null = null;
  bytesSinceProgress = 0;

  constructor(kind: TransferKind, user: string, owner: TransferOwner) {
    super();
    this.kind = kind;
    this.user = user;
    this.owner = owner;
  }
}

export class TransferQueue {
  /** The reserved bytes of each kind. */
  readonly bytes: Record<TransferKind, number> = { packet: 0, body: 0, response: 0 };
  readonly #clock: Clock;
  readonly #pool: BufferPool;
  readonly #waiting = new FairOrder<Transfer>();
  readonly #byUser = new Map<string, Set<Transfer>>();
  readonly #bytesIn = { pool: 0, light: 0, waiting: 0 };
  #backlogBytes = 0;
  #turnBytes = 0;
  #movedMs = 0;
  #isAdvanceAsked = false;
  #cancelRetry: Cancel | null = null;

  constructor(clock: Clock, pool: BufferPool) {
    this.#clock = clock;
    this.#pool = pool;
    pool.join(() => this.#totalBytes);
  }

  /**
   * Returns whether `bytes` in all are now reserved for a transfer. If not, it waits for `finalBytes`. One that grows
   * must give its largest size there, or all such transfers could wait for each other's memory.
   */
  reserve(transfer: Transfer, bytes: number, finalBytes = bytes): boolean {
    this.#remove(transfer);
    if (this.isFreeFor(transfer.kind, bytes)) this.#start(transfer, bytes);
    else if (this.#isLight(transfer, bytes)) this.#add(transfer, "light", bytes);
    else this.#wait(transfer, finalBytes);
    return !transfer.isWaiting;
  }

  /** Returns whether a transfer of this size would start at once, whatever its share is. */
  isFreeFor(kind: TransferKind, bytes: number): boolean {
    return this.#waiting.size === 0 && this.#mayStart(kind, bytes);
  }

  /** Reserves memory for data that exists already, and so cannot wait. Returns false if it should be discarded. */
  reserveNow(transfer: Transfer, bytes: number): boolean {
    const fits = (): boolean => {
      const ofKind = this.bytes[transfer.kind];
      return ofKind === 0 || ofKind + bytes <= this.#pool.leastBytes || this.#hasRoom(transfer.kind, bytes);
    };
    const isLight = this.#isLight(transfer, bytes);
    if (!isLight && !fits()) this.#dropStalled();
    if (fits()) this.#add(transfer, "pool", bytes);
    else if (isLight) this.#add(transfer, "light", bytes);
    return transfer.part !== null;
  }

  /** Sets a reservation to the size that its data has turned out to have. */
  resize(transfer: Transfer, bytes: number): void {
    const part = transfer.part === "light" ? "light" : "pool";
    this.release(transfer);
    this.#add(transfer, part, bytes);
  }

  /** Records that a transfer now depends on its client, who has just moved `bytes`. */
  progressed(transfer: Transfer, bytes: number): void {
    transfer.bytesSinceProgress += bytes;
    if (transfer.progressMs !== null && transfer.bytesSinceProgress < PROGRESS_BYTES) return;
    transfer.bytesSinceProgress = 0;
    this.#setProgress(transfer, this.#clock.monotonicMs());
  }

  /** Records that an upload has arrived whole, so that it now waits for the node. */
  completed(transfer: Transfer): void {
    this.#setProgress(transfer, null);
  }

  /** Ends a transfer's reservation, or its wait. */
  release(transfer: Transfer): void {
    this.#remove(transfer);
    transfer.bytes = 0;
    if (this.#cancelRetry !== null) this.#advanceSoon();
  }

  get #totalBytes(): number {
    return this.#bytesIn.pool + this.#bytesIn.light + this.#bytesIn.waiting;
  }

  /** The backlog counts against the measured memory too, because its copies are still to be made. */
  #hasRoom(kind: TransferKind, bytes: number): boolean {
    const pool = this.#pool;
    return (
      pool.hasMemoryFor(this.#backlogBytes + bytes, this.bytes[kind]) &&
      pool.usedBytes + bytes <= pool.bytesMax
    );
  }

  #mayStart(kind: TransferKind, bytes: number): boolean {
    if (this.#turnBytes >= TURN_BYTES || this.#backlogBytes >= BACKLOG_BYTES_MAX) return false;
    if (this.#hasRoom(kind, bytes) || this.#bytesIn.pool + bytes <= this.#pool.leastBytes) return true;
    // A transfer of any size may run alone, or a node with a large state could never accept a large request.
    return this.#bytesIn.pool === 0 && this.#pool.isIdleBesides(this.#totalBytes);
  }

  #isLight({ user }: Transfer, bytes: number): boolean {
    const ofUser = this.#byUser.get(user)?.size ?? 0;
    const users = this.#byUser.size + (ofUser === 0 ? 1 : 0);
    return bytes <= Math.min(LIGHT_BYTES / users / (ofUser + 1), LIGHT_BYTES - this.#bytesIn.light);
  }

  #start(transfer: Transfer, bytes: number): void {
    this.#add(transfer, "pool", bytes);
    this.#turnBytes += bytes;
    this.#advanceSoon();
  }

  #wait(transfer: Transfer, bytes: number): void {
    transfer.waitingSinceMs = this.#clock.monotonicMs();
    if (this.#waiting.size === 0) this.#movedMs = transfer.waitingSinceMs;
    transfer.wantedBytes = bytes;
    transfer.progressMs = null;
    this.#add(transfer, "waiting", transfer.bytes);
    this.#waiting.add(transfer, Math.min(bytes, WORK_MAX));
    this.#cancelRetry ??= this.#clock.every(RETRY_MS, () => this.#retry());
    this.#advanceSoon();
  }

  #add(transfer: Transfer, part: NonNullable<Transfer["part"]>, bytes: number): void {
    transfer.part = part;
    transfer.bytes = bytes;
    this.#count(transfer, 1);
    this.#byUser.set(transfer.user, (this.#byUser.get(transfer.user) ?? new Set<Transfer>()).add(transfer));
  }

  #remove(transfer: Transfer, servedWork = 0): void {
    this.#waiting.remove(transfer, servedWork);
    this.#count(transfer, -1);
    transfer.part = null;
    const ofUser = this.#byUser.get(transfer.user);
    if (ofUser?.delete(transfer) && ofUser.size === 0) this.#byUser.delete(transfer.user);
  }

  #setProgress(transfer: Transfer, progressMs: number | null): void {
    if (transfer.isWaiting) return;
    this.#count(transfer, -1);
    transfer.progressMs = progressMs;
    this.#count(transfer, 1);
  }

  #count({ kind, part, bytes, progressMs }: Transfer, sign: 1 | -1): void {
    if (part === null) return;
    this.bytes[kind] += sign * bytes;
    this.#bytesIn[part] += sign * bytes;
    if (part === "pool" && progressMs === null) this.#backlogBytes += sign * bytes;
  }

  #advanceSoon(): void {
    if (this.#isAdvanceAsked) return;
    this.#isAdvanceAsked = true;
    this.#clock.soon(() => {
      this.#isAdvanceAsked = false;
      this.#turnBytes = 0;
      this.#advance();
    });
  }

  #advance(): void {
    for (let next = this.#waiting.first; next !== undefined; next = this.#waiting.first) {
      if (!this.#mayStart(next.kind, next.wantedBytes)) return;
      this.#movedMs = this.#clock.monotonicMs();
      this.#remove(next, next.work);
      this.#start(next, next.wantedBytes);
      next.owner.start(this.#movedMs - next.waitingSinceMs);
    }
    this.#cancelRetry?.();
    this.#cancelRetry = null;
  }

  #retry(): void {
    this.#advance();
    const { first } = this.#waiting;
    const standstillMs = this.#clock.monotonicMs() - this.#movedMs;
    if (first === undefined || standstillMs < STANDSTILL_MS) return;
    // With no transfer under way, nothing here will free the memory that the first one needs.
    if (this.#bytesIn.pool === 0 && standstillMs > STALLED_MS) this.#drop(first);
    this.#dropStalled();
  }

  #dropStalled(): void {
    const beforeMs = this.#clock.monotonicMs() - STALLED_MS;
    for (const ofUser of this.#byUser.values())
      for (const transfer of ofUser) if ((transfer.progressMs ?? beforeMs) < beforeMs) this.#drop(transfer);
  }

  #drop(transfer: Transfer): void {
    this.release(transfer);
    transfer.owner.drop();
  }
}
