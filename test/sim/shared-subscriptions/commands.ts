/** Builds an operator's commands for a group. Those that need its number return `null` if the process does not list it. */
import type { Command } from "../../../src/state-machine/command.ts";
import type { PutGroupCommand } from "../../../src/state-machine/shared-subscriptions/commands.ts";
import type { Life } from "../nodes/life.ts";
import { viewOf } from "./operator.ts";
import { filterOf, type GroupPlan } from "./plan.ts";

/** The timeout that the operator sets to catch workers that hang. It exceeds the time that any healthy one takes. */
export const TIMEOUT_MS = 2_500;

export function putGroup(plan: GroupPlan, seek: PutGroupCommand["seek"]): PutGroupCommand {
  const workers = plan.namedUser === undefined ? null : [plan.namedUser];
  return { kind: "put-group", share: plan.share, filter: filterOf(plan), workers, seek };
}

export function deleteGroup(life: Life, plan: GroupPlan): Command | null {
  const group = viewOf(life, plan)?.number;
  return group === undefined ? null : { kind: "delete-group", group };
}

export function steerLetters(life: Life, plan: GroupPlan, action: "redrive" | "discard"): Command | null {
  const group = viewOf(life, plan)?.number;
  return group === undefined ? null : { kind: "steer-group", group, action, target: "letters" };
}
