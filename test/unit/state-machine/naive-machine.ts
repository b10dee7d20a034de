/**
 * A simple, slow model of the state machine, with lists and linear searches instead of indexes. Property tests compare
 * the real state machine with it.
 */

import { isWildcard } from "../../../src/base/topic-names/topic-name.ts";
import type { Command, PublishCommand, Will } from "../../../src/state-machine/command.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";
import { NaiveSessions, SESSION_CEILINGS } from "./naive-sessions.ts";

interface NaiveTopic {
  readonly id: number;
  readonly name: string;
  nextOffset: number;
}

interface NaiveMessage {
  readonly topicId: number;
  readonly position: number;
  readonly offset: number;
  readonly timeMs: number;
  readonly body: string;
  readonly qos: 0 | 1 | 2;
  readonly sessionNumber: number;
  /** The client id of the session `publisher`. */
  readonly clientId: string | undefined;
  readonly expiresAtMs: number;
}

interface NaiveAnswer {
  readonly topicId: number;
  readonly key: string;
  readonly digest: string;
  readonly first: NaiveMessage;
  readonly count: number;
}

/** Limits that are small enough for a test to reach. */
export const CEILINGS = {
  topicsMax: 3,
  retainedMessagesMax: 2,
  retainedBytesMax: 6,
  idempotencyKeysMax: 3,
  idempotencyAgeMs: 50,
  ...SESSION_CEILINGS,
};

export class NaiveMachine {
  timeMs = 0;
  topics: NaiveTopic[] = [];
  messages: NaiveMessage[] = [];
  retained: NaiveMessage[] = [];
  readonly sessions = new NaiveSessions(this);
  #answers: NaiveAnswer[] = [];
  #nextId = 1;

  /** Applies commands at a given time. Returns for each an error code, "done", or the positions of its messages. */
  apply(timeMs: number, commands: readonly Command[], node = "1", incarnation = 1): string[] {
    this.timeMs = Math.max(this.timeMs, timeMs);
    this.#answers = this.#answers.filter((it) => it.first.timeMs + CEILINGS.idempotencyAgeMs > this.timeMs);
    this.sessions.begin(node, incarnation);
    return commands.map((command) => this.#apply(command, node, incarnation));
  }

  get head(): number {
    return this.messages.length;
  }

  publishWill(will: Will, sessionNumber: number): void {
    const { topic, payload, contentType, qos, retain, properties } = will;
    const message = { payload, contentType, qos, retain, properties, expiresAtMs: 0 };
    const rest = { autoCreate: true, idempotency: null, sessionNumber, receipt: null };
    this.#publish({ kind: "publish", topic, messages: [message], ...rest });
  }

  mayHaveRetained(filter: string): boolean {
    const idOf = (name: string): number | undefined => this.topics.find((it) => it.name === name)?.id;
    return this.retained.some(
      (it) => isWildcard(filter) || (it.topicId === idOf(filter) && !this.#isExpired(it)),
    );
  }

  retainedAtTwo(): { position: number; topic: string; clientId: string | undefined }[] {
    return this.retained
      .filter(({ qos }) => qos === 2)
      .map(({ position, topicId, clientId }) => {
        return { position, topic: this.topics.find(({ id }) => id === topicId)!.name, clientId };
      });
  }

  #apply(command: Command, node: string, incarnation: number): string {
    const { sessions } = this;
    switch (command.kind) {
      case "publish":
        return this.#receive(command);
      case "open-session":
        return sessions.open(command, node, incarnation);
      case "close-session":
        return sessions.close(command);
      case "displace-session":
        return sessions.displace(command);
      case "subscribe":
        return sessions.subscribe(command);
      case "unsubscribe":
        return sessions.unsubscribe(command);
      case "progress":
        return sessions.progress(command);
      case "release":
        return sessions.release(command);
      case "node-up":
        return sessions.nodeUp(command, node, incarnation);
      case "node-down":
        return sessions.nodeDown(command);
      default:
        return this.#applyToTopic(command);
    }
  }

  #receive(command: PublishCommand): string {
    const { receipt, sessionNumber } = command;
    if (receipt === null) return this.#publish(command);
    const refused = this.sessions.refuseReceipt(sessionNumber, receipt);
    if (refused !== null) return refused;
    const result = this.#publish(command);
    if (result.includes("@")) this.sessions.remember(sessionNumber, receipt.packetId);
    return result;
  }

