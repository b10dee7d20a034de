import type { StoredMessage } from "../../../state-machine/message.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";

/**
 * The list of retained messages to send for one SUBSCRIBE, oldest first. It holds each message's topic and
 * stream position, but no payload.
 *
 * It also remembers which messages have QoS 2, in case they are deleted before their turn. The client may
 * have received such a message before a reconnect, and would then still be waiting for its PUBREL.
 */
export class PassPlan {
  readonly #filters: FilterSet;
  /**
   * The topic of each retained message to send for this SUBSCRIBE. It is `null` for a QoS 2 message that has
   * since been deleted. Such a message stays listed because the client may have received it before
   * reconnecting, and may still be waiting for its PUBREL.
   */
  readonly #topics: (string | null)[] = [];
  readonly #positions: Float64Array;
  /**
   * For each retained message in this list, 1 if it may be delivered at QoS 2, and 0 otherwise. This is noted
   * in advance because the message may be deleted before its turn. A client that received it at QoS 2 before
   * reconnecting would then still need a PUBREL.
   */
  readonly #mayBeQos2: Uint8Array;

  /**
   * Builds the list of retained messages to send from `messages`. `gone` adds the stream positions of deleted
   * QoS 2 messages, for which the client may still need a PUBREL. Both must be sorted by position.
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
   * Returns whether the retained message at `index`, which has since been deleted, was to be delivered at QoS
   * 2. If so, a reconnected client may still be waiting for its PUBREL. The subscriptions' QoS is looked up
   * only now, because doing that for every retained message would be slow.
   */
  wasQos2(index: number): boolean {
    if (this.#mayBeQos2[index] !== 1) return false;
    const topic = this.topicAt(index);
    return topic === null || this.#filters.knownMatchOf(topic, 0)?.qos === 2;
  }

  #maySendAtQos2({ qos, topic, sessionNumber }: StoredMessage): boolean {
    if (qos < 2 || sessionNumber === 0 || sessionNumber !== this.#filters.excluding) return qos === 2;
    return this.#filters.knownMatchOf(topic.name, sessionNumber)?.qos === 2;
  }

  #add(topic: string | null, position: number, mayBeQos2: boolean): void {
    const index = this.#topics.push(topic) - 1;
    this.#positions[index] = position;
    this.#mayBeQos2[index] = Number(mayBeQos2);
  }
}
