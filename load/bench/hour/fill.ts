/** Fills the store to its retention limit with readings, so that it looks as it would after hours of the load. */
import { openBatchPublisher } from "../../lib/mqtt-socket.ts";
import { delay } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { gaugesOf, type Node } from "./node.ts";
import { readingOf, topicOf } from "./readings.ts";
import { type Gauges, MIB, type Plan } from "./run.ts";

/** The fraction of a segment that is published between two checks of the metrics. */
const STEP_SHARE = 1 / 32;
const WRITE_BYTES = 256 * 1024;
const PATIENCE_MS = 180_000;
const PROGRESS_MS = 15_000;

/**
 * Decides whether to publish more or to wait. Before the store exceeds its retention limit, this waits until the full
 * segments are compressed. Otherwise they would shrink later, and leave the store far below the limit. A build that has
 * no compression does not wait for it.
 */
function nextStep(
  { storeMib, packedMib }: Gauges,
  plan: Plan,
): "publish" | "await packing" | "await removal" {
  const [store, slackMib] = [storeMib ?? 0, 4 * STEP_SHARE * plan.fileMib];
  // The newest segment may have grown slightly beyond its nominal size.
  if (packedMib !== null && store - packedMib > plan.fileMib + slackMib)
    return store > plan.retentionMib - slackMib ? "await packing" : "publish";
  return store > plan.retentionMib ? "await removal" : "publish";
}

/** Resolves with the number of readings, once retention has removed some of them. */
export async function fill(node: Node, plan: Plan): Promise<number> {
  let sent = 0;
  const publisher = await openBatchPublisher(node.mqtt, "fill");
  const { pairs, streams } = plan.sizes;
  const write = async (): Promise<void> => {
    const before = sent;
    for (let bytes = 0; bytes < WRITE_BYTES; sent += 1) {
      const isPair = Math.random() * (pairs.rate + streams.rate) < pairs.rate;
      const topic = sent % (isPair ? pairs : streams).count;
      const payload = Buffer.from(readingOf(sent, topic, plan.noiseBytes));
      publisher.add(topicOf(isPair ? "pairs" : "streams", topic), payload);
      bytes += payload.length;
    }
    await publisher.flush(sent - before);
  };
  let [gauges, movedMs] = [await gaugesOf(node), performance.now()];
  if (gauges.storeMib === null || gauges.removed === null)
    throw new Error("this build has no metrics that could show a store at its limit; use a newer one");
  const progress = setInterval(() => {
    const [store, packed] = [gauges.storeMib, gauges.packedMib].map(formatNumber);
    console.log(`${formatNumber(sent)} readings: ${store} MiB, of which ${packed} are packed`);
  }, PROGRESS_MS);
  let [wasOver, removedBefore]: [boolean, number | null] = [false, gauges.removed];
  for (let isFull = false; !isFull;) {
    const step = nextStep(gauges, plan);
    if (step === "publish") {
      for (let bytes = 0; bytes < STEP_SHARE * plan.fileMib * MIB; bytes += WRITE_BYTES) await write();
      await publisher.flush();
      movedMs = performance.now();
    } else if (performance.now() - movedMs < PATIENCE_MS) await delay(200);
    else throw new Error(`the fill had to ${step} for more than ${PATIENCE_MS / 1000} s`);
    gauges = await gaugesOf(node);
    // Remember that the store was over its limit, because its size may drop just before the count of removed messages rises.
    wasOver ||= step === "await removal";
    if (!wasOver) removedBefore = gauges.removed;
    isFull = gauges.removed !== removedBefore;
  }
  clearInterval(progress);
  publisher.close();
  return sent;
}
