/** Simulates devices that each have one retained message, and records which messages were acknowledged. */

import { connectAsync, ErrorWithReasonCode, type IClientOptions, type MqttClient } from "mqtt";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { waitUntil } from "../../lib/support.ts";
import type { Violation } from "./campaign.ts";
import { ClientStore, type Outbound, openClient, type StrictClient } from "./strict-client.ts";

export const QUOTA_EXCEEDED = 0x97;
export const PREFIX = "fleet/device-";
const IN_FLIGHT = 500;
const READ_MS = 120_000;

export function connectTo({ mqtt }: ClusterNode, options: IClientOptions = {}): Promise<MqttClient> {
  return connectAsync({ ...mqtt, protocolVersion: 5, reconnectPeriod: 0, ...options });
}

/** Resolves with the MQTT reason code if the request was refused, or with 0 if it succeeded. */
export function reasonOf(request: Promise<unknown>): Promise<number> {
  return request.then(
    () => 0,
    (error: unknown) => {
      if (error instanceof ErrorWithReasonCode) return error.code;
      throw error;
    },
  );
}

function deviceOf(topic: string): number {
  return Number.parseInt(topic.slice(PREFIX.length), 10);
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

  /** Adds devices until a publish is refused or `isEnough` returns true. Rejects if the connection ends. */
  grow(node: ClusterNode, isEnough = (): boolean => false): Promise<void> {
    const before = this.refused.size;
    return this.#publish(node, 1, () =>
      this.refused.size > before || isEnough() ? undefined : this.#next++,
    );
  }

  /** Replaces every device's retained message with a new version. */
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
      const device = deviceOf(topic);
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

  /** Keeps a window of publishes full until `next` has no more devices. MQTT.js would be too slow to saturate a node. */
  #publish(node: ClusterNode, version: number, next: () => number | undefined): Promise<void> {
    const store = new ClientStore();
    let client: StrictClient | undefined;
    return new Promise<void>((resolve, reject) => {
      const fail = (what: string): void => reject(new Error(`node ${node.id} ${what}`));
      const send = (): void => {
        const device = next();
        if (device !== undefined)
          client?.publish(`${PREFIX}${device}/state`, this.#payloadOf(device, version), 1, true);
        else if (store.outboundCount === 0) resolve();
      };
      const onDone = ({ topic }: Outbound, reason: number): void => {
        const device = deviceOf(topic);
        if (reason === 0) this.acknowledged.set(device, version);
        else if (reason === QUOTA_EXCEEDED && !this.acknowledged.has(device)) this.refused.add(device);
        else fail(`refused version ${version} of device ${device} with ${reason}`);
        send();
      };
      const events = { onDone, onComplaint: fail, onClose: () => fail("ended the connection") };
      openClient(node.mqtt, { clientId: "fleet" }, events, store).then((opened) => {
        client = opened;
        for (let sent = 0; sent < IN_FLIGHT; sent += 1) send();
      }, reject);
    }).finally(() => client?.breakOff());
  }

  #payloadOf(device: number, version: number): string {
    return `${device} ${version} `.padEnd(this.#payloadBytes, "x");
  }
}
