/** Port: finding damage in the files of a message store, and replacing it with the messages of other members. */
import type { Pace } from "../../common/disk.js";

/** Stands for the topics of messages that no index lists. Topic ids count up from 1, and have 32 bits on disk. */
export const UNKNOWN_TOPIC = 0xffff_ffff;

/** Messages of one topic, above the position `after` and up to `through`, that cannot be read. */
export interface Hole {
  readonly topicId: number;
  readonly after: number;
  readonly through: number;
  /** With `UNKNOWN_TOPIC`, an upper bound. */
  readonly messages: number;
}

export interface DamagedFile {
  readonly name: string;
  /** Empty if only an index, a header or removed messages are damaged. */
  readonly holes: readonly Hole[];
}

export interface BlockQuery {
  readonly after: number;
  readonly through: number;
  /** `null` for all topics. */
  readonly topicIds: readonly number[] | null;
}

export interface BlockPage {
  /** Whole blocks or pieces as they are stored, with their checksums. They may reach beyond the query. */
  readonly bytes: Uint8Array;
  /** The next page's `after`. */
  readonly next: number;
  /** Blocks are left out because they are damaged there too. */
  readonly isDamaged: boolean;
}

/** Another member's `Repairs.blocks`. Rejects if the member does not answer. */
export type BlockSource = (query: BlockQuery) => Promise<BlockPage>;

/**
 * Why no copy of some messages was found: a source has not answered, every copy is damaged (or there is no source), or the
 * retention of every source has removed them.
 */
export type Shortfall = "unanswered" | "damaged" | "removed";

export interface RepairPolicy {
  /** These three as in `RewritePolicy`. */
  readonly mayPack?: boolean;
  readonly roomBytes: number;
  readonly atCheckpoint: <T>(work: (mark: { readonly segment: number }) => Promise<T>) => Promise<T>;
  readonly sources: readonly BlockSource[];
  /** The reasons for which messages are given up. */
  readonly givesUp: readonly Shortfall[];
}

export type RepairOutcome =
  | { readonly kind: "repaired"; readonly lost: readonly Hole[] }
  /** The file stays as it is. "busy": a snapshot or a backup holds the files, or they have changed meanwhile. */
  | { readonly kind: Shortfall | "busy" | "no-room" };

export interface Repairs {
  /** The files in which `examine` has found damage. */
  readonly damaged: readonly DamagedFile[];
  /** No file is damaged, and none waits for `examine`. */
  readonly isSound: boolean;
  /** Reads every file once. A file that does not check is left to `examine`, as after any other read. */
  scrub(pace: Pace): Promise<void>;
  /** Finds out what is damaged in the files of which a read has failed. */
  examine(): Promise<void>;
  /** Replaces a damaged file with a verified one. Calls of `examine` and `repair` must not overlap. */
  repair(name: string, policy: RepairPolicy): Promise<RepairOutcome>;
  /** The sound blocks of a range, for another member's repair. Rejects with `not_ready` if this store ends before it. */
  blocks(query: BlockQuery): Promise<BlockPage>;
}
