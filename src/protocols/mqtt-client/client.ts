/**
 * The client's end of one MQTT connection, for bridges and the import: packets in, packets out. It keeps no session and repeats
 * nothing. `mqtt-packet` codes all packets but PUBLISH and its PUBACK (see publish.ts).
 */
import type { Duplex } from "node:stream";
import { generate, type IConnectPacket, type Packet, type Parser, parser, writeToStream } from "mqtt-packet";
import { Framer } from "../mqtt/packets/framer.js";
import { variableInteger } from "../mqtt/packets/packet-writer.js";
import { PacketType, packetType } from "../mqtt/packets/protocol.js";
import { type Publish, pubackOf, publishIn } from "./publish.js";

// The cache is 65,536 buffers.
writeToStream.cacheNumbers = false;

export interface ClientListener {
  /** The listener acknowledges it, with `acknowledge`. */
  publish(publish: Publish): void;
  /** Any other packet. The first one is the CONNACK. */
  packet(packet: Packet): void;
  /** Called once, and last. `error` is `null` if the connection was just closed. */
  closed(error: Error | null): void;
}

const PACKET_ID_MAX = 65_535;

export class MqttClient {
  /** Grows with each sign of life, also within a long packet. */
  bytesRead = 0;
  readonly #stream: Duplex;
  readonly #listener: ClientListener;
  readonly #version: { readonly protocolVersion: 4 | 5 };
  readonly #framer: Framer;
  readonly #parser: Parser;
  /** The packets of this turn, which go out in one write. */
  #pending: Buffer[] = [];
  #written: (() => void)[] = [];
  #lastId = 0;
  #error: Error | null = null;

  /** Sends the CONNECT. */
  constructor(stream: Duplex, connect: IConnectPacket, listener: ClientListener) {
    this.#stream = stream;
    this.#listener = listener;
    this.#version = { protocolVersion: connect.protocolVersion === 5 ? 5 : 4 };
    this.#parser = parser(this.#version)
      .on("packet", (packet) => this.#take(packet))
      .on("error", () => this.destroy(notMqtt()));
    this.#framer = new Framer({
      header: (first, length) => {
        if ((packetType(first) === PacketType.Connack) !== (this.#framer.frames === 0)) throw notMqtt();
        return length;
      },
      frame: (first, bytes, start, end) => this.#frame(first, bytes, start, end),
    });
    stream.on("data", (chunk: Buffer) => {
      this.bytesRead += chunk.length;
      this.#guarded(() => this.#framer.push(chunk));
    });
    stream.on("error", (error) => this.destroy(error));
    stream.on("end", () => this.destroy());
    stream.once("close", () => listener.closed(this.#error));
    this.send(connect);
  }

  /** The numbers wrap, so a caller with old packets under way must skip theirs. */
  nextId(): number {
    this.#lastId = (this.#lastId % PACKET_ID_MAX) + 1;
    return this.#lastId;
  }

  send(packet: Packet): void {
    this.write(generate(packet, this.#version));
  }

  /** `written` is called if the system has taken the bytes. */
  write(packet: Buffer, written?: () => void): void {
    if (written !== undefined) this.#written.push(written);
    if (this.#pending.push(packet) === 1) queueMicrotask(() => this.#flush());
  }

  acknowledge({ qos, packetId }: Pick<Publish, "qos" | "packetId">): void {
    if (qos === 1) this.write(pubackOf(packetId));
    else if (qos === 2) this.send({ cmd: "pubrec", messageId: packetId, reasonCode: 0 });
  }

  /** Takes effect after the present packet. */
  pause(): void {
    this.#framer.hold();
    this.#stream.pause();
  }

  /** Must not be called from the listener. */
  resume(): void {
    this.#framer.release();
    this.#stream.resume();
    this.#guarded(() => this.#framer.resume());
  }

  /** Sends what is pending, and reads no more packets. Closing with unread bytes would reset the connection, so they are discarded. */
  end(written?: () => void): void {
    this.#flush();
    this.#framer.stop();
    this.#framer.release();
    if (this.#stream.writable) this.#stream.end(written).resume();
    else this.destroy();
  }

  destroy(error: Error | null = null): void {
    this.#error ??= error;
    this.#framer.stop();
    this.#stream.destroy();
  }

  #guarded(read: () => void): void {
    try {
      read();
    } catch (error) {
      this.destroy(error instanceof TypeError ? error : notMqtt());
    }
  }

  #frame(first: number, bytes: Buffer, start: number, end: number): void {
    const type = packetType(first);
    if (type === PacketType.Publish)
      this.#listener.publish(publishIn(this.#version.protocolVersion, first, bytes, start, end));
    else if (type === PacketType.Puback && end - start === 2)
      this.#listener.packet({ cmd: "puback", messageId: bytes.readUInt16BE(start), reasonCode: 0 });
    else
      this.#parser.parse(
        Buffer.concat([Buffer.of(first), variableInteger(end - start), bytes.subarray(start, end)]),
      );
  }

  #take(packet: Packet): void {
    if (packet.cmd === "pubrel")
      this.send({ cmd: "pubcomp", messageId: packet.messageId ?? 0, reasonCode: 0 });
    // The package makes a list of a property that came twice.
    else if (packet.cmd === "connack" && Object.values(packet.properties ?? {}).some(Array.isArray))
      this.destroy(notMqtt());
    else this.#listener.packet(packet);
  }

  #flush(): void {
    const pending = this.#pending;
    const written = this.#written;
    this.#pending = [];
    this.#written = [];
    if (pending.length === 0 || !this.#stream.writable) return;
    this.#stream.write(Buffer.concat(pending), (error) => {
      if (!error) for (const call of written) call();
    });
  }
}

function notMqtt(): Error {
  return new Error("the answer is not MQTT");
}
