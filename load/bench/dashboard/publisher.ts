/** The publisher of the dashboard's benchmark. It has a process of its own, so that driving the browser does not delay it. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { serveCommands } from "../../lib/loader.js";
import { connectPacket, PacketReader, PUBACK, publishPacket } from "../../lib/mqtt-packets.js";
import type { Address } from "../../lib/server.js";
import { LatencyHistogram } from "../../lib/statistics.js";
import { delay, seededRandom } from "../../lib/support.js";
import { SHAPES, type ShapeName } from "./shapes.js";

const TICK_MS = 2;
const FILL_WINDOW = 2_000;
const PACKET_IDS = 65_535;
/** New topics outdate what the node keeps of a large tree, which is its worst case. */
const NEW_TOPICS_PER_SECOND = 5;

export interface Latencies {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly longest: number;
}

const latencies = new LatencyHistogram();
const sentAtMs = new Float64Array(PACKET_IDS + 1);
const random = seededRandom(1);
let socket: Socket;
let sent = 0;
let acknowledged = 0;

function publish(topics: readonly string[]): void {
  const packets = topics.map((topic) => {
    const id = 1 + (sent++ % PACKET_IDS);
    sentAtMs[id] = performance.now();
    return publishPacket(
      topic,
      Buffer.from(`{"celsius":${(15 + 10 * random()).toFixed(1)},"battery":87}`),
      id,
    );
  });
  if (packets.length > 0) socket.write(Buffer.concat(packets));
}

async function fill({
  mqtt,
  shape,
  topics,
}: {
  mqtt: Address;
  shape: ShapeName;
  topics: number;
}): Promise<void> {
  socket = connect({ host: mqtt.host, port: mqtt.port, noDelay: true });
  const reader = new PacketReader((firstByte, body) => {
    if (firstByte >> 4 !== PUBACK) return;
    acknowledged += 1;
    latencies.add(performance.now() - (sentAtMs[body.readUInt16BE(0)] ?? 0));
  });
  socket.on("data", (bytes: Buffer) => reader.feed(bytes));
  socket.on("close", () => process.exit(1));
  socket.write(connectPacket("publisher"));
  await once(socket, "data");
  for (; acknowledged < topics; await delay(TICK_MS)) {
    const length = Math.min(topics - sent, FILL_WINDOW - (sent - acknowledged));
    publish(Array.from({ length }, (_, at) => SHAPES[shape].nameOf(sent + at)));
  }
}

/** Publishes to random topics until the process ends. */
function flood({ shape, topics, rate }: { shape: ShapeName; topics: number; rate: number }): void {
  const [startMs, before] = [performance.now(), sent];
  let known = topics;
  const next = (): string =>
    SHAPES[shape].nameOf(random() < NEW_TOPICS_PER_SECOND / rate ? known++ : Math.floor(random() * known));
  setInterval(() => {
    const due = before + Math.floor(((performance.now() - startMs) * rate) / 1_000) - sent;
    publish(Array.from({ length: Math.min(due, PACKET_IDS - (sent - acknowledged)) }, next));
  }, TICK_MS);
}

/** Of the publishes that were acknowledged since the last call. */
function take(): Latencies {
  const { count, longestMs: longest } = latencies;
  const taken = { count, p50: latencies.percentile(0.5), p99: latencies.percentile(0.99), longest };
  latencies.clear();
  return taken;
}

serveCommands({ fill, flood, take });
