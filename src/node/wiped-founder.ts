/**
 * Stops the first node of a cluster from running as a second cluster after it has lost its data.
 *
 * If the other members were added with `--join`, the first node's command line lists none of them. Restarted
 * with an empty data directory, it therefore bootstraps a new cluster. It notices the mistake only when a
 * member of the old cluster connects to it.
 */

import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ClusterError } from "../../cluster/base/errors.ts";
import type { RaftNode } from "../../cluster/node.ts";
import type { PeerIdentity } from "../../cluster/transport/handshake.ts";
import { DEFAULT_TIMINGS } from "../../cluster/transport/timings.ts";
import { systemClock } from "../base/runtime/clock.ts";
import { peerSettings } from "../config/peer-address.ts";
import { NAMES } from "../replica/directory/data-directory.ts";
import { sleep } from "./lifecycle.ts";
import type { NodeParts } from "./ports.ts";

/** The longest time between a running member's attempts to connect to an unreachable peer. */
const REDIAL_MS = DEFAULT_TIMINGS.refusedMaxMs + DEFAULT_TIMINGS.connectMs;

export class WipedFounderGuard {
  readonly #parts: NodeParts;
  readonly #raft: () => RaftNode;
  readonly #marker: string;

  /**
   * `raft` is a function because the Raft node does not exist yet. It is created after the peer transport,
   * which already needs this object.
   */
  constructor(parts: NodeParts, raft: () => RaftNode) {
    this.#parts = parts;
    this.#raft = raft;
    this.#marker = join(parts.directory.root, NAMES.disputed);
  }

  /**
   * Stops this node if it has lost its data and then bootstrapped a new one-member cluster, which would
   * otherwise run alongside the old cluster.
   *
   * This is called when a peer connects that knows this node as a member, but with a different data
   * directory. That mismatch is what reveals the loss.
   */
  readonly onOtherDirectoryExpected = ({ id, address }: PeerIdentity): void => {
    if (!this.#isLoneFounder()) return;
    try {
      writeFileSync(this.#marker, "", { mode: 0o600 });
    } catch {
      // Ignore a failure to write the marker file: the node must stop even if its disk is full.
    }
    this.#raft().expelled(
      "member_wiped",
      `node ${id} at ${address} has this node as a member, but with another data directory: ${this.#remedy}`,
    );
  };

  /**
   * Delays the first startup of a one-member cluster, in case this node really belongs to an existing cluster
   * and has lost its data. The delay gives that cluster's members time to connect. If one does, this node
   * stops and leaves a marker file.
   *
   * Throws if that file exists, so that later startups fail even while those members are down.
   */
  async waitForFormerPeers(): Promise<void> {
    const { config, directory, lifecycle } = this.#parts;
    if (!this.#isLoneFounder()) return;
    if (existsSync(this.#marker))
      throw new ClusterError(
        "member_wiped",
        `another cluster has this node as a member, but with another data directory: ${this.#remedy}`,
      );
    const hasKnownPort = (peerSettings(config)?.port ?? 0) !== 0;
    if (!hasKnownPort || directory.hasLog) return;
    lifecycle.awaited = () =>
      "members of an earlier cluster, which would dial this node if it had lost its disk";
    await lifecycle.unlessFailed(sleep(systemClock, REDIAL_MS));
  }

  get #remedy(): string {
    return (
      "start with that directory, or remove this member at another node and join with a new --node-id and an empty --data-dir. " +
      `If you do want a new cluster, stop the members of the old one and delete ${this.#marker}`
    );
  }

  /**
   * Returns whether this node may have started a new cluster by accident, after losing its data. That is
   * possible if it is its cluster's only member. A node restored from a backup does not count, because it
   * starts a new cluster on purpose.
   */
  #isLoneFounder(): boolean {
    const { config, directory } = this.#parts;
    const isAlone = Object.keys(this.#raft().status().roster.members).join() === config.nodeId;
    return isAlone && !existsSync(join(directory.storeDir, NAMES.restored));
  }
}
