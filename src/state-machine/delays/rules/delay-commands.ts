/** Accepting and cancelling delayed publishes, and publishing them when they are due. */

import { OPEN_LOGIN } from "../../../access/model.js";
import { limits } from "../../../limits/limits.js";
import type { Actor } from "../../access/commands.js";
import { DEADLINES_SINCE, DELAYS_SINCE, SCHEDULES_SINCE } from "../../behaviour.js";
import { type CommandResult, DISPLACED, DONE, type EffectList, UPGRADE_PENDING } from "../../effects.js";
import type { State } from "../../state.js";
import type { PublishCommand } from "../../topics/commands.js";
import { NO_TOPIC_ID } from "../../topics/idempotency.js";
import { type Charged, chargedUser } from "../../topics/rules/charged-user.js";
import { applyPublish, refusalOfNewTopic, takesTurn, withReceipt } from "../../topics/rules/publish.js";
import type { IdempotencyRecord } from "../../topics/topic-records.js";
import { type CancelDelayCommand, DELAY_CORRECTION_MS_MAX, type DelayCommand } from "../commands.js";
import { type DelayBody, decodeBody, encodeBody, loginIn } from "../delay-records.js";
import { Repeating, type Waiting } from "../delays.js";
import { continues, nextOnGrid } from "../schedule-times.js";

/** These bound the pause of one envelope; further publishes that are due wait for the next. A batch is never split. */
const DUE_MESSAGES_PER_ENVELOPE_MAX = 2_048;
const DUE_BYTES_PER_ENVELOPE_MAX = 4 * 1024 * 1024;

const TOO_FAR: CommandResult = Object.freeze({
  kind: "failed",
  code: "invalid_request",
  detail: `a message can be delayed by at most ${limits.delayDaysMax} days`,
});
const DAY_MS = 86_400_000;

type ActedDelay = DelayCommand & { readonly actor?: Actor };

/** A delay with its body as it is stored. */
export interface EncodedDelay {
  readonly kind: "delay";
  readonly command: DelayCommand;
  readonly body: DelayBody;
  readonly bytes: Uint8Array;
}

export function behaviourOfDelay({ schedule }: DelayCommand): number {
  return schedule === undefined ? DELAYS_SINCE : SCHEDULES_SINCE;
}

export function applyDelay(state: State, command: ActedDelay, effects: EffectList): CommandResult {
  if (state.behaviour < behaviourOfDelay(command)) return UPGRADE_PENDING;
  if (!takesTurn(state, command)) return DISPLACED;
  return withReceipt(state, command, effects, delay);
}

function delay(state: State, command: ActedDelay): CommandResult {
  const { topic, key, idempotency } = command;
  const first = firstAnswerTo(state, command);
  if (first !== undefined) {
    if (first.digest !== idempotency?.digest) return { kind: "failed", code: "idempotency_conflict" };
    return { kind: "delayed", topic, key, dueMs: first.firstPosition, count: first.count, replayed: true };
  }
  const isMissing = state.topics.byName(topic) === undefined;
  const refusal = refusalOfTime(state, command) ?? (isMissing ? refusalOfNewTopic(state, command) : null);
  if (refusal !== null) return refusal;
  const result = keepDelay(state, withBody(command));
  if (result.kind === "delayed" && idempotency !== null)
    state.idempotency.remember(
      NO_TOPIC_ID,
      `${topic}\n${idempotency.key}`,
      idempotency.digest,
      { count: result.count, firstPosition: result.dueMs, firstOffset: 0, timestampMs: state.timeMs },
      chargedUser(state, command),
    );
  return result;
}

/** The caller has made every check but that of the quota. */
export function keepDelay(state: State, { command, body, bytes }: EncodedDelay): CommandResult {
  const { topic, key, messages, schedule } = command;
  const firstMs = dueMsOf(state, command);
  const old = state.delays.find(topic, key);
  const isContinued =
    schedule !== undefined &&
    old instanceof Repeating &&
    continues(old, { schedule, dueMs: firstMs }, state.timeMs);
  const dueMs = isContinued ? old.dueMs : firstMs;
  const record = { dueMs, topic, key, body: bytes, schedule, hasOccurred: isContinued && old.hasOccurred };
  const more = [messages.length - (old?.count ?? 0), bytes.byteLength - (old?.bodyBytes ?? 0)] as const;
  if (!state.delays.hasRoom(...more, old !== undefined)) return { kind: "failed", code: "delayed_full" };
  state.delays.put(record, body, isContinued);
  return { kind: "delayed", topic, key, dueMs, count: messages.length, replayed: false };
}

