/**
 * Applies the commands that add and cancel delayed publishes, and publishes the messages when they are due.
 */

import type { Identity } from "../../../base/access/model.ts";
import type { CommandActor } from "../../access/commands.ts";
import { BASE_FORMAT_VERSION } from "../../cluster-version.ts";
import {
  type CommandResult,
  DISPLACED,
  DONE,
  type EffectList,
  INVALID_PAYLOAD,
  UPGRADE_PENDING,
} from "../../effects.ts";
import { DUE_PROPERTY, withUserProperty } from "../../message-properties.ts";
import { DUE_BYTES_PER_ENVELOPE_MAX, Needs } from "../../needs.ts";
import { clientPublisher } from "../../publisher.ts";
import { publishOrKeep } from "../../refusals/rules/keep-refused.ts";
import {
  CORRECTIONS_SINCE,
  DEADLINES_SINCE,
  LATE_OCCURRENCES_SINCE,
  SAFE_ACCESS_SINCE,
} from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import { NO_TOPIC_ID } from "../../topics/idempotency.ts";
import { checkCapacity } from "../../topics/rules/capacity.ts";
import { chargedUser } from "../../topics/rules/charged-user.ts";
import { acceptInOrder, type Publishing, withReceipt } from "../../topics/rules/publish.ts";
import { type CancelDelayCommand, DELAY_CORRECTION_MS_MAX, type DelayCommand } from "../commands.ts";
import { decodeBody, encodeBody } from "../delay-records.ts";
import { type PendingPublish, RepeatingPublish } from "../delays.ts";
import { controlledBy, controlledWithKey, senderOf } from "../owners.ts";
import { continues, isLate, isSameRule, nextOnGrid, UNTIMED } from "../schedule-times.ts";
import { checkDelay, type DelayWithActor, delayBodyOf, originalDelayResult } from "./growth.ts";

/**
 * The maximum number of due messages published per log entry, which bounds how long the entry blocks the
 * event loop. The rest wait for the next entry. A batch publish is never split.
 */
const DUE_MESSAGES_PER_ENVELOPE_MAX = 2_048;

type Delayed = Extract<CommandResult, { kind: "delayed" }>;

export function clusterVersionOfCancel({ user }: CancelDelayCommand): number {
  return user === undefined ? BASE_FORMAT_VERSION : SAFE_ACCESS_SINCE;
}

/** Returns whether a client may create or cancel a delayed publish on `topic`. */
export function mayDelay({ access }: State, identity: Identity, topic: string, clientId = ""): boolean {
  const permissions = access.permissionsOf(identity, clientId);
  return permissions.mayDelay && permissions.mayWrite(topic, clientId);
}

export function applyDelay(state: State, command: DelayWithActor, effects: EffectList): CommandResult {
  if (!acceptInOrder(state, command)) return DISPLACED;
  return withReceipt(state, command, effects, delay);
}

function delay(state: State, command: DelayWithActor): CommandResult {
  const { topic, key, idempotency } = command;
  const first = originalDelayResult(state, command);
  if (first !== undefined) {
    if (first.digest !== idempotency?.digest) return { kind: "failed", code: "idempotency_conflict" };
    return { kind: "delayed", topic, key, dueMs: first.firstPosition, count: first.count, replayed: true };
  }
  if (command.violation !== undefined) return INVALID_PAYLOAD;
  const needs = new Needs();
  checkDelay(state, command, needs);
  const refusal = checkCapacity(state, needs);
  if (refusal !== null) return refusal;
  const result = storeDelay(state, command);
  if (idempotency !== null)
    state.idempotency.remember(
      NO_TOPIC_ID,
      `${topic}\n${idempotency.key}`,
      idempotency.digest,
      { count: result.count, firstPosition: result.dueMs, firstOffset: 0, timestampMs: state.timeMs },
      chargedUser(state, command),
    );
  return result;
}

/** Stores a delayed publish. The caller must already have checked the limits with `checkCapacity`. */
export function storeDelay(state: State, command: DelayWithActor): Delayed {
  const body = delayBodyOf(command);
  const { topic, key, messages, schedule } = command;
  const firstMs = dueMsOf(state, command);
  const replacing = controlledWithKey(state, senderOf(command), command);
  const [old] = replacing;
  const keepsRule =
    schedule !== undefined && old instanceof RepeatingPublish && isSameRule(old.schedule, schedule);
  const isContinued = keepsRule && continues(old, { schedule, dueMs: firstMs }, state.timeMs, state.dateMs);
  const dueMs = isContinued ? old.dueMs : firstMs;
  const record = {
    dueMs,
    isDated: state.clusterVersion >= CORRECTIONS_SINCE && command.delayMs === 0 && command.atMs > 0,
    topic,
    key,
    body: encodeBody(body),
    schedule,
    hasOccurred: isContinued && old.hasOccurred,
    lastDateMs: keepsRule ? old.lastDateMs : 0,
  };
  state.delays.put(record, body, replacing, isContinued);
  return { kind: "delayed", topic, key, dueMs, count: messages.length, replayed: false };
}

