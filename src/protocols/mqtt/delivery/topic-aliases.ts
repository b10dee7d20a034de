/** The topic aliases that the server defines for its clients (MQTT 5.0, 3.3.2.3.4). */
import { limits } from "../../../base/limits/limits.ts";
import type { AliasUse } from "./publish-packet.ts";

/** The number of further aliases that all clients together may get. Beyond it, topic names are sent in full. */
export interface AliasQuota {
  free: number;
}

/**
 * The aliases of one client. The first topics that are sent each get an alias for the rest of the connection.
 * No instance is created for a client that allows no aliases.
 */
export class TopicAliases {
  #aliasMax: number;
  readonly #quota: AliasQuota;
  readonly #known = new Map<string, AliasUse>();

  /** Creates an empty alias table. `topicAliasMax` is the client's Topic Alias Maximum (MQTT-3.1.2-26). */
  constructor(topicAliasMax: number, quota: AliasQuota) {
    this.#aliasMax = Math.min(topicAliasMax, limits.topicAliasesOutMax);
    this.#quota = quota;
  }

  /** Returns the existing or new alias for the next packet on `topic`, or `null` if no alias is available. */
  use(topic: string): AliasUse | null {
    const known = this.#known.get(topic);
    if (known !== undefined) return known;
    const isAvailable = this.#known.size < this.#aliasMax && this.#quota.free > 0;
    return isAvailable ? { alias: this.#known.size + 1, isKnown: false } : null;
  }

  /** Records that a packet with this alias was sent, so that later packets can omit the topic name. */
  sent(topic: string, { alias, isKnown }: AliasUse): void {
    if (isKnown) return;
    this.#known.set(topic, { alias, isKnown: true });
    this.#quota.free -= 1;
  }

  /** Returns the client's aliases to the quota. */
  close(): void {
    this.#quota.free += this.#known.size;
    this.#known.clear();
    this.#aliasMax = 0;
  }
}
