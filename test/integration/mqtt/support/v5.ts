/** Builders for MQTT 5.0 packets, and helpers that connect, subscribe and publish with them. */
import { bytes, measured, packet, RawClient, text } from "./raw-client.ts";

/** Encodes properties with their length prefix (2.2.2). */
export function properties(script: string): Buffer {
  return measured(bytes(script));
}

export interface ConnectOptions {
  /** The connect flags. The default is Clean Start alone. */
  readonly flags?: number;
  readonly keepAlive?: number;
  readonly properties?: string;
  /** The fields that the flags announce: the will's properties, topic and payload, the user name and the password. */
  readonly rest?: string;
}

/** The property Request Problem Information = 0 (3.1.2.11.7). It turns off reason strings, so that error packets are predictable. */
const NO_WORDS = "17 00";

/** Builds a CONNECT packet (3.1). */
export function connectPacket(id: string, options: ConnectOptions = {}): Buffer {
  const { flags = 0x02, keepAlive = 0, properties: asked = "", rest = "" } = options;
  const head = Buffer.from([5, flags, keepAlive >> 8, keepAlive & 255]);
  return packet(0x10, text("MQTT"), head, properties(`${NO_WORDS} ${asked}`), text(id), bytes(rest));
}

/** The limits in every CONNACK of this server: Receive Maximum, Maximum Packet Size and Topic Alias Maximum (3.2.2.3). */
const LIMITS = { receiveMax: "21 ff ff", packetBytesMax: "27 0f ff ff ff", topicAliasMax: "22 00 40" };

/** Builds a successful CONNACK (3.2). Extra properties go in `first`, `middle` or `last`, to match the server's order. */
export function connack(sessionPresent: 0 | 1, { first = "", middle = "", last = "" } = {}): Buffer {
  const { receiveMax, packetBytesMax, topicAliasMax } = LIMITS;
  const all = `${first} ${receiveMax} ${packetBytesMax} ${middle} ${topicAliasMax} ${last}`;
  return packet(0x20, Buffer.from([sessionPresent, 0]), properties(all));
}

/** Opens a connection, sends CONNECT and expects a successful CONNACK. */
export async function connected(port: number, id: string, options: ConnectOptions = {}): Promise<RawClient> {
  const client = await RawClient.open(port);
  client.send(connectPacket(id, options));
  await client.expect(connack(0));
  return client;
}

/** The CONNECT options for a persistent session that lasts an hour. */
export const KEPT: ConnectOptions = { flags: 0x00, properties: "11 00 00 0e 10" };

export interface PublishOptions {
  /** The packet id. Giving one makes the publish QoS 1, unless `qos` says otherwise. */
  readonly id?: number;
  readonly qos?: 0 | 1 | 2;
  readonly retain?: boolean;
  readonly dup?: boolean;
  readonly properties?: string;
}

/** Builds a PUBLISH packet (3.3), which has the same format in both directions. */
export function publishPacket(topic: string, payload: string | Buffer, options: PublishOptions = {}): Buffer {
  const { id = 0, qos = id === 0 ? 0 : 1, retain = false, dup = false, properties: own = "" } = options;
  const first = 0x30 | (dup ? 8 : 0) | (qos << 1) | (retain ? 1 : 0);
  const idBytes = qos === 0 ? [] : [Buffer.from([id >> 8, id & 255])];
  return packet(first, text(topic), ...idBytes, properties(own), Buffer.from(payload));
}

/** Builds a SUBSCRIBE packet (3.8) from filters and their options. */
export function subscribePacket(
  id: number,
  filters: readonly (readonly [filter: string, options: number])[],
  own = "",
): Buffer {
  const asked = filters.map(([filter, options]) => Buffer.concat([text(filter), Buffer.from([options])]));
  return packet(0x82, Buffer.from([id >> 8, id & 255]), properties(own), ...asked);
}

/** Subscribes to one filter, and expects a SUBACK that grants the requested QoS. */
export async function subscribe(client: RawClient, filter: string, options: number, own = ""): Promise<void> {
  client.send(subscribePacket(1, [[filter, options]], own));
  await client.expect(Buffer.from([0x90, 4, 0, 1, 0, options & 3]));
}

/** Publishes at QoS 1, and expects a successful PUBACK, whether or not there is a subscriber (3.4.2.1). */
export async function publish(
  client: RawClient,
  topic: string,
  payload: string,
  options: Omit<PublishOptions, "id" | "qos"> = {},
): Promise<void> {
  client.send(publishPacket(topic, payload, { ...options, id: 0x7777 }));
  await client.expect("40 02 77 77");
}
