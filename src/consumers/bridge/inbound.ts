/** Stores what comes over one connection of a bridge, and acknowledges each message after its commit. */
import type { Command, OutgoingMessage } from "../../commands/command.js";
import { ERROR_CODES } from "../../errors.js";
import { limits } from "../../limits/limits.js";
import { type Consumer, publisherOf, refusalOf } from "../../state-machine/consumers/consumer-view.js";
import type { CommandResult } from "../../state-machine/effects.js";
import { isTopicName } from "../../topic-names/topic-name.js";
import { type ConsumerParts, printable } from "../parts.js";
import type { Link, LinkEnd, LinkMessage, LinkTerms, UnfitMessage } from "./link.js";
import type { TopicMap } from "./mapping.js";

export interface InboundParts {
  readonly parts: ConsumerParts;
  readonly consumer: () => Consumer | undefined;
  readonly link: Link;
  readonly topics: TopicMap;
  readonly replay: LinkTerms["replay"];
  /** Ends the connection. */
  readonly fail: (end: LinkEnd) => void;
}

interface Waiting {
  readonly acknowledge: () => void;
  isDone: boolean;
}

/** The retained messages that a subscription brings are looked for during so long. */
const REPLAY_MS = 60_000;

export class Inbound {
  readonly #parts: InboundParts;
  /** Oldest first, since PUBACKs go in the order of the messages (MQTT-4.6.0-2). */
  readonly #waiting = new Set<Waiting>();
  /** When the connection began, the messages from this position on had not gone out. */
  readonly #unsentFrom: number;
  readonly #replayEndsMs: number;
  /** The local topics whose first retained message has come. */
  readonly #replayed = new Set<string>();
  #isPaused = false;
  #isStopped = false;

  constructor(parts: InboundParts, { open, backlog }: Consumer) {
    this.#parts = parts;
    this.#unsentFrom = (backlog?.after ?? parts.parts.broker.head) + 1;
    for (const { position } of open) this.#unsentFrom = Math.min(this.#unsentFrom, position);
    this.#replayEndsMs = parts.parts.clock.monotonicMs() + REPLAY_MS;
  }

  stop(): void {
    this.#isStopped = true;
  }

  take(message: LinkMessage | UnfitMessage | null, acknowledge: () => void): void {
    const { parts, link } = this.#parts;
    const consumer = this.#parts.consumer();
    if (consumer === undefined) return;
    const waiting: Waiting = { acknowledge, isDone: false };
    this.#waiting.add(waiting);
    const command = message && this.#commandFor(consumer, message);
    if (command === null) this.#done(waiting);
    else parts.broker.submit(command, (result) => this.#answered(waiting, result));
    if (this.#isPaused || !parts.broker.saturated) return;
    this.#isPaused = true;
    link.pause();
    parts.broker.onceDrained(() => {
      this.#isPaused = false;
      link.resume();
    });
  }

  /** `null` for a message that is not wanted. */
  #commandFor(consumer: Consumer, incoming: LinkMessage | UnfitMessage): Command | null {
    const { parts, topics } = this.#parts;
    const { number, revision } = consumer;
    const topic = topics.localOf(incoming.topic);
    if (topic === null) return null;
    const problem = "problem" in incoming ? incoming.problem : this.#problemOf(topic, incoming);
    if ("problem" in incoming || problem !== "") {
      const reason = printable(refusalOf(incoming.topic, problem));
      return { kind: "report-push", consumer: number, revision, endpoint: "refused", reason };
    }
    const { payload, contentType, qos, properties, expirySeconds } = incoming;
    const kept = incoming.retain ? this.#judgeRetained(consumer, topic, payload) : "plain";
    if (kept === "known") return null;
    const expiresAtMs = expirySeconds === 0 ? 0 : parts.clock.nowMs() + expirySeconds * 1_000;
    const message: OutgoingMessage = {
      payload,
      contentType,
      qos,
      retain: kept === "retained",
      expiresAtMs,
      properties,
    };
    return { kind: "receive", consumer: number, topic, message, autoCreate: parts.config.autoCreate };
  }

  #problemOf(topic: string, { payload, properties }: LinkMessage): string {
    const { payloadBytesMax } = this.#parts.parts.config;
    if (!isTopicName(topic))
      return `its name here would be empty, too long, unprintable or under $; change the bridge's prefixes or filters`;
    if (payload.length > payloadBytesMax)
      return `its payload has ${payload.length} bytes, and the limit is ${payloadBytesMax}; raise --max-payload-bytes`;
    if (properties.length > limits.messagePropertiesBytesMax)
      return `its properties have more than ${limits.messagePropertiesBytesMax} bytes`;
    return "";
  }

  /**
   * A subscription brings the retained messages that this bridge has sent earlier. Such a copy would be an echo, and would replace
   * a newer value that has yet to go out.
   */
  #judgeRetained(consumer: Consumer, topic: string, payload: Uint8Array): "known" | "plain" | "retained" {
    const { parts, replay } = this.#parts;
    if (replay === "none") return "retained";
    if (parts.clock.monotonicMs() > this.#replayEndsMs) {
      this.#replayed.clear();
      return "retained";
    }
    if (this.#replayed.has(topic) || !consumer.reads(topic)) return "retained";
    this.#replayed.add(topic);
    const ours = parts.machine().retained(topic, parts.clock.nowMs());
    if (ours === undefined) return "retained";
    if (ours.payload.length === payload.length && ours.payload.every((byte, at) => byte === payload[at]))
      return "known";
    if (ours.position < this.#unsentFrom || ours.publisher === publisherOf(consumer)) return "retained";
    return replay === "flagged" ? "known" : "plain";
  }

  /** The other broker sends again what was not acknowledged, in its order. */
  #answered(waiting: Waiting, result: CommandResult): void {
    if (this.#isStopped) return;
    if (result.kind !== "failed") {
      this.#done(waiting);
      return;
    }
    const reason = `a message that came in cannot be stored now, and waits at the other broker: ${result.detail ?? ERROR_CODES[result.code]}`;
    this.#parts.fail({ reason, mayBeRefusal: false });
  }

  #done(waiting: Waiting): void {
    waiting.isDone = true;
    for (const oldest of this.#waiting) {
      if (!oldest.isDone) return;
      this.#waiting.delete(oldest);
      oldest.acknowledge();
    }
  }
}
