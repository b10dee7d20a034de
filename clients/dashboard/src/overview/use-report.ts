/** A hook that polls GET /overview. The node keeps the history; after the first answer only its new points travel. */

import type { Identity } from "@jangada/client";
import { useMemo } from "preact/hooks";
import type { Overview } from "../../../js/src/wire.js";
import { read } from "../api.js";
import { mayMonitor } from "../rights.js";
import { type Polled, usePolled } from "../use-polled.js";

export type Problem = Report["problems"][number];

/** One node's figures over a few seconds. Rates are per second; latencies are `null` without traffic. */
export type Point = Report["now"];
export type ClientOfNode = Report["publishers"][number];
export type Report = Overview;

const HISTORY_MS = 3_600_000;

function reportLoader(): () => Promise<Report> {
  let last: Report | null = null;
  return async () => {
    const before = last;
    // After a failure the node may have started anew.
    last = null;
    const known = before?.history.points ?? [];
    const report = await read<Report>(`overview?since=${known.at(-1)?.at ?? 0}`);
    const points = [...known.filter(({ at }) => at > report.at - HISTORY_MS), ...report.history.points];
    // A balancer may pick another node.
    const isSameNode = before === null || before.nodeId === report.nodeId;
    last = isSameNode
      ? { ...report, history: { ...report.history, points } }
      : await read<Report>("overview");
    return last;
  };
}

/** For the header, which needs the problems and no history. */
const readPresent = (): Promise<Report> => read(`overview?since=${Date.UTC(9_999)}`);

/** The answer is `null` for a login that may not see it. One poll serves the header and the Cluster tab. */
export function useReport(identity: Identity | null, hasHistory: boolean): Polled<Report | null> {
  const mayAsk = identity !== null && mayMonitor(identity);
  const load = useMemo(
    () => (!mayAsk ? async () => null : hasHistory ? reportLoader() : () => readPresent()),
    // Another user may see other names.
    [mayAsk, hasHistory, identity?.user],
  );
  const polled = usePolled<Report | null>(load, hasHistory ? 2_000 : 5_000);
  return mayAsk ? polled : { ...polled, answer: null };
}
