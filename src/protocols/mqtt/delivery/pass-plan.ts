import type { StoredMessage } from "../../../state-machine/effects.js";
import type { FilterSet } from "../../../topics/filter-set.js";

/**
 * The list of retained messages to send for one SUBSCRIBE, in position order. It holds no payloads, only each
 * message's topic, position and whether its QoS was 2. The QoS matters if the message is deleted before it is
 * sent.
 */
export class PassPlan {
  readonly #filters: FilterSet;
  /**
   * The topic of each retained message to send. An entry is `null` for a QoS 2 message that had already been
   * deleted when this list was built.
   */
  readonly #topics: (string | null)[] = [];
  readonly #positions: Float64Array;
  /**
   * For each retained message in the list, 1 if it might be delivered at QoS 2. That means that it was
   * published at QoS 2, and the subscription's No Local option does not rule this out.
   */
  readonly #mayBeQos2: Uint8Array;

  /**
   * Merges `messages` with `gone`, the positions of deleted QoS 2 messages. Both lists must be in position
   * order.
   */
  constructor(filters: FilterSet, messages: readonly StoredMessage[], gone: readonly number[]) {
    const size = messages.length + gone.length;
    this.#filters = filters;
    this.#positions = new Float64Array(size);
    this.#mayBeQos2 = new Uint8Array(size);
    let nextGone = 0;
    for (const message of messages) {
      for (; (gone[nextGone] ?? Number.POSITIVE_INFINITY) < message.position; nextGone += 1) {
        this.#add(null, gone[nextGone] ?? 0, true);
      }
      this.#add(message.topic.name, message.position, this.#maySendAtQos2(message));
    }
    for (const position of gone.slice(nextGone)) this.#add(null, position, true);
  }

  get size(): number {
    return this.#topics.length;
  }

  /** Returns the topic of the message at `index`, or `null` if it was deleted before the list was built. */
  topicAt(index: number): string | null {
    return this.#topics[index] ?? null;
  }

  positionAt(index: number): number {
    return this.#positions[index] ?? 0;
  }

  /**
   * Returns whether the message at `index` would have been sent at QoS 2. This is computed only for deleted
   * messages, because there may be many filters to match.
   */
  wasQos2(index: number): boolean {
    if (this.#mayBeQos2[index] !== 1) return false;
    const topic = this.topicAt(index);
    return topic === null || this.#filters.knownMatchOf(topic, 0)?.qos === 2;
  }

  #maySendAtQos2({ qos, topic, publisher }: StoredMessage): boolean {
    if (qos < 2 || publisher === 0 || publisher !== this.#filters.excluding) return qos === 2;
    return this.#filters.knownMatchOf(topic.name, publisher)?.qos === 2;
  }

  #add(topic: string | null, position: number, mayBeQos2: boolean): void {
    const index = this.#topics.push(topic) - 1;
    this.#positions[index] = position;
    this.#mayBeQos2[index] = Number(mayBeQos2);
  }
}
