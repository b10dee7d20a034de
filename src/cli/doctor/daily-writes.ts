/** Estimates from a node's metrics how much it writes to its disk in a day, which matters on an SD card. */

import { type MetricsSample, sumOf } from "../../../clients/metrics-sample.ts";
import { type Finding, good } from "./examinations.ts";

const DAY_SECONDS = 86_400;
/** Before this uptime, the startup's own writes would dominate the estimate. */
const UPTIME_SECONDS_MIN = 60;
/** A sync writes at least one page, however small the append. */
const PAGE_BYTES = 4_096;
/** While files change, ext4 commits about three pages to its journal every five seconds. */
const JOURNAL = { pages: 3, periodSeconds: 5 } as const;
/** A message is written to the Raft log and to the message store, each time with headers. */
const MESSAGE = { copies: 2, overheadBytes: 64 } as const;
const ADVICE_FROM_GB = 2;

interface WritingNode {
  readonly durability: string | undefined;
  readonly isAlone: boolean;
}

export function dailyWriteFindings(
  { durability, isAlone }: WritingNode,
  metrics: MetricsSample,
  nowMs: number,
): readonly Finding[] {
  const startSeconds = sumOf(metrics, "process_start_time_seconds");
  const seconds = nowMs / 1_000 - startSeconds;
  if (startSeconds === 0 || seconds < UPTIME_SECONDS_MIN) return [];
  const appends = sumOf(metrics, "jangada_log_appends_total");
  const messages = sumOf(metrics, "jangada_messages_received_total");
  const syncs = durability === "os" ? 0 : appends;
  // A busy log updates its `end.mark` file once a second, and a quiet one after each sync.
  const endMarks = Math.min(syncs, seconds);
  const activePeriods = Math.min(Math.max(appends, messages), seconds / JOURNAL.periodSeconds);
  // With `acked`, the appends of QoS 0 are not counted. They are synced about as often as the journal.
  const periodicPages = activePeriods * (JOURNAL.pages + (durability === "acked" ? 1 : 0));
  const messageBytes =
    sumOf(metrics, "jangada_message_received_bytes_total") + MESSAGE.overheadBytes * messages;
  const bytes = PAGE_BYTES * (syncs + endMarks + periodicPages) + MESSAGE.copies * messageBytes;
  const gb = (bytes / seconds / 1e9) * DAY_SECONDS;
  const text = `about ${Number(gb.toPrecision(2))} GB of disk writes a day, at the average load since the start`;
  const hasAdvice = isAlone && durability === "fsync" && gb >= ADVICE_FROM_GB;
  return [good(hasAdvice ? `${text}; on an SD card, use QoS 0 with --durability acked` : text)];
}
