/**
 * A minimal MQTT client for bridges and the mosquitto import. It sends and receives packets on one
 * connection, with no session state and no retransmission. `mqtt-packet` encodes and decodes all packets
 * except PUBLISH and PUBACK (see publish.ts).
 */
import type { Duplex } from "node:stream";
import { generate, type IConnectPacket, type Packet, type Parser, parser, writeToStream } from "mqtt-packet";
import { limits } from "../../base/limits/limits.ts";
import { publishBytesMax } from "../mqtt/packets/fixed-header.ts";
import { Framer } from "../mqtt/packets/framer.ts";
import { variableInteger } from "../mqtt/packets/packet-writer.ts";
import { LEVEL_5, PacketType, packetType } from "../mqtt/packets/protocol.ts";
import { decodeClientPublish, type Publish, pubackOf } from "./publish.ts";

// Disable the number cache of `mqtt-packet`, which would allocate 65,536 buffers.
writeToStream.cacheNumbers = false;

export interface ClientListener {
  /** Called for each received PUBLISH. The listener must acknowledge it with `MqttClient.acknowledge`. */
  publish(publish: Publish): void;
  /**
   * Called for received packets other than PUBLISH and PUBREL. `MqttClient` responds to PUBREL itself. The
   * first packet is always CONNACK.
   */
  packet(packet: Packet): void;
  /**
   * Called once when the connection closes, after all other calls. `error` is `null` if there was no error.
   */
  closed(error: Error | null): void;
}

const PACKET_ID_MAX = 65_535;
const PUBLISH_BYTES_MAX = publishBytesMax(LEVEL_5, limits.payloadBytesMax);

export class MqttClient {
  /**
   * The total number of bytes received. It shows that the broker is alive even in the middle of a long
   * packet.
   */
  bytesRead = 0;
  readonly #stream: Duplex;
  readonly #listener: ClientListener;
  readonly #version: { readonly protocolVersion: 4 | 5 };
  readonly #framer: Framer;
  readonly #parser: Parser;
  /** The queued packets. A microtask sends them in a single write. */
  #pending: Buffer[] = [];
  #written: (() => void)[] = [];
  #lastId = 0;
  #error: Error | null = null;

  /** Starts reading from `stream` and sends the CONNECT packet. */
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
        // Keep only the start of a message that no node could store, because it may be as large as 256 MiB.
        const isOversized = packetType(first) === PacketType.Publish && length > PUBLISH_BYTES_MAX;
        return isOversized ? limits.refusedPublishBytesMax : length;
      },
      frame: (first, bytes, start, end, skipped) => this.#frame(first, bytes, start, end, skipped),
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

  /**
   * Returns the next packet identifier. Identifiers wrap around, so the caller must skip any that are still
   * in flight.
   */
  nextId(): number {
    this.#lastId = (this.#lastId % PACKET_ID_MAX) + 1;
    return this.#lastId;
  }

  send(packet: Packet): void {
    this.write(generate(packet, this.#version));
  }

  /**
   * Queues an encoded packet for sending. `written` is called once the operating system has accepted the
   * bytes.
   */
  write(packet: Buffer, written?: () => void): void {
    if (written !== undefined) this.#written.push(written);
    if (this.#pending.push(packet) === 1) queueMicrotask(() => this.#flush());
  }

  acknowledge({ qos, packetId }: Pick<Publish, "qos" | "packetId">): void {
    if (qos === 1) this.write(pubackOf(packetId));
    else if (qos === 2) this.send({ cmd: "pubrec", messageId: packetId, reasonCode: 0 });
  }

  /** Pauses reading after the current packet. */
  pause(): void {
    this.#framer.hold();
    this.#stream.pause();
  }

  /** Resumes reading and handles the buffered packets. Must not be called from a listener callback. */
  resume(): void {
    this.#framer.release();
    this.#stream.resume();
    this.#guarded(() => this.#framer.resume());
  }

  /**
   * Sends the queued packets and closes the connection gracefully. Further input is read and discarded,
   * because closing with unread bytes would reset the connection.
   */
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

  #frame(first: number, bytes: Buffer, start: number, end: number, skipped: number): void {
    const type = packetType(first);
    if (type === PacketType.Publish)
      this.#listener.publish(
        decodeClientPublish(this.#version.protocolVersion, first, bytes, start, end, skipped),
      );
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
    // Reject a CONNACK with a duplicate property, which `mqtt-packet` decodes as an array.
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
  return new Error("the response is not MQTT");
}
