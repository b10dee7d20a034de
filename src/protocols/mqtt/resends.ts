/**
 * Recognizes a client's resends of the QoS 1 publishes that `Pacer` has submitted at the end of its last connection.
 * Those were stored without an acknowledgement, because a device that sleeps never sends them again. They get an
 * idempotency key, which the resends repeat, so the cluster deduplicates them on any node.
 *
 * Only a packet with the DUP flag counts as a resend. Without it, an equal packet may be a new message from a device
 * that has restarted, and a loss is worse than a duplicate.
 */
import { createHash } from "node:crypto";
import type { NodeBroker } from "../../replica/broker.ts";
import type { PublishCommand } from "../../state-machine/command.ts";
import type { ClientSession } from "./delivery/context.ts";
import type { PublishPacket } from "./packets/publish.ts";

export class Resends {
  readonly #session: ClientSession;
  readonly #broker: Pick<NodeBroker, "state">;
  /** The packet identifiers that have been resent. The client may use each for a new message afterwards. */
  readonly #resentIds = new Set<number>();
  /** The packet identifiers that have a key of this connection. A second message with the same key would be lost. */
  readonly #keyedIds = new Set<number>();

  constructor(session: ClientSession, broker: Pick<NodeBroker, "state">) {
    this.#session = session;
    this.#broker = broker;
  }

  /**
   * Returns the key of a QoS 1 publish of a persistent session, if it needs one. `isLast` says that the publish will
   * not be acknowledged on this connection.
   */
  keyOf(
    { isDup, packetId, payload }: PublishPacket,
    topic: string,
    isLast: boolean,
  ): PublishCommand["idempotency"] {
    const isResend = isDup && !this.#resentIds.has(packetId);
    if (!isResend && !isLast) return null;
    const { number, epoch } = this.#session;
    const digest = createHash("sha256").update(payload).digest("hex");
    // No key from HTTP begins with a line feed and contains a space.
    const keyIn = (keyEpoch: number): string => `\n${number} ${keyEpoch} ${packetId} ${digest.slice(0, 32)}`;
    if (isResend) {
      this.#resentIds.add(packetId);
      const key = keyIn(epoch - 1);
      // A resend that is first stored at the end of this connection needs the key that the next one will repeat.
      if (!isLast || this.#broker.state.knowsKey(topic, key)) return { key, digest };
    }
    if (this.#keyedIds.has(packetId)) return null;
    this.#keyedIds.add(packetId);
    return { key: keyIn(epoch), digest };
  }
}
