/**
 * Reports how often this member has replaced itself. The count comes from the removed ids in the membership,
 * because a member that keeps losing its disk can remember nothing.
 */
import { isReplacementId, isSameOrReplacementId } from "../../cluster/base/replacement-ids.ts";
import type { NodeId } from "../../cluster/base/types.ts";
import type { Clock } from "../base/runtime/clock.ts";
import type { ServeConfig } from "../config/serve-config.ts";
import type { DataDirectory } from "../replica/directory/data-directory.ts";
import { HOUR_MS, problem } from "./overview/health/problems.ts";
import type { MemberService } from "./service.ts";

interface ReplacementReportOptions {
  readonly config: Pick<ServeConfig, "nodeId" | "configuredNodeId">;
  readonly directory: Pick<DataDirectory, "hasLog">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly removed: () => readonly NodeId[];
}

const REPORTED_MS = 24 * HOUR_MS;

export function createReplacementReport({
  config,
  directory,
  clock,
  removed,
}: ReplacementReportOptions): MemberService {
  const { nodeId, configuredNodeId = nodeId } = config;
  const startedMs = clock.monotonicMs();
  const count = (): number =>
    removed().filter((id) => isSameOrReplacementId(id, configuredNodeId) && isReplacementId(nodeId, id))
      .length;
  return {
    start: () => undefined,
    stop: () => undefined,
    metrics: (metrics) =>
      metrics.gauge(
        "raft_member_replacements",
        "Times that this member has lost its data and replaced itself",
        count,
      ),
    *problems() {
      // A start that finds its log shows that the data now survives a restart.
      if (directory.hasLog || count() < 2 || clock.monotonicMs() - startedMs > REPORTED_MS) return;
      yield problem("replaced_repeatedly", false, {
        node: nodeId,
        cause: `Node ${configuredNodeId} has lost its data and replaced itself ${count()} times, and is now node ${nodeId}.`,
        remedy: "Check that a persistent volume is mounted at its `--data-dir` before the node starts.",
      });
    },
  };
}