function dueMsOf(state: State, { delayMs, atMs, schedule }: DelayCommand): number {
  const { offsetMs } = state.calendar;
  if (schedule !== undefined && delayMs === 0 && atMs > 0) {
    if ("everyMs" in schedule) return nextOnGrid(atMs, schedule.everyMs, state.dateMs) - offsetMs;
    // Keep a cron schedule's first due time even if it passed while the command was being committed. Moving
    // it to the present would give a time that the cron expression does not match.
    if (state.clusterVersion >= LATE_OCCURRENCES_SINCE) return Math.max(UNTIMED + 1, atMs - offsetMs);
  }
  const endsMs = state.timeMs + state.stretched(delayMs);
  // If a publish has both a delay and a due time, the due time is only a small correction for clock lag, and
  // is capped below. Without the cap, the publish could be far too late if the cluster's clock has since
  // restarted from an earlier time.
  const isCorrection = delayMs > 0 && state.clusterVersion >= DEADLINES_SINCE;
  // Return at least 1, because a due time of 0 means "never".
  return Math.max(
    1,
    endsMs,
    isCorrection ? Math.min(atMs, endsMs + DELAY_CORRECTION_MS_MAX + 1) : atMs && atMs - offsetMs,
  );
}

/** Another user's delayed publish gives the same result as none, so that a client cannot probe for keys. */
export function applyCancelDelay(
  state: State,
  command: CancelDelayCommand & { readonly actor?: CommandActor },
): CommandResult {
  if (command.user !== undefined && state.clusterVersion < SAFE_ACCESS_SINCE) return UPGRADE_PENDING;
  const { topic, key, user } = command;
  const identity = senderOf(command);
  const cancelled =
    user === undefined
      ? controlledWithKey(state, identity, command)
      : [state.delays.find(topic, key, user) ?? []].flat().filter(controlledBy(state, identity));
  if (cancelled.length === 0) return { kind: "failed", code: "delayed_not_found" };
  for (const waiting of cancelled) state.delays.remove(waiting);
  return DONE;
}

/**
 * Publishes the one-time delayed messages that are due by `throughMs`, ordered by due time and then by
 * arrival. If there are too many for one log entry, the rest stay pending.
 */
export function publishDue(state: State, effects: EffectList, throughMs = state.timeMs): void {
  const { delays } = state;
  let messages = 0;
  let bytes = 0;
  while (messages < DUE_MESSAGES_PER_ENVELOPE_MAX && bytes < DUE_BYTES_PER_ENVELOPE_MAX) {
    const waiting = delays.takeDue(throughMs);
    if (waiting === undefined) return;
    messages += waiting.count;
    bytes += waiting.bodyBytes;
    publishOnce(state, waiting, effects);
  }
}

export function publishOnce(state: State, waiting: PendingPublish, effects: EffectList): void {
  const { delays, wills } = state;
  const outcome = publishWaiting(state, waiting, effects);
  if (delays.wills.has(waiting.key)) wills[outcome === "published" ? "published" : "dropped"] += 1;
  else delays.tally[outcome] += waiting.count;
  delays.remove(waiting);
}

/** Publishes the messages of a delayed publish, if its publisher still may, and returns the outcome. */
export function publishWaiting(
  state: State,
  waiting: PendingPublish,
  effects: EffectList,
  dueMs = waiting.dueMs,
): keyof State["delays"]["tally"] {
  const { topic, body } = waiting;
  const { identity, clientId, sessionNumber, autoCreate, messages } = decodeBody(body, state.timeMs);
  if (!waiting.isAuthorized(state.access, identity, clientId)) return "unauthorized";
  const saysWhen = state.clusterVersion >= LATE_OCCURRENCES_SINCE && isLate(dueMs, state.timeMs);
  const command: Publishing = {
    kind: "publish",
    topic,
    messages: saysWhen
      ? messages.map((message) => ({
          ...message,
          properties: withUserProperty(
            message.properties,
            DUE_PROPERTY,
            String(dueMs + state.calendar.offsetMs),
          ),
        }))
      : messages,
    autoCreate,
    idempotency: null,
    sessionNumber,
    receipt: null,
    onBehalfOf: identity.user,
    publisher: clientPublisher(identity.user, clientId),
    isBrokerInitiated: true,
    isWill: state.delays.wills.has(waiting.key),
  };
  return publishOrKeep(state, command, effects) ? "published" : "refused";
}

/**
 * Drops the pending delayed messages that removed users submitted after a password login. Those messages
 * would otherwise be published with the permissions of a new user with the same name.
 */
export function dropDelaysOf({ delays }: State, users: ReadonlySet<string>): void {
  if (users.size === 0) return;
  for (const waiting of delays.all()) {
    if (!users.has(waiting.user) || !waiting.endsWithUser()) continue;
    delays.tally.unauthorized += waiting.count;
    delays.remove(waiting);
  }
}
