/**
 * An MQTT client on a bare socket, for tests that send and compare exact bytes. Bytes are written as hex pairs with
 * spaces between them, and text in quotes stands for its UTF-8 bytes.
 */
import { connect, type Socket } from "node:net";
import { packet, text } from "../../../../load/lib/mqtt-packets.ts";
import { PATIENCE_MS } from "../../../support/until.ts";

export { packet, text };

/** Parses a script such as `"10 05 'ab' 00"` into bytes. */
export function bytes(script: string): Buffer {
  const parts = script.match(/'[^']*'|[0-9a-fA-F]{2}|\S+/g) ?? [];
  return Buffer.concat(
    parts.map((part) => {
      if (part.startsWith("'")) return Buffer.from(part.slice(1, -1));
      if (!/^[0-9a-fA-F]{2}$/.test(part)) throw new Error(`neither a byte nor a text: ${part}`);
      return Buffer.from(part, "hex");
    }),
  );
}

export class RawClient {
  readonly #socket: Socket;
  #received = Buffer.alloc(0);
  #isEnded = false;
  #changed: () => void = () => undefined;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("data", (chunk: Buffer) => {
      this.#received = Buffer.concat([this.#received, chunk]);
      this.#changed();
    });
    const end = (): void => {
      this.#isEnded = true;
      this.#changed();
    };
    socket.on("error", end).on("end", end).on("close", end);
  }

  static async open(port: number): Promise<RawClient> {
    const socket = connect({ host: "127.0.0.1", port, noDelay: true });
    await new Promise((resolve, reject) => socket.once("connect", resolve).once("error", reject));
    return new RawClient(socket);
  }

  /** Opens a connection, sends CONNECT and expects a successful CONNACK. */
  static async connected(port: number, id: string, keepAlive = 0): Promise<RawClient> {
    const client = await RawClient.open(port);
    client.send(connectPacket(id, keepAlive));
    await client.expect("20 02 00 00");
    return client;
  }

  send(script: string | Buffer): void {
    this.#socket.write(typeof script === "string" ? bytes(script) : script);
  }

  /** Publishes at QoS 1 in MQTT 3.1.1, and expects the PUBACK as the next packet. */
  async publish(topic: string, payload: string | Buffer, id = 1, flags = 0): Promise<void> {
    this.send(publishPacket(topic, payload, id, flags));
    await this.expect(Buffer.from([0x40, 2, id >> 8, id & 255]));
  }

  /** Expects the next bytes to be exactly these. */
  async expect(script: string | Buffer): Promise<void> {
    const wanted = typeof script === "string" ? bytes(script) : script;
    const received = await this.take(wanted.length);
    if (!received.equals(wanted)) throw new Error(`received ${hex(received)}, not ${hex(wanted)}`);
  }

  /** Waits for the next `length` bytes and returns them. */
  async take(length: number): Promise<Buffer> {
    await this.#until(
      () => this.#received.length >= length,
      () => `received ${hex(this.#received)}, wanted ${length} bytes`,
    );
    const taken = this.#received.subarray(0, length);
    this.#received = this.#received.subarray(length);
    return taken;
  }

  /** Waits for the next whole packet and returns it. */
  async takePacket(): Promise<Buffer> {
    let headerBytes = 2;
    let length = 0;
    await this.#until(
      () => this.#received.length >= 2,
      () => "no packet came",
    );
    for (let factor = 1, at = 1; ; at += 1, factor *= 128) {
      const digit = this.#received[at] ?? 0;
      length += (digit & 127) * factor;
      headerBytes = at + 1;
      if (digit < 128) break;
    }
    return this.take(headerBytes + length);
  }

  /** Sends PINGREQ, and expects no other packet before the PINGRESP. */
  async expectNothing(): Promise<void> {
    this.send("c0 00");
    await this.expect("d0 00");
  }

  /** Expects the server to close the connection without sending anything more. */
  async expectClosed(): Promise<void> {
    await this.#until(
      () => this.#isEnded,
      () => "the connection was not closed",
    );
    if (this.#received.length > 0) throw new Error(`received ${hex(this.#received)} before the end`);
  }

  /** Half-closes the connection and waits for the server to close it, ignoring any further data. */
  async leave(): Promise<void> {
    this.#socket.end();
    await this.#until(
      () => this.#isEnded,
      () => "the connection was not closed",
    );
  }

  get receivedBytes(): number {
    return this.#received.length;
  }

  /** Stops reading, so that the server's writes pile up. */
  stall(): void {
    this.#socket.pause();
  }

  read(): void {
    this.#socket.resume();
  }

  /** Resets the connection once all sent data has reached the operating system. */
  dropWhenSent(): void {
    this.#socket.write("", () => this.#socket.resetAndDestroy());
  }

  /** Closes the connection without DISCONNECT. */
  drop(): void {
    this.#socket.destroy();
  }

  #until(condition: () => boolean, complaint: () => string): Promise<void> {
    if (condition()) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(complaint())), PATIENCE_MS);
      this.#changed = () => {
        if (!condition() && !this.#isEnded) return;
        clearTimeout(timer);
        this.#changed = () => undefined;
        if (condition()) resolve();
        else reject(new Error(`closed: ${complaint()}`));
      };
      if (this.#isEnded) this.#changed();
    });
  }
}

function hex(received: Buffer): string {
  return received.toString("hex").replace(/(..)(?=.)/g, "$1 ");
}

/** Prefixes the body with its length as a variable byte integer (MQTT 5.0, 1.5.5). */
export function measured(body: Buffer): Buffer {
  return packet(0, body).subarray(1);
}

/** Builds an MQTT 3.1.1 CONNECT with a clean session. */
export function connectPacket(id: string, keepAlive = 0): Buffer {
  return packet(0x10, text("MQTT"), Buffer.from([4, 2, keepAlive >> 8, keepAlive & 255]), text(id));
}

/** Builds a CONNECT with a will. */
export function connectWithWill(id: string, topic: string, payload: string, flags = 0x06): Buffer {
  return packet(0x10, text("MQTT"), Buffer.from([4, flags, 0, 0]), text(id), text(topic), text(payload));
}

/** Builds a PUBLISH, at QoS 1 if it has a packet id. */
export function publishPacket(topic: string, payload: string | Buffer, id = 0, flags = 0): Buffer {
  const idBytes = id === 0 ? [] : [Buffer.from([id >> 8, id & 255])];
  return packet(0x30 | flags | (id === 0 ? 0 : 2), text(topic), ...idBytes, Buffer.from(payload));
}

/** Builds a SUBSCRIBE for several filters at one QoS. */
export function subscribePacket(id: number, qos: number, ...filters: readonly string[]): Buffer {
  const asked = filters.map((filter) => Buffer.concat([text(filter), Buffer.from([qos])]));
  return packet(0x82, Buffer.from([id >> 8, id & 255]), ...asked);
}
