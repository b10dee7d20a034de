/** Options for the retention services in tests. They turn off the grace period that normally postpones large removals. */
import type { ReplicaMaintenanceOptions } from "../../src/services/retention/maintenance.js";
import type { RuleKeeperOptions } from "../../src/services/retention/rule-keeper.js";

export const NOT_POSTPONED: ReplicaMaintenanceOptions["gracePeriod"] = {
  review: async () => undefined,
  wantsRound: false,
  notice: null,
};

export function fixedTerms(
  defaults: RuleKeeperOptions["defaults"],
  nowMs: () => number,
  heldBytes = 0,
): Pick<RuleKeeperOptions, "defaults" | "terms" | "postponed"> {
  return {
    defaults,
    terms() {
      const atMs = nowMs();
      return { ...defaults, heldBytes, cutoffOf: (ageMs) => atMs - ageMs };
    },
    postponed: async () => ({ members: [], unanswered: [] }),
  };
}
