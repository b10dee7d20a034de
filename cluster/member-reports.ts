/**
 * Lets any node ask the Raft leader how far each member has replicated the log, and whether that member is
 * reachable.
 */

import { ClusterError } from "./base/errors.ts";
import type { LogIndex, NodeId } from "./base/types.ts";
import type { Calls } from "./calls.ts";
import { type CatchUps, type MemberCatchUp, parseCatchUp } from "./catch-ups.ts";
import type { CoreStatus } from "./engine/raft-core.ts";
import { isCount, objectFields } from "./log/snapshot-meta.ts";

export interface MemberReport {
  /** The highest log index known to be on the member's disk. */
  readonly matchIndex: LogIndex;
  /** Whether the leader is in contact with the member. */
  readonly alive: boolean;
  readonly catchUp?: MemberCatchUp | undefined;
}

export interface MemberReportsOptions {
  readonly calls: Calls;
  readonly status: () => CoreStatus;
  readonly isAlive: (id: NodeId) => boolean;
  readonly catchUps: Pick<CatchUps, "of">;
}

export const MEMBER_REPORTS_METHOD = "member-reports";
const TIMEOUT_MS = 1_000;

export class MemberReports {
  readonly #options: MemberReportsOptions;

  constructor(options: MemberReportsOptions) {
    this.#options = options;
    options.calls.handle(MEMBER_REPORTS_METHOD, async () => ({ params: this.#own() }));
  }

  /**
   * Asks the leader how far each member has replicated the log, and whether the member is reachable. Rejects
   * with `no_leader` or `call_timeout`.
   */
  async ask(): Promise<ReadonlyMap<NodeId, MemberReport>> {
    const { status, calls } = this.#options;
    const { role, leaderId } = status();
    if (role !== "leader" && leaderId === "") throw noLeader();
    const params =
      role === "leader"
        ? this.#own()
        : (await calls.call(leaderId, MEMBER_REPORTS_METHOD, {}, { timeoutMs: TIMEOUT_MS })).params;
    const reports = new Map<NodeId, MemberReport>();
    for (const [id, report] of Object.entries(params)) {
      const { matchIndex, alive, catchUp } = objectFields(report);
      if (isCount(matchIndex))
        reports.set(id, { matchIndex, alive: alive === true, catchUp: parseCatchUp(catchUp) });
    }
    return reports;
  }

  #own(): Record<NodeId, MemberReport> {
    const { role, progress } = this.#options.status();
    if (role !== "leader") throw noLeader();
    const reports: Record<NodeId, MemberReport> = {};
    for (const [id, { match }] of progress)
      reports[id] = {
        matchIndex: match,
        alive: this.#options.isAlive(id),
        catchUp: this.#options.catchUps.of(id),
      };
    return reports;
  }
}

function noLeader(): ClusterError {
  return new ClusterError("no_leader", "the cluster has no leader now; retry, or ask for ?consistency=local");
}
