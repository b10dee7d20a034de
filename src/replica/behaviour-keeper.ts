/**
 * Makes the group adopt the next behaviour (state-machine/behaviour.ts) once every member and every live edge supports it.
 * The leader asks the members, and all have to answer: an absent member may return with its old release.
 */

import type { Cancel, Clock } from "../base/runtime/clock.js";
import type { Logger } from "../base/runtime/logger.js";
import { EDGES_SINCE, FIRST_BEHAVIOUR } from "../state-machine/behaviour.js";
import type { Command } from "../state-machine/command.js";
import type { Done } from "./submitter.js";

export interface BehaviourKeeperOptions {
  readonly clock: Clock;
  readonly submit: (command: Command, done: Done) => void;
  readonly isLeader: () => boolean;
  /** The group's behaviour, as applied here. */
  readonly behaviour: () => number;
  /** The newest behaviour that this node supports, and that --max-cluster-version allows. */
  readonly newest: number;
  /** The newest behaviour that all members support; `null` when one does not answer. */
  readonly common: () => Promise<number | null>;
  /** See `EdgeBehaviours.lacking`. */
  readonly edgesLacking: (behaviour: number) => Promise<readonly string[] | null>;
  readonly periodMs: number;
  readonly logger: Logger;
}

/** A forgotten edge holds the upgrade back for good, so the log repeats its name. */
const REMINDER_MS = 10 * 60_000;

export class BehaviourKeeper {
  readonly #options: BehaviourKeeperOptions;
  #isBusy = false;
  #logged = { edges: "", atMs: 0 };
  #cancel: Cancel = () => undefined;

  constructor(options: BehaviourKeeperOptions) {
    this.#options = options;
  }

  start(): void {
    const { behaviour, newest, logger } = this.#options;
    if (behaviour() > newest)
      logger.warn(
        { clusterVersion: behaviour(), max: newest },
        "the cluster is already above --max-cluster-version, so it cannot be rolled back to that version",
      );
    this.#cancel = this.#options.clock.every(this.#options.periodMs, () => void this.#look());
    // A lone node has the newest behaviour before its first client.
    void this.#look();
  }

  stop(): void {
    this.#cancel();
  }

  async #look(): Promise<void> {
    const { behaviour, newest, isLeader, common } = this.#options;
    if (behaviour() >= newest) {
      this.stop();
      return;
    }
    if (this.#isBusy || !isLeader()) return;
    this.#isBusy = true;
    const known = await common();
    if (known !== null && known > behaviour() && (await this.#suitsEdges(known)) && isLeader())
      await this.#adopt(known);
    this.#isBusy = false;
  }

  async #suitsEdges(next: number): Promise<boolean> {
    const { behaviour, edgesLacking, clock, logger } = this.#options;
    if (behaviour() < EDGES_SINCE) return true;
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

  #adopt(behaviour: number): Promise<void> {
    const { submit, logger } = this.#options;
    // Every new cluster begins at the first behaviour and adopts the newest at once, which is no news to its operator.
    const level = this.#options.behaviour() === FIRST_BEHAVIOUR ? "debug" : "info";
    return new Promise((resolve) => {
      submit({ kind: "adopt-behaviour", behaviour }, (result) => {
        if (result.kind === "done")
          logger[level](
            { behaviour },
            "the upgrade is complete: all members run a release with the new features",
          );
        resolve();
      });
    });
  }
}
