/** Publishes large messages to twenty topics that share segment files, and records each acknowledged message. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { JSON_BODY } from "../../lib/consumer-api.ts";
import { askOnce, HttpConnection, readHistory } from "../../lib/http-client.ts";
import { noise } from "../../lib/noise.ts";
import { delay } from "../../lib/support.ts";

const TOPICS = Array.from({ length: 20 }, (_, nth) => `bulk-${nth}`);
const PAYLOAD_BYTES = 100_000;
/** A disk counts as filled after this many refusals in a row for each topic. */
const REFUSALS = 15;
const REFUSED_PAUSE_MS = 100;
const SERIAL_BYTES = 10;
const PADDING = noise(PAYLOAD_BYTES - SERIAL_BYTES);

function payloadOf(serial: number): string {
  return `${serial} `.padEnd(SERIAL_BYTES) + PADDING;
}

export class LargeMessages {
  /** The sequence numbers of the acknowledged messages, by topic. */
  readonly #kept = new Map<string, number[]>(TOPICS.map((topic) => [topic, []]));
  /** The sequence numbers of the publishes whose outcome is unknown because the cluster was busy. */
  readonly #unknown = new Set<number>();
  #serial = 0;
  acknowledgedBytes = 0;
  refusals = 0;

  /** Publishes one message. Resolves with false if the disk is full or the cluster is busy, and rejects for any other failure. */
  async publish(node: ClusterNode, topic: string): Promise<boolean> {
    this.#serial += 1;
    const serial = this.#serial;
    const { status, body } = await askOnce(node.http, "POST", `/topics/${topic}/messages`, payloadOf(serial));
    if (status === 507) this.refusals += 1;
    if (status === 504) this.#unknown.add(serial);
    if ([503, 504, 507].includes(status)) return false;
    if (status >= 300) throw new Error(`a publish at node ${node.id}: ${status} ${body}`);
    this.#kept.get(topic)?.push(serial);
    this.acknowledgedBytes += PAYLOAD_BYTES;
    return true;
  }

  /** Publishes to all topics at once, until `bytesMax` are acknowledged or the nodes keep refusing. */
  async fill(nodes: readonly ClusterNode[], bytesMax: number): Promise<void> {
    await Promise.all(
      TOPICS.map(async (topic, nth) => {
        const node = nodes[nth % nodes.length];
        for (let refusals = 0; node && refusals < REFUSALS && this.acknowledgedBytes < bytesMax;) {
          refusals = (await this.publish(node, topic)) ? 0 : refusals + 1;
          if (refusals > 0) await delay(REFUSED_PAUSE_MS);
        }
      }),
    );
  }

  /** Deletes all topics but the first `kept`, or shortens their retention to a second. */
  async free(node: ClusterNode, kept: number, byRetention: boolean): Promise<void> {
    for (const topic of TOPICS.slice(kept)) {
      const { status, body } = byRetention
        ? await askOnce(node.http, "PATCH", `/topics/${topic}`, '{"retention":{"ageMs":1000}}', JSON_BODY)
        : await askOnce(node.http, "DELETE", `/topics/${topic}`);
      if (status >= 300) throw new Error(`freeing ${topic} at node ${node.id}: ${status} ${body}`);
      this.#kept.delete(topic);
    }
  }

  /** Rejects unless the node has exactly the acknowledged messages of the remaining topics. Resolves with their number. */
  async check(node: ClusterNode): Promise<number> {
    const connection = new HttpConnection(node.http);
    try {
      for (const [topic, serials] of this.#kept) {
        const same: boolean[] = [];
        const compare = ({ payload = "" }: { readonly payload?: string }): void => {
          if (!this.#unknown.has(Number.parseInt(payload, 10)))
            same.push(payload === payloadOf(serials[same.length] ?? 0));
        };
        await readHistory(connection, topic, compare, { after: null, pageLimit: 20 });
        if (same.length !== serials.length || same.includes(false))
          throw new Error(
            `node ${node.id} has ${same.length} messages of ${topic}, not the ${serials.length} acknowledged`,
          );
      }
    } finally {
      connection.close();
    }
    return [...this.#kept.values()].flat().length;
  }
}
