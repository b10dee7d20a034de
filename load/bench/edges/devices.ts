/** The names of a large fleet's clients and topics, its payloads, and the proof of what each client has received. */

export const COMMON_TOPIC = "devices/all";
const PAYLOAD_BYTES = 64;

export const clientIdOf = (device: number): string => `device-${device}`;
export const topicOf = (device: number): string => `devices/${device}/commands`;

/** Messages are numbered from 0 to 30, in the order in which they are published. */
export const payloadOf = (topic: string, message: number): string =>
  `${message} ${topic}`.padEnd(PAYLOAD_BYTES);

/** Every second client of a killed edge stays away until the cluster has declared that edge gone. */
export function isLate(device: number, edges: number): boolean {
  return Math.floor(device / edges) % 2 === 1;
}

export class DeviceTally {
  /** QoS 1 allows a repeat after a lost connection. The other two are faults. */
  readonly counts = { repeated: 0, disordered: 0, astray: 0 };
  readonly #first: number;
  /** For each client, a bit for each message. */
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
