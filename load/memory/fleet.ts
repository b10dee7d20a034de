/** Devices with one retained message each, and the record of which of them were acknowledged. */
import { connectAsync, ErrorWithReasonCode, type IClientOptions, type MqttClient } from "mqtt";
import type { Violation } from "../harness/campaign.js";
import type { ClusterNode } from "../lib/cluster-node.js";
import { waitUntil } from "../lib/support.js";

export const QUOTA_EXCEEDED = 0x97;
export const PREFIX = "fleet/device-";
const IN_FLIGHT = 500;
const READ_MS = 120_000;

export function connectTo({ mqtt }: ClusterNode, options: IClientOptions = {}): Promise<MqttClient> {
  return connectAsync({ ...mqtt, protocolVersion: 5, reconnectPeriod: 0, ...options });
}

/** The reason code with which MQTT refused the request; 0 if it succeeded. */
export function reasonOf(request: Promise<unknown>): Promise<number> {
  return request.then(
    () => 0,
    (error: unknown) => {
      if (error instanceof ErrorWithReasonCode) return error.code;
      throw error;
    },
  );
}

export class Fleet {
  /** The version of each device's acknowledged message. */
  readonly acknowledged = new Map<number, number>();
  readonly refused = new Set<number>();
  readonly #payloadBytes: number;
  #next = 0;

  constructor(payloadBytes: number) {
    this.#payloadBytes = payloadBytes;
  }

  /** Adds devices until one is refused or `isEnough`. Rejects when the connection ends. */
  grow(node: ClusterNode, isEnough = (): boolean => false): Promise<void> {
    const before = this.refused.size;
    return this.#publish(node, 1, () =>
      this.refused.size > before || isEnough() ? undefined : this.#next++,
    );
  }

  /** Replaces every message. */
  renew(node: ClusterNode, version: number): Promise<void> {
    const devices = [...this.acknowledged.keys()];
    return this.#publish(node, version, () => devices.pop());
  }

  /** Compares a node's retained messages with the acknowledgements. */
  async check(node: ClusterNode): Promise<Violation[]> {
    const missing = new Map(this.acknowledged);
    const found: Violation[] = [];
    const client = await connectTo(node);
    client.on("message", (topic, payload) => {
      const device = Number.parseInt(topic.slice(PREFIX.length), 10);
      const version = missing.get(device);
      if (version !== undefined && payload.toString() === this.#payloadOf(device, version))
        missing.delete(device);
      else if (this.refused.has(device)) found.push({ kind: "refused_but_stored", detail: topic });
    });
    await client.subscribeAsync("fleet/#", { qos: 0 });
    await waitUntil(() => missing.size === 0 || !client.connected, READ_MS);
    await client.endAsync(true);
    if (missing.size > 0) found.push({ kind: "missing", detail: `${missing.size} retained messages` });
    return found;
  }

  async #publish(node: ClusterNode, version: number, next: () => number | undefined): Promise<void> {
    const client = await connectTo(node);
    const lost = new Promise<never>((_, reject) => {
      client.on("error", reject).on("close", () => reject(new Error(`node ${node.id} ended the connection`)));
    });
    const send = async (): Promise<void> => {
      for (let device = next(); device !== undefined; device = next()) {
        const payload = this.#payloadOf(device, version);
        const reason = await reasonOf(
          client.publishAsync(`${PREFIX}${device}/state`, payload, { qos: 1, retain: true }),
        );
        if (reason === 0) this.acknowledged.set(device, version);
        else if (reason === QUOTA_EXCEEDED && !this.acknowledged.has(device)) this.refused.add(device);
        else throw new Error(`version ${version} of device ${device} was refused with ${reason}`);
      }
    };
    try {
      await Promise.race([Promise.all(Array.from({ length: IN_FLIGHT }, send)), lost]);
    } finally {
      await client.endAsync(true);
    }
  }

  #payloadOf(device: number, version: number): string {
    return `${device} ${version} `.padEnd(this.#payloadBytes, "x");
  }
}
