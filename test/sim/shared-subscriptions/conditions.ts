import type { Conditions } from "../mutants/mutant.ts";
import { DAY_MS } from "../profile.ts";
import type { GroupPlan, Plan, WorkerPlan } from "./plan.ts";

export interface OneGroup extends Partial<Pick<Plan, "troubles" | "scenarios">> {
  /** The most messages that the group queues in memory. */
  readonly queueMax?: number;
  readonly levels?: GroupPlan["levels"];
  readonly receiveMax?: number;
  readonly workMs?: number;
  /** Makes it a group that an operator has created, with this user as its only named worker. */
  readonly namedUser?: string;
  readonly retentionAgeMs?: number;
}

/** The group has two persistent workers with QoS 1, and is ordered by topic unless `levels` says otherwise. */
export function oneGroup({
  troubles = [],
  scenarios = [],
  queueMax = 1_000,
  levels = 0,
  receiveMax = 5,
  workMs = 3,
  retentionAgeMs = DAY_MS,
  namedUser,
}: OneGroup): Conditions {
  const group: GroupPlan = {
    share: "ingest",
    root: "fleet",
    levels,
    ...(namedUser === undefined ? { keptBy: "session" } : { keptBy: "operator", namedUser }),
  };
  const worker = { groups: [group], level: 5, isPersistent: true, qos: 1, receiveMax } as const;
  const pace = { workMs, restartMs: 150, crashesOnArrival: false, style: "serial" } as const;
  const workers = ["ann", "bob"].map((user): WorkerPlan => ({ name: user, user, ...worker, ...pace }));
  return {
    mode: "groups",
    profile: {
      groups: { troubles, scenarios, groups: [group], workers, devices: 4, splitsKeys: false },
      ceilings: {
        jobsMax: 10_000,
        delayedMessagesMax: 10_000,
        sharedBacklogMax: queueMax,
        sharedWindowMax: queueMax,
      },
      retentionAgeMs,
      hasEdges: false,
      hasOldBuilds: false,
      hasFullDisks: false,
    },
  };
}
