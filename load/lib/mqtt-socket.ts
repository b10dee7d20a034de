/** The fast MQTT client of the load programs. It connects and subscribes, and passes every other packet to its caller. */
import type { Socket } from "node:net";
import type { Account } from "./accounts.ts";
import { drainSocket } from "./drain-socket.ts";
import {
  CONNACK,
  connectPacket,
  NO_PROPERTIES,
  PACKET_IDS,
  PacketReader,
  PUBACK,
  PUBLISH,
  pubackPacket,
  publishPacket,
  readPublish,
  SUBACK,
  subscribePacket,
} from "./mqtt-packets.ts";
import type { Address } from "./server.ts";

export interface MqttOptions extends Address {
  readonly clientId: string;
  readonly isClean?: boolean;
  readonly account?: Account | undefined;
  /** The properties of the CONNECT. If they are given, the client uses MQTT 5.0, and otherwise 3.1.1. */
  readonly properties?: Buffer;
  /**
   * Called for each packet; `body` is valid only during the call. Packets added to `answers` are sent in one write.
   * Without this callback, nothing is parsed.
   */
  readonly onPacket?: ((firstByte: number, body: Buffer, answers: Buffer[]) => void) | undefined;
  /** Called after each read, except while a CONNACK or SUBACK is awaited. */
  readonly onBytes?: ((length: number) => void) | undefined;
  readonly onClose: (error: Error | undefined) => void;
}

export interface MqttSocket {
  readonly socket: Socket;
  /** Subscribes to a filter. Rejects unless the broker grants this QoS. */
  subscribe(filter: string, qos: 0 | 1 | 2): Promise<void>;
}

/** Connects to a broker. Rejects if the broker refuses or closes the connection. */
export async function connectMqtt(options: MqttOptions): Promise<MqttSocket> {
  const { clientId, isClean, account, properties, onPacket, onBytes, onClose } = options;
  const answers: Buffer[] = [];
  let awaited: ((code?: number) => void) | undefined;
  const reader = new PacketReader((firstByte, body) => {
    if (awaited !== undefined && firstByte >> 4 === CONNACK) awaited(body[1]);
    else if (awaited !== undefined && firstByte >> 4 === SUBACK) awaited(body.at(-1));
    else onPacket?.(firstByte, body, answers);
  });
  const socket: Socket = await drainSocket(options, {
    onBytes(buffer, length) {
      const isAnswer = awaited !== undefined;
      if (isAnswer || onPacket !== undefined) reader.feed(buffer.subarray(0, length));
      if (answers.length > 0) socket.write(Buffer.concat(answers.splice(0)));
      if (!isAnswer) onBytes?.(length);
    },
    onClose(error) {
      awaited?.();
      onClose(error);
    },
  });
  const ask = (packet: Buffer, answer: string, expected: number): Promise<void> =>
    new Promise((resolve, reject) => {
      awaited = (code) => {
        awaited = undefined;
        if (code === expected) resolve();
        else
          reject(new Error(code === undefined ? `closed before ${answer}` : `${answer} with code ${code}`));
      };
      socket.write(packet);
    });
  await ask(connectPacket(clientId, isClean, account, properties), "CONNACK", 0);
  return {
    socket,
    subscribe: (filter, qos) => ask(subscribePacket(filter, qos, properties && NO_PROPERTIES), "SUBACK", qos),
  };
}

export interface MqttDrainOptions extends Omit<MqttOptions, "onPacket"> {
  readonly filter: string;
  readonly qos: 0 | 1;
  /** Called with each payload, which is valid only during the call. A QoS 1 subscriber must set this, or it sends no acknowledgements. */
  readonly onPayload?: ((payload: Buffer) => void) | undefined;
}

/**
 * Opens an MQTT subscriber that discards its messages. Without `onPayload` it only counts bytes, which is enough if all
 * packets have the same length. Resolves when the subscription is granted.
 */
export async function openMqttDrain({
  filter,
  qos,
  onPayload,
  ...options
}: MqttDrainOptions): Promise<Socket> {
  const onPacket = (firstByte: number, body: Buffer, answers: Buffer[]): void => {
    if (firstByte >> 4 !== PUBLISH) return;
    const publish = readPublish(firstByte, body);
    onPayload?.(body.subarray(publish.payloadAt));
    if (publish.qos === 1) answers.push(pubackPacket(publish.packetId));
  };
  const { socket, subscribe } = await connectMqtt({ ...options, onPacket: onPayload && onPacket });
  await subscribe(filter, qos);
  return socket;
}

/** The timeout for a silent broker. It is long, because the machine may be busy with other work. */
const SILENCE_MS_MAX = 180_000;
/** The bit of a PUBLISH packet's first byte that makes the message retained (3.3.1.3). */
const RETAIN_FLAG = 1;

export interface BatchPublisher {
  /** Adds a publish at QoS 1 to the batch, and returns the batch's length. */
  add(topic: string, payload: Buffer, properties?: Buffer): number;
  /** Sends the batch, and waits until at most `unacknowledgedMax` publishes are in flight. Rejects if the broker closes or falls silent. */
  flush(unacknowledgedMax?: number): Promise<void>;
  close(): void;
}

/** Connects a batch publisher. If `properties` are given for its CONNECT, it uses MQTT 5.0, and each publish needs properties too. */
export async function openBatchPublisher(
  address: Address & Pick<MqttOptions, "properties"> & { readonly retain?: boolean },
  clientId: string,
): Promise<BatchPublisher> {
  const batch: Buffer[] = [];
  let [added, acknowledged] = [0, 0];
  let wake = (): void => undefined;
  const { socket } = await connectMqtt({
    ...address,
    clientId,
    onPacket(firstByte) {
      if (firstByte >> 4 === PUBACK) acknowledged += 1;
    },
    onBytes: () => wake(),
    onClose: () => wake(),
  });
  socket.on("timeout", () => socket.destroy());
  return {
    add(topic, payload, properties) {
      const packet = publishPacket(topic, payload, 1 + (added++ % PACKET_IDS), properties);
      if (address.retain) packet.writeUInt8(packet.readUInt8() | RETAIN_FLAG);
      return batch.push(packet);
    },
    async flush(unacknowledgedMax = 0) {
      socket.setTimeout(SILENCE_MS_MAX).write(Buffer.concat(batch.splice(0)));
      while (added - acknowledged > unacknowledgedMax) {
        if (socket.destroyed)
          throw new Error(`${clientId} got answers to only ${acknowledged} of ${added} publishes`);
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      }
      socket.setTimeout(0);
    },
    close: () => void socket.destroy(),
  };
}
