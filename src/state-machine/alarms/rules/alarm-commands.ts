/** Applies the commands that change alarm rules, and publishes alarm messages. */

import { filterMatches, isStoredName, STREAM_KEY_TOPIC } from "../../../base/topic-names/topic-name.ts";
import { type CommandResult, DONE, type EffectList } from "../../effects.ts";
import { createMessage } from "../../message.ts";
import { BROKER_PUBLISHER } from "../../publisher.ts";
import type { State } from "../../state.ts";
import { applyPublish } from "../../topics/rules/publish.ts";
import { createTopic } from "../../topics/rules/topic-commands.ts";
import { NO_RETENTION } from "../../topics/topic-records.ts";
import { isRaising } from "../alarm-message.ts";
import type { UnsentAlarms } from "../alarm-records.ts";
import type { AlarmRule } from "../alarm-rule.ts";
import type {
  ForgetTopicCommand,
  MuteAlarmCommand,
  SetAlarmCommand,
  WatchTopicsCommand,
} from "../commands.ts";
import { ALARM_LIMITS } from "../commands.ts";
import { isSameSettings, problemOfAlarm } from "../criteria.ts";

/**
 * The number of alarm messages per log entry after which the remaining alarms wait for the next entry. It
 * bounds how long an entry blocks the event loop.
 */
const SENT_PER_ENVELOPE_MAX = 256;
const ENCODER = new TextEncoder();

export function applySet({ alarms }: State, { name, settings }: SetAlarmCommand): CommandResult {
  const detail = problemOfAlarm(name, settings);
  if (detail !== null) return { kind: "failed", code: "invalid_request", detail };
  alarms.endFlapping();
  const present = alarms.get(name);
  if (present === undefined && alarms.size >= ALARM_LIMITS.rulesMax)
    return { kind: "failed", code: "too_many_alarms" };
  if (present === undefined || !isSameSettings(present.settings, settings)) alarms.set(name, settings);
  return DONE;
}

export function withRule<Command extends { readonly name: string }>(
  apply: (state: State, rule: AlarmRule, command: Command) => CommandResult,
): (state: State, command: Command) => CommandResult {
  return (state, command) => {
    state.alarms.endFlapping();
    const rule = state.alarms.get(command.name);
    return rule === undefined ? { kind: "failed", code: "alarm_not_found" } : apply(state, rule, command);
  };
}

/**
 * Makes a new or edited alarm rule start monitoring the existing topics that the command lists. The command
 * is ignored if the rule has been edited again since, because the node that made that edit submits a new
 * list.
 */
export function applyWatch(
  { alarms, topics, timeMs }: State,
  rule: AlarmRule,
  command: WatchTopicsCommand,
): CommandResult {
  if (command.revision !== rule.revision || rule.isComplete) return DONE;
  alarms.beginGrace(Math.min(command.troubleMs, timeMs));
  const { filter } = rule.settings;
  for (const reading of command.readings) {
    const topic = topics.byName(reading.topic);
    // Skip topics that the alarm rule's filter does not match. A topic that does not exist is accepted only
    // if the filter is exactly its name. That allows an alarm for a topic that never receives a message.
    if (
      topic === undefined
        ? reading.topic !== filter || !isStoredName(filter) || filter === STREAM_KEY_TOPIC
        : !filterMatches(filter, topic.name)
    )
      continue;
    const isCurrent = reading.position === (topic?.newestPosition ?? 0);
    alarms.takeLast(rule, { ...reading, topic: topic?.name ?? filter }, isCurrent);
  }
  rule.isComplete = command.isLast;
  alarms.touch(rule);
  return DONE;
}

export function applyRemove({ alarms }: State, rule: AlarmRule): CommandResult {
  alarms.remove(rule);
  return DONE;
}

export function applyMute(state: State, rule: AlarmRule, { forMs }: MuteAlarmCommand): CommandResult {
  rule.mutedUntilMs = forMs === 0 ? 0 : state.timeMs + state.stretched(Math.min(forMs, ALARM_LIMITS.msMax));
  state.alarms.touch(rule);
  return DONE;
}

export function applyForget(
  { alarms }: State,
  rule: AlarmRule,
  { topic }: ForgetTopicCommand,
): CommandResult {
  const watch = rule.watches.get(topic);
  if (watch === undefined)
    return { kind: "failed", code: "topic_not_found", detail: "the rule does not watch this topic" };
  alarms.forget(watch, "forgotten");
  return DONE;
}

/**
 * Raises the alarms that are due and publishes the queued alarm messages. It runs after all commands of a log
 * entry, so that a publish in that entry can still prevent an alarm. While the disks are full, devices cannot
 * publish, so it pauses the alarm timers instead.
 */
export function sendAlarms(state: State, effects: EffectList): void {
  const { alarms } = state;
  if (effects.lacksCapacity) alarms.noteOutage();
  if (!alarms.isInUse) return;
  alarms.endFlapping();
  if (!effects.lacksCapacity) {
    alarms.raiseDue(SENT_PER_ENVELOPE_MAX);
    for (const unsent of alarms.outbox.take(SENT_PER_ENVELOPE_MAX))
      for (const payload of unsent.payloads) send(state, unsent, payload, effects);
  }
  alarms.schedule();
}

function send(state: State, { topic: name, user }: UnsentAlarms, text: string, effects: EffectList): void {
  const { topics } = state;
  // Create the alarm's topic here, because the ordinary publish code does not create topics under `$alarms/`.
  // Do so even if the limit on topics is reached, since an alarm must not be lost.
  const present = topics.byName(name);
  const topic = present ?? createTopic(state, name, NO_RETENTION, user);
  if (present === undefined) effects.topicCreated(topic.ref);
  const payload = ENCODER.encode(text);
  const publish = (retain: boolean): CommandResult =>
    applyPublish(
      state,
      {
        ...{ kind: "publish", topic: name, autoCreate: false, isBrokerInitiated: true, onBehalfOf: user },
        ...{ idempotency: null, sessionNumber: 0, receipt: null, publisher: BROKER_PUBLISHER },
        messages: [createMessage({ payload, contentType: "application/json", retain })],
      },
      effects,
    );
  if (isRaising(text) && publish(true).kind === "published") return;
  // This notification is not retained: either it clears the alarm, or the limit on retained messages is
  // reached. Delete the alarm's previous retained message, which is now out of date, and publish without the
  // retain flag.
  state.retained.delete(topic.id);
  publish(false);
}
