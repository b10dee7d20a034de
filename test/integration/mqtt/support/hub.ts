/** An MQTT 5 client that changes its subscriptions very often, and records the messages that arrive meanwhile. */
import { packet, RawClient, text } from "./raw-client.ts";
import { type ConnectOptions, connectPacket } from "./v5.ts";

const PINGREQ = Buffer.from([0xc0, 0]);

export class Hub {
  /** The received messages, each as `topic payload`. All packets must be shorter than 128 bytes. */
  readonly messages: string[] = [];
  /** Whether QoS 1 messages are acknowledged. */
  acknowledges = true;
  readonly raw: RawClient;
  #packets = 0;

  private constructor(raw: RawClient) {
    this.raw = raw;
  }

  static async connected(port: number, id: string, options: ConnectOptions): Promise<Hub> {
    const raw = await RawClient.open(port);
    raw.send(connectPacket(id, options));
    const connack = await raw.takePacket();
    if (connack[3] !== 0) throw new Error(`CONNECT was refused with ${connack[3]}`);
    return new Hub(raw);
  }

  /** Builds a SUBSCRIBE at QoS 1. */
  subscribe(...filters: readonly string[]): Buffer {
    return packet(0x82, this.#head(), ...filters.flatMap((filter) => [text(filter), Buffer.from([1])]));
  }

  unsubscribe(filter: string): Buffer {
    return packet(0xa2, this.#head(), text(filter));
  }

  /** Sends a request, or all of a list at once, and waits for the responses. */
  ask(requests: Buffer | readonly Buffer[]): Promise<void> {
    const all = [requests].flat();
    this.raw.send(Buffer.concat(all));
    return this.responses(all.length);
  }

  /** Waits for `count` packets other than PUBLISH. Throws if one reports a failure. */
  async responses(count: number): Promise<void> {
    for (let left = count; left > 0;) if (!(await this.#take())) left -= 1;
  }

  ping(): Promise<void> {
    return this.ask(PINGREQ);
  }

  /** Waits until `count` messages have arrived in all. */
  async receive(count: number): Promise<void> {
    while (this.messages.length < count) await this.#take();
  }

  /** Handles the next packet, and returns whether it was a PUBLISH. */
  async #take(): Promise<boolean> {
    const bytes = await this.raw.takePacket();
    const first = bytes.readUInt8(0);
    if (first >> 4 !== 3) {
      if (bytes.subarray(5).some((code) => code > 1)) throw new Error(`refused: ${bytes.toString("hex")}`);
      return false;
    }
    const topicEnd = 4 + bytes.readUInt16BE(2);
    const idEnd = topicEnd + (first & 6 ? 2 : 0);
    const payload = bytes.subarray(idEnd + 1 + bytes.readUInt8(idEnd));
    this.messages.push(`${bytes.subarray(4, topicEnd)} ${payload}`);
    if (idEnd > topicEnd && this.acknowledges) this.raw.send(packet(0x40, bytes.subarray(topicEnd, idEnd)));
    return true;
  }

  /** Returns a new packet identifier, followed by an empty list of properties. */
  #head(): Buffer {
    const id = (this.#packets++ % 65_535) + 1;
    return Buffer.from([id >> 8, id & 255, 0]);
  }
}
