/**
 * Applies a publish atomically. All checks come before the first visible change, so either every message is
 * appended or none.
 */

import { assertInvariant } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import {
  type CommandResult,
  clientNumberOf,
  DISPLACED,
  DONE,
  type EffectList,
  INVALID_PAYLOAD,
  type Published,
} from "../../effects.ts";
import type { OutgoingMessage } from "../../message.ts";
import { bodyBytes, storedMessage } from "../../message.ts";
import { Needs, type TopicWrite } from "../../needs.ts";
import { publisherBytes } from "../../publisher.ts";
import { HIGHER_LIMITS_SINCE, IDLE_TOPICS_SINCE } from "../../replay-rules.ts";
import { chargeBudget } from "../../retention/rules/budgets.ts";
import type { Checked } from "../../schemas/commands.ts";
import { CHANGED_PROGRESS } from "../../sessions/session-state.ts";
import { connectedSession, type State } from "../../state.ts";
import type { PublishCommand } from "../commands.ts";
import { SESSION_PUBLISHERS_MAX } from "../publisher-ids.ts";
import { type IdempotencyRecord, NO_RETENTION } from "../topic-records.ts";
import type { MutableTopic } from "../topics.ts";
import { checkCapacity, checkRetentionBudgets } from "./capacity.ts";
import { type Charged, chargedUser } from "./charged-user.ts";
import { type Attributed, publisherOfCommand } from "./command-publisher.ts";
import { checkPublish, lastRetained } from "./growth.ts";
import { createTopic, endTopic } from "./topic-commands.ts";

/** The approximate disk overhead of one stored message, in addition to its body. */
const RECORD_BYTES = 16;

export type Publishing = PublishCommand &
  Charged &
  Checked &
  Attributed &
  Pick<TopicWrite, "isBrokerInitiated" | "cannotBeTold"> & { readonly isWill?: boolean };

export function applyPublish(state: State, command: Publishing, effects: EffectList): CommandResult {
  const refusal = state.retention.mayRefuse ? checkRetentionBudgets(state, needsOf(state, command)) : null;
  if (refusal !== null) return refusal;
  if (!acceptInOrder(state, command)) return DISPLACED;
  return command.receipt === null
    ? publish(state, command, effects)
    : withReceipt(state, command, effects, publish);
}

/**
 * Returns whether a publish comes from an MQTT session.
 *
 * After a node's process has been suspended, it rejects the requests that waited in its sockets, because they
 * may be stale. Publishes from a session are exempt: the state machine itself rejects those that would arrive
 * out of order.
 */
export function isOfSession({ sessionNumber }: Pick<PublishCommand, "sessionNumber">): boolean {
  return sessionNumber !== 0;
}

/**
 * Keeps a client's publishes in order across reconnects. Returns false if a publish from an earlier
 * connection arrives too late to be applied. See ended-connections.ts.
 */
export function acceptInOrder(
  { sessions, endedConnections }: State,
  command: Omit<PublishCommand, "kind">,
): boolean {
  const { sessionNumber, receipt, topic } = command;
  const epoch = receipt === null ? command.epoch : receipt.epoch;
  if (epoch === undefined) return true;
  const session = sessions.byNumber(sessionNumber);
  const isConnected = session?.epoch === epoch && session.owner !== null;
  const connection = isConnected ? session : endedConnections.latePublisher(sessionNumber, epoch, topic);
  if (connection === undefined) return false;
  endedConnections.recordPublish(connection);
  return true;
}

/**
 * Deduplicates a QoS 2 publish. It runs `apply` unless the session already holds the packet identifier, and
 * stores the identifier if `apply` succeeds.
 */
export function withReceipt<Received extends Pick<PublishCommand, "sessionNumber" | "receipt">>(
  state: State,
  command: Received,
  effects: EffectList,
  apply: (state: State, command: Received, effects: EffectList) => CommandResult,
): CommandResult {
  const { receipt } = command;
  if (receipt === null) return apply(state, command, effects);
  const session = connectedSession(state, { session: command.sessionNumber, epoch: receipt.epoch });
  if (session === undefined) return DISPLACED;
  if (!session.isPersistent)
    return { kind: "failed", code: "invalid_request", detail: "a receipt needs a persistent session" };
  if (session.incoming.has(receipt.packetId)) return DONE;
  if (state.clusterVersion < HIGHER_LIMITS_SINCE && session.incoming.size >= limits.unreleasedMax)
    return { kind: "failed", code: "overloaded" };
  const result = apply(state, command, effects);
  if (result.kind !== "failed") {
    session.addIncoming(receipt.packetId);
    state.sessions.touch(session, CHANGED_PROGRESS);
  }
  return result;
}

function needsOf(state: State, command: Publishing): Needs {
  const needs = new Needs();
  checkPublish(state, command, needs);
  return needs;
}

