/**
 * A connection of MQTT 5.0 that leaves each PUBLISH as bytes. The mqtt package would reorder user properties, and reads
 * too slowly for mosquitto, which drops what a client does not take at once.
 */
import { connect as connectTcp, isIP } from "node:net";
import type { Duplex } from "node:stream";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { generate, type IConnackPacket, type Packet, parser } from "mqtt-packet";
import WebSocket, { createWebSocketStream } from "ws";

export interface Message {
  readonly topic: string;
  readonly qos: number;
  /** As on the wire, with their length before them. */
  readonly properties: Buffer;
  readonly payload: Buffer;
}

export interface Dialling {
  readonly url: URL;
  readonly tls: Pick<ConnectionOptions, "secureContext" | "ca" | "cert" | "key">;
  readonly headers?: Readonly<Record<string, string>>;
  readonly username: string | undefined;
  readonly password: string | undefined;
}

const VERSION = { protocolVersion: 5 } as const;
const PUBLISH = 3;
const RETAIN = 1;
const ID_MAX = 65_535;
const SILENCE_MS_MAX = 30_000;

/** A Variable Byte Integer (MQTT 5.0, 1.5.5) and the place after it; `undefined` if the bytes end first. */
function lengthAt(bytes: Buffer, start: number): readonly [length: number, end: number] | undefined {
  let length = 0;
  for (let at = start; at < bytes.length; at += 1) {
    const byte = bytes.readUInt8(at);
    length += (byte & 0x7f) * 128 ** (at - start);
    if (byte < 0x80) return [length, at + 1];
    if (at === start + 3) throw new Error("the answer is not MQTT");
  }
  return undefined;
}

function lengthBytes(length: number): number[] {
  return length < 0x80 ? [length] : [(length % 128) | 0x80, ...lengthBytes(Math.floor(length / 128))];
}

function dial({ url, tls, headers }: Dialling): Duplex {
  if (url.protocol.startsWith("ws"))
    return createWebSocketStream(new WebSocket(url, "mqtt", { ...tls, headers: { ...headers } }));
  const host = url.hostname.replace(/^\[(.*)\]$/, "$1");
  if (url.protocol === "mqtt:") return connectTcp({ host, port: Number(url.port || 1883), noDelay: true });
  const name = isIP(host) === 0 ? { servername: host } : {};
  return connectTls({ host, port: Number(url.port || 8883), ...name, ...tls }).setNoDelay();
}

export class Wire {
  /** Takes the messages with the retain flag. */
  onRetained: (message: Message) => void = () => undefined;
  /** Takes the packets other than PUBLISH. */
  onPacket: (packet: Packet) => void = () => undefined;
  readonly #stream: Duplex;
  readonly #parser = parser(VERSION);
  #chunks: Buffer[] = [];
  /** Bytes that have to come before the next packet is whole. */
  #lacking = 0;
  #failure: Error | undefined;
  #wake: () => void = () => undefined;
  #lastId = 0;
  #heardAtMs = performance.now();

