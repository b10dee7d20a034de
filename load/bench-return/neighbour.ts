/**
 * A client that stays connected: publishes at QoS 1 at a steady pace to a topic that it is subscribed to, and times each acknowledgement and
 * each message that comes back.
 *
 *   start {host, port, caFile, periodMs} -> null
 *   report -> NeighbourReport of the time since the last
 */
import { drainSocket } from "../lib/drain-socket.js";
import { serveCommands } from "../lib/loader.js";
import {
  CONNACK,
  connectPacket,
  PacketReader,
  PUBACK,
  PUBLISH,
  publishPacket,
  readPublish,
  SUBACK,
  subscribePacket,
} from "../lib/mqtt-packets.js";
import type { Address } from "../lib/server.js";
import { LatencyHistogram } from "../lib/statistics.js";

export interface Percentiles {
  readonly p50Ms: number;
  readonly p99Ms: number;
}

export interface NeighbourReport {
  readonly acknowledged: Percentiles;
  readonly delivered: Percentiles;
  readonly publishes: number;
}

const PERIOD_MS = 5;
const TOPIC = "neighbour/state";
const PACKET_IDS = 65_535;

const acknowledged = new LatencyHistogram();
const delivered = new LatencyHistogram();
/** When each publish was sent, by packet identifier. */
const sentAtMs = new Float64Array(PACKET_IDS + 1);
let closed = false;

async function start({ periodMs = PERIOD_MS, ...address }: Address & { periodMs?: number }): Promise<void> {
  let subscribed: () => void = () => undefined;
  const granted = new Promise<void>((resolve) => {
    subscribed = resolve;
  });
  const reader = new PacketReader((firstByte, body) => {
    const type = firstByte >> 4;
    if (type === CONNACK) socket.write(subscribePacket(TOPIC, 0));
    else if (type === SUBACK) subscribed();
    else if (type === PUBACK) acknowledged.add(performance.now() - (sentAtMs[body.readUInt16BE(0)] ?? 0));
    else if (type === PUBLISH) {
      const { payloadAt } = readPublish(firstByte, body);
      delivered.add(performance.now() - (sentAtMs[Number(body.toString("latin1", payloadAt))] ?? 0));
    }
  });
  const socket = await drainSocket(address, {
    onBytes: (buffer, length) => reader.feed(buffer.subarray(0, length)),
    onClose: () => {
      closed = true;
    },
  });
  socket.write(connectPacket("neighbour"));
  await granted;
  let sent = 0;
  setInterval(() => {
    const packetId = 1 + (sent % PACKET_IDS);
    sent += 1;
    sentAtMs[packetId] = performance.now();
    socket.write(publishPacket(TOPIC, Buffer.from(String(packetId)), packetId));
  }, periodMs);
}

function percentiles(latencies: LatencyHistogram): Percentiles {
  return { p50Ms: latencies.percentile(0.5), p99Ms: latencies.percentile(0.99) };
}

function report(): NeighbourReport {
  if (closed) throw new Error("the connected client lost its connection");
  const result = {
    acknowledged: percentiles(acknowledged),
    delivered: percentiles(delivered),
    publishes: acknowledged.count,
  };
  acknowledged.clear();
  delivered.clear();
  return result;
}

serveCommands({ start, report });
