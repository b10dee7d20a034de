/**
 * Handles startup from a copy of a data directory, which lacks anything that the original stored later.
 *
 * - A single node would give new messages the same event ids as the missing ones. To prevent that, it changes
 *   the random suffix in which all its new ids end.
 * - A member of a larger cluster abstains until the others show that it is safe (cluster/copy-guard.ts).
 */
import type { NodeId } from "../../../cluster/base/types.ts";
import type { PeerView } from "../../../cluster/transport/transport.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Replica } from "../applying/replica.ts";
import type { DataDirectory } from "./data-directory.ts";

export interface CopiedDirectoryParts {
  readonly directory: Pick<DataDirectory, "isCopy" | "keepIsCopy">;
  /** Whether this node is the only voter of its cluster. */
  readonly isOnlyVoter: boolean;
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
 * The original may have stored more messages since the copy was made. A sole voter would reuse their ids, so
 * it changes the random suffix of its new message ids. Any other member gets those messages from its peers.
 */
export async function handleCopiedDirectory(parts: CopiedDirectoryParts): Promise<void> {
  const { directory, isOnlyVoter, replica, logger, renew, isStarting } = parts;
  if (!directory.isCopy || !isOnlyVoter) return;
  const { streamTag } = replica.machine;
  while (replica.machine.streamTag === streamTag) {
    if (!isStarting()) return;
    await renew(streamTag);
  }
  logger.info(
    {},
    "the data directory was copied: new messages get event ids with a new tag, so that no id is used twice",
  );
  await directory.keepIsCopy(false);
}

/**
 * Describes what an abstaining member is waiting for, and completes the sentence "waiting for ...".
 * `awaitedVoters` is `null` if the member only has to catch up.
 */
export function awaitedByCopy(awaitedVoters: readonly NodeId[] | null, peers: readonly PeerView[]): string {
  const reason = "this node's data directory is a copy, which may lack acknowledged messages";
  const remedy = "if they are lost for good, see jangada recover in docs/storage/backup.md";
  if (awaitedVoters === null)
    return `a leader to bring this node up to date: ${reason}. The members with the newest data must be running; ${remedy}`;
  const names = awaitedVoters.map((id) => {
    const addresses = peers.find((peer) => peer.id === id)?.addresses ?? [];
    return addresses.length === 0 ? `node ${id}` : `node ${id} at ${addresses.join(" or ")}`;
  });
  return (
    `${names.join(", ") || "the other members"}: ${reason}. ` +
    "If you have just moved this node and still have its original directory, start it on that one, and move it when all members are running. " +
    `Otherwise start the missing members, because a copy does not vote until it has heard from all other voters, or from a leader that has a majority without it; ${remedy}`
  );
}
