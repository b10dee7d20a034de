/**
 * All that a member's message store can do. segment-store.ts implements it. Only the code that assembles a
 * member needs the whole; other code depends on the part that it uses.
 */

import type { ErasableStore } from "./erasable-store.ts";
import type { MessageStore } from "./message-store.ts";
import type { RepairableStore } from "./repairs.ts";
import type { RetentionStore } from "./retention-store.ts";
import type { SeriesStore } from "./series-store.ts";
import type { SnapshotFiles } from "./snapshot-files.ts";

export interface MessageStoreStats {
  /** The bytes on disk of compressed segments and their indexes. */
  readonly compressedBytes: number;
  /** The memory used by the indexes and decompressed messages that are cached for history reads. */
  readonly cacheBytes: number;
}

export interface MemberStore
  extends MessageStore,
    SnapshotFiles,
    RetentionStore,
    ErasableStore,
    RepairableStore,
    SeriesStore {
  /** Statistics on compression and caches. Absent in a store without files. */
  readonly figures?: MessageStoreStats;
}
