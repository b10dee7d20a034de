/**
 * Applies a transaction. It checks the idempotency key, the conditions and the limits, in that order, before
 * it changes anything.
 */

import type { Envelope } from "../../command.ts";
import { CONSUMERS } from "../../consumers/rules/feature.ts";
import { storeDelay } from "../../delays/rules/delay-commands.ts";
import {
  type CommandResult,
  DISPLACED,
  type EffectList,
  type Failed,
  INVALID_PAYLOAD,
} from "../../effects.ts";
import type { OutgoingMessage } from "../../message.ts";
import { Needs } from "../../needs.ts";
import { clientPublisher } from "../../publisher.ts";
import { ADMISSION_SINCE } from "../../replay-rules.ts";
import { applyReply } from "../../requests/rules/feature.ts";
import type { State } from "../../state.ts";
import { NO_TOPIC_ID } from "../../topics/idempotency.ts";
import { checkCapacity } from "../../topics/rules/capacity.ts";
import { chargedUser } from "../../topics/rules/charged-user.ts";
import { acceptInOrder, published, repeated, storePublish, withReceipt } from "../../topics/rules/publish.ts";
import { isPatch, type Write } from "../commands.ts";
import { firstUnmet } from "./conditions.ts";
import { checkWrites, isReply, originalTransactionResult, type TransactionWithActor } from "./growth.ts";
import { patchRetainedMessage } from "./patch.ts";

export function applyTransaction(
  state: State,
  command: TransactionWithActor,
  effects: EffectList,
  envelope: Envelope,
): CommandResult {
  const [write] = command.writes;
  if (write?.kind !== "publish") return transact(state, command, effects, envelope);
  if (!acceptInOrder(state, write)) return DISPLACED;
  return withReceipt(state, write, effects, () => transact(state, command, effects, envelope));
}

function transact(
  state: State,
  command: TransactionWithActor,
  effects: EffectList,
  envelope: Envelope,
): CommandResult {
  const { writes, idempotency } = command;
  const topic = writes[0]?.topic ?? "";
  // Check the idempotency key before the conditions. A retry would fail its own condition, since the first
  // attempt changed the version.
  const first = originalTransactionResult(state, command);
  if (first !== undefined) {
    const result = repeated(topic, first, idempotency?.digest ?? "");
    const places = first.places?.split(",").map(Number) ?? writes.map(() => first.firstOffset);
    return result.kind === "published" ? { ...result, places } : result;
  }
  const unmet = firstUnmet(state, command);
  if (unmet !== null) return unmet;
  if (command.violation !== undefined) return INVALID_PAYLOAD;
  const stored: Write[] = [];
  for (const write of writes) {
    const resolved = isReply(write) ? write : resolve(state, write, effects, chargedUser(state, command));
    if (resolved.kind === "failed") return resolved;
    if (!isReply(write)) stored.push(resolved);
  }
  const needs = new Needs();
  checkWrites(state, stored, command, needs);
  const refusal =
    (state.clusterVersion >= ADMISSION_SINCE ? needs.contradiction : null) ?? checkCapacity(state, needs);
  if (refusal !== null) return refusal;

  const firstPosition = state.nextPosition;
  const rest = stored.values();
  const places = writes.map((write) =>
    isReply(write)
      ? reply(state, command, write, effects)
      : store(state, command, rest.next().value ?? write, effects),
  );
  const count = state.nextPosition - firstPosition;
  const result = Object.assign(published(topic, count, firstPosition, places[0] ?? 0, state.timeMs, false), {
    places,
  });
  for (const { consumer, job, lease } of command.done) {
    const acks = [{ job, lease, outcome: "done", afterMs: null, reason: "" }] as const;
    CONSUMERS.commands.ack.apply(state, { kind: "ack", consumer, acks }, effects, envelope);
  }
  if (idempotency !== null)
    state.idempotency.remember(
      NO_TOPIC_ID,
      idempotency.key,
      idempotency.digest,
      result,
      chargedUser(state, command),
    );
  return result;
}

/**
 * Stores one publish of a transaction. Returns the offset of its first message in the topic, or the due time
 * if the publish is delayed.
 *
 * The caller must already have rejected QoS 2 duplicates, and publishes that arrive too late from a client's
 * earlier connection.
 */
function store(state: State, command: TransactionWithActor, write: Write, effects: EffectList): number {
  const { actor } = command;
  if (write.kind === "delay")
    return storeDelay(state, actor === undefined ? write : { ...write, actor }).dueMs;
  const { kind, topic, messages, autoCreate, sessionNumber } = write;
  const onBehalfOf = chargedUser(state, command);
  const publish = {
    kind,
    topic,
    messages,
    autoCreate,
    idempotency: null,
    sessionNumber,
    receipt: null,
    onBehalfOf,
    publisher: actor?.identity ? clientPublisher(actor.identity.user, command.clientId) : null,
  };
  return storePublish(state, publish, effects).firstOffset;
}

function reply(
  state: State,
  command: TransactionWithActor,
  { topic, messages: [message] }: Write,
  effects: EffectList,
): number {
  const onBehalfOf = chargedUser(state, command);
  if (message !== undefined) applyReply(state, { kind: "reply", topic, message, onBehalfOf }, effects);
  return 0;
}

/** Returns a write with its messages in their final form, with any patch applied and the expiry computed. */
function resolve(state: State, write: Write, effects: EffectList, user: string): Write | Failed {
  if (write.kind === "delay" || (!isPatch(write) && write.expirySeconds === null)) return write;
  const { expirySeconds } = write;
  const messages: OutgoingMessage[] = [];
  for (const given of write.messages) {
    const message = isPatch(write) ? patchRetainedMessage(state, write, given, effects, user) : given;
    if ("code" in message) return message;
    messages.push(
      expirySeconds === null ? message : { ...message, expiresAtMs: state.timeMs + 1_000 * expirySeconds },
    );
  }
  return { ...write, messages, expirySeconds: null, patchedBytesMax: 0 };
}
