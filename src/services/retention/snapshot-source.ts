/**
 * Chooses the member that sends a snapshot when the members have different retention settings. A snapshot
 * replaces the receiver's messages with the leader's, so a leader with a short retention would delete history
 * on the receiver. Such a leader first transfers the leadership to a voter that keeps more.
 */
import type { RaftNode } from "../../../cluster/node.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import { RETENTION_KEYS } from "../../config/serve-config.js";
import type { SharedRetentionSettings } from "../../replica/cluster-control.js";

export interface SnapshotSourceOptions {
  readonly raft: Pick<RaftNode, "changes" | "isLeader" | "peers" | "status">;
  readonly own: () => SharedRetentionSettings;
  /** Asks a peer for its settings. Resolves to `null` if the peer does not respond. */
  readonly settingsOf: (node: string) => Promise<SharedRetentionSettings | null>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * The minimum time between two attempts to hand leadership to a voter that keeps more message history, so
 * that a lagging follower gets that voter's fuller snapshot. Between attempts, this leader sends its own
 * snapshot, because the cluster tolerates fewer failures while a follower is behind.
 */
const TRANSFER_INTERVAL_MS = 60_000;

/**
 * Returns the function that the leader calls before it sends a snapshot (`RaftNode.maySendSnapshot`). If
 * another voter has longer retention, the function transfers leadership to it, and resolves to false if that
 * succeeded.
 */
export function snapshotSourceCheck(options: SnapshotSourceOptions): (receiver: string) => Promise<boolean> {
  const { raft, clock, logger } = options;
  let nextTransferAtMs = Number.NEGATIVE_INFINITY;
  let transfer: Promise<unknown> = Promise.resolve();
  return async (receiver) => {
    const to = await findVoterThatKeepsMore(options, receiver);
    if (to === undefined) return true;
    if (raft.isLeader && clock.monotonicMs() >= nextTransferAtMs) {
      nextTransferAtMs = clock.monotonicMs() + TRANSFER_INTERVAL_MS;
      logger.info(
        { to, receiver },
        "a member with a longer retention takes over as leader to send a snapshot",
      );
      transfer = raft.changes.transfer(to).catch(() => undefined);
    }
    await transfer;
    return raft.isLeader;
  };
}

async function findVoterThatKeepsMore(
  { raft, own, settingsOf }: SnapshotSourceOptions,
  receiver: string,
): Promise<string | undefined> {
  const { voters, progress } = raft.status();
  const canLead = (id: string): boolean =>
    id !== receiver && voters.includes(id) && progress.get(id)?.awaitsSnapshot !== true;
  const candidates = raft.peers().filter(({ id, isAlive }) => isAlive && canLead(id));
  const settings = await Promise.all(candidates.map(({ id }) => settingsOf(id)));
  return candidates[settings.findIndex((theirs) => theirs !== null && keepsMore(theirs, own()))]?.id;
}

/**
 * Returns whether `one` has at least one higher retention limit than `other`, and no lower one. This strict
 * comparison keeps members from passing leadership around in a circle. Limits that both members derive from
 * the disks count as equal.
 */
function keepsMore(one: SharedRetentionSettings, other: SharedRetentionSettings): boolean {
  const isDerived = (key: string): boolean => [one, other].every(({ automatic }) => automatic?.includes(key));
  const differences = RETENTION_KEYS.filter((key) => one[key] !== other[key] && !isDerived(key));
  return differences.length > 0 && differences.every((key) => one[key] > other[key]);
}