export function refusalOfTime({ timeMs }: State, { delayMs, atMs }: DelayCommand): CommandResult | null {
  // In whole days, because a node adds a little to the longest delay.
  return Math.floor(Math.max(delayMs, atMs - timeMs) / DAY_MS) > limits.delayDaysMax ? TOO_FAR : null;
}

export function withBody(command: ActedDelay): EncodedDelay {
  const { clientId, publisher, autoCreate, expirySeconds, messages } = command;
  const login = command.actor?.login ?? OPEN_LOGIN;
  const body = { login, clientId, publisher, autoCreate, expirySeconds, messages };
  return { kind: "delay", command, body, bytes: encodeBody(body) };
}

function dueMsOf(state: State, { delayMs, atMs, schedule }: DelayCommand): number {
  if (schedule !== undefined && "everyMs" in schedule && delayMs === 0 && atMs > 0)
    return nextOnGrid(atMs, schedule.everyMs, state.timeMs);
  const endsMs = state.timeMs + state.stretched(delayMs);
  // The node's clock may be far ahead of a cluster that has restarted with an earlier time.
  const isCorrection = delayMs > 0 && state.behaviour >= DEADLINES_SINCE;
  // A due time of 0 would mean never.
  return Math.max(1, endsMs, isCorrection ? Math.min(atMs, endsMs + DELAY_CORRECTION_MS_MAX + 1) : atMs);
}

/** The record of the command's Idempotency-Key, if that was seen before. */
export function firstAnswerTo(
  state: State,
  { topic, idempotency }: DelayCommand,
): IdempotencyRecord | undefined {
  if (idempotency === null) return undefined;
  return state.idempotency.find(NO_TOPIC_ID, `${topic}\n${idempotency.key}`, state.timeMs);
}

export function applyCancelDelay(state: State, { topic, key }: CancelDelayCommand): CommandResult {
  if (state.behaviour < DELAYS_SINCE) return UPGRADE_PENDING;
  const waiting = state.delays.find(topic, key);
  if (waiting === undefined) return { kind: "failed", code: "delayed_not_found" };
  state.delays.remove(waiting);
  return DONE;
}

/** Publishes what is due, by due time and then in the order of arrival. */
export function publishDue(state: State, effects: EffectList): void {
  const { delays } = state;
  let messages = 0;
  let bytes = 0;
  while (messages < DUE_MESSAGES_PER_ENVELOPE_MAX && bytes < DUE_BYTES_PER_ENVELOPE_MAX) {
    const waiting = delays.takeDue(state.timeMs);
    if (waiting === undefined) return;
    messages += waiting.count;
    bytes += waiting.bodyBytes;
    delays.tally[publishWaiting(state, waiting, effects)] += waiting.count;
    delays.remove(waiting);
  }
}

/**
 * The login is judged by its grants, as that of a session that is away. It need not be admitted any more: a logout, an expired
 * token or a new password must not cancel tomorrow's message.
 */
export function publishWaiting(
  state: State,
  { topic, body }: Waiting,
  effects: EffectList,
): keyof State["delays"]["tally"] {
  const { login, clientId, publisher, autoCreate, messages } = decodeBody(body, state.timeMs);
  if (!state.access.rightsOf(login, clientId).mayWrite(topic, clientId)) return "unauthorized";
  const command: PublishCommand & Charged = {
    kind: "publish",
    topic,
    messages,
    autoCreate,
    idempotency: null,
    publisher,
    receipt: null,
    onBehalfOf: login.user,
  };
  return applyPublish(state, command, effects).kind === "published" ? "published" : "refused";
}

/** Drops the waiting messages of removed users, or they would be published with the rights of a later user of the same name. */
export function dropDelaysOf({ delays }: State, users: ReadonlySet<string>): void {
  if (users.size === 0) return;
  for (const waiting of delays.all()) {
    if (!users.has(waiting.user) || loginIn(waiting.body).by !== "password") continue;
    delays.tally.unauthorized += waiting.count;
    delays.remove(waiting);
  }
}
