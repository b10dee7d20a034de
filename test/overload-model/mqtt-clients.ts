/** The model's MQTT clients, on in-memory connections. */
import { Duplex } from "node:stream";
import {
  CONNACK,
  PACKET_IDS,
  PacketReader,
  PUBACK,
  packet,
  publishPacket,
  text,
} from "../../load/lib/mqtt-packets.ts";
import type { Clock } from "../../src/base/runtime/clock.ts";
import type { MqttServer } from "../../src/protocols/mqtt/server.ts";
import type { Flood } from "./scenario.ts";

export const KEEP_ALIVE_SECONDS = 2;
const CHUNK_BYTES = 64 * 1024;
const LIGHT_PERIOD_MS = 100;
const PINGREQ = Buffer.of(0xc0, 0);
const PINGRESP = 13;

export interface Place {
  readonly name: string;
  readonly user: string;
  readonly server: MqttServer;
  readonly clock: Clock;
}

/** Opens a connection. `onRead` is called when the server wants more data. */
function connect(
  { name, user, server }: Place,
  onPacket: (type: number, body: Buffer) => void,
  onRead: () => void,
): Duplex {
  const reader = new PacketReader((first, body) => onPacket(first >> 4, body));
  const stream = new Duplex({
    highWaterMark: CHUNK_BYTES,
    read: onRead,
    write(chunk: Buffer, _, done) {
      reader.feed(Buffer.from(chunk));
      done();
    },
  });
  server.attach(stream, "127.0.0.1:1");
  stream.push(
    packet(0x10, text("MQTT"), Buffer.of(4, 0xc2, 0, KEEP_ALIVE_SECONDS), text(name), text(user), text("pw")),
  );
  return stream;
}

const isClosed = (stream: Duplex): boolean => stream.destroyed || stream.writableEnded;

/** Publishes as fast as the server reads. */
export class MqttFlooder {
  readonly name: string;
  sent = 0;
  readonly #stream: Duplex;
  readonly #flood: Flood;
  #unsent: Buffer = Buffer.alloc(0);
  #isStopped = false;

  constructor(place: Place, flood: Flood) {
    this.name = place.name;
    this.#flood = flood;
    this.#stream = connect(
      place,
      () => undefined,
      // Node reads its sockets before it runs the tasks that `clock.soon` has scheduled.
      () => queueMicrotask(() => this.#send()),
    );
  }

  get isClosed(): boolean {
    return isClosed(this.#stream);
  }

  /** Falls silent after the packets that it has begun, as a device that loses its power. */
  stop(): void {
    this.#isStopped = true;
  }

  #send(): void {
    const { bytes, qos } = this.#flood;
    if (this.#unsent.length === 0 && !this.#isStopped) {
      const payload = Buffer.alloc(bytes);
      const next = (): Buffer => {
        this.sent += 1;
        return publishPacket(this.name, payload, qos === 0 ? undefined : 1 + (this.sent % PACKET_IDS));
      };
      this.#unsent = Buffer.concat(Array.from({ length: Math.ceil(CHUNK_BYTES / 8 / bytes) }, next));
    }
    if (this.#unsent.length === 0 || this.isClosed) return;
    const chunk = this.#unsent.subarray(0, CHUNK_BYTES);
    this.#unsent = this.#unsent.subarray(CHUNK_BYTES);
    this.#stream.push(chunk);
  }
}

/** Publishes at QoS 1 ten times a second, with a ping behind each publish. */
export class LightClient {
  readonly name: string;
  isRefused = false;
  /** The times at which its CONNECT and its publishes, and its pings, were sent that have no response yet. */
  readonly #sentAtMs: Record<"write" | "ping", number[]>;
  readonly #worstMs = { write: 0, ping: 0 };
  readonly #clock: Clock;
  readonly #stream: Duplex;
  #cancel = (): void => undefined;

  constructor(place: Place) {
    const { name, clock } = place;
    this.name = name;
    this.#clock = clock;
    this.#sentAtMs = { write: [clock.monotonicMs()], ping: [] };
    const onPacket = (type: number, body: Buffer): void => {
      const kind = type === PINGRESP ? "ping" : "write";
      this.#worstMs[kind] = this.worstMs(kind);
      if (type === CONNACK || type === PUBACK || type === PINGRESP) this.#sentAtMs[kind].shift();
      if (type !== CONNACK) return;
      this.isRefused = body[1] !== 0;
      this.#cancel = clock.every(LIGHT_PERIOD_MS, () => this.#send());
    };
    this.#stream = connect(place, onPacket, () => undefined);
  }

  get isClosed(): boolean {
    return isClosed(this.#stream);
  }

  /** Returns the longest wait so far, including that of a packet which is still waiting. */
  worstMs(kind: "write" | "ping"): number {
    const nowMs = this.#clock.monotonicMs();
    return Math.max(this.#worstMs[kind], nowMs - (this.#sentAtMs[kind][0] ?? nowMs));
  }

  stop(): void {
    this.#cancel();
  }

  #send(): void {
    if (this.isClosed) return;
    for (const times of Object.values(this.#sentAtMs)) times.push(this.#clock.monotonicMs());
    this.#stream.push(Buffer.concat([publishPacket(this.name, Buffer.alloc(64), 1), PINGREQ]));
  }
}
