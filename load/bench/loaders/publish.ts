/**
 * A load generator that keeps a fixed number of publishes in flight on each MQTT topic or NATS subject. Each
 * acknowledgement allows one more publish. The publishes that one socket read allows are sent in a single write. It
 * takes this command:
 *
 *   run PublishArgs -> PublishReport
 */

import { serveCommands } from "../../lib/loader.ts";
import { LatencyHistogram } from "../../lib/statistics.ts";
import { waitUntil } from "../../lib/support.ts";
import { type Metered, meter, type Timing } from "../clients/meter.ts";
import { openPublisher, type Send, type Target } from "../clients/publisher.ts";
import { WARM_UP_BASE } from "../clients/sequence.ts";

export interface PublishArgs extends Target, Timing {
  /** Topics or subjects that nothing else writes to. A NATS subject's stream must already exist. */
  readonly channels: readonly string[];
  /** The maximum number of unacknowledged publishes on each channel. */
  readonly window: number;
}

export interface PublishReport {
  readonly figures: Metered;
  /** The number of publishes in the whole run. It equals `acknowledged` if every publish was eventually acknowledged. */
  readonly published: number;
  readonly acknowledged: number;
  /** The reason why the run ended early, or null. */
  readonly failure: string | null;
}

const DRAIN_MS = 15_000;
const latencies = new LatencyHistogram();
const totals = { published: 0, acknowledged: 0, failure: null as string | null };
let isPublishing = false;

/** Connects a publisher for one channel, and resolves with a function that fills its window. */
async function openWindow(args: PublishArgs, channel: string): Promise<() => void> {
  const sentAtMs = new Float64Array(args.window);
  let freed = [...sentAtMs.keys()];
  const fill = (): void => {
    if (!isPublishing || freed.length === 0) return;
    const [slots, nowMs] = [freed, performance.now()];
    freed = [];
    for (const slot of slots) sentAtMs[slot] = nowMs;
    send(slots, WARM_UP_BASE + totals.published);
    totals.published += slots.length;
  };
  const onAck = (slot: number): void => {
    latencies.add(performance.now() - (sentAtMs[slot] ?? 0));
    totals.acknowledged += 1;
    freed.push(slot);
  };
  const onFailure = (reason: string): void => {
    totals.failure ??= reason;
    isPublishing = false;
  };
  const send: Send = await openPublisher(args, channel, { onAck, onRead: fill, onFailure });
  return fill;
}

async function run(args: PublishArgs): Promise<PublishReport> {
  const publishers = await Promise.all(args.channels.map((channel) => openWindow(args, channel)));
  isPublishing = true;
  for (const fill of publishers) fill();
  const figures = await meter(args, () => totals.acknowledged, latencies);
  isPublishing = false;
  await waitUntil(() => totals.acknowledged >= totals.published || totals.failure !== null, DRAIN_MS);
  return { figures, ...totals };
}

serveCommands({ run });
