/** The hour's MQTT clients, all at QoS 1. */
import type { Socket } from "node:net";
import {
  CONNACK,
  PacketReader,
  PUBACK,
  PUBLISH,
  packet,
  pubackPacket,
  publishPacket,
  readPublish,
  SUBACK,
  text,
} from "../../../lib/mqtt-packets.js";
import { drainSocket } from "../../clients/drain-socket.js";
import { connectMqtt, type MqttSocket } from "../../clients/mqtt-socket.js";
import { messageIn, readingOf, topicOf } from "../readings.js";
import { type Begin, comeAndGo, detach, joinAll, type Send, type Stage } from "./stage.js";

const PACKET_IDS = 65_535;
const DISCONNECT = packet(0xe0);
/** A visitor stays so long after its message has come back, in which a second copy would be seen. */
const VISIT_MS = 1_000;

/** A publisher with a kept session for each topic. */
async function publishers({ kind, flow, mqtt, plan }: Stage): Promise<Send> {
  const sockets: Socket[] = [];
  const onPacket = (firstByte: number): void => {
    if (firstByte >> 4 === PUBACK) flow.acknowledge();
  };
  const onClose = (): void => flow.fail("a publisher's connection was closed");
  await joinAll(flow.topics, async (at) => {
    const clientId = `${kind}-publisher-${at}`;
    sockets[at] = (await connectMqtt({ ...mqtt, clientId, isClean: false, onPacket, onClose })).socket;
  });
  return (message, topic) => {
    const payload = Buffer.from(readingOf(message, topic, plan.noiseBytes));
    const packetId = 1 + (Math.floor(message / flow.topics) % PACKET_IDS);
    sockets[topic]?.write(publishPacket(topicOf(kind, topic), payload, packetId));
  };
}

/** Once it has left it neither takes nor acknowledges a message, so the node has to send that again, and no other. */
async function subscriber(
  { kind, flow, mqtt }: Stage,
  at: number,
  take: (message: number) => void,
): Promise<MqttSocket & { leave(): void }> {
  let hasLeft = false;
  const client = await connectMqtt({
    ...mqtt,
    clientId: `${kind}-subscriber-${at}`,
    isClean: false,
    onPacket(firstByte, body, answers) {
      if (hasLeft || firstByte >> 4 !== PUBLISH) return;
      const { qos, packetId, payloadAt } = readPublish(firstByte, body);
      if (qos === 1) answers.push(pubackPacket(packetId));
      else flow.fail("a delivery was not at QoS 1");
      take(messageIn(body.toString("latin1", payloadAt)));
    },
    onClose() {
      if (!hasLeft) flow.fail("a subscriber's connection was closed");
    },
  });
  const leave = (): void => {
    hasLeft = true;
    client.socket.end(DISCONNECT);
  };
  return { ...client, leave };
}

export const pairs: Begin = async (stage) => {
  await joinAll(stage.flow.topics, async (at) => {
    const { subscribe } = await subscriber(stage, at, stage.flow.reader(at));
    await subscribe(`${stage.kind}/${at}/#`, 1);
  });
  return publishers(stage);
};

/** They subscribe only once, so a session that the node has forgotten shows as a loss. */
export const sessions: Begin = async (stage) => {
  await joinAll(stage.flow.topics, (at) => {
    const take = stage.flow.reader(at);
    return comeAndGo(stage, at, async (backMs) => {
      const { subscribe, leave } = await subscriber(stage, at, (message) => take(message, backMs));
      if (backMs === 0) await subscribe(topicOf(stage.kind, at), 1);
      return leave;
    });
  });
  return publishers(stage);
};

/** CONNECT of MQTT 5.0 (3.1) with Clean Start and a Session Expiry Interval, which 3.1.1 does not have. */
function expiringConnect(clientId: string, seconds: number): Buffer {
  const properties = Buffer.from([5, 0x11, 0, 0, 0, 0]);
  properties.writeUInt32BE(seconds, 2);
  return packet(0x10, text("MQTT"), Buffer.from([5, 0x02, 0, 0]), properties, text(clientId));
}

/** Connects, subscribes, publishes, and waits for its own message. Every second one leaves without a DISCONNECT. */
async function visit({ kind, flow, mqtt, plan }: Stage, message: number, topic: number): Promise<void> {
  const take = flow.reader(message, message + 1);
  const name = text(topicOf(kind, topic));
  const idWithoutProperties = Buffer.from([0, 1, 0]);
  let hasLeft = false;
  const leave = (): void => {
    hasLeft = true;
    if (message % 2 === 0) socket.end(DISCONNECT);
    else socket.destroy();
  };
  const onPublish = (firstByte: number, body: Buffer): void => {
    const { packetId, payloadAt } = readPublish(firstByte, body);
    socket.write(pubackPacket(packetId));
    const heard = messageIn(body.toString("latin1", payloadAt));
    // After a long stall, two visitors of one topic may be there at once.
    if (heard !== message && heard % flow.topics === topic) return;
    take(heard);
    answered();
  };
  let awaited = 2;
  const answered = (): void => {
    awaited -= 1;
    if (awaited === 0) setTimeout(leave, VISIT_MS);
  };
  const packets = new PacketReader((firstByte, body) => {
    const type = firstByte >> 4;
    if (hasLeft) return;
    if (type === PUBLISH) onPublish(firstByte, body);
    else if (type === CONNACK && body[1] === 0)
      socket.write(packet(0x82, idWithoutProperties, name, Buffer.from([1])));
    else if (type === SUBACK && body.at(-1) === 1) {
      const payload = Buffer.from(readingOf(message, topic, plan.noiseBytes));
      socket.write(packet(0x32, name, idWithoutProperties, payload));
    } else if (type === PUBACK && (body[2] ?? 0) < 0x80) {
      flow.acknowledge();
      answered();
    } else flow.fail(`a visitor got the packet ${packet(firstByte, body).toString("hex", 0, 8)}`);
  });
  const socket: Socket = await drainSocket(mqtt, {
    onBytes: (buffer, length) => packets.feed(buffer.subarray(0, length)),
    onClose() {
      if (!hasLeft) flow.fail("a visitor's connection was closed");
    },
  });
  socket.write(expiringConnect(`visitor-${message}`, Math.ceil(plan.cycleSeconds)));
}

export const visitors: Begin = async (stage) => (message, topic) =>
  detach(stage, visit(stage, message, topic));
