/**
 * The interface for finding damage in the message store's files, and repairing it with messages from other
 * members.
 */
import type { Pace } from "../../common/disk.ts";
import { JangadaError } from "../base/errors.ts";

/**
 * The topic id of damaged messages whose topic no index records. Real ids count up from 1, and have 32 bits
 * on disk.
 */
export const UNKNOWN_TOPIC = 0xffff_ffff;

/** Messages of one topic, above the position `after` and up to `through`, that cannot be read. */
export interface Hole {
  readonly topicId: number;
  readonly after: number;
  readonly through: number;
  /** The number of missing messages. It is only an upper bound if the topic is `UNKNOWN_TOPIC`. */
  readonly messages: number;
}

export interface DamagedFile {
  readonly name: string;
  /**
   * The ranges of unreadable messages. Empty if the damage affects only an index, a header or messages that
   * were already removed.
   */
  readonly holes: readonly Hole[];
}

export interface BlockQuery {
  readonly after: number;
  readonly through: number;
  /** The ids of the topics to fetch, or `null` for all topics. */
  readonly topicIds: readonly number[] | null;
}

export interface BlockPage {
  /**
   * Whole blocks or compressed pieces in their stored format, with checksums. They may contain messages
   * outside the queried range.
   */
  readonly bytes: Uint8Array;
  /** The position to pass as `after` to fetch the next page. */
  readonly next: number;
  /**
   * Whether the responding member's own copy of the range is damaged, so that blocks may be missing from the
   * page.
   */
  readonly isDamaged: boolean;
}

/** Calls `Repairs.blocks` on another member. Rejects if the member does not respond. */
export type BlockSource = (query: BlockQuery) => Promise<BlockPage>;

/**
 * The reason why no copy of some messages was found:
 * - "unanswered": a peer has not responded.
 * - "damaged": every remaining copy is damaged, or there is no peer.
 * - "removed": retention has removed the messages on every peer.
 */
export type Shortfall = "unanswered" | "damaged" | "removed";

export interface RepairPolicy {
  readonly freeSpaceBytes: number;
  readonly atCheckpoint: <T>(work: (mark: { readonly segment: number }) => Promise<T>) => Promise<T>;
  readonly sources: readonly BlockSource[];
  /**
   * The cases in which a repair accepts that messages are lost, and completes without them. For example,
   * "removed" means that no peer stores them any more. In all other cases the file stays damaged until a
   * later attempt.
   */
  readonly givesUp: readonly Shortfall[];
}

export type RepairOutcome =
  | { readonly kind: "repaired"; readonly lost: readonly Hole[] }
  /**
   * The file was not repaired. "busy" means that a snapshot or backup is using the files, or that they
   * changed during the repair.
   */
  | { readonly kind: Shortfall | "busy" | "no-room" };

export interface Repairs {
  /** The files in which `examine` has found damage. */
  readonly damaged: readonly DamagedFile[];
  /** Whether no file is damaged or waiting for `examine`. */
  readonly isIntact: boolean;
  /** Returns whether `examine` has found damage in the segment of the file `name`, which is not repaired yet. */
  awaitsRepair(name: string): boolean;
  /**
   * Reads every file once to verify its checksums. A corrupt file is queued for `examine`, as after any other
   * failed read.
   */
  scrub(pace: Pace): Promise<void>;
  /** Determines what is damaged in each file that had a read error. */
  examine(): Promise<void>;
  /** Replaces a damaged file with a verified one. Calls of `examine` and `repair` must not overlap. */
  repair(name: string, policy: RepairPolicy): Promise<RepairOutcome>;
  /**
   * Returns the intact blocks of a range, for another member's repair. Rejects with `not_ready` if this store
   * has not reached the end of the range.
   */
  blocks(query: BlockQuery): Promise<BlockPage>;
}

export interface DamageListener {
  onSuspect(): void;
  /**
   * Awaited by a read that has hit a damaged file, before it retries. Resolves when the repair attempt has
   * ended or the wait has timed out, so the file may still be damaged.
   */
  repaired(): Promise<void>;
}

/** The part of the message store that lets a member repair damaged files while it runs. */
export interface RepairableStore {
  /**
   * Makes the store keep running when files are damaged, and leave them to `repairs`. Call it before `open`.
   *
   * A read that finds damage calls `onSuspect`, waits for `repaired`, and is retried once before it rejects
   * with `not_ready`. A store without files has neither this method nor `repairs`.
   */
  tolerateDamage?(listener: DamageListener): void;

  /** The interface for finding and repairing damaged files. Each `open` replaces this object. */
  readonly repairs?: Repairs | undefined;
}

/**
 * Returns the error for a read of damaged messages. It contains no file path, because any client may receive
 * it.
 */
export function messagesDamaged(cause?: unknown): JangadaError {
  const text =
    "stored messages on this node are damaged and not repaired yet: ask another node, or see jangada damage ls";
  return new JangadaError("not_ready", text, { cause });
}
