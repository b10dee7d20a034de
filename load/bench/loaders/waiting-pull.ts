/**
 * Publishes one message at a time, and times its arrival at a waiting pull and at an event stream of the same node.
 *
 *   run WaitingPullArgs -> Sample
 */
import { askJson, finish, pull, viewOf } from "../../lib/consumer-api.js";
import { HttpConnection, topicPath } from "../../lib/http-client.js";
import { serveCommands } from "../../lib/loader.js";
import type { Address } from "../../lib/server.js";
import { openSse } from "../../lib/sse-stream.js";
import { percentile } from "../../lib/statistics.js";
import { delay, waitUntil } from "../../lib/support.js";
import type { Timing } from "../clients/meter.js";
import { MEASURED_BASE, numberedPayload, sequenceIn } from "../clients/sequence.js";
import type { Sample } from "../report.js";

export interface WaitingPullArgs extends Timing {
  readonly publishAt: Address;
  readonly readAt: Address;
  /** The name of the topic and of its consumer. */
  readonly channel: string;
  readonly payloadBytes: number;
}

const PATIENCE_MS = 10_000;
/** The nodes finish the commit of the pull, so that the publish finds them at rest. */
const REST_MS = 3;

async function run(args: WaitingPullArgs): Promise<Sample> {
  const { channel, readAt } = args;
  const [publisher, worker] = [new HttpConnection(args.publishAt), new HttpConnection(readAt)];
  await askJson(publisher, "POST", "/topics", { name: channel });
  await askJson(worker, "PUT", `/consumers/${channel}`, { filters: [channel] });
  const streamed: { readonly sequence: number; readonly atMs: number }[] = [];
  await openSse(readAt, `${topicPath(channel)}/stream`, null, {
    onEvent({ data }) {
      const [atMs, sequence] = [performance.now(), sequenceIn(data)];
      if (sequence >= 0) streamed.push({ sequence, atMs });
    },
    onClose: () => undefined,
  });
  const [pullsMs, streamsMs]: [number[], number[]] = [[], []];
  const fromMs = performance.now() + args.warmUpMs;
  for (let count = 0; performance.now() < fromMs + args.measureMs; count++) {
    const sequence = MEASURED_BASE + count;
    const pulling = pull(worker, channel, "wait=30").then((pulled) => ({ pulled, atMs: performance.now() }));
    await waitUntil(async () => (await viewOf(publisher, channel)).waitingPulls > 0, PATIENCE_MS, 1);
    await delay(REST_MS);
    const [payload, sentAtMs] = [numberedPayload(sequence, args.payloadBytes), performance.now()];
    const [{ pulled, atMs }] = await Promise.all([
      pulling,
      publisher.ask("POST", `${topicPath(channel)}/messages`, payload),
    ]);
    await waitUntil(() => streamed.length > count, PATIENCE_MS, 1);
    const event = streamed[count];
    if (event?.sequence !== sequence) return { proof: `THE STREAM LACKS MESSAGE ${count}` };
    if (sequenceIn(pulled.messages[0]?.payload ?? "") !== sequence)
      return { proof: `THE PULL LACKS MESSAGE ${count}` };
    await finish(worker, channel, pulled);
    if (sentAtMs < fromMs) continue;
    pullsMs.push(atMs - sentAtMs);
    streamsMs.push(event.atMs - sentAtMs);
  }
  return {
    p50: percentile(pullsMs, 0.5),
    p99: percentile(pullsMs, 0.99),
    streamP50: percentile(streamsMs, 0.5),
    streamP99: percentile(streamsMs, 0.99),
    proof: "ok",
  };
}

serveCommands({ run });
