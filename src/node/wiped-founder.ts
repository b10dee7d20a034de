/**
 * Stops a node that has lost its disk and founded a second cluster.
 *
 * The first node of a cluster that grew by --join has a command that names no other member. On an empty
 * directory it dials nobody, so it learns of its old cluster only when one of the members dials it.
 */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { RaftNode } from "../../cluster/node.js";
import type { PeerIdentity } from "../../cluster/transport/handshake.js";
import { DEFAULT_TIMINGS } from "../../cluster/transport/timings.js";
import { systemClock } from "../base/runtime/clock.js";
import { peerSettings } from "../config/peer-address.js";
import { NAMES } from "../replica/data-directory.js";
import { sleep } from "./lifecycle.js";
import type { NodeParts } from "./ports.js";

/** A running member dials each missing peer at least once in this time. */
const REDIAL_MS = DEFAULT_TIMINGS.refusedMaxMs + DEFAULT_TIMINGS.connectMs;

export class WipedFounderGuard {
  readonly #parts: NodeParts;
  readonly #raft: () => RaftNode;
  readonly #marker: string;

  /** `raft` is a getter, because the Raft node is created after the transport that calls this guard. */
  constructor(parts: NodeParts, raft: () => RaftNode) {
    this.#parts = parts;
    this.#raft = raft;
    this.#marker = join(parts.directory.root, NAMES.disputed);
  }

  /** Handles a peer that knows this node's id with another data directory. */
  readonly onOtherDirectoryExpected = ({ id, address }: PeerIdentity): void => {
    if (!this.#isLoneFounder()) return;
    try {
      writeFileSync(this.#marker, "", { mode: 0o600 });
    } catch {
      // The node must stop even if its disk is full.
    }
    this.#raft().expelled(
      "member_wiped",
      `node ${id} at ${address} has this node as a member, but with another data directory: start with that directory, ` +
        "or remove this member at another node and join with a new --node-id and an empty --data-dir. " +
        "If you do want a new cluster, stop the members of the old one",
    );
  };

  /**
   * Gives former peers the time to dial before the node serves clients. It waits only at a directory's first
   * start, and after this guard has stopped the node: otherwise each automatic restart would accept writes.
   */
  async waitForFormerPeers(): Promise<void> {
    const { config, directory, lifecycle } = this.#parts;
    const hasKnownPort = (peerSettings(config)?.port ?? 0) !== 0;
    if (!hasKnownPort || !this.#isLoneFounder() || (directory.hasLog && !existsSync(this.#marker))) return;
    lifecycle.awaited = () =>
      "members of an earlier cluster, which would dial this node if it had lost its disk";
    await lifecycle.unlessFailed(sleep(systemClock, REDIAL_MS));
    rmSync(this.#marker, { force: true });
  }

  /** A restored node founds a new cluster on purpose, so a survivor of the old one must not stop it. */
  #isLoneFounder(): boolean {
    const { config, directory } = this.#parts;
    const isAlone = Object.keys(this.#raft().status().roster.members).join() === config.nodeId;
    return isAlone && !existsSync(join(directory.storeDir, NAMES.restored));
  }
}
