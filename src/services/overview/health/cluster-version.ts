/**
 * Reports what keeps the cluster at an old cluster version. Only a named obstacle is reported, so the seconds
 * that the leader needs for a normal rise show no problem.
 */
import { NEWEST_CLUSTER_VERSION } from "../../../state-machine/cluster-version.ts";
import { isEdge } from "../../../state-machine/effects.ts";
import type { NodeReport, OverviewProblem } from "../base/report.ts";
import { problem } from "./problems.ts";

const KIND = "cluster_version_held";

/** Yields a warning if a member's `--max-cluster-version`, given as `limit`, prevents a rise. */
export function* versionLimitProblems(
  node: string,
  current: number,
  limit: number | null,
): Iterable<OverviewProblem> {
  if (limit === null || current < limit || current >= NEWEST_CLUSTER_VERSION) return;
  yield problem(KIND, false, {
    node,
    subject: "--max-cluster-version",
    cause: `Node ${node} holds the cluster at version ${current} with \`--max-cluster-version ${limit}\`, so the features of version ${NEWEST_CLUSTER_VERSION} are off.`,
    remedy: "Once you no longer need to roll back, restart the node without that setting.",
  });
}

/** Yields a warning for each member and edge whose release lacks the version that another member supports. */
export function* clusterVersionProblems(
  current: number,
  reports: ReadonlyMap<string, Pick<NodeReport, "build">>,
): Iterable<OverviewProblem> {
  const ofMembers = [...reports].filter(([node]) => !isEdge(node));
  const newest = Math.max(current, ...ofMembers.map(([, { build }]) => build?.behaviour ?? 0));
  if (newest === current) return;
  for (const [node, { build }] of reports) {
    if (build === undefined || build.behaviour >= newest) continue;
    yield problem(KIND, false, {
      node,
      subject: "release",
      cause: `${isEdge(node) ? "Edge" : "Node"} ${node} runs release ${build.version}, which holds the cluster at version ${current}, so the features of version ${newest} are off.`,
      remedy: "Upgrade it. The cluster version rises by itself once every member and edge supports it.",
    });
  }
}
