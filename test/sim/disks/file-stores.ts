/** Opens the production stores on a node's simulated disk. */

import { FileSnapshotStore } from "../../../cluster/log/file-snapshot-store.ts";
import type { Durability } from "../../../cluster/log/segment-file.ts";
import { SegmentLog } from "../../../cluster/log/segment-log.ts";
import { Scheduler } from "../../../common/scheduler.ts";
import type {
  RetentionOutcome,
  RetentionPolicy,
  RewriteOutcome,
  RewritePolicy,
} from "../../../src/store/retention-store.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { isSealedFile } from "../../../src/store/snapshot-files.ts";
import type { FilesProfile } from "../profile.ts";
import { type Mount, MountedDisk } from "./sim-file-ports.ts";

/** The directory layout, which matches src/replica/directory/data-directory.ts. */
export const GROUP_DIRECTORY = "/groups/0";
export const LOG_DIRECTORY = `${GROUP_DIRECTORY}/log`;
export const SNAPSHOT_DIRECTORY = `${GROUP_DIRECTORY}/snapshots`;
export const MESSAGE_DIRECTORY = `${GROUP_DIRECTORY}/messages`;

const GROUP = 0;

/** The disk, sizes and callbacks that the file stores of one process use. */
export interface FileBase {
  readonly mount: Mount;
  readonly sizes: FilesProfile;
  readonly onPacked?: () => void;
  /** Called with the path of a message file that a repair has just replaced. */
  readonly onRepaired?: (path: string) => void;
  /** Called when a retention round is abandoned while the store is still open. */
  readonly onRoundGivenUp?: () => void;
}

export function fileLog({ mount, sizes }: FileBase, durability: Durability = "fsync"): SegmentLog {
  return new SegmentLog({
    dir: LOG_DIRECTORY,
    group: GROUP,
    segmentBytes: sizes.logSegmentBytes,
    cacheBytesMax: sizes.logCacheBytesMax,
    durability,
    disk: new MountedDisk(mount),
  });
}

export function fileSnapshots({ mount }: FileBase): FileSnapshotStore {
  return new FileSnapshotStore({
    dir: SNAPSHOT_DIRECTORY,
    group: GROUP,
    disk: new MountedDisk(mount),
    isFinished: isSealedFile,
  });
}

export class FileMessages extends SegmentStore {
  readonly #base: FileBase;
  /** A counter that increases when the store is opened or closed. It is odd while the store is opening or closed. */
  #changes = 0;

  constructor(base: FileBase, syncLog = async (): Promise<void> => undefined) {
    const { mount, sizes } = base;
    const segmentBytes = sizes.messageSegmentBytes;
    super({
      dir: GROUP_DIRECTORY,
      segmentBytes,
      syncLog,
      cachedSegmentsMin: 2,
      // Use small sizes, so that even a small segment is compressed in several independent parts.
      compressionSizes: { groupBytesMax: segmentBytes / 4, pieceBytes: segmentBytes / 20 },
      scheduler: new Scheduler({ monotonicMs: () => 0, soon: (task) => mount.sleep(1).then(task) }),
      recentBytesMax: sizes.recentBytesMax,
      disk: new MountedDisk(mount),
    });
    this.#base = base;
  }

  override async open(...given: Parameters<SegmentStore["open"]>): Promise<void> {
    this.#changes += 1;
    await super.open(...given);
    this.#changes += 1;
    const { repairs } = this;
    if (repairs === undefined) return;
    const repair = repairs.repair.bind(repairs);
    repairs.repair = async (name, policy) => {
      const outcome = await repair(name, policy);
      if (outcome.kind === "repaired" && this.repairs === repairs)
        this.#base.onRepaired?.(`${MESSAGE_DIRECTORY}/${name}`);
      return outcome;
    };
  }

  override close(): Promise<void> {
    this.#changes += 1;
    return super.close();
  }

  override async retain(policy: RetentionPolicy): Promise<RetentionOutcome> {
    const changes = this.#changes;
    let isDone = policy.isByTopicOnly === true;
    const outcome = await super.retain({
      ...policy,
      onMeasured(rules) {
        isDone = true;
        policy.onMeasured?.(rules);
      },
    });
    if (!isDone && changes === this.#changes && changes % 2 === 0) this.#base.onRoundGivenUp?.();
    return outcome;
  }

  override async rewrite(policy: RewritePolicy): Promise<RewriteOutcome> {
    const before = this.figures.compressedBytes;
    const outcome = await super.rewrite(policy);
    if (outcome.writtenBytes > 0 && this.figures.compressedBytes > before) this.#base.onPacked?.();
    return outcome;
  }
}