  #applyToTopic(command: Command): string {
    if (!("topic" in command)) return "done";
    const topic = this.topics.find(({ name }) => name === command.topic);
    if (command.kind === "create-topic") {
      if (topic !== undefined) return command.ifMissing ? "done" : "topic_exists";
      return this.#create(command.topic) === null ? "too_many_topics" : "done";
    }
    if (topic === undefined) return "topic_not_found";
    if (command.kind === "delete-topic") {
      const isOther = (it: { topicId: number }): boolean => it.topicId !== topic.id;
      this.topics = this.topics.filter((it) => it !== topic);
      this.retained = this.retained.filter(isOther);
      this.#answers = this.#answers.filter(isOther);
    }
    return "done";
  }

  #create(name: string): NaiveTopic | null {
    if (this.topics.length >= CEILINGS.topicsMax) return null;
    const topic = { id: this.#nextId, name, nextOffset: 0 };
    this.#nextId += 1;
    this.topics.push(topic);
    return topic;
  }

  #publish(command: PublishCommand): string {
    const { idempotency } = command;
    const present = this.topics.find(({ name }) => name === command.topic);
    if (present === undefined && !command.autoCreate) return "topic_not_found";
    if (present === undefined && this.topics.length >= CEILINGS.topicsMax) return "too_many_topics";
    const answer = this.#answers.find((it) => it.topicId === present?.id && it.key === idempotency?.key);
    if (answer !== undefined) {
      if (answer.digest !== idempotency?.digest) return "idempotency_conflict";
      return `${answer.first.position}+${answer.count}@${answer.first.offset} replayed`;
    }
    const retain = command.messages
      .filter((message) => message.retain)
      .map((it) => textOf(it.payload))
      .at(-1);
    if (retain !== undefined && retain !== "" && !this.#makeRoom(retain, present?.id)) return "retained_full";
    const topic = present ?? this.#create(command.topic)!;
    const added = command.messages.map((it) => {
      const message = this.#append(topic, it, command.sessionNumber);
      this.sessions.publish(message.position, topic.name, it.qos, it.retain, command.sessionNumber);
      return message;
    });
    const others = this.retained.filter((it) => it.topicId !== topic.id);
    const isLast = command.messages.findLastIndex((message) => message.retain);
    if (retain !== undefined) this.retained = retain === "" ? others : [...others, added[isLast]!];
    const first = added[0]!;
    if (idempotency !== null) {
      this.#answers.push({ topicId: topic.id, ...idempotency, first, count: added.length });
      this.#answers = this.#answers.slice(-CEILINGS.idempotencyKeysMax);
    }
    return `${first.position}+${added.length}@${first.offset}`;
  }

  /** Removes expired retained messages one by one until the new one fits. */
  #makeRoom(body: string, topicId: number | undefined): boolean {
    while (!this.#fits(body, topicId)) {
      const [first] = this.retained
        .filter((it) => this.#isExpired(it))
        .sort((a, b) => a.expiresAtMs - b.expiresAtMs || a.position - b.position);
      if (first === undefined) return false;
      this.retained = this.retained.filter((it) => it !== first);
    }
    return true;
  }

  #isExpired({ expiresAtMs }: NaiveMessage): boolean {
    return expiresAtMs !== 0 && expiresAtMs <= this.timeMs;
  }

  #fits(body: string, topicId: number | undefined): boolean {
    const others = this.retained.filter((it) => it.topicId !== topicId);
    const old = this.retained.find((it) => it.topicId === topicId);
    if (old !== undefined && body.length <= old.body.length) return true;
    const bytes = others.reduce((sum, it) => sum + it.body.length, body.length);
    return others.length < CEILINGS.retainedMessagesMax && bytes <= CEILINGS.retainedBytesMax;
  }

  #append(
    topic: NaiveTopic,
    { payload, qos, expiresAtMs }: OutgoingMessage,
    sessionNumber: number,
  ): NaiveMessage {
    const message = {
      topicId: topic.id,
      position: this.messages.length + 1,
      offset: topic.nextOffset,
      timeMs: this.timeMs,
      ...{ body: textOf(payload), qos, sessionNumber, expiresAtMs },
      clientId: this.sessions.clientIdOf(sessionNumber),
    };
    topic.nextOffset += 1;
    this.messages.push(message);
    return message;
  }
}

export function textOf(payload: Uint8Array): string {
  return Buffer.from(payload).toString("latin1");
}
