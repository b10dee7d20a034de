/**
 * Publishers that wait for acknowledgements, one for MQTT and one for NATS JetStream. Each copies a prepared packet for
 * every message, so that generating the load costs the same CPU time for both servers.
 */
import type { Socket } from "node:net";
import { drainSocket } from "../../lib/drain-socket.ts";
import { PUBACK, PUBLISH, publishPacket } from "../../lib/mqtt-packets.ts";
import { connectMqtt } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { numberedPayload, SEQUENCE_AT, SEQUENCE_DIGITS, WARM_UP_BASE, writeSequence } from "./sequence.ts";

export type Protocol = "mqtt" | "nats";

export interface Target extends Address {
  readonly protocol: Protocol;
  readonly payloadBytes: number;
}

export interface ConnectionEvents {
  onAck(slot: number): void;
  /** Called after all acknowledgements of one socket read have been reported. */
  onRead(): void;
  /** Called when the run cannot continue, after an error response or a closed connection. */
  onFailure(reason: string): void;
}

/** Sends one publish for each slot, numbered from `firstSequence`. A slot is a number below `PACKET_IDS` that identifies a publish in flight. */
export type Send = (slots: readonly number[], firstSequence: number) => void;

/** Returns a sender that copies `frame` for each publish. `writeSlot` writes the publish's identifier into the copy. */
function sender(
  socket: Socket,
  frame: Buffer,
  payloadAt: number,
  writeSlot: (bytes: Buffer, payloadAt: number, slot: number) => void,
): Send {
  return (slots, firstSequence) => {
    const bytes = Buffer.allocUnsafe(frame.length * slots.length);
    for (const [index, slot] of slots.entries()) {
      const at = index * frame.length;
      frame.copy(bytes, at);
      writeSlot(bytes, at + payloadAt, slot);
      writeSequence(bytes, at + payloadAt + SEQUENCE_AT, firstSequence + index);
    }
    socket.write(bytes);
  };
}

/** Returns an MQTT 3.1.1 sender. The packet identifier is the slot plus one. */
export function mqttSender(socket: Socket, topic: string, payloadBytes: number, qos: 1 | 2): Send {
  const packet = publishPacket(topic, Buffer.from(numberedPayload(WARM_UP_BASE, payloadBytes)), 1);
  packet[0] = (PUBLISH << 4) | (qos << 1);
  return sender(socket, packet, packet.length - payloadBytes, (bytes, payloadAt, slot) =>
    bytes.writeUInt16BE(slot + 1, payloadAt - 2),
  );
}

async function openMqtt(args: Target, topic: string, events: ConnectionEvents): Promise<Send> {
  const { socket } = await connectMqtt({
    ...args,
    clientId: topic.replaceAll("/", "-"),
    onPacket(firstByte, body) {
      if (firstByte >> 4 === PUBACK) events.onAck(body.readUInt16BE(0) - 1);
    },
    onBytes: events.onRead,
    onClose: () => events.onFailure("the connection closed"),
  });
  return mqttSender(socket, topic, args.payloadBytes, 1);
}

/** Returns a parser for a NATS server's output. An acknowledgement is a JSON line whose subject ends with the slot. */
function natsReader(
  events: ConnectionEvents,
  onPing: () => void,
  onPong: () => void,
): (text: string) => void {
  let [rest, slot] = ["", 0];
  return (text) => {
    const lines = (rest + text).split("\r\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      if (line.startsWith("MSG ")) slot = Number.parseInt(line.slice(line.lastIndexOf(".") + 1), 10);
      else if (line.startsWith('{"stream"')) events.onAck(slot);
      else if (line === "PING") onPing();
      else if (line === "PONG") onPong();
      // Treat a message with headers as a failure, because NATS sends headers here only with the status "no responders".
      else if (line.startsWith("HMSG ")) events.onFailure("no stream takes the subject");
      else if (!line.startsWith("INFO ")) events.onFailure(line);
    }
    events.onRead();
  };
}

/** Sends the same frames as `jetstream().publish` of the NATS clients, with a reply subject for each slot. */
async function openNats(args: Target, subject: string, events: ConnectionEvents): Promise<Send> {
  let endGreeting: (() => void) | undefined;
  const read = natsReader(
    events,
    () => socket.write("PONG\r\n"),
    () => endGreeting?.(),
  );
  const socket: Socket = await drainSocket(args, {
    onBytes: (buffer, length) => read(buffer.toString("latin1", 0, length)),
    onClose() {
      events.onFailure("the connection closed");
      endGreeting?.();
    },
  });
  const inbox = `_INBOX.${subject}.`;
  await new Promise<void>((resolve) => {
    endGreeting = resolve;
    socket
      .setNoDelay()
      .write(`CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB ${inbox}* 1\r\nPING\r\n`);
  });
  const afterSlot = ` ${args.payloadBytes}\r\n`;
  const head = `PUB ${subject} ${inbox}${"0".repeat(SEQUENCE_DIGITS)}${afterSlot}`;
  const frame = Buffer.from(`${head}${numberedPayload(WARM_UP_BASE, args.payloadBytes)}\r\n`);
  return sender(socket, frame, head.length, (bytes, payloadAt, slot) =>
    writeSequence(bytes, payloadAt - afterSlot.length - SEQUENCE_DIGITS, slot),
  );
}

/** Connects a publisher. `channel` is an MQTT topic, or a NATS subject whose stream already exists. */
export function openPublisher(target: Target, channel: string, events: ConnectionEvents): Promise<Send> {
  return (target.protocol === "mqtt" ? openMqtt : openNats)(target, channel, events);
}
