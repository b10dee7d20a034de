import type { StoredMessage } from "../../../state-machine/effects.js";
import type { FilterSet } from "../../../topics/filter-set.js";

/**
 * The retained messages of one pass, in position order. The plan holds no payloads: only topic, position and whether the QoS was 2, which
 * matters if a message is gone when its turn comes.
 */
export class PassPlan {
  readonly #filters: FilterSet;
  /** `null` for a message that was gone before the plan was made. */
  readonly #topics: (string | null)[] = [];
  readonly #positions: Float64Array;
  /** 1 for a message that was published at QoS 2, unless No Local rules that QoS out. */
  readonly #mayBeAtTwo: Uint8Array;

  /** `gone` has the positions of removed QoS 2 messages. Both lists are in position order. */
  constructor(filters: FilterSet, messages: readonly StoredMessage[], gone: readonly number[]) {
    const size = messages.length + gone.length;
    this.#filters = filters;
    this.#positions = new Float64Array(size);
    this.#mayBeAtTwo = new Uint8Array(size);
    let nextGone = 0;
    for (const message of messages) {
      for (; (gone[nextGone] ?? Number.POSITIVE_INFINITY) < message.position; nextGone += 1) {
        this.#add(null, gone[nextGone] ?? 0, true);
      }
      this.#add(message.topic.name, message.position, this.#mayGoAtTwo(message));
    }
    for (const position of gone.slice(nextGone)) this.#add(null, position, true);
  }

  get size(): number {
    return this.#topics.length;
  }

  /** Topic of the message; `null` for one that was gone when the plan was made. */
  topicAt(index: number): string | null {
    return this.#topics[index] ?? null;
  }

  positionAt(index: number): number {
    return this.#positions[index] ?? 0;
  }

  /** Whether the message would have been sent at QoS 2. Computed only for a message that is gone, because there may be many filters. */
  wasForTwo(index: number): boolean {
    if (this.#mayBeAtTwo[index] !== 1) return false;
    const topic = this.topicAt(index);
    return topic === null || this.#filters.knownMatchOf(topic, 0)?.qos === 2;
  }

  #mayGoAtTwo({ qos, topic, publisher }: StoredMessage): boolean {
    if (qos < 2 || publisher === 0 || publisher !== this.#filters.excluding) return qos === 2;
    return this.#filters.knownMatchOf(topic.name, publisher)?.qos === 2;
  }

  #add(topic: string | null, position: number, mayBeAtTwo: boolean): void {
    const index = this.#topics.push(topic) - 1;
    this.#positions[index] = position;
    this.#mayBeAtTwo[index] = Number(mayBeAtTwo);
  }
}
