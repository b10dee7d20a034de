/**
 * Reads all retained messages of a mosquitto. One subscription would not do: mosquitto drops those of QoS 1 and 2 that
 * its queue has no room for. So the topics are listed at QoS 0, which is not queued, and then asked for by name, some at a
 * time, which also gives each message's own QoS.
 */
import type { QoS } from "mqtt-packet";
import { ClientFailure } from "../../base/failure.js";
import { connectOld, oldFailure } from "./old-broker.js";
import type { Dialling, Message, Wire } from "./wire.js";

export interface Retained {
  readonly messages: readonly Message[];
  /** False if mosquitto may have dropped some because this program read too slowly. */
  readonly isComplete: boolean;
}

const LISTINGS_MAX = 6;
/** Topics that are asked for at once. Those that did not come are asked for again, in smaller batches. */
const BATCHES = [500, 10, 1];
/** After so long a silence an answer may have been dropped, and a ping finds out. */
const QUIET_MS = 1_000;
const FIRST_FAILURE_CODE = 0x80;
/** Around the filters of a SUBSCRIBE, and around each. */
const OVERHEAD_BYTES = { packet: 16, filter: 3 } as const;

/** Throws `ClientFailure`. */
export async function readRetained(dialling: Dialling): Promise<Retained> {
  let wire: Wire | undefined;
  try {
    const old = await connectOld(dialling);
    wire = old.wire;
    const { topics, isComplete } = await listTopics(wire);
    const found = new Map<string, Message>();
    for (const size of BATCHES) {
      const missing = [...topics].filter((topic) => !found.has(topic));
      for (const batch of batchesOf(missing, size, old.packetBytesMax))
        await ask(wire, batch, 2, (message) => found.set(message.topic, message));
    }
    // A topic that never came has expired or was deleted since the listing.
    return { messages: [...found.values()], isComplete };
  } catch (error) {
    throw oldFailure(dialling, error);
  } finally {
    wire?.close();
  }
}

/** mosquitto also drops packets when a socket stays full, and does not tell. So two listings have to agree. */
async function listTopics(wire: Wire): Promise<{ topics: ReadonlySet<string>; isComplete: boolean }> {
  const topics = new Set<string>();
  let before = new Set<string>();
  for (let round = 0; round < LISTINGS_MAX; round += 1) {
    const listed: string[] = [];
    const { isRefused, isAnswered } = await ask(wire, ["#"], 0, ({ topic }) => listed.push(topic));
    if (isRefused)
      throw new ClientFailure(
        "not_authorized",
        "the broker of --from refuses the subscription to #; name a user who may read everything",
      );
    for (const topic of listed) topics.add(topic);
    const isSame = round > 0 && listed.length === before.size && listed.every((topic) => before.has(topic));
    if (isSame && isAnswered) return { topics, isComplete: true };
    before = new Set(listed);
  }
  return { topics, isComplete: false };
}

function* batchesOf(topics: readonly string[], size: number, bytesMax: number): Generator<readonly string[]> {
  let batch: string[] = [];
  let bytes: number = OVERHEAD_BYTES.packet;
  for (const topic of topics) {
    const more = Buffer.byteLength(topic) + OVERHEAD_BYTES.filter;
    if (batch.length === size || (batch.length > 0 && bytes + more > bytesMax)) {
      yield batch;
      batch = [];
      bytes = OVERHEAD_BYTES.packet;
    }
    batch.push(topic);
    bytes += more;
  }
  if (batch.length > 0) yield batch;
}

/** Subscribes and unsubscribes at once. If the UNSUBACK does not come, mosquitto was dropping packets. */
async function ask(
  wire: Wire,
  filters: readonly string[],
  qos: QoS,
  take: (message: Message) => void,
): Promise<{ isRefused: boolean; isAnswered: boolean }> {
  const seen = { isRefused: false, isAnswered: false, messages: 0, pongs: 0 };
  wire.onRetained = (message) => {
    seen.messages += 1;
    take(message);
  };
  wire.onPacket = (packet) => {
    if (packet.cmd === "suback") seen.isRefused = Number(packet.granted[0]) >= FIRST_FAILURE_CODE;
    if (packet.cmd === "unsuback") seen.isAnswered = true;
    if (packet.cmd === "pingresp") seen.pongs += 1;
  };
  wire.send(
    { cmd: "subscribe", messageId: wire.nextId(), subscriptions: filters.map((topic) => ({ topic, qos })) },
    { cmd: "unsubscribe", messageId: wire.nextId(), unsubscriptions: [...filters] },
  );
  await wire.until(() => seen.isAnswered, QUIET_MS);
  // Messages may follow the UNSUBACK. They have all come when a ping returns with none before it.
  for (;;) {
    const { messages, pongs } = seen;
    wire.send({ cmd: "pingreq" });
    if ((await wire.until(() => seen.pongs > pongs, QUIET_MS)) && seen.messages === messages) return seen;
  }
}
