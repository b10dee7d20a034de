/** Publishes to many topics as fast as the subscribers of a shared subscription take the messages. */
import { serveCommands } from "../../lib/loader.ts";
import { openBatchPublisher, openMqttDrain } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { waitUntil } from "../../lib/support.ts";
import { cpuMeter } from "../clients/meter.ts";

export interface ShareRateArgs extends Address {
  readonly keys: number;
  readonly subscribers: number;
  readonly measureMs: number;
  readonly pids: readonly number[];
}

export interface ShareRateReport {
  readonly rate: number;
  /** The server's CPU time for each message, in microseconds. */
  readonly cpuEach: number;
  readonly undelivered: number;
  /** The number of messages that did not follow the previous one of their topic. */
  readonly reordered: number;
}

const PAYLOAD_BYTES = 64;
const BATCH = 250;
/** The most messages that are published and not yet delivered. It is enough for some to wait in the backlog. */
const WINDOW = 5_000;
const DRAIN_MS = 30_000;

async function run({
  host,
  port,
  keys,
  subscribers,
  measureMs,
  pids,
}: ShareRateArgs): Promise<ShareRateReport> {
  const next = Array.from({ length: keys }, (_, key) => key);
  let [published, delivered, reordered] = [0, 0, 0];
  const onPayload = (payload: Buffer): void => {
    const message = payload.readUInt32BE(0);
    if (next[message % keys] !== message) reordered += 1;
    next[message % keys] = message + keys;
    delivered += 1;
  };
  const terms = {
    host,
    port,
    filter: "$share/all/fleet/#",
    qos: 1,
    onPayload,
    onClose: () => undefined,
  } as const;
  const sockets = await Promise.all(
    Array.from({ length: subscribers }, (_, at) => openMqttDrain({ ...terms, clientId: `subscriber-${at}` })),
  );
  const publisher = await openBatchPublisher({ host, port }, "publisher");
  const [server, startMs] = [cpuMeter(pids), performance.now()];
  while (performance.now() - startMs < measureMs) {
    for (const end = published + BATCH; published < end; published++) {
      const payload = Buffer.alloc(PAYLOAD_BYTES);
      payload.writeUInt32BE(published);
      publisher.add(`fleet/${published % keys}/state`, payload);
    }
    await publisher.flush(WINDOW / 2);
    await waitUntil(() => published - delivered < WINDOW, DRAIN_MS, 1);
  }
  await waitUntil(() => delivered >= published, DRAIN_MS, 1);
  const rate = (1000 * delivered) / (performance.now() - startMs);
  const cpuEach = (server() / delivered) * 1e6;
  // A message whose PUBACK is lost would go to the subscribers of the next run, so they close in order.
  await Promise.all(sockets.map((socket) => new Promise((resolve) => socket.end().once("close", resolve))));
  publisher.close();
  return { rate, cpuEach, undelivered: published - delivered, reordered };
}

serveCommands({ run });
