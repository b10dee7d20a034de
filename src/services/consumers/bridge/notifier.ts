/**
 * Publishes a bridge's connection state in this cluster as a retained message: 1 when connected, 0 when not.
 * The connection itself (`BridgeLink`) publishes the state at the remote broker.
 */

import type { OutgoingMessage } from "../../../state-machine/message.ts";
import { createMessage } from "../../../state-machine/message.ts";
import { submit } from "../../queues/parts.ts";
import { beforeRetry, type ConsumerParts } from "../parts.ts";
import { type BridgeSettings, notificationTopicOf } from "./bridge-settings.ts";

interface Notice {
  readonly topic: string;
  readonly isUp: boolean;
}

function messageOf(isUp: boolean): OutgoingMessage {
  const payload = new TextEncoder().encode(isUp ? "1" : "0");
  return createMessage({ payload, retain: true });
}

export class Notifier {
  readonly #parts: ConsumerParts;
  readonly #consumer: number;
  #last: Notice | null = null;
  /** The connection state notifications that are not yet committed, keyed by topic. */
  readonly #pending = new Map<string, Notice>();
  #isStopped = false;

  constructor(parts: ConsumerParts, consumer: number) {
    this.#parts = parts;
    this.#consumer = consumer;
  }

  tell(settings: BridgeSettings, isUp: boolean): void {
    const topic = notificationTopicOf(settings);
    if (settings.notifications === "off" || (this.#last?.topic === topic && this.#last.isUp === isUp)) return;
    // Look up the bridge, because no "disconnected" status must be published if it is paused and has never
    // run. A status message counts as a message that the bridge received. The tool that imports mosquitto
    // configurations takes any received message as a sign that the bridge has already been started.
    const consumer = this.#parts.machine().consumers.byNumber(this.#consumer);
    if (!isUp && this.#last === null && consumer?.isPaused && consumer.counts.received === 0) return;
    const isCommitting = this.#pending.size > 0;
    this.#last = { topic, isUp };
    this.#pending.set(topic, this.#last);
    if (!isCommitting) this.#parts.clock.soon(() => void this.#commit());
  }

  /**
   * Stops publishing the bridge's connection state from this process.
   *
   * If the bridge was deleted, no other process will update that state, so this publishes a final "0"
   * (disconnected). It uses an ordinary publish, because the cluster rejects commands sent on behalf of a
   * deleted bridge.
   */
  stop(isDeleted: boolean): void {
    this.#isStopped = true;
    if (!isDeleted || this.#last === null) return;
    const { topic } = this.#last;
    const plain = { autoCreate: true, idempotency: null, sessionNumber: 0, receipt: null };
    this.#parts.clock.soon(
      () => void submit(this.#parts, { kind: "publish", topic, messages: [messageOf(false)], ...plain }),
    );
  }

  /**
   * Publishes the bridge's pending "connected" or "disconnected" status messages in this cluster, retrying on
   * failure.
   *
   * They are submitted as if the bridge had received them from the remote broker, so they are never forwarded
   * to it. This also keeps a process that no longer runs the bridge from overwriting the status, because the
   * cluster rejects its incoming messages.
   */
  async #commit(): Promise<void> {
    const parts = this.#parts;
    const consumer = this.#consumer;
    for (
      let [notice] = this.#pending.values();
      notice && !this.#isStopped;
      [notice] = this.#pending.values()
    ) {
      const { topic, isUp } = notice;
      const result = await submit(parts, {
        kind: "receive",
        consumer,
        topic,
        message: messageOf(isUp),
        autoCreate: true,
        isStateReport: true,
      });
      if (result.kind === "failed") await beforeRetry(parts);
      else if (this.#pending.get(topic) === notice) this.#pending.delete(topic);
    }
  }
}
