/**
 * Stores the messages received on a bridge connection, and acknowledges each one after it is committed. A message that
 * the bridge has asked for and may write becomes a dead letter if it cannot be stored.
 */

import { ERROR_CODES, type ErrorCode } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Cancel } from "../../../base/runtime/clock.ts";
import { printableName } from "../../../base/topic-names/invalid-names.ts";
import { isTopicName } from "../../../base/topic-names/topic-name.ts";
import { workOf } from "../../../replica/scheduling/work.ts";
import { Sender } from "../../../replica/scheduling/write-scheduler.ts";
import type { Command } from "../../../state-machine/command.ts";
import { type Consumer, describeRejectedMessage } from "../../../state-machine/consumers/consumer-view.ts";
import type { CommandResult } from "../../../state-machine/effects.ts";
import { createMessage } from "../../../state-machine/message.ts";
import { BACKLOG_PROPERTY, withUserProperty } from "../../../state-machine/message-properties.ts";
import { unfitMessage } from "../../../state-machine/refusals/refused-letter.ts";
import { refusalMark } from "../../../state-machine/schemas/commands.ts";
import { RETRY_MS, submit } from "../../queues/parts.ts";
import { type ConsumerParts, pushReportOf } from "../parts.ts";
import { BacklogDetector } from "./backlog.ts";
import type { Acknowledge, BridgeLink, LinkEnd, LinkMessage, LinkTerms, UnfitMessage } from "./link.ts";
import type { TopicMap } from "./mapping.ts";
import { Replay } from "./replay.ts";

export interface InboundParts {
  readonly parts: ConsumerParts;
  readonly consumer: () => Consumer | undefined;
  readonly link: BridgeLink;
  readonly topics: TopicMap;
  readonly replay: LinkTerms["replay"];
  /** Closes the bridge's connection with the given reason. */
  readonly fail: (end: LinkEnd) => void;
}

interface Waiting {
  readonly acknowledge: Acknowledge;
  /**
   * The topic of an incoming QoS 0 message, or `null` for a higher QoS. The remote broker never resends a QoS
   * 0 message, so the topic is kept to report the loss if the message cannot be stored.
   */
  readonly onceTo: string | null;
  isDone: boolean;
}

/**
 * The errors that mean the cluster has no room to store a message from the remote broker. The bridge has to
 * reconnect to receive that message again, but an immediate retry would probably fail too. So it first stays
 * connected for `NO_CAPACITY_MS`, and keeps sending outgoing messages.
 */
const NO_CAPACITY: ReadonlySet<ErrorCode> = new Set([
  "disk_full",
  "memory_full",
  "too_many_topics",
  "retention_full",
]);
const NO_CAPACITY_MS = 10_000;
const UNASKED =
  "no incoming filter of the bridge matches it; the session there may have a subscription of earlier settings";

/** A bridge's place among the node's writers. It asks after each message, because its link has read that already. */
class BridgeSender extends Sender {
  readonly user: string;
  readonly onTurn: () => void;

  constructor(user: string, onTurn: () => void) {
    super();
    this.user = user;
    this.onTurn = onTurn;
  }
}

export class Inbound {
  readonly #parts: InboundParts;
  /**
   * The unacknowledged incoming messages, oldest first, since PUBACKs must be sent in order (MQTT-4.6.0-2).
   */
  readonly #waiting = new Set<Waiting>();
  /**
   * The commands that wait for space in the node's write queue, oldest first. Reading is paused meanwhile, so there
   * are few. Reconnecting instead would lose QoS 0 messages, and bring the others back in the same burst.
   */
  readonly #unsubmitted = new Map<Waiting, Command>();
  #cancelRetry: Cancel | null = null;
  readonly #replay: Replay;
  readonly #backlog: BacklogDetector;
  /**
   * Set when the cluster had no room to store an incoming message. The bridge then schedules a reconnect, so
   * that the remote broker delivers the message again, and this function cancels that timer. Until the
   * reconnect, further QoS 1 messages are ignored, since they will be redelivered too.
   */
  #cancelNoCapacity: Cancel | null = null;
  readonly #sender: BridgeSender;
  #isWaitingForTurn = false;
  #isPaused = false;
  #isFlowControlDue = false;
  #isStopped = false;

