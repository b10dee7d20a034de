/**
 * Raises the cluster version to one at which this release serves clients. Below `OLDEST_SERVING_VERSION`, a
 * starting member runs Raft and replays its log, but submits no other command than this upgrade.
 *
 * - A cluster with old data adopts `OLDEST_SERVING_VERSION` once a majority of its voters supports that, and no
 *   member that responds lacks it. Waiting for all members would let one dead member stop the cluster. Later
 *   versions are left to cluster-version-upgrader.ts, which also waits for edges.
 * - A new cluster, or one restored from such old data, needs all its members for its first start, and has no edges
 *   yet. It adopts the highest version that all members support, so that its first client finds every feature.
 *
 * Old data cannot be converted at startup instead, because a member does not know which entries at the end of
 * its log are committed.
 */

import type { NodeId } from "../../../cluster/base/types.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import { OLDEST_SERVING_VERSION } from "../../state-machine/cluster-version.ts";
import type { Command } from "../../state-machine/command.ts";
import type { CommandResult } from "../../state-machine/effects.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { Done } from "../submitting/batch.ts";

export interface ServingUpgraderOptions {
  readonly submit: (command: Command, done: Done) => void;
  readonly machine: () => Pick<Machine, "clusterVersion" | "streamTag">;
  /** Returns whether this node is the leader, and has applied the entries of all earlier leaders. */
  readonly isReadyLeader: () => boolean;
  readonly voters: () => readonly NodeId[];
  /** Resolves with the highest cluster version that each member allows, or `null` if it does not respond. */
  readonly limits: () => Promise<ReadonlyMap<NodeId, number | null>>;
  readonly logger: Logger;
}

/** Returns the sentences that tell an operator why data at `clusterVersion` is not served, and what to do. */
export function oldVersionAdvice(clusterVersion: number): string {
  return (
    `This node's data is at cluster version ${clusterVersion}, and this release serves clients only from version ${OLDEST_SERVING_VERSION}. ` +
    "Either stop all members and edges and start them with this release, or first upgrade all of them to release 2.0.0 " +
    'without --max-cluster-version; see "Upgrading from an older cluster version" in docs/operations/upgrades.md'
  );
}

export class ServingUpgrader {
  readonly #options: ServingUpgraderOptions;
  /** The members that lacked `OLDEST_SERVING_VERSION` when this node last asked them. */
  #lacking: readonly NodeId[] = [];

  constructor(options: ServingUpgraderOptions) {
    this.#options = options;
  }

  /** Whether the cluster version that this node has applied is too old to serve clients. */
  get isNeeded(): boolean {
    return this.#options.machine().clusterVersion < OLDEST_SERVING_VERSION;
  }

  /**
   * The advice for the operator while the upgrade is needed, or else `null`. A new cluster needs none, unless
   * one of its members is too old.
   */
  get advice(): string | null {
    if (!this.isNeeded || (this.#isNewCluster && this.#lacking.length === 0)) return null;
    return oldVersionAdvice(this.#options.machine().clusterVersion);
  }

  /** Asks the members once, and upgrades the cluster if their responses allow it. Only the leader does anything. */
  async attempt(): Promise<void> {
    const { isReadyLeader, limits, submit, logger } = this.#options;
    if (!isReadyLeader()) return;
    const clusterVersion = this.#choose(await limits());
    if (clusterVersion === null || !isReadyLeader() || !this.isNeeded) return;
    const level = this.#isNewCluster ? "debug" : "info";
    const { kind } = await new Promise<CommandResult>((done) =>
      submit({ kind: "adopt-behaviour", clusterVersion }, done),
    );
    if (kind === "done")
      logger[level](
        { behaviour: clusterVersion },
        "the cluster has reached a version that this release serves",
      );
  }

  /** A cluster gets the tag of its event ids at its first start, and again after a restore. */
  get #isNewCluster(): boolean {
    return this.#options.machine().streamTag === "";
  }

  /** Returns the version to adopt, or `null` if the cluster has to wait. */
  #choose(limits: ReadonlyMap<NodeId, number | null>): number | null {
    const responses = new Map<NodeId, number>();
    for (const [member, limit] of limits) if (limit !== null) responses.set(member, limit);
    const lacking = [...responses].flatMap(([id, limit]) => (limit < OLDEST_SERVING_VERSION ? [id] : []));
    if (lacking.length > 0 && lacking.join() !== this.#lacking.join())
      this.#options.logger.warn(
        { members: lacking },
        `the cluster cannot serve clients from this release until these members allow cluster version ${OLDEST_SERVING_VERSION}`,
      );
    this.#lacking = lacking;
    if (lacking.length > 0) return null;
    if (this.#isNewCluster) return responses.size === limits.size ? Math.min(...responses.values()) : null;
    const voters = this.#options.voters();
    const supporters = voters.filter((voter) => responses.has(voter));
    return 2 * supporters.length > voters.length ? OLDEST_SERVING_VERSION : null;
  }
}
