/** Defines the client ids, topics and payloads of the edges benchmark, and tracks what each client received. */

export const COMMON_TOPIC = "devices/all";
const PAYLOAD_BYTES = 64;

export const clientIdOf = (device: number): string => `device-${device}`;
export const topicOf = (device: number): string => `devices/${device}/commands`;

/** Messages are numbered from 0 to 30, in the order in which they are published. */
export const payloadOf = (topic: string, message: number): string =>
  `${message} ${topic}`.padEnd(PAYLOAD_BYTES);

/** Returns whether a client of the killed edge reconnects late, after the cluster has dropped that edge. Half of the clients do. */
export function isLate(device: number, edges: number): boolean {
  return Math.floor(device / edges) % 2 === 1;
}

export class DeviceTally {
  /** QoS 1 allows duplicates after a lost connection. Reordered and misdelivered messages are faults. */
  readonly counts = { repeated: 0, disordered: 0, astray: 0 };
  readonly #first: number;
  /** One bit mask for each client, with a bit for each message that it received. */
  readonly #heard: Uint32Array;

  constructor(first: number, count: number) {
    this.#first = first;
    this.#heard = new Uint32Array(count);
  }

  has(device: number, message: number): boolean {
    return ((this.#heard[device - this.#first] ?? 0) & (1 << message)) !== 0;
  }

  hear(device: number, topic: string, payload: string): void {
    const message = Number.parseInt(payload, 10);
    const heard = this.#heard[device - this.#first] ?? 0;
    const isMeant = topic === COMMON_TOPIC || topic === topicOf(device);
    if (!isMeant || payload !== payloadOf(topic, message)) this.counts.astray += 1;
    else if (this.has(device, message)) this.counts.repeated += 1;
    else {
      if (heard >>> message !== 0) this.counts.disordered += 1;
      this.#heard[device - this.#first] = heard | (1 << message);
    }
  }
}
