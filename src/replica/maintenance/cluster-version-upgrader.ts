/**
 * Completes a rolling upgrade by raising the cluster version (state-machine/cluster-version.ts), once every
 * Raft member and every running edge server supports a newer one. The leader needs a response from all
 * members, because an absent one may come back with its old release. It starts after serving-upgrader.ts has done
 * its part.
 */

import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Command } from "../../state-machine/command.ts";
import type { Done } from "../submitting/batch.ts";

export interface ClusterVersionUpgraderOptions {
  readonly clock: Clock;
  readonly submit: (command: Command, done: Done) => void;
  readonly isLeader: () => boolean;
  /** Returns the current cluster version, as applied on this node. */
  readonly clusterVersion: () => number;
  /** The highest cluster version that this node supports and `--max-cluster-version` allows. */
  readonly newest: number;
  /**
   * Resolves with the highest cluster version that all members support, or `null` if one does not respond.
   */
  readonly common: () => Promise<number | null>;
  /**
   * Resolves with the names of the edge servers whose release may be too old for `clusterVersion`. Resolves
   * with `null` if it is too early to tell, because some may still be reconnecting.
   */
  readonly edgesLacking: (clusterVersion: number) => Promise<readonly string[] | null>;
  readonly periodMs: number;
  readonly logger: Logger;
}

/**
 * How often to repeat the warning that edge servers on an old release are blocking a cluster upgrade. If the
 * operator overlooked it, the upgrade would never complete.
 */
const REMINDER_MS = 10 * 60_000;

export class ClusterVersionUpgrader {
  readonly #options: ClusterVersionUpgraderOptions;
  #isBusy = false;
  #logged = { edges: "", atMs: 0 };
  #cancel: Cancel = () => undefined;

  constructor(options: ClusterVersionUpgraderOptions) {
    this.#options = options;
  }

  start(): void {
    const { clusterVersion, newest, logger } = this.#options;
    if (clusterVersion() > newest)
      logger.warn(
        { clusterVersion: clusterVersion(), max: newest },
        "the cluster is already above --max-cluster-version, so it cannot be rolled back to that version",
      );
    this.#cancel = this.#options.clock.every(this.#options.periodMs, () => void this.#check());
    // Run the first upgrade check now, instead of waiting for the timer. A single-node cluster thus reaches
    // the newest cluster version before its first client connects.
    void this.#check();
  }

  stop(): void {
    this.#cancel();
  }

  async #check(): Promise<void> {
    const { clusterVersion, newest, isLeader, common } = this.#options;
    if (clusterVersion() >= newest) {
      this.stop();
      return;
    }
    if (this.#isBusy || !isLeader()) return;
    this.#isBusy = true;
    const known = await common();
    if (known !== null && known > clusterVersion() && (await this.#suitsEdges(known)) && isLeader())
      await this.#adopt(known);
    this.#isBusy = false;
  }

  async #suitsEdges(next: number): Promise<boolean> {
    const { edgesLacking, clock, logger } = this.#options;
    const edges = await edgesLacking(next);
    if (edges === null) return false;
    if (edges.length === 0) return true;
    const now = { edges: edges.join(), atMs: clock.monotonicMs() };
    if (now.edges !== this.#logged.edges || now.atMs - this.#logged.atMs >= REMINDER_MS) {
      this.#logged = now;
      logger.warn(
        { edges },
        "the upgrade waits for edges that have not reported the members' release: upgrade or stop them",
      );
    }
    return false;
  }

  #adopt(clusterVersion: number): Promise<void> {
    const { submit, logger } = this.#options;
    return new Promise((resolve) => {
      submit({ kind: "adopt-behaviour", clusterVersion }, (result) => {
        if (result.kind === "done")
          logger.info(
            { behaviour: clusterVersion },
            "the upgrade is complete: all members run a release with the new features",
          );
        resolve();
      });
    });
  }
}