function publish(state: State, command: Publishing, effects: EffectList): CommandResult {
  const { topic: name, messages, idempotency } = command;
  const topic = state.topics.byName(name);
  if (topic !== undefined && idempotency !== null) {
    const first = state.idempotency.find(topic.id, idempotency.key, state.timeMs);
    if (first !== undefined) return repeated(name, first, idempotency.digest);
  }
  if (command.violation !== undefined) return INVALID_PAYLOAD;
  // Skip the limit checks in the common case, which creates neither a topic nor a retained message.
  if (topic !== undefined && lastRetained(messages) === undefined)
    return storePublish(state, command, effects, topic);
  const refusal = checkCapacity(state, needsOf(state, command));
  if (refusal !== null) return refusal;
  // Discard the topic's earlier messages by removing it. The publish below creates it again.
  if (topic !== undefined && state.hooks.replacesTopic.some((replaces) => replaces(state, name)))
    endTopic(state, topic, effects);
  return storePublish(state, command, effects);
}

/**
 * Appends a publish's messages, creating the topic if needed. The caller must already have checked the limits
 * with `checkCapacity`.
 */
export function storePublish(
  state: State,
  command: Publishing,
  effects: EffectList,
  present = state.topics.byName(command.topic),
): Published {
  const { topic: name, messages, idempotency } = command;
  const topic = present ?? createTopic(state, name, NO_RETENTION, chargedUser(state, command));
  if (present === undefined) effects.topicCreated(topic.ref);
  const published = append(state, topic, messages, lastRetained(messages), effects, command);
  if (idempotency !== null) {
    state.idempotency.remember(
      topic.id,
      idempotency.key,
      idempotency.digest,
      published,
      chargedUser(state, command),
    );
  }
  return published;
}

/**
 * Returns the original result for a repeated idempotency key, or `idempotency_conflict` if the request
 * differs.
 */
export function repeated(topic: string, first: IdempotencyRecord, digest: string): CommandResult {
  if (first.digest !== digest) return { kind: "failed", code: "idempotency_conflict" };
  const { count, firstPosition, firstOffset, timestampMs } = first;
  return published(topic, count, firstPosition, firstOffset, timestampMs, true);
}

function append(
  state: State,
  topic: MutableTopic,
  messages: readonly OutgoingMessage[],
  retained: OutgoingMessage | undefined,
  effects: EffectList,
  command: Publishing,
): Published {
  const { sessionNumber } = command;
  const publisher = effects.recordsPublishers ? publisherOfCommand(state, command) : null;
  assertInvariant(messages.length > 0, "a publish without messages was committed");
  const { timeMs: timestampMs } = state;
  const firstPosition = state.nextPosition;
  const firstOffset = topic.nextOffset;
  let position = firstPosition;
  let offset = firstOffset;
  // The messages of one publish are stored together, and share one copy of their publisher.
  let bytes = publisherBytes(publisher);
  let reliablePosition = topic.reliablePosition ?? topic.newestPosition;
  for (const message of messages) {
    const timed = message.expiresAtMs === 0 ? message : { ...message, expiresAtMs: expiryOf(state, message) };
    const stored = storedMessage(timed, {
      position,
      offset,
      topic: topic.ref,
      timestampMs,
      sessionNumber,
      publisher,
    });
    effects.append(stored);
    if (message === retained)
      state.retained.set(stored, clientOf(state, sessionNumber), chargedUser(state, command));
    for (const appended of state.appendHooks)
      appended(state, stored, effects, topic, command.isWill === true);
    if (message.qos > 0) reliablePosition = position;
    position += 1;
    offset += 1;
    bytes += RECORD_BYTES + bodyBytes(message);
  }
  if (state.access.hasSeveralUsers) state.holdings.written.add(chargedUser(state, command), bytes);
  state.nextPosition = position;
  state.topics.advance(topic, messages.length);
  topic.newestPosition = position - 1;
  topic.writtenAtMs = timestampMs;
  if (state.clusterVersion >= IDLE_TOPICS_SINCE) topic.reliablePosition = reliablePosition;
  state.topics.touch(topic);
  chargeBudget(state, topic, messages, publisher);
  return published(topic.name, messages.length, firstPosition, firstOffset, timestampMs, false);
}

export interface Inheriting extends OutgoingMessage {
  /**
   * Whether `expiresAtMs` was copied from a stored message, as when a retained message is patched. A new
   * expiry normally gets a safety margin, in case the cluster's clock is running fast. A copied expiry
   * already includes that margin, so it is used unchanged.
   */
  readonly inheritsExpiry?: boolean;
}

function expiryOf(state: State, { expiresAtMs, inheritsExpiry }: Inheriting): number {
  return inheritsExpiry ? expiresAtMs : state.timeMs + state.stretched(expiresAtMs - state.timeMs);
}

/**
 * Returns the publisher id to store with a message from the MQTT session numbered `session`, or 0 if there is
 * no such session. The id is a hash of the client id, so that No Local still works in the client's later
 * sessions.
 *
 * A publisher without a session passes an id from a reserved range, which is returned unchanged.
 */
function clientOf(state: State, session: number): number {
  if (session > SESSION_PUBLISHERS_MAX) return session;
  const clientId = state.sessions.byNumber(session)?.clientId;
  return clientId === undefined ? 0 : clientNumberOf(clientId);
}

export function published(
  topic: string,
  count: number,
  firstPosition: number,
  firstOffset: number,
  timestampMs: number,
  replayed: boolean,
): Published {
  const lastPosition = firstPosition + count - 1;
  const lastOffset = firstOffset + count - 1;
  return {
    kind: "published",
    topic,
    count,
    firstPosition,
    lastPosition,
    firstOffset,
    lastOffset,
    timestampMs,
    replayed,
  };
}
