/** Stores what comes over one connection of a bridge, and acknowledges each message after its commit. */

import { ERROR_CODES, type ErrorCode } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import type { Cancel } from "../../../base/runtime/clock.js";
import { isTopicName } from "../../../base/topic-names/topic-name.js";
import type { Command, OutgoingMessage } from "../../../state-machine/command.js";
import { type Consumer, refusalOf } from "../../../state-machine/consumers/consumer-view.js";
import type { CommandResult } from "../../../state-machine/effects.js";
import { BACKLOG_PROPERTY, withUserProperty } from "../../../state-machine/message-properties.js";
import { type ConsumerParts, reportOf, submit } from "../parts.js";
import { Backlog } from "./backlog.js";
import type { BridgeLink, LinkEnd, LinkMessage, LinkTerms, UnfitMessage } from "./link.js";
import type { TopicMap } from "./mapping.js";
import { Replay } from "./replay.js";

export interface InboundParts {
  readonly parts: ConsumerParts;
  readonly consumer: () => Consumer | undefined;
  readonly link: BridgeLink;
  readonly topics: TopicMap;
  readonly replay: LinkTerms["replay"];
  /** Ends the connection. */
  readonly fail: (end: LinkEnd) => void;
}

interface Waiting {
  readonly acknowledge: () => void;
  /** The topic of a message of QoS 0, which the other broker does not send again. */
  readonly onceTo: string | null;
  isDone: boolean;
}

/** A lack of room lasts. The connection stays for so long, so that messages still go out, and the next one tries again. */
const NO_ROOM: ReadonlySet<ErrorCode> = new Set([
  "disk_full",
  "memory_full",
  "too_many_topics",
  "retention_full",
]);
const NO_ROOM_MS = 10_000;
const UNASKED =
  "no incoming filter of the bridge matches it; the session there may have a subscription of earlier settings";

export class Inbound {
  readonly #parts: InboundParts;
  /** Oldest first, since PUBACKs go in the order of the messages (MQTT-4.6.0-2). */
  readonly #waiting = new Set<Waiting>();
  readonly #replay: Replay;
  readonly #backlog: Backlog;
  /** Set once a message has found no room. Later ones of QoS 1 are left to the next connection. */
  #cancelNoRoom: Cancel | null = null;
  #isSaturated = false;
  #isPaused = false;
  #isFlowControlDue = false;
  #isStopped = false;

  constructor(parts: InboundParts, consumer: Consumer) {
    this.#parts = parts;
    this.#replay = new Replay(parts.parts, parts.replay, consumer);
    this.#backlog = new Backlog(parts.link, parts.parts.clock, () => this.#waiting.size);
  }

  subscribed(): void {
    this.#backlog.subscribed();
  }

  get hasKnownCopy(): boolean {
    return this.#replay.hasKnownCopy;
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelNoRoom?.();
  }

  take(message: LinkMessage | UnfitMessage | null, acknowledge: () => void): void {
    const { parts } = this.#parts;
    const consumer = this.#parts.consumer();
    const comesOnce = message !== null && "qos" in message && message.qos === 0;
    if (consumer === undefined || (this.#cancelNoRoom !== null && !comesOnce)) return;
    const waiting: Waiting = { acknowledge, isDone: false, onceTo: comesOnce ? message.topic : null };
    // A message that found no room is never acknowledged, so those behind it would pile up in `#waiting`.
    if (this.#cancelNoRoom === null) this.#waiting.add(waiting);
    const command = message && this.#commandFor(consumer, message);
    if (command === null) this.#done(waiting);
    else parts.broker.submit(command, (result) => this.#answered(waiting, result));
    if (!this.#isSaturated && parts.broker.saturated) {
      this.#isSaturated = true;
      parts.broker.onceDrained(() => {
        this.#isSaturated = false;
        this.#controlFlow();
      });
    }
    this.#controlFlow();
  }

  /**
   * MQTT 3.1.1 has no Receive Maximum, and mosquitto 2.0.11 exceeds it. A whole backlog read at once would wait so long for its
   * commit that it fails, and would come again.
   */
  #controlFlow(): void {
    const isFull = this.#waiting.size > limits.bridgeReceiveMax && this.#cancelNoRoom === null;
    if (this.#isPaused === (isFull || this.#isSaturated)) return;
    this.#isPaused = !this.#isPaused;
    if (this.#isPaused) this.#parts.link.pause();
    else this.#parts.link.resume();
  }

  /** `null` for a copy of a retained message that is here already. */
  #commandFor(consumer: Consumer, incoming: LinkMessage | UnfitMessage): Command | null {
    const { parts, topics } = this.#parts;
    const topic = topics.localOf(incoming.topic);
    const problem =
      topic === null ? UNASKED : "problem" in incoming ? incoming.problem : this.#problemOf(topic, incoming);
    if (topic === null || "problem" in incoming || problem !== "")
      return reportOf(consumer, "refused", refusalOf(incoming.topic, problem));
    const { payload, contentType, qos, properties, expirySeconds } = incoming;
    const kept = this.#replay.judge(consumer, topic, incoming);
    const hasWaited = this.#backlog.includes(incoming.wasQueued === true) || this.#replay.wasPerhapsCopy;
    if (kept === "known") return null;
    const expiresAtMs = expirySeconds === 0 ? 0 : parts.clock.nowMs() + expirySeconds * 1_000;
    const message: OutgoingMessage = {
      payload,
      contentType,
      qos,
      retain: kept === "retained",
      expiresAtMs,
      properties: hasWaited ? withUserProperty(properties, BACKLOG_PROPERTY, "true") : properties,
    };
    const { autoCreate } = parts.config;
    return { kind: "receive", consumer: consumer.number, topic, message, autoCreate };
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

  /** The other broker sends again what was not acknowledged, in its order. */
  #answered(waiting: Waiting, result: CommandResult): void {
    if (this.#isStopped) return;
    if (result.kind === "failed") {
      const cause = result.detail ?? ERROR_CODES[result.code];
      if (waiting.onceTo === null || result.code !== "retention_full") {
        this.#leaveToNextConnection(result.code, cause);
        return;
      }
      // Only this rule's topics lack room, so the others go on.
      this.#report("refused", refusalOf(waiting.onceTo, cause));
    }
    this.#done(waiting);
    this.#controlFlowSoon();
  }

  #leaveToNextConnection(code: ErrorCode, cause: string): void {
    const reason = `a message that came in cannot be stored now, and waits at the other broker: ${cause}`;
    const { parts, fail } = this.#parts;
    const end = (): void => fail({ reason, mayBeRefusal: false });
    if (!NO_ROOM.has(code)) end();
    else if (this.#cancelNoRoom === null) {
      this.#cancelNoRoom = parts.clock.after(NO_ROOM_MS, end);
      this.#controlFlowSoon();
      this.#report("note", reason);
    }
  }

  #report(endpoint: "note" | "refused", reason: string): void {
    const consumer = this.#parts.consumer();
    if (consumer !== undefined) void submit(this.#parts.parts, reportOf(consumer, endpoint, reason));
  }

  /** Answers come while an entry is applied, and the reading must not go on from within that. */
  #controlFlowSoon(): void {
    if (!this.#isPaused || this.#isFlowControlDue) return;
    this.#isFlowControlDue = true;
    this.#parts.parts.clock.soon(() => {
      this.#isFlowControlDue = false;
      if (!this.#isStopped) this.#controlFlow();
    });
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
