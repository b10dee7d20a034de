/** A device that publishes numbered readings with QoS 1, each once the previous one is acknowledged. */
import type { Socket } from "node:net";
import type { Cluster } from "../../lib/cluster.ts";
import { PUBACK, publishPacket } from "../../lib/mqtt-packets.ts";
import { connectMqtt } from "../../lib/mqtt-socket.ts";
import { delay } from "../../lib/support.ts";

/** A device sends several readings in a row, so that they are on their way to the workers at the same time. */
const BURST = 3;
const PAUSE_MS_MAX = 6_000;
const RETRY_MS = 200;

export class Device {
  readonly topic: string;
  /** The readings from 1 to this number are acknowledged. */
  acknowledged = 0;
  readonly #name: string;
  readonly #cluster: Cluster;
  readonly #random: () => number;
  #socket: Socket | undefined;
  #answered: (isAcknowledged: boolean) => void = () => undefined;

  constructor(name: string, cluster: Cluster, random: () => number) {
    this.topic = `devices/${name}/reading`;
    this.#name = name;
    this.#cluster = cluster;
    this.#random = random;
  }

  /** Publishes until `signal` is aborted. A reading that is not acknowledged is sent again, through any node. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.acknowledged % BURST === 0) await delay(this.#random() * PAUSE_MS_MAX);
      if (await this.#publish().catch(() => false)) this.acknowledged += 1;
      else await delay(RETRY_MS);
    }
    this.#socket?.destroy();
  }

  async #publish(): Promise<boolean> {
    if (this.#socket?.destroyed !== false) this.#socket = await this.#connect();
    const packet = publishPacket(this.topic, Buffer.from(String(this.acknowledged + 1)), 1);
    return new Promise((resolve) => {
      this.#answered = resolve;
      this.#socket?.write(packet, (error) => error && resolve(false));
    });
  }

  async #connect(): Promise<Socket> {
    const node = this.#cluster.anyNode(this.#random);
    if (node === undefined) throw new Error("no node is running");
    const { socket } = await connectMqtt({
      ...node.mqtt,
      clientId: this.#name,
      onPacket: (firstByte) => this.#answered(firstByte >> 4 === PUBACK),
      onClose: () => this.#answered(false),
    });
    return socket;
  }
}
