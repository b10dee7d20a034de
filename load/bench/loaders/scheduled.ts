/**
 * Publishers that each have a connection and a channel, and take turns on a fixed schedule without waiting for
 * acknowledgements. Latency is measured from a message's scheduled time to its acknowledgement.
 *
 *   run ScheduledArgs -> PublishReport
 */

import { serveCommands } from "../../lib/loader.ts";
import { PACKET_IDS } from "../../lib/mqtt-packets.ts";
import type { Address } from "../../lib/server.ts";
import { LatencyHistogram } from "../../lib/statistics.ts";
import { inParallel, waitUntil } from "../../lib/support.ts";
import { latencyOf, meter, type Timing } from "../clients/meter.ts";
import { openPublisher, type Protocol } from "../clients/publisher.ts";
import { WARM_UP_BASE } from "../clients/sequence.ts";
import { at } from "../stores/store.ts";
import type { PublishReport } from "./publish.ts";

export interface ScheduledArgs extends Timing {
  readonly protocol: Protocol;
  /** The nodes, to which the publishers are assigned round-robin. */
  readonly nodes: readonly Address[];
  readonly channels: readonly string[];
  readonly payloadBytes: number;
  /** The total number of publishes per second. */
  readonly rate: number;
}

type Publish = (dueMs: number) => void;

const CONNECTING_AT_ONCE = 100;
const DRAIN_MS = 15_000;
const latencies = new LatencyHistogram();
const totals = { published: 0, acknowledged: 0, failure: null as string | null };

function onFailure(reason: string): void {
  totals.failure ??= reason;
}

async function connect(args: ScheduledArgs, publisher: number): Promise<Publish> {
  const dueMsBySlot = new Map<number, number>();
  const onAck = (slot: number): void => {
    const dueMs = dueMsBySlot.get(slot);
    if (dueMs === undefined) onFailure("an acknowledgement that no publish waits for");
    else latencies.add(performance.now() - dueMs);
    dueMsBySlot.delete(slot);
    totals.acknowledged += 1;
  };
  const target = { ...args, ...at(args.nodes, publisher % args.nodes.length) };
  const send = await openPublisher(target, at(args.channels, publisher), {
    onAck,
    onRead: () => undefined,
    onFailure,
  });
  let slot = 0;
  return (dueMs) => {
    dueMsBySlot.set(slot, dueMs);
    send([slot], WARM_UP_BASE + totals.published);
    totals.published += 1;
    slot = (slot + 1) % PACKET_IDS;
  };
}

async function run(args: ScheduledArgs): Promise<PublishReport> {
  const publishers: Publish[] = [];
  await inParallel(args.channels.length, CONNECTING_AT_ONCE, async (publisher) => {
    publishers[publisher] = await connect(args, publisher);
  });
  const startMs = performance.now();
  const nextDueMs = (): number => startMs + (totals.published * 1000) / args.rate;
  const timer = setInterval(() => {
    for (const nowMs = performance.now(); nextDueMs() <= nowMs;)
      at(publishers, totals.published % publishers.length)(nextDueMs());
  }, 1);
  const figures = await meter(args, () => totals.acknowledged, latencies);
  clearInterval(timer);
  await waitUntil(() => totals.acknowledged >= totals.published || totals.failure !== null, DRAIN_MS);
  // Recompute the latency after the drain, so that it includes a stall at the very end.
  return { figures: { ...figures, ...latencyOf(latencies) }, ...totals };
}

serveCommands({ run });
