/** Keeps a retained 1 or 0 in this cluster for the state of a bridge's link. The link does that at the other broker. */
import { NO_PROPERTIES, type OutgoingMessage } from "../../../state-machine/command.js";
import { beforeRetry, type ConsumerParts, submit } from "../parts.js";
import { type BridgeSettings, notificationTopicOf } from "./bridge-settings.js";

interface Notice {
  readonly topic: string;
  readonly isUp: boolean;
}

function messageOf(isUp: boolean): OutgoingMessage {
  const payload = new TextEncoder().encode(isUp ? "1" : "0");
  return { payload, contentType: "", qos: 1, retain: true, expiresAtMs: 0, properties: NO_PROPERTIES };
}

export class Notifier {
  readonly #parts: ConsumerParts;
  readonly #consumer: number;
  #last: Notice | null = null;
  /** Not yet committed, by topic. */
  readonly #pending = new Map<string, Notice>();
  #isStopped = false;

  constructor(parts: ConsumerParts, consumer: number) {
    this.#parts = parts;
    this.#consumer = consumer;
  }

  tell(settings: BridgeSettings, isUp: boolean): void {
    const topic = notificationTopicOf(settings);
    if (settings.notifications === "off" || (this.#last?.topic === topic && this.#last.isUp === isUp)) return;
    // A bridge that waits for its first resume has no state to tell, and an import knows it by its empty counts.
    const consumer = this.#parts.machine().consumers.byNumber(this.#consumer);
    if (!isUp && this.#last === null && consumer?.isPaused && consumer.counts.received === 0) return;
    const isCommitting = this.#pending.size > 0;
    this.#last = { topic, isUp };
    this.#pending.set(topic, this.#last);
    if (!isCommitting) this.#parts.clock.soon(() => void this.#commit());
  }

  /** A bridge that goes on in another process is that one's to tell about. A deleted one can no longer publish in its own name. */
  stop(isDeleted: boolean): void {
    this.#isStopped = true;
    if (!isDeleted || this.#last === null) return;
    const { topic } = this.#last;
    const plain = { autoCreate: true, idempotency: null, publisher: 0, receipt: null };
    this.#parts.clock.soon(
      () => void submit(this.#parts, { kind: "publish", topic, messages: [messageOf(false)], ...plain }),
    );
  }

  /** As a message that came in, it counts only from the process that runs the bridge, and does not go out. */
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
      });
      if (result.kind === "failed") await beforeRetry(parts);
      else if (this.#pending.get(topic) === notice) this.#pending.delete(topic);
    }
  }
}
