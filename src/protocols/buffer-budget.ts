/**
 * Limits the total memory that a process's connections use for unsent output and unprocessed input. Large packets,
 * bodies and responses have reservations instead (transfer-queue.ts).
 *
 * Above the limit, some connections are closed. Waiting for memory instead would not work: a few stalled
 * clients could keep all of it, and block everyone else.
 */
import type { BufferPool } from "../base/limits/buffer-pool.ts";
import type { Clock } from "../base/runtime/clock.ts";

/**
 * When connections exceed the buffer memory limit, some are closed until usage falls to this fraction of the
 * limit. Freeing a little extra avoids having to search for more connections to close right away.
 */
const TARGET_RATIO = 0.9;
/** A connection is stalled if it takes longer than this to transfer `PROGRESS_BYTES`. */
const STALLED_MS = 30_000;
const PROGRESS_BYTES = 16 * 1024;

/** The disconnect reason that is logged when a connection is closed for exceeding the shared buffer limit. */
export const BUFFERS_FULL = {
  code: "overloaded",
  detail:
    "the node's buffers for connections are full, and this one held much unsent or partly received data; check its network, or give the node more memory",
} as const;

export interface BufferOwner {
  /**
   * Closes this connection and discards its buffered data, because the process's buffer memory limit is
   * exceeded. The call can come in the middle of a read or write on any connection.
   */
  evict(): void;
}

/**
 * Records how much buffer memory one connection uses, so that `BufferBudget` can limit the total of all
 * connections. Only `BufferBudget` changes `usage` and `isClosed`.
 */
export class BufferAccount {
  /** The connection's user name, or "" until the client has authenticated. */
  user = "";
  readonly owner: BufferOwner;
  /** The connection's buffer usage, or `null` while it buffers nothing, which is the common case. */
  usage: Usage | null = null;
  isClosed = false;

  constructor(owner: BufferOwner) {
    this.owner = owner;
  }
}

interface Usage {
  /** The number of buffered bytes that are not shared with another connection. */
  ownBytes: number;
  /**
   * The `ArrayBuffer`s that this connection keeps in memory, each with a reference count. For example, two
   * queued slices of the same buffer give it a count of 2. Other connections may refer to the same buffers.
   */
  blocks: Map<ArrayBufferLike, number> | null;
  progressMs: number;
  bytesSinceProgress: number;
}

/** A connection that may be closed to free buffer memory. */
interface Candidate {
  readonly account: BufferAccount;
  /**
   * The buffer memory attributed to this connection. A buffer that several connections share is divided
   * equally among them.
   */
  readonly bytes: number;
  readonly isStalled: boolean;
}

export class BufferBudget {
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** The connections that currently buffer data, in the order in which they started buffering. */
  readonly #active = new Map<BufferAccount, Usage>();
  /**
   * The number of connections that reference each `ArrayBuffer`. A buffer counts towards the memory limit
   * only once, however many connections share it.
   */
  readonly #holders = new Map<ArrayBufferLike, number>();
  readonly #pool: BufferPool;
  #bytes = 0;

  constructor(clock: Pick<Clock, "monotonicMs">, pool: BufferPool) {
    this.#clock = clock;
    this.#pool = pool;
    pool.join(() => this.#bytes);
  }

  get bytes(): number {
    return this.#bytes;
  }

  get bytesMax(): number {
    return this.#pool.bytesMax;
  }

  /**
   * Whether output should be written to sockets in small chunks (see `SendQueue`). Small writes complete often, which
   * tells a slow client from a stalled one, in case connections must be closed to free memory.
   */
  get isTight(): boolean {
    return this.#bytes > this.#pool.leastBytes;
  }

  /**
   * Adds `bytes` to a connection's recorded buffer memory, or subtracts them if negative. Use it for memory
   * that no other connection shares.
   */
  add(account: BufferAccount, bytes: number): void {
    if (bytes === 0 || account.isClosed) return;
    const usage = this.#usageOf(account);
    usage.ownBytes += bytes;
    this.#bytes += bytes;
    this.#forgetIfEmpty(account, usage);
  }

  /**
   * Charges the view's entire underlying `ArrayBuffer` to the connection until `release`, because a view
   * keeps the whole buffer in memory.
   */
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

  /** Records that the connection has sent or received `bytes` bytes, which is used to detect stalls. */
  transferred({ usage }: BufferAccount, bytes: number): void {
    if (usage === null) return;
    usage.bytesSinceProgress += bytes;
    if (usage.bytesSinceProgress < PROGRESS_BYTES) return;
    usage.bytesSinceProgress = 0;
    usage.progressMs = this.#clock.monotonicMs();
  }

  /**
   * Stops counting a closed connection's buffers towards the memory limit. Later calls that pass the same
   * `account` do nothing.
   */
  close(account: BufferAccount): void {
    const { usage } = account;
    account.isClosed = true;
    if (usage === null) return;
    this.#bytes -= usage.ownBytes;
    for (const block of usage.blocks?.keys() ?? []) this.#releaseBlock(block);
    this.#forget(account);
  }

  /**
   * Closes connections, possibly including the caller's, if the buffer limit is exceeded. Call it after
   * buffers have grown.
   */
  enforce(): void {
    if (!this.isTight) return;
    const limitBytes = this.#pool.connectionBytesMax(this.#bytes);
    if (this.#bytes <= limitBytes) return;
    const targetBytes = TARGET_RATIO * limitBytes;
    while (this.#bytes > targetBytes && this.#active.size > 0) {
      for (const account of this.#evictionOrder()) {
        if (this.#bytes <= targetBytes) return;
        this.close(account);
        account.owner.evict();
      }
    }
  }

  /**
   * Returns the order in which to close connections when buffer memory runs out:
   *
   * 1. Stalled connections come first.
   * 2. Then those whose user already occupies the most memory with other, earlier connections.
   * 3. Then those that started buffering most recently. A client that reconnects thus cannot push out
   *    transfers that are already under way.
   */
  #evictionOrder(): readonly BufferAccount[] {
    // Skip connections that buffer less than half the average, because closing them would free very little.
    const leastBytes = this.#bytes / this.#active.size / 2;
    const bytesByUser = new Map<string, number>();
    const ranked: (Candidate & { readonly olderBytes: number })[] = [];
    for (const candidate of this.#candidates()) {
      const { account, bytes } = candidate;
      // The bytes held by the same user's connections that started buffering before this one. The higher this
      // is, the sooner this connection is closed to free memory. Its own bytes do not count, or a large
      // upload would be closed just as it nears completion.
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

/**
 * Adds `change` to a buffer's reference count in `counts`, and returns the new count. The entry is deleted at
 * zero.
 */
function count(counts: Map<ArrayBufferLike, number>, block: ArrayBufferLike, change: 1 | -1): number {
  const references = (counts.get(block) ?? 0) + change;
  if (references === 0) counts.delete(block);
  else counts.set(block, references);
  return references;
}
