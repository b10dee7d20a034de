/** An in-memory connection, seen from the device. It records what the server writes, even if that never arrives. */
import { Duplex } from "node:stream";
import {
  CONNACK,
  PacketReader,
  PUBACK,
  PUBCOMP,
  PUBREC,
  PUBREL,
  packet,
  SUBACK,
} from "../../load/lib/mqtt-packets.ts";
import type { Clock } from "../../src/base/runtime/clock.ts";
import type { ConnectionRecord, History, Message, Publish, Request } from "./history.ts";
import { publishBody } from "./packets.ts";
import { costMs } from "./program.ts";

const PINGRESP = 13;
/** The most that one read from a socket returns. */
const CHUNK_BYTES = 65_536;
const ANSWERS: Readonly<Record<number, Request["kind"]>> = {
  [CONNACK]: "CONNECT",
  [SUBACK]: "SUBSCRIBE",
  [PINGRESP]: "PINGREQ",
  [PUBREL]: "PUBREC",
};

export interface LinkListener {
  received(first: number, body: Buffer): void;
  /** Called when the server has closed the connection. */
  closed(): void;
}

export class Link {
  readonly record: ConnectionRecord;
  /** The server's end of the connection. */
  readonly stream: Duplex;
  readonly #history: History;
  readonly #clock: Clock;
  readonly #unacknowledged = new Map<number, Publish>();
  #isUp = true;

  constructor(record: ConnectionRecord, history: History, clock: Clock, listener: LinkListener) {
    this.record = record;
    this.#history = history;
    this.#clock = clock;
    const deliver = (task: () => void): void => {
      if (this.#isUp) clock.after(record.device.latencyMs, () => this.#isUp && task());
    };
    const written = new PacketReader((first, body) => this.#written(first >> 4, body));
    const arrived = new PacketReader((first, body) => this.#isUp && listener.received(first, body));
    this.stream = new Duplex({
      allowHalfOpen: true,
      // The default depends on Node's version, and a seed must mean the same on all of them.
      highWaterMark: CHUNK_BYTES,
      read: () => undefined,
      write: (chunk: Buffer, _, done) => {
        const bytes = Buffer.from(chunk);
        written.feed(bytes);
        deliver(() => arrived.feed(bytes));
        done();
      },
    });
    for (const event of ["finish", "close"]) this.stream.on(event, () => deliver(() => listener.closed()));
  }

  send(bytes: Buffer): void {
    if (!this.#isUp || this.stream.destroyed || bytes.length === 0) return;
    this.record.lastSentMs = this.#clock.monotonicMs();
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES)
      this.stream.push(bytes.subarray(at, at + CHUNK_BYTES));
  }

  request(kind: Request["kind"], bytes: Buffer): void {
    this.record.requests.push({ kind, sent: this.#history.note(this.record.name, `sends ${kind}`) });
    this.send(bytes);
  }

  /** Records a PUBLISH of `message` and returns its bytes, which the caller must send. */
  publishPacket(message: Message, isDup: boolean): Buffer {
    const { record } = this;
    const body = publishBody(record.device, message);
    const bodyBytes = body.length;
    const publish = {
      message,
      connection: record,
      isDup,
      bodyBytes,
      costMs: costMs(record.device.user, 1, bodyBytes),
    };
    record.publishes.push(publish);
    message.publishes.push(publish);
    if (message.qos > 0) this.#unacknowledged.set(message.packetId, publish);
    const verb = message.publishes.length === 1 ? "sends" : `resends${isDup ? " with DUP" : ""}`;
    this.#history.note(record.name, `${verb} at QoS ${message.qos}`, message.number);
    return packet(0x30 | (isDup ? 8 : 0) | (message.qos << 1), body);
  }

  /** Ends the device's use of the connection. After `silence`, the server is not told. */
  leave(how: string): void {
    this.#isUp = false;
    this.record.left = { ...this.#history.note(this.record.name, `leaves: ${how}`), how };
    if (how === "reset") this.stream.destroy(new Error("ECONNRESET"));
    else if (how !== "silence") this.stream.push(null);
  }

  #written(type: number, body: Buffer): void {
    const { name, requests } = this.record;
    if (type === PUBACK || type === PUBREC) {
      const publish = this.#unacknowledged.get(body.readUInt16BE(0));
      const reason = body[2] ?? 0;
      const event = reason < 0x80 ? "is acknowledged" : `is refused with 0x${reason.toString(16)}`;
      const moment = this.#history.note(name, event, publish?.message.number);
      if (publish === undefined)
        this.#history.errors.push(`${name} gets an acknowledgement that it does not expect`);
      else publish.acknowledged = { ...moment, reason };
      this.#unacknowledged.delete(body.readUInt16BE(0));
    } else if (type !== PUBCOMP) {
      const request = requests.find(({ kind, answered }) => kind === ANSWERS[type] && answered === undefined);
      if (request === undefined) return;
      const reason = (type === CONNACK ? body[1] : type === SUBACK ? body.at(-1) : 0) ?? 0;
      request.answered = {
        ...this.#history.note(name, `gets the answer ${reason} to ${request.kind}`),
        reason,
      };
    }
  }
}
