/**
 * A hook that polls `GET /overview`. The node stores the history of its statistics, so each request after the
 * first fetches only the new points.
 */

import type { Identity } from "@jangada/client";
import { useMemo } from "preact/hooks";
import type { Overview } from "../../../js/src/wire.ts";
import { read } from "../api.ts";
import { mayMonitor } from "../permissions.ts";
import { type Polled, usePolled } from "../use-polled.ts";

export type Problem = Report["problems"][number];

/**
 * One node's statistics over a few seconds. Rates are per second, and latencies are `null` if there was no
 * traffic.
 */
export type Point = Report["now"];
export type ClientOfNode = Report["publishers"][number];
export type Report = Overview;

const HISTORY_MS = 3_600_000;

function reportLoader(): () => Promise<Report> {
  let last: Report | null = null;
  return async () => {
    const before = last;
    // Clear the cached history of statistics, so that if this request fails, the next one reloads all of it.
    // A failure may mean that the node has restarted, which makes the cached history obsolete.
    last = null;
    const known = before?.history.points ?? [];
    const report = await read<Report>(`overview?since=${known.at(-1)?.at ?? 0}`);
    const points = [...known.filter(({ at }) => at > report.at - HISTORY_MS), ...report.history.points];
    // Each node keeps its own history of statistics. If a load balancer sent this request to a different node
    // than the last one, fetch that node's whole history instead of mixing the two.
    const isSameNode = before === null || before.nodeId === report.nodeId;
    last = isSameNode
      ? { ...report, history: { ...report.history, points } }
      : await read<Report>("overview");
    return last;
  };
}

/**
 * Fetches the cluster's current state for the page header. Asking for statistics since the year 9999 keeps
 * their history out of the response.
 */
const readPresent = (): Promise<Report> => read(`overview?since=${Date.UTC(9_999)}`);

/**
 * Polls the cluster overview for both the header and the Cluster tab. The result is `null` if the user lacks
 * permission to see it.
 */
export function useReport(identity: Identity | null, hasHistory: boolean): Polled<Report | null> {
  const mayAsk = identity !== null && mayMonitor(identity);
  const load = useMemo(
    () => (!mayAsk ? async () => null : hasHistory ? reportLoader() : () => readPresent()),
    // Reload the cluster overview when another user logs in, because the names that the node reveals in it
    // depend on the user's permissions.
    [mayAsk, hasHistory, identity?.user],
  );
  const polled = usePolled<Report | null>(load, hasHistory ? 2_000 : 5_000);
  return mayAsk ? polled : { ...polled, result: null };
}