  private constructor(stream: Duplex) {
    this.#stream = stream;
    this.#parser.on("packet", (packet) => this.#take(packet));
    this.#parser.on("error", () => this.#fail(new Error("the answer is not MQTT 5.0")));
    stream.on("data", (chunk: Buffer) => this.#read(chunk));
    stream.on("error", (error) => this.#fail(error));
    for (const end of ["end", "close"])
      stream.on(end, () => this.#fail(new Error("the connection was closed")));
  }

  /** The CONNACK may be a refusal. Throws the errors of the socket. */
  static async open(dialling: Dialling, clientId: string): Promise<{ wire: Wire; connack: IConnackPacket }> {
    const wire = new Wire(dial(dialling));
    const { username, password } = dialling;
    const answers: IConnackPacket[] = [];
    wire.onPacket = (packet) => packet.cmd === "connack" && answers.push(packet);
    wire.send({
      cmd: "connect",
      ...VERSION,
      clientId,
      clean: true,
      keepalive: 600,
      ...(username !== undefined && { username }),
      ...(password !== undefined && { password: Buffer.from(password) }),
      // Without it mosquitto has 20 messages in flight, and drops all but 1,000 of the others.
      properties: { receiveMaximum: ID_MAX },
    });
    await wire
      .until(() => answers.length > 0)
      .catch((error: unknown) => {
        wire.#stream.destroy();
        throw error;
      });
    return { wire, connack: answers[0] as IConnackPacket };
  }

  nextId(): number {
    this.#lastId = (this.#lastId % ID_MAX) + 1;
    return this.#lastId;
  }

  /** In one write. */
  send(...packets: readonly Packet[]): void {
    this.#stream.write(Buffer.concat(packets.map((packet) => generate(packet, VERSION))));
  }

  /** Publishes with the retain flag, in one write. Gives the packet identifiers, with 0 for QoS 0. */
  retain(messages: readonly Message[]): readonly number[] {
    const ids = messages.map(({ qos }) => (qos > 0 ? this.nextId() : 0));
    const parts = messages.flatMap(({ topic, qos, properties, payload }, at) => {
      const [name, id = 0] = [Buffer.from(topic), ids[at]];
      const tail = qos > 0 ? [id >> 8, id & 0xff] : [];
      const length = 2 + name.length + tail.length + properties.length + payload.length;
      const head = [
        (PUBLISH << 4) | (qos << 1) | RETAIN,
        ...lengthBytes(length),
        name.length >> 8,
        name.length & 0xff,
      ];
      return [Buffer.from(head), name, Buffer.from(tail), properties, payload];
    });
    this.#stream.write(Buffer.concat(parts));
    return ids;
  }

  /** Waits for the condition; gives false if nothing comes for `quietMs` first. Throws if the connection fails or stays silent. */
  async until(isDone: () => boolean, quietMs: number = SILENCE_MS_MAX): Promise<boolean> {
    const sinceMs = performance.now();
    while (!isDone()) {
      if (this.#failure !== undefined) throw this.#failure;
      const leftMs = Math.max(sinceMs, this.#heardAtMs) + quietMs - performance.now();
      if (leftMs <= 0 && performance.now() - this.#heardAtMs >= SILENCE_MS_MAX)
        throw new Error(`no answer came for ${SILENCE_MS_MAX / 1000} s`);
      if (leftMs <= 0) return false;
      let timer: NodeJS.Timeout | undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        timer = setTimeout(resolve, leftMs);
      });
      clearTimeout(timer);
    }
    return true;
  }

  close(): void {
    if (this.#failure !== undefined) this.#stream.destroy();
    else this.#stream.end(generate({ cmd: "disconnect" }, VERSION), () => this.#stream.destroy());
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#wake();
  }

  #read(chunk: Buffer): void {
    this.#heardAtMs = performance.now();
    this.#chunks.push(chunk);
    this.#lacking -= chunk.length;
    if (this.#lacking > 0) return;
    try {
      this.#split(Buffer.concat(this.#chunks));
    } catch {
      this.#fail(new Error("the answer is not MQTT 5.0"));
    }
    this.#wake();
  }

  #split(bytes: Buffer): void {
    for (let start = 0; ; ) {
      const [length, body] = lengthAt(bytes, start + 1) ?? [1, bytes.length];
      this.#lacking = body + length - bytes.length;
      if (this.#lacking > 0) {
        this.#chunks = [bytes.subarray(start)];
        return;
      }
      const first = bytes.readUInt8(start);
      if (first >> 4 === PUBLISH) this.#takePublish(first, bytes.subarray(body, body + length));
      else this.#parser.parse(bytes.subarray(start, body + length));
      start = body + length;
    }
  }

  #takePublish(flags: number, body: Buffer): void {
    const qos = (flags >> 1) & 3;
    const topicEnd = 2 + body.readUInt16BE(0);
    const start = qos > 0 ? topicEnd + 2 : topicEnd;
    const [length, after] = lengthAt(body, start) ?? [0, body.length];
    if (qos > 0)
      this.send({
        cmd: qos === 1 ? "puback" : "pubrec",
        messageId: body.readUInt16BE(topicEnd),
        reasonCode: 0,
      });
    if ((flags & RETAIN) === 0) return;
    const topic = body.toString("utf8", 2, topicEnd);
    this.onRetained({
      topic,
      qos,
      properties: body.subarray(start, after + length),
      payload: body.subarray(after + length),
    });
  }

  #take(packet: Packet): void {
    if (packet.cmd === "pubrel")
      this.send({ cmd: "pubcomp", messageId: packet.messageId ?? 0, reasonCode: 0 });
    else if (packet.cmd === "disconnect")
      this.#fail(
        new Error(`it ended the connection with the code 0x${(packet.reasonCode ?? 0).toString(16)}`),
      );
    else this.onPacket(packet);
  }
}
