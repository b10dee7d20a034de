/** Computes from the recorded publishes how long a fault interrupted writes. The caller supplies the time. */

import { groupBy } from "../../lib/support.ts";
import { StallMeter } from "../harness/stall-meter.ts";

export interface Write {
  /** The id of the node that received the publish. */
  readonly node: number;
  readonly sentMs: number;
  /** The time of the response or of the failure. It is null while the publish waits. */
  doneMs: number | null;
  /** The status of the response, or 0 if there is none. */
  status: number;
}

export interface Progress {
  /** The longest time in which one of the nodes acknowledged nothing. */
  readonly longestGapMs: number;
  /**
   * The time from the start until the last late or failed publish was followed by a timely acknowledgement. It is 0 if all
   * publishes were timely, and null if no timely acknowledgement has followed yet.
   */
  readonly timelyAfterMs: number | null;
  /** The number of publishes that were refused or had no response. */
  readonly failed: number;
}

/** An acknowledgement is timely if it arrives within this time. */
const TIMELY_MS = 1_000;

const isAcknowledged = ({ status }: Write): boolean => status >= 200 && status < 300;
const hasFailed = (write: Write): boolean => write.doneMs !== null && !isAcknowledged(write);
const waitMsOf = ({ sentMs, doneMs }: Write, nowMs: number): number => (doneMs ?? nowMs) - sentMs;
const isLate = (write: Write, nowMs: number): boolean =>
  hasFailed(write) || waitMsOf(write, nowMs) > TIMELY_MS;

/** Judges the publishes that were sent from `startMs` on. `all` must be in the order in which they were sent. */
export function progressOf(all: readonly Write[], startMs: number, nowMs: number): Progress {
  const writes = all.filter(({ sentMs }) => sentMs >= startMs);
  const lastLate = writes.findLastIndex((write) => isLate(write, nowMs));
  const acknowledgementsFrom = (index: number): { node: number; atMs: number }[] =>
    writes
      .slice(index)
      .filter(isAcknowledged)
      .map(({ node, doneMs }) => ({ node, atMs: doneMs ?? nowMs }))
      .sort((one, other) => one.atMs - other.atMs);
  const meter = new StallMeter();
  meter.begin(startMs, [...new Set(writes.map(({ node }) => node))]);
  for (const { node, atMs } of acknowledgementsFrom(0)) meter.acknowledged(atMs, node);
  const [firstTimely] = acknowledgementsFrom(lastLate + 1);
  const recoveredMs = firstTimely === undefined ? null : firstTimely.atMs - startMs;
  return {
    longestGapMs: meter.end(nowMs).oneNodeMs,
    timelyAfterMs: lastLate < 0 ? 0 : recoveredMs,
    failed: writes.filter(hasFailed).length,
  };
}

/** Describes each second after `startMs` in which a late or failed publish was sent. It tells a short delay from an outage. */
export function lateSeconds(all: readonly Write[], startMs: number, nowMs: number): string[] {
  const late = all.filter((write) => write.sentMs >= startMs && isLate(write, nowMs));
  return [...groupBy(late, ({ sentMs }) => Math.floor((sentMs - startMs) / 1_000))].map(
    ([second, writes]) => {
      const slowestMs = Math.round(Math.max(...writes.map((write) => waitMsOf(write, nowMs))));
      return `second ${second}: ${writes.length} late, ${writes.filter(hasFailed).length} of them failed, the slowest took ${slowestMs} ms`;
    },
  );
}
