/**
 * Handles startup from a copy of a data directory, which lacks anything that the original stored later.
 *
 * - A single node would give new messages the same event ids as the missing ones. To prevent that, it changes
 *   the random suffix in which all its new ids end.
 * - A member of a larger cluster cannot repair the loss, and warns the operator.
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
  /**
   * Asks Raft to change the random suffix of the ids that new messages get. `streamTag` is the current
   * suffix. The promise also resolves if the attempt failed, so the caller must check the suffix and retry.
   */
  readonly renew: (streamTag: string) => Promise<void>;
  readonly isStarting: () => boolean;
}

/**
 * Handles startup from a copy of a data directory. Call this after the log is applied and before any client
 * is served.
 *
 * The original may have stored more messages since the copy was made. A single node would reuse their ids, so
 * it changes the random suffix of its new message ids. A member of a larger cluster only logs a warning.
 */
export async function handleCopiedDirectory(parts: CopiedDirectoryParts): Promise<void> {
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
