/** Turns the duplicates that a member's transport has seen into problems of the overview. */
import type { Duplicate } from "../../../../cluster/transport/transport.ts";
import type { OverviewProblem } from "../base/report.ts";
import { problem } from "./problems.ts";

export function* duplicateProblems(duplicates: readonly Duplicate[]): Iterable<OverviewProblem> {
  for (const { id, address, newcomer } of duplicates)
    yield problem("member_duplicate", false, {
      node: id,
      subject: newcomer,
      cause: `Two processes have run as node ${id} in the last five minutes: the member at ${address}, and a duplicate at ${newcomer}, which was refused.`,
      remedy: `Stop the process at ${newcomer} if it still runs, and keep it from restarting. To move a member, stop it before you copy its data directory.`,
    });
}
