/**
 * A node that starts from a copied directory may have lost its writes since the copy. A single node would reuse
 * positions, so it renews the stream's tag to keep event ids unique. A cluster member cannot repair this and warns the
 * operator.
 */
import type { RaftNode } from "../../cluster/node.js";
import type { Logger } from "../base/runtime/logger.js";
import type { DataDirectory } from "./data-directory.js";
import type { Replica } from "./replica.js";

export interface CopiedDirectoryParts {
  readonly directory: Pick<DataDirectory, "isCopy" | "keepSettled">;
  readonly raft: Pick<RaftNode, "status">;
  readonly replica: Pick<Replica, "machine">;
  readonly logger: Logger;
  /** Proposes a replacement for the tag; resolves when it is applied or should be retried. */
  readonly renew: (streamTag: string) => Promise<void>;
  readonly isStarting: () => boolean;
}

/** Runs after the log is applied and before any client is served. */
export async function settleCopy(parts: CopiedDirectoryParts): Promise<void> {
  const { directory, raft, replica, logger, renew, isStarting } = parts;
  if (!directory.isCopy) return;
  if (Object.keys(raft.status().roster.members).length > 1) {
    logger.warn(
      {},
      "the data directory was copied: if this member has run since the copy was made, remove it from the cluster and join again with an empty directory",
    );
  } else {
    const { streamTag } = replica.machine;
    while (replica.machine.streamTag === streamTag) {
      if (!isStarting()) return;
      await renew(streamTag);
    }
    logger.info(
      {},
      "the data directory was copied: new messages get event ids with a new tag, so that no id is used twice",
    );
  }
  await directory.keepSettled();
}
