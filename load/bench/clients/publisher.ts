/**
 * A connection whose publishes are acknowledged, over MQTT or by NATS JetStream. Both copy a prepared frame, so that neither server
 * loses more of the shared cores to its load than the other.
 */
import type { Socket } from "node:net";
import type { Account } from "../../lib/accounts.js";
import { drainSocket } from "../../lib/drain-socket.js";
import { PUBACK, PUBLISH, publishPacket } from "../../lib/mqtt-packets.js";
import { connectMqtt } from "../../lib/mqtt-socket.js";
import type { Address } from "../../lib/server.js";
import { numberedPayload, SEQUENCE_AT, SEQUENCE_DIGITS, WARM_UP_BASE, writeSequence } from "./sequence.js";

export type Protocol = "mqtt" | "nats";

export interface Target extends Address {
  readonly protocol: Protocol;
  /** For MQTT only. */
  readonly account?: Account | undefined;
  readonly payloadBytes: number;
}

export interface ConnectionEvents {
  onAck(slot: number): void;
  /** Follows the acknowledgements that one read has brought. */
  onRead(): void;
  /** The run cannot go on: an error answer, a closed connection. */
  onFailure(reason: string): void;
}

/** Sends one publish for each slot, numbered on from `firstSequence`. A slot is below `PACKET_IDS` and not in use. */
export type Send = (slots: readonly number[], firstSequence: number) => void;

/** The frame has a numbered payload. `writeSlot` gets the place where the payload of a copy begins. */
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

/** MQTT 3.1.1, where a slot is the packet identifier less one. */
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

/** Returns a function that takes what a NATS server sends. An acknowledgement is one line of JSON, whose subject ends with the slot. */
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
      // Only the answer "no responders" has headers.
      else if (line.startsWith("HMSG ")) events.onFailure("no stream takes the subject");
      else if (!line.startsWith("INFO ")) events.onFailure(line);
    }
    events.onRead();
  };
}

/** What `jetstream().publish` of NATS's clients sends, with a reply subject for each slot. */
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

/** `channel` is a topic, or a subject that has its stream already. */
export function openPublisher(target: Target, channel: string, events: ConnectionEvents): Promise<Send> {
  return (target.protocol === "mqtt" ? openMqtt : openNats)(target, channel, events);
}
