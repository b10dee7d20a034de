/** Provides checkpoints for snapshots and backups, and tells when the current snapshot should be replaced. */

import type { SnapshotSink, SnapshotSource } from "../../../cluster/log/snapshot-store.ts";
import type { PinnedState } from "../../../cluster/state-machine.ts";
import { type Checkpointer, type LiveState, unsharedBytesOf } from "./checkpointer.ts";
import { isOutgrown } from "./outgrown-snapshot.ts";
import { type FileDamage, freeSpaceCheck, pinnedCheckpoint } from "./pinned-checkpoint.ts";
import type { ReplicaOptions } from "./replica-options.ts";
import { writeStateFile } from "./state-file.ts";

type Live = LiveState & { readonly unstoredBytes: number };

export class Snapshotter {
  readonly #options: ReplicaOptions;
  readonly #live: Live;
  readonly #checkpoints: Checkpointer;
  /**
   * How many bytes the state took in the last snapshot for each byte that it took in memory, and at least 1.
   * It is used to estimate the size of the next snapshot's state file.
   */
  #filePerMemory = 1;
  /** The damaged message file that made the last snapshot fail, or `null`. */
  #snapshotDamage: FileDamage | null = null;

  constructor(options: ReplicaOptions, live: Live, checkpoints: Checkpointer) {
    this.#options = options;
    this.#live = live;
    this.#checkpoints = checkpoints;
  }

  /** See `Replica.pin`. */
  pin(purpose: "snapshot" | "backup"): Promise<PinnedState> {
    return this.#checkpoints.inTurn(async () => {
      if (purpose === "snapshot") this.#assertSnapshotMayBeRetried();
      await this.#checkpoints.write();
      const { stateStore, messageStore } = this.#options;
      const letGo = messageStore.hold();
      const view = stateStore.view();
      const files = messageStore.files(this.#checkpoints.mark);
      const memoryBytes = unsharedBytesOf(this.#live.machine);
      const writeState = async (sink: SnapshotSink): Promise<void> => {
        const bytes = await writeStateFile(
          view,
          sink,
          purpose === "snapshot"
            ? freeSpaceCheck(view, this.#options, () => this.#live.unstoredBytes)
            : undefined,
        );
        this.#filePerMemory = Math.max(1, bytes / (memoryBytes + 1));
      };
      const onFileDamaged = (damage: FileDamage): void => {
        if (purpose === "snapshot") this.#snapshotDamage = damage;
      };
      const index = this.#checkpoints.durableIndex;
      return pinnedCheckpoint({ index, view, files, letGo, writeState, onFileDamaged }, this.#options);
    });
  }

  /** Returns whether replacing this snapshot would free enough disk space to be worthwhile. */
  hasOutgrown({ files }: SnapshotSource): boolean {
    const { messageStore, diskLeftBytes, segmentBytes } = this.#options;
    const sizes = new Map(messageStore.files(this.#checkpoints.mark).map(({ name, bytes }) => [name, bytes]));
    // Find the snapshot's files that the message store still uses. Compare sizes as well as names, because
    // compaction replaces a file with a smaller one of the same name.
    const kept = files.filter(({ name, bytes }) => (sizes.get(name) ?? -1) >= bytes).map(({ name }) => name);
    const leftBytes = diskLeftBytes?.() ?? (this.#live.needsSnapshot ? Number.POSITIVE_INFINITY : null);
    // If the disk is nearly full (`leftBytes` is set), estimate how large the replicated state would be in a
    // new snapshot, to see whether it fits. Base that on the state's current size in memory, since it may
    // have shrunk a lot since the last snapshot.
    const stateBytesMax =
      leftBytes === null ? undefined : this.#filePerMemory * (unsharedBytesOf(this.#live.machine) + 1);
    return isOutgrown(files, new Set(kept), leftBytes, segmentBytes, stateBytesMax);
  }

  /**
   * Throws the last snapshot's error again while the file at which it failed awaits repair. Another attempt
   * would fail too, and would hold the message files meanwhile. A repair cannot replace a file that is held,
   * so repeated attempts could postpone it for ever.
   */
  #assertSnapshotMayBeRetried(): void {
    const damage = this.#snapshotDamage;
    if (damage !== null && this.#options.messageStore.repairs?.awaitsRepair(damage.name)) throw damage.error;
    this.#snapshotDamage = null;
  }
}
