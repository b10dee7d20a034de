/**
 * Enforces the access rules that begin with cluster version 12, and remembers the commands that the affected
 * programs need. `doctor` prints them, so that an operator can run them before the rules begin, or afterwards.
 */
import { LRUCache } from "lru-cache";
import { JangadaError } from "../../base/errors.ts";
import { SAFE_ACCESS_SINCE } from "../../state-machine/cluster-version.ts";

export interface UpgradeStep {
  /** What a client did that the rule forbids, as a clause such as "ana pulls from the consumer jobs". */
  readonly cause: string;
  /** The command with which an administrator allows it, with its arguments quoted for a shell. */
  readonly command: string;
  /** Returns whether the step is still missing. It is not once the administrator has run the command. */
  readonly isMissing: () => boolean;
}

/** Clients choose some of the names in a step, so only the latest ones are kept. */
const STEPS_MAX = 20;

export class UpgradeSteps {
  readonly #clusterVersion: () => number;
  readonly #byCommand = new LRUCache<string, UpgradeStep>({ max: STEPS_MAX });

  constructor(clusterVersion: () => number) {
    this.#clusterVersion = clusterVersion;
  }

  /** Records that a request needs `step`, and returns whether to refuse it, which is so from cluster version 12. */
  refuses(step: UpgradeStep): boolean {
    this.#byCommand.set(step.command, step);
    return this.#clusterVersion() >= SAFE_ACCESS_SINCE;
  }

  /** Like `refuses`, but throws `not_authorized` with `refusal`, which should name the step. */
  require(step: UpgradeStep, refusal: string): void {
    if (this.refuses(step)) throw new JangadaError("not_authorized", refusal);
  }

  /** Returns the steps that this process's clients have needed, and that are still missing. */
  missing(): UpgradeStep[] {
    // A step that was taken is forgotten, so that it does not return when its user is removed.
    for (const step of [...this.#byCommand.values()])
      if (!step.isMissing()) this.#byCommand.delete(step.command);
    return [...this.#byCommand.values()];
  }
}
