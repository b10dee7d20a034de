/**
 * Limits the buffers of all MQTT connections, WebSockets and event streams of a process together: unsent
 * output, and input that is incomplete or waits. Beyond the limit, connections are closed. Making them wait
 * instead would let a few stalled clients stop all others.
 */
import type { Clock } from "../base/runtime/clock.js";

/** Above this fraction of the limit, output is written in small pieces. See `SendQueue`. */
const TIGHT_RATIO = 0.25;
/** Connections are closed down to this fraction, so that the search for them is rare. */
const TARGET_RATIO = 0.9;
/** A connection is stalled if it takes longer than this to transfer `PROGRESS_BYTES`. */
const STALLED_MS = 30_000;
const PROGRESS_BYTES = 16 * 1024;

/** The reason that the log gives for a connection which the budget has closed. */
export const BUFFERS_FULL = {
  code: "overloaded",
  detail:
    "the node's buffers for connections are full, and this one held much unsent or partly received data; check its network, or give the node more memory",
} as const;

export interface BufferOwner {
  /** Drops the buffers and closes the connection. It may be called during any connection's read or write. */
  evict(): void;
}

/** One connection in the budget. Only the budget changes `usage` and `isClosed`. */
export class BufferAccount {
  /** "" until the client has authenticated. */
  user = "";
  readonly owner: BufferOwner;
  /** `null` while the connection buffers nothing, as most do. */
  usage: Usage | null = null;
  isClosed = false;

  constructor(owner: BufferOwner) {
    this.owner = owner;
  }
}

interface Usage {
  /** Bytes that no other connection has. */
  ownBytes: number;
  /** The memory blocks that it keeps alive, each with its number of references. */
  blocks: Map<ArrayBufferLike, number> | null;
  progressMs: number;
  bytesSinceProgress: number;
}

/** A connection that may be closed. */
interface Candidate {
  readonly account: BufferAccount;
  /** Its own bytes, and its part of the blocks that it shares. */
  readonly bytes: number;
  readonly isStalled: boolean;
}

export class BufferBudget {
  readonly bytesMax: number;
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** In the order in which they began to buffer. */
  readonly #active = new Map<BufferAccount, Usage>();
  /** The number of accounts that hold each block. A block counts once, however many share it. */
  readonly #holders = new Map<ArrayBufferLike, number>();
  #bytes = 0;

  constructor(clock: Pick<Clock, "monotonicMs">, bytesMax: number) {
    this.#clock = clock;
    this.bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isTight(): boolean {
    return this.#bytes > TIGHT_RATIO * this.bytesMax;
  }

  /** Counts bytes that belong to this connection alone. A negative number releases them. */
  add(account: BufferAccount, bytes: number): void {
    if (bytes === 0 || account.isClosed) return;
    const usage = this.#usageOf(account);
    usage.ownBytes += bytes;
    this.#bytes += bytes;
    this.#forgetIfEmpty(account, usage);
  }

  /** Counts the whole block of a view until `release`, because a view keeps all of it in memory. */
  retain(account: BufferAccount, { buffer }: Uint8Array): void {
    if (account.isClosed) return;
    const usage = this.#usageOf(account);
    usage.blocks ??= new Map();
    if (count(usage.blocks, buffer, 1) === 1 && count(this.#holders, buffer, 1) === 1)
      this.#bytes += buffer.byteLength;
  }

  release(account: BufferAccount, { buffer }: Uint8Array): void {
    const { usage } = account;
    if (!usage?.blocks || count(usage.blocks, buffer, -1) > 0) return;
    this.#releaseBlock(buffer);
    this.#forgetIfEmpty(account, usage);
  }

  /** Notes that the connection has sent or received so many bytes. */
  transferred({ usage }: BufferAccount, bytes: number): void {
    if (usage === null) return;
    usage.bytesSinceProgress += bytes;
    if (usage.bytesSinceProgress < PROGRESS_BYTES) return;
    usage.bytesSinceProgress = 0;
    usage.progressMs = this.#clock.monotonicMs();
  }

  /** Releases all that the account holds. Later calls for it do nothing. */
  close(account: BufferAccount): void {
    const { usage } = account;
    account.isClosed = true;
    if (usage === null) return;
    this.#bytes -= usage.ownBytes;
    for (const block of usage.blocks?.keys() ?? []) this.#releaseBlock(block);
    this.#forget(account);
  }

  /**
   * Closes connections if the limit is exceeded, perhaps the caller's. To be called after buffers have grown.
   */
  enforce(): void {
    if (this.#bytes <= this.bytesMax) return;
    const targetBytes = TARGET_RATIO * this.bytesMax;
    while (this.#bytes > targetBytes && this.#active.size > 0) {
      for (const account of this.#evictionOrder()) {
        if (this.#bytes <= targetBytes) return;
        this.close(account);
        account.owner.evict();
      }
    }
  }

  /**
   * Stalled connections go first, then those of the user that holds most, then those that began to buffer
   * last. Transfers under way can therefore finish, even if the closed clients return at once.
   */
  #evictionOrder(): readonly BufferAccount[] {
    // Closing a connection that holds far less than the average would free nothing.
    const leastBytes = this.#bytes / this.#active.size / 2;
    const bytesByUser = new Map<string, number>();
    const ranked: (Candidate & { readonly olderBytes: number })[] = [];
    for (const candidate of this.#candidates()) {
      const { account, bytes } = candidate;
      // Only the user's older connections count, so that a nearly complete upload does not count against
      // itself.
      const olderBytes = bytesByUser.get(account.user) ?? 0;
      bytesByUser.set(account.user, olderBytes + bytes);
      if (bytes >= leastBytes) ranked.push({ ...candidate, olderBytes });
    }
    return ranked
      .sort(
        (one, other) => Number(one.isStalled) - Number(other.isStalled) || one.olderBytes - other.olderBytes,
      )
      .reverse()
      .map(({ account }) => account);
  }

  *#candidates(): Iterable<Candidate> {
    const nowMs = this.#clock.monotonicMs();
    for (const [account, { ownBytes, blocks, progressMs }] of this.#active) {
      let bytes = ownBytes;
      for (const block of blocks?.keys() ?? []) bytes += block.byteLength / (this.#holders.get(block) ?? 1);
      yield { account, bytes, isStalled: nowMs - progressMs > STALLED_MS };
    }
  }

  #usageOf(account: BufferAccount): Usage {
    if (account.usage !== null) return account.usage;
    account.usage = {
      ownBytes: 0,
      blocks: null,
      progressMs: this.#clock.monotonicMs(),
      bytesSinceProgress: 0,
    };
    this.#active.set(account, account.usage);
    return account.usage;
  }

  #releaseBlock(block: ArrayBufferLike): void {
    if (count(this.#holders, block, -1) === 0) this.#bytes -= block.byteLength;
  }

  #forgetIfEmpty(account: BufferAccount, { ownBytes, blocks }: Usage): void {
    if (ownBytes === 0 && (blocks?.size ?? 0) === 0) this.#forget(account);
  }

  #forget(account: BufferAccount): void {
    account.usage = null;
    this.#active.delete(account);
  }
}

/** Changes a reference count, and returns the new one. */
function count(counts: Map<ArrayBufferLike, number>, block: ArrayBufferLike, change: 1 | -1): number {
  const references = (counts.get(block) ?? 0) + change;
  if (references === 0) counts.delete(block);
  else counts.set(block, references);
  return references;
}
