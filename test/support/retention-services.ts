/** Options for the retention services in tests. */
import type { Clock } from "../../src/base/runtime/clock.ts";
import { BacklogWatch } from "../../src/services/retention/backlog-watch.ts";
import { HistoryForecast } from "../../src/services/retention/history-forecast.ts";
import type { ReplicaMaintenanceOptions } from "../../src/services/retention/maintenance.ts";
import type { RuleKeeperOptions } from "../../src/services/retention/rule-keeper.ts";
import { SizeLimit } from "../../src/services/retention/size-limit.ts";
import type { Machine } from "../../src/state-machine/machine.ts";
import type { RetentionStore } from "../../src/store/retention-store.ts";

type Store = Pick<RetentionStore, "bytes" | "held" | "history" | "backlogBytes">;

/** Returns the parts that watch the size of a member's history, for a disk of unknown size. */
export function sizeServices(store: Store, machine: Machine, clock: Clock) {
  const sizeLimit = new SizeLimit({
    disks: () => ({ totalBytes: 0, freeBytes: 2 ** 40, spareBytes: 2 ** 40, peers: [] }),
    store,
    hasFullBacklog: () => false,
    directory: { sizeNote: "", keepSizeNote: async () => undefined },
    fileBytes: 2 ** 20,
    limitBytesMin: 2 ** 30,
    logger: { warn: () => undefined },
  });
  const backlogs = new BacklogWatch({
    nodeId: "1",
    machine: () => machine,
    store,
    limitBytes: () => 2 ** 30,
    isLeader: () => false,
    submit: () => undefined,
    scheduler: clock.scheduler,
  });
  return { sizeLimit, backlogs, forecast: new HistoryForecast({ store, clock, head: () => machine.head }) };
}

/** Returns fixed node-wide limits, without the grace period that normally postpones large removals. */
export function fixedTerms(
  defaults: { readonly ageMs: number; readonly bytes: number },
  nowMs: () => number,
  heldBytes = 0,
): Pick<RuleKeeperOptions, "settings" | "terms" | "postponed"> &
  Pick<ReplicaMaintenanceOptions, "gracePeriod"> {
  const terms: RuleKeeperOptions["terms"] = () => {
    const atMs = nowMs();
    return { ...defaults, heldBytes, cutoffOf: (ageMs) => atMs - ageMs };
  };
  return {
    settings: terms,
    terms,
    postponed: async () => ({ members: [], unanswered: [] }),
    gracePeriod: { review: async () => undefined, wantsRound: false, notice: null, terms },
  };
}
