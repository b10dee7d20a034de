/** Reports a member that cannot keep up with the Raft log, and a cluster that keeps changing its leader. */
import { formatSpan } from "../../../../common/format.ts";
import type { NodeStatus } from "../../../replica/broker.ts";
import type { OverviewProblem } from "../base/report.ts";
import type { History } from "../statistics/history.ts";
import { MINUTE_MS, problem, whole } from "./problems.ts";

const BEHIND_ENTRIES_MAX = 10_000;
/** More than `count` changes within `spanMs` are a problem, until there has been none for `calmMs`. */
const LEADER_CHANGES = { count: 6, spanMs: 15 * MINUTE_MS, calmMs: 5 * MINUTE_MS };

/**
 * A member reports the committed entries that it has not applied. The leader also reports the members that
 * have not received them, unless they are catching up.
 */
export function* fallingBehindProblems(status: NodeStatus): Iterable<OverviewProblem> {
  const { nodeId, leaderId, commitIndex, appliedIndex, members } = status;
  const reached = new Map<string, number>();
  for (const { id, alive, matchIndex, catchUp } of nodeId === leaderId ? members : [])
    if (alive && matchIndex > 0 && (catchUp?.secondsLeft ?? null) === null) reached.set(id, matchIndex);
  reached.set(nodeId, appliedIndex);
  for (const [node, index] of reached)
    if (commitIndex - index > BEHIND_ENTRIES_MAX)
      yield problem("falling_behind", false, {
        node,
        cause: `Node ${node} is ${whole(commitIndex - index)} log entries behind, so its clients get messages late.`,
        remedy: "Check its CPU, its disk and its network.",
      });
}

export function* leaderChangeProblems(
  { nodeId, members }: NodeStatus,
  history: Pick<History, "events">,
): Iterable<OverviewProblem> {
  const within = (spanMs: number): number => history.events(spanMs)["leaderChanges"] ?? 0;
  const { count, spanMs, calmMs } = LEADER_CHANGES;
  // Losing a leader and finding the next are two changes, and a rolling restart may do both for each member.
  if (within(calmMs) === 0 || within(spanMs) <= Math.max(count, 2 * members.length)) return;
  yield problem("leader_changes", false, {
    cause: `Node ${nodeId} has lost or found a leader ${within(spanMs)} times in the last ${formatSpan(spanMs)}. Writes wait during each election.`,
    remedy:
      "Check the network, and search the members' logs for `stall:`. On a slow network, raise `--election-timeout`.",
  });
}
