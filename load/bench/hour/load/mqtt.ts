/** The MQTT clients of the one-hour benchmark, which all use QoS 1. */
import type { Socket } from "node:net";
import {
  NO_PROPERTIES,
  PACKET_IDS,
  PUBACK,
  PUBLISH,
  packet,
  pubackPacket,
  publishPacket,
  readPublish,
} from "../../../lib/mqtt-packets.ts";
import { connectMqtt, type MqttSocket } from "../../../lib/mqtt-socket.ts";
import { messageIn, readingOf, topicOf } from "../readings.ts";
import { type Begin, comeAndGo, detach, joinAll, type Send, type Stage } from "./stage.ts";

const DISCONNECT = packet(0xe0);
/** How long a short-lived client stays after receiving its message, so that it would notice a duplicate. */
const VISIT_MS = 1_000;

/** Connects one publisher with a persistent session for each topic. */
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

/** Connects a subscriber. After `leave` is called, it ignores new messages, so the node must redeliver exactly the ignored messages. */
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

/** Starts clients that reconnect without resubscribing, so a lost session shows up as lost messages. */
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

/** The property Session Expiry Interval of MQTT 5.0 (3.1.2.11.2). */
function sessionExpiry(seconds: number): Buffer {
  const property = Buffer.from([0x11, 0, 0, 0, 0]);
  property.writeUInt32BE(seconds, 1);
  return property;
}

/** Connects, subscribes, publishes, and waits for its own message. Every second client closes without DISCONNECT. */
async function visit({ kind, flow, mqtt, plan }: Stage, message: number, topic: number): Promise<void> {
  const take = flow.reader(message, message + 1);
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
    // After a long stall, two short-lived clients may be subscribed to the same topic at once.
    if (heard !== message && heard % flow.topics === topic) return;
    take(heard);
    answered();
  };
  let awaited = 2;
  const answered = (): void => {
    awaited -= 1;
    if (awaited === 0) setTimeout(leave, VISIT_MS);
  };
  const { socket, subscribe } = await connectMqtt({
    ...mqtt,
    clientId: `visitor-${message}`,
    properties: sessionExpiry(Math.ceil(plan.cycleSeconds)),
    onPacket(firstByte, body) {
      if (hasLeft) return;
      if (firstByte >> 4 === PUBLISH) onPublish(firstByte, body);
      else if (firstByte >> 4 === PUBACK && (body[2] ?? 0) < 0x80) {
        flow.acknowledge();
        answered();
      } else flow.fail(`a visitor got the packet ${packet(firstByte, body).toString("hex", 0, 8)}`);
    },
    onClose() {
      if (!hasLeft) flow.fail("a visitor's connection was closed");
    },
  });
  await subscribe(topicOf(kind, topic), 1);
  const payload = Buffer.from(readingOf(message, topic, plan.noiseBytes));
  socket.write(publishPacket(topicOf(kind, topic), payload, 1, NO_PROPERTIES));
}

export const visitors: Begin = async (stage) => (message, topic) =>
  detach(stage, visit(stage, message, topic));
