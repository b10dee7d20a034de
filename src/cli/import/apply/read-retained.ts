/**
 * Reads all retained messages from a mosquitto broker, with their original QoS. One QoS 2 subscription to `#`
 * could overflow mosquitto's queue and lose messages, so there are two steps:
 * 1. Subscribe to `#` at QoS 0, which mosquitto does not queue, to learn the topic names.
 * 2. Subscribe to those topics in batches at QoS 2, so that each message arrives with its own QoS.
 */
import type { QoS } from "mqtt-packet";
import { ClientFailure } from "../../base/failure.ts";
import type { ImportConnection, ImportDialOptions, ImportedMessage } from "./connection.ts";
import { connectOld, oldFailure } from "./old-broker.ts";

export interface Retained {
  readonly messages: readonly ImportedMessage[];
  /**
   * Whether all retained messages were read. It is false if mosquitto may have dropped some because this
   * program read too slowly.
   */
  readonly isComplete: boolean;
}

const LISTINGS_MAX = 6;
/**
 * The number of topics per SUBSCRIBE when fetching retained messages from mosquitto. All topics are first
 * requested 500 at a time. Those whose message did not arrive are retried 10 at a time, and then one by one.
 */
const BATCHES = [500, 10, 1];
/**
 * How long the import waits for an UNSUBACK or PINGRESP while mosquitto sends nothing. mosquitto drops
 * packets for slow readers, so the response may never come. After this time, the import sends a new PINGREQ
 * to find out whether mosquitto has finished sending retained messages.
 */
const QUIET_MS = 1_000;
const FIRST_FAILURE_CODE = 0x80;
/** The encoding overhead of a SUBSCRIBE, per packet and per topic filter. */
const OVERHEAD_BYTES = { packet: 16, filter: 3 } as const;

/** Connects to mosquitto and returns its retained messages. Throws `ClientFailure` on any error. */
export async function readRetained(dialling: ImportDialOptions): Promise<Retained> {
  let wire: ImportConnection | undefined;
  try {
    const old = await connectOld(dialling);
    wire = old.wire;
    const { topics, isComplete } = await listTopics(wire);
    const found = new Map<string, ImportedMessage>();
    for (const size of BATCHES) {
      const missing = [...topics].filter((topic) => !found.has(topic));
      for (const batch of batchesOf(missing, size, old.packetBytesMax))
        await ask(wire, batch, 2, (message) => found.set(message.topic, message));
    }
    // Leave out topics whose retained message never arrived. It has expired or was deleted since the topics
    // were listed.
    return { messages: [...found.values()], isComplete };
  } catch (error) {
    throw oldFailure(dialling, error);
  } finally {
    wire?.close();
  }
}

/**
 * Lists the topics that have a retained message on mosquitto, by subscribing to `#`. A listing can be
 * incomplete, because mosquitto silently drops packets for a slow reader. It is therefore repeated until two
 * in a row are equal. `isComplete` is false if that never happens.
 */
async function listTopics(
  wire: ImportConnection,
): Promise<{ topics: ReadonlySet<string>; isComplete: boolean }> {
  const topics = new Set<string>();
  let before = new Set<string>();
  for (let round = 0; round < LISTINGS_MAX; round += 1) {
    const listed: string[] = [];
    const { isRefused, isAcknowledged } = await ask(wire, ["#"], 0, ({ topic }) => listed.push(topic));
    if (isRefused)
      throw new ClientFailure(
        "not_authorized",
        "the broker of --from refuses the subscription to #; name a user who may read everything",
      );
    for (const topic of listed) topics.add(topic);
    const isSame = round > 0 && listed.length === before.size && listed.every((topic) => before.has(topic));
    if (isSame && isAcknowledged) return { topics, isComplete: true };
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

/**
 * Fetches mosquitto's retained messages for `filters` by subscribing and immediately unsubscribing, and
 * passes each to `take`. In the result, `isRefused` means that the subscription was denied. `isAcknowledged`
 * is false if no UNSUBACK arrived, which shows that mosquitto dropped packets.
 */
async function ask(
  wire: ImportConnection,
  filters: readonly string[],
  qos: QoS,
  take: (message: ImportedMessage) => void,
): Promise<{ isRefused: boolean; isAcknowledged: boolean }> {
  const seen = { isRefused: false, isAcknowledged: false, messages: 0, pongs: 0 };
  wire.onRetained = (message) => {
    seen.messages += 1;
    take(message);
  };
  wire.onPacket = (packet) => {
    if (packet.cmd === "suback") seen.isRefused = Number(packet.granted[0]) >= FIRST_FAILURE_CODE;
    if (packet.cmd === "unsuback") seen.isAcknowledged = true;
    if (packet.cmd === "pingresp") seen.pongs += 1;
  };
  wire.send(
    { cmd: "subscribe", messageId: wire.nextId(), subscriptions: filters.map((topic) => ({ topic, qos })) },
    { cmd: "unsubscribe", messageId: wire.nextId(), unsubscriptions: [...filters] },
  );
  await wire.until(() => seen.isAcknowledged, QUIET_MS);
  // mosquitto may still send retained messages after the UNSUBACK. Keep pinging it until no message arrives
  // between a PINGREQ and its PINGRESP.
  for (;;) {
    const { messages, pongs } = seen;
    wire.send({ cmd: "pingreq" });
    if ((await wire.until(() => seen.pongs > pongs, QUIET_MS)) && seen.messages === messages) return seen;
  }
}