  constructor(parts: InboundParts, consumer: Consumer) {
    this.#parts = parts;
    this.#sender = new BridgeSender(consumer.settings.user, () => {
      this.#isWaitingForTurn = false;
      this.#controlFlow();
    });
    this.#replay = new Replay(parts.parts, parts.replay, consumer);
    this.#backlog = new BacklogDetector(parts.link, parts.parts.clock, () => this.#waiting.size);
  }

  subscribed(): void {
    this.#backlog.subscribed();
  }

  get hasKnownCopy(): boolean {
    return this.#replay.hasKnownCopy;
  }

  stop(): void {
    this.#isStopped = true;
    this.#parts.parts.broker.writes.cancel(this.#sender);
    this.#cancelNoCapacity?.();
    this.#cancelRetry?.();
    this.#unsubmitted.clear();
  }

  take(message: LinkMessage | UnfitMessage | null, acknowledge: Acknowledge): void {
    const { parts } = this.#parts;
    const consumer = this.#parts.consumer();
    const comesOnce = message?.qos === 0;
    if (consumer === undefined || (this.#cancelNoCapacity !== null && !comesOnce)) return;
    const topic = message && this.#parts.topics.localOf(message.topic);
    const onceTo = comesOnce ? message.topic : null;
    const waiting: Waiting = { acknowledge, onceTo, isDone: false };
    // Queue this message to be acknowledged, unless an earlier one could not be stored for lack of room.
    // Messages are acknowledged in order and that one never will be, so the queue would only grow.
    if (this.#cancelNoCapacity === null) this.#waiting.add(waiting);
    const command = message && this.#commandFor(consumer, topic, message);
    if (command === null) this.#done(waiting);
    else this.#unsubmitted.set(waiting, command);
    if (this.#cancelRetry === null) this.#submitInOrder();
    if (this.#isStopped) return;
    this.#isWaitingForTurn ||= !parts.broker.writes.take(this.#sender, workOf(message?.payload.length ?? 0));
    this.#controlFlow();
  }

  /**
   * Submits the commands of the received messages, oldest first. If the node's write queue refuses one, a timer
   * continues from that command, so that no later message overtakes it.
   */
  #submitInOrder(): void {
    for (const [waiting, command] of this.#unsubmitted) {
      const isLeftToNextConnection = this.#cancelNoCapacity !== null && waiting.onceTo === null;
      if (!isLeftToNextConnection && !this.#trySubmit(waiting, command)) {
        this.#cancelRetry = this.#parts.parts.clock.after(RETRY_MS, () => {
          this.#cancelRetry = null;
          this.#submitInOrder();
          if (!this.#isStopped) this.#controlFlow();
        });
        return;
      }
      this.#unsubmitted.delete(waiting);
    }
  }

  /**
   * Submits a command, and returns false if the write queue is full. Only an immediate refusal counts, because no
   * later message has been submitted yet, and so a retry keeps the order.
   */
  #trySubmit(waiting: Waiting, command: Command): boolean {
    let hasReturned = false;
    let isQueueFull = false;
    const done = (result: CommandResult): void => {
      isQueueFull = !hasReturned && result.kind === "failed" && result.code === "overloaded";
      if (!isQueueFull) this.#onResult(waiting, result);
    };
    this.#parts.parts.broker.submit(command, done, undefined, "dead-letter");
    hasReturned = true;
    return !isQueueFull;
  }

  /**
   * Applies backpressure: pauses reading while too many messages are uncommitted, or the bridge waits for its turn
   * or for space in the write queue. MQTT 3.1.1 has no Receive Maximum, and mosquitto 2.0.11 exceeds it. If a whole
   * backlog were read at once, its commits would time out and it would be redelivered.
   */
  #controlFlow(): void {
    const isFull = this.#waiting.size > limits.bridgeReceiveMax && this.#cancelNoCapacity === null;
    if (this.#isPaused === (isFull || this.#isWaitingForTurn || this.#unsubmitted.size > 0)) return;
    this.#isPaused = !this.#isPaused;
    if (this.#isPaused) this.#parts.link.pause();
    else this.#parts.link.resume();
  }

  /**
   * Returns the Raft command that stores a message received over a bridge, or that reports why it was
   * not asked for. Returns `null` if the remote broker is only repeating an old retained message, as it does when
   * the bridge subscribes.
   */
  #commandFor(
    consumer: Consumer,
    topic: string | null,
    incoming: LinkMessage | UnfitMessage,
  ): Command | null {
    const { parts } = this.#parts;
    if (topic === null)
      return pushReportOf(consumer, "refused", describeRejectedMessage(incoming.topic, UNASKED));
    const { autoCreate, payloadBytesMax } = parts.config;
    const command = { kind: "receive", consumer: consumer.number, autoCreate } as const;
    const problem = "problem" in incoming ? incoming.problem : this.#problemOf(topic, incoming);
    if (problem !== "") {
      const { payload, qos, retain } = incoming;
      const isTooLarge = "problem" in incoming || payload.length > payloadBytesMax;
      const message = unfitMessage(createMessage({ payload, qos, retain }), isTooLarge);
      return {
        ...command,
        topic: printableName(topic),
        message,
        violation: refusalMark(problem, consumer.name),
      };
    }
    const { properties, expirySeconds } = incoming;
    const classification = this.#replay.judge(consumer, topic, incoming);
    const hasWaited = this.#backlog.includes(incoming.wasQueued === true) || this.#replay.wasPerhapsCopy;
    if (classification === "known") return null;
    const expiresAtMs = expirySeconds === 0 ? 0 : parts.clock.nowMs() + expirySeconds * 1_000;
    const message = createMessage({
      ...incoming,
      retain: classification === "retained",
      expiresAtMs,
      properties: hasWaited ? withUserProperty(properties, BACKLOG_PROPERTY, "true") : properties,
    });
    return { ...command, topic, message };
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
   * Handles the result of storing an incoming message. A message that could not be stored is left
   * unacknowledged, so that the remote broker redelivers it in order.
   */
  #onResult(waiting: Waiting, result: CommandResult): void {
    if (this.#isStopped) return;
    if (result.kind === "failed") {
      const cause = result.detail ?? ERROR_CODES[result.code];
      if (waiting.onceTo === null || result.code !== "retention_full") {
        this.#leaveToNextConnection(result.code, cause);
        return;
      }
      // This message's topic has reached the size limit of its retention rule. Drop the message: it has QoS
      // 0, so reconnecting would not bring it back. Keep receiving, since other topics may still have room.
      this.#report("refused", describeRejectedMessage(waiting.onceTo, cause));
    }
    this.#done(waiting);
    this.#controlFlowSoon();
  }

  #leaveToNextConnection(code: ErrorCode, cause: string): void {
    const reason = `a message that came in cannot be stored now, and waits at the other broker: ${cause}`;
    const { parts, fail } = this.#parts;
    const end = (): void => fail({ reason, mayBeRefusal: false });
    if (!NO_CAPACITY.has(code)) end();
    else if (this.#cancelNoCapacity === null) {
      this.#cancelNoCapacity = parts.clock.after(NO_CAPACITY_MS, end);
      this.#controlFlowSoon();
      this.#report("note", reason);
    }
  }

  #report(endpoint: "note" | "refused", reason: string): void {
    const consumer = this.#parts.consumer();
    if (consumer !== undefined) void submit(this.#parts.parts, pushReportOf(consumer, endpoint, reason));
  }

  /**
   * If reading from the remote broker is paused for backpressure, checks shortly whether it can resume. The
   * check is deferred because this is called in the middle of applying a Raft log entry, when new messages
   * must not be processed.
   */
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
