/** The publisher and the witness at each end of the bridge. They reach their broker directly, never through the link. */
import type { Socket } from "node:net";
import { connectMqtt, type MqttOptions, type MqttSocket } from "../../bench/clients/mqtt-socket.js";
import type { HistoryRecord } from "../../lib/http-client.js";
import { PUBACK, PUBLISH, pubackPacket, publishPacket, readPublish } from "../../lib/mqtt-packets.js";
import type { Address } from "../../lib/server.js";
import { delay } from "../../lib/support.js";
import type { AnyNode } from "../jobs/any-node.js";
import type { SideName, Taken } from "./checker.js";

const RETRY_MS = 50;
const TICK_MS = 5;
const PER_TICK = 10;
const WINDOW = 500;
const PAGE = 1_000;

/** Keeps one connection, to one address after the other, until `signal` ends it. */
async function stayConnected(
  addresses: readonly Address[],
  options: Pick<MqttOptions, "clientId" | "isClean" | "onPacket">,
  signal: AbortSignal,
  onOpen: (connection: MqttSocket) => unknown,
): Promise<void> {
  while (!signal.aborted) {
    for (const address of addresses) {
      let onClose = (): void => undefined;
      const closed = new Promise<void>((resolve) => {
        onClose = resolve;
      });
      try {
        await onOpen(await connectMqtt({ ...address, ...options, onClose }));
        await closed;
      } catch {
        // The broker is down, or has no leader.
      }
      await delay(RETRY_MS);
    }
  }
}

/** Publishes about 2,000 messages a second. One that a broken connection leaves unanswered is not sent again: a new one replaces it. */
export class Publisher {
  readonly acknowledged: number[] = [];
  /** It rests when so many are acknowledged. */
  goal = 0;
  /** Of the last message that it sent. */
  serial = 0;
  readonly #origin: SideName;
  readonly #topics: readonly string[];
  /** Serials by packet identifier. */
  readonly #open = new Map<number, number>();
  #socket: Socket | undefined;

  constructor(
    origin: SideName,
    addresses: readonly Address[],
    topics: readonly string[],
    signal: AbortSignal,
  ) {
    this.#origin = origin;
    this.#topics = topics;
    const onPacket = (firstByte: number, body: Buffer): void => {
      const serial = firstByte >> 4 === PUBACK ? this.#open.get(body.readUInt16BE(0)) : undefined;
      if (serial === undefined) return;
      this.#open.delete(body.readUInt16BE(0));
      this.acknowledged.push(serial);
    };
    void stayConnected(addresses, { clientId: "publisher", onPacket }, signal, ({ socket }) => {
      this.#open.clear();
      this.#socket = socket;
    });
    const timer = setInterval(() => this.#send(), TICK_MS);
    signal.addEventListener("abort", () => clearInterval(timer));
  }

  #send(): void {
    if (this.#socket?.writable !== true) return;
    const room = Math.min(WINDOW, this.goal - this.acknowledged.length) - this.#open.size;
    const packets: Buffer[] = [];
    while (packets.length < Math.min(room, PER_TICK)) {
      this.serial += 1;
      const packetId = (this.serial % 65_535) + 1;
      // Runs of three put several messages of one topic on the link at once.
      const topic = this.#topics[Math.floor(this.serial / 3) % this.#topics.length] ?? "";
      this.#open.set(packetId, this.serial);
      packets.push(publishPacket(topic, Buffer.from(`${this.#origin} ${this.serial}`), packetId));
    }
    if (packets.length > 0) this.#socket.write(Buffer.concat(packets));
  }
}

/** Notes every message that one broker takes, in its order. */
export class Witness {
  readonly taken: Taken[] = [];
  /** The highest serial of each origin. */
  readonly newest = { near: 0, far: 0 };
  /** Messages that no publisher of the campaign can have sent. */
  readonly strangers: string[] = [];
  readonly #prefix: string;

  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  #note(topic: string, payload: string): void {
    const [origin, number] = payload.split(" ");
    if ((origin !== "near" && origin !== "far") || !topic.startsWith(this.#prefix))
      return void this.strangers.push(`${topic}: ${payload}`);
    const serial = Number(number);
    this.taken.push({ topic: topic.slice(this.#prefix.length), origin, serial });
    this.newest[origin] = Math.max(this.newest[origin], serial);
  }

  /** Reads a cluster's stored messages, which shows each exactly as often as it was stored. */
  async follow(nodes: AnyNode, signal: AbortSignal): Promise<void> {
    for (let after = ""; !signal.aborted; ) {
      const path = `/messages?topic=%23&limit=${PAGE}${after}`;
      const { messages } = (await nodes.ask<{ messages: HistoryRecord[] }>(0, "GET", path)).json;
      for (const { topic, payload = "", id } of messages) {
        this.#note(topic, payload);
        after = `&after=${encodeURIComponent(id)}`;
      }
      if (messages.length < PAGE) await delay(RETRY_MS);
    }
  }

  /** Subscribes with a kept session. Resolves when the subscription is granted. */
  subscribe(address: Address, signal: AbortSignal): Promise<void> {
    const payloads = new Map<number, string>();
    const onPacket = (firstByte: number, body: Buffer, answers: Buffer[]): void => {
      if (firstByte >> 4 !== PUBLISH) return;
      const { topic, packetId, payloadAt } = readPublish(firstByte, body);
      const payload = body.toString("utf8", payloadAt);
      // After a restart the broker repeats deliveries under their packet identifiers. A copy from the bridge gets a new one.
      if (payloads.get(packetId) !== payload) this.#note(topic, payload);
      payloads.set(packetId, payload);
      answers.push(pubackPacket(packetId));
    };
    return new Promise((resolve) => {
      const options = { clientId: "witness", isClean: false, onPacket };
      void stayConnected([address], options, signal, ({ subscribe }) => subscribe("#", 1).then(resolve));
    });
  }
}
