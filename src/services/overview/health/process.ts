/** Reports a process that is short of CPU or file descriptors, whose clock is wrong, or whose log is not read. */
import { formatSpan } from "../../../../common/format.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { LogCondition } from "../../../base/runtime/log-output.ts";
import { openDescriptors } from "../../../base/runtime/metrics.ts";
import { openFilesMax } from "../../../base/runtime/open-files.ts";
import type { Stall } from "../../../base/runtime/stall-sensor.ts";
import type { OverviewProblem } from "../base/report.ts";
import { cached } from "../base/throttled.ts";
import { forScrapes } from "../statistics/lags.ts";
import { HIGH, problem, whole } from "./problems.ts";

/**
 * A process is busy if, within a minute, stalls of over `stallMs` number at least `count` and last `totalMs`
 * together. The count keeps one long pause, such as a laptop's sleep, from being reported.
 */
const BUSY = { stallMs: 250, count: 5, totalMs: 6_000 };
const CLOCK_OFFSET_MS_MAX = 5_000;
const LOG_UNREAD_MS_MAX = 10_000;
/** How long a count of file descriptors is reused. Before Linux 6.2, counting means listing them all. */
const DESCRIPTORS_KEEP_MS = 20_000;

/** `stalls` are those of the last minute. */
export function* busyProblems(node: string, stalls: readonly Stall[]): Iterable<OverviewProblem> {
  const long = stalls.filter(({ ms }) => ms > BUSY.stallMs);
  const totalMs = long.reduce((sum, { ms }) => sum + ms, 0);
  if (long.length < BUSY.count || totalMs < BUSY.totalMs) return;
  yield problem("busy", false, {
    node,
    cause: `In the last minute the event loop of node ${node} stalled ${long.length} times, for ${formatSpan(totalMs)} in all, and its clients had to wait.`,
    remedy:
      "Search its log for `stall:`, which names the cause. If that is the node's own work, add worker processes (`--workers`) or edges.",
  });
}

/** `offsetMs` is how far the node's wall clock is ahead of the cluster's time. */
export function* clockProblems(node: string, offsetMs: number): Iterable<OverviewProblem> {
  if (Math.abs(offsetMs) <= CLOCK_OFFSET_MS_MAX) return;
  yield problem("clock_offset", false, {
    node,
    cause: `The clock of node ${node} is ${formatSpan(Math.abs(offsetMs))} ${offsetMs > 0 ? "ahead of" : "behind"} the cluster's time.`,
    remedy: "Synchronise the clocks of all machines (NTP).",
  });
}

/** `droppedLines` are those of the last minute. */
export function* logProblems(
  node: string,
  { unreadMs, droppedLines }: LogCondition,
): Iterable<OverviewProblem> {
  if (unreadMs < LOG_UNREAD_MS_MAX && droppedLines === 0) return;
  const state =
    unreadMs < LOG_UNREAD_MS_MAX ? "is read too slowly" : `has not been read for ${formatSpan(unreadMs)}`;
  const loss = droppedLines > 0 ? `, and ${whole(droppedLines)} lines were dropped in the last minute` : "";
  yield problem("log_unread", false, {
    node,
    cause: `The log of node ${node} ${state}${loss}. The node keeps serving.`,
    remedy:
      "Check the program that reads its standard output, such as a log collector, or the space for its log file.",
  });
}

interface Descriptors {
  readonly open: number;
  readonly max: number;
}

/**
 * Returns a function that counts this process's file descriptors. It returns the previous count if counting
 * fails or is slow, as when no descriptor is left, or a hung disk occupies all I/O threads.
 */
export function watchDescriptors(clock: Clock): () => Promise<Descriptors> {
  const max = openFilesMax();
  const open = forScrapes(clock, 0, cached(clock, DESCRIPTORS_KEEP_MS, openDescriptors));
  return async () => ({ open: await open(), max });
}

export function* descriptorProblems(node: string, { open, max }: Descriptors): Iterable<OverviewProblem> {
  if (open <= HIGH * max) return;
  yield problem("descriptors_low", false, {
    node,
    cause: `Node ${node} uses ${whole(open)} of at most ${whole(max)} file descriptors, and needs one for each connection.`,
    remedy: "Raise the limit of open files (`LimitNOFILE`, `ulimit -n`), and restart the node.",
  });
}
