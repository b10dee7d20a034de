/**
 * Builds the alarm messages that are published under `$alarms/`. Every node must produce identical bytes, so
 * nothing here may depend on the locale or the Unicode version.
 */

import { type FieldCondition, type FieldPath, isSamePath } from "../../base/fields/syntax.ts";
import { unitOf } from "../../base/readings/measures.ts";
import { isNoValue } from "../../base/readings/no-value.ts";
import { ALARMS_PREFIX, isAlarmTopic } from "../../base/topic-names/topic-name.ts";
import { hashText } from "../hash.ts";
import type { Watch } from "./alarm-rule.ts";

/** A change in an alarm's state: "raised", or the reason why the alarm was cleared. */
export type AlarmChange = "raised" | "ended" | "forgotten" | "removed";

/**
 * Returns the topic on which alarms about `topic` are published: `$alarms/RULE/TOPIC`. If that name would
 * exceed the limits on topic names, a hash takes the place of TOPIC. The alarm's payload always has the full
 * name.
 */
export function alarmTopicOf(rule: string, topic: string): string {
  const name = `${ALARMS_PREFIX}${rule}/${topic}`;
  return isAlarmTopic(name) ? name : `${ALARMS_PREFIX}${rule}/~${hashText(topic).toString(36)}`;
}

/**
 * Converts a field's text to a JSON value: `null` if it is empty, a number if it is a plain decimal with at
 * most 15 digits before the point, and otherwise a string.
 */
export function jsonValueOf(value: string): number | string | null {
  return value === "" ? null : /^-?(?:0|[1-9]\d{0,14})(?:\.\d+)?$/.test(value) ? Number(value) : value;
}

/** The age up to which a reading or an event counts as current. */
export const CURRENT_MS_MAX = 60_000;

/** Returns the JSON of an alarm message. `since` and `nowMs` are in milliseconds since 1970. */
export function alarmPayloadOf(watch: Watch, change: AlarmChange, since: number, nowMs: number): string {
  const { rule, topic, value, takenMs } = watch;
  const isRaised = change === "raised";
  const hasValue = isRaised ? !rule.criteria.detectsMissing : change === "ended";
  // The reading that starts a timer is as old as the timer when it ends, which the text already says.
  const currentMs = CURRENT_MS_MAX + (isRaised ? rule.settings.forMs : 0);
  const isOld = hasValue && takenMs !== null && nowMs - takenMs > currentMs;
  return JSON.stringify({
    state: isRaised ? "raised" : "cleared",
    text: `${rule.name}${isRaised ? "" : " is cleared"}: ${sentenceOf(watch, change)}.`,
    topic,
    value: hasValue ? jsonValueOf(value) : null,
    since,
    ...(isOld && { readingTime: takenMs }),
  });
}

export function isRaising(payload: string): boolean {
  return payload.startsWith('{"state":"raised"');
}

const RELATIONS: Readonly<Record<FieldCondition["operator"], string>> = {
  "=": "",
  "!=": "other than ",
  "<": "below ",
  "<=": "at most ",
  ">": "above ",
  ">=": "at least ",
};

function sentenceOf(watch: Watch, change: AlarmChange): string {
  const { criteria, settings } = watch.rule;
  const { when, until } = criteria;
  const topic = sanitize(shortened(watch.topic));
  const value = sanitize(watch.value) || "empty";
  if (change === "forgotten") return `${topic} is no longer watched`;
  if (change === "removed") return `the rule for ${topic} was removed`;
  if (when === null)
    return change === "ended"
      ? `${topic} reports again`
      : `${topic} has been silent for ${formatDuration(settings.forMs)}`;
  const { path } = change === "ended" ? (until ?? when) : when;
  const field = fieldNameOf(path);
  const subject = field === "" ? topic : `${field} on ${topic}`;
  if (criteria.detectsMissing) {
    const missing = `${field || "the value"} on ${topic}`;
    if (change === "raised") return `${missing} has been missing for ${formatDuration(settings.forMs)}`;
    return `${missing} is back${watch.value === "" ? "" : `, and is ${value}`}`;
  }
  const excess = limitOf(watch, when);
  const isSaid = when.operator === "=";
  const is = watch.unusable === "" ? "is" : "was last";
  if (change === "ended" || (isSaid && settings.forMs === 0)) return `${subject} ${is} ${value}`;
  if (settings.forMs === 0) return `${subject} ${is} ${value}, which is ${excess}`;
  return `${subject} has been ${excess} for ${formatDuration(settings.forMs)}${isSaid && watch.unusable === "" ? "" : `, and ${is} ${value}`}`;
}

/** Puts a comparison into words, such as "above 8". It adds the unit that is implied, if the value has another. */
function limitOf({ rule, unit, value }: Watch, { operator, text, number }: FieldCondition): string {
  const isImplied = number !== null && rule.criteria.unit === "" && ![unit, ""].includes(unitOf(value));
  return RELATIONS[operator] + sanitize(isImplied && unit !== "" ? `${text} ${unit}` : text);
}

/**
 * Describes a raised alarm with its current value and its rule's current conditions. The alarm's message, in
 * contrast, describes the moment at which it was raised. It needs cluster version 12, which tracks the value.
 */
export function currentTextOf(watch: Watch, clusterVersion: number): string {
  const { name, criteria } = watch.rule;
  const { when, until } = criteria;
  const topic = sanitize(shortened(watch.topic));
  if (when === null) return `${name}: ${topic} is silent.`;
  const field = fieldNameOf(when.path);
  if (criteria.detectsMissing) return `${name}: ${field || "the value"} on ${topic} is missing.`;
  const subject = `${name}: ${field === "" ? topic : `${field} on ${topic}`}`;
  if (isNoValue(watch.unusable) && watch.unusable !== "") return `${subject} is unavailable.`;
  const value = watch.unusable || watch.value;
  const isMet = watch.unusable === "" ? criteria.isMetBy(value, clusterVersion, watch.unit) : null;
  if (value === "" && isMet === null) return `${subject} has no value.`;
  const sentence = `${subject} is ${sanitize(value) || "empty"}`;
  if (isMet === null) return `${sentence}, which the rule cannot compare.`;
  if (isMet) return `${sentence}${when.operator === "=" ? "" : `, which is ${limitOf(watch, when)}`}.`;
  if (until === null) return `${sentence}.`;
  return isSamePath(when.path, until.path)
    ? `${sentence}, and not yet ${limitOf(watch, until)}.`
    : `${sentence}, but ${fieldNameOf(until.path)} is not yet ${RELATIONS[until.operator]}${sanitize(until.text)}.`;
}

/** Formats the path of a payload field for use in a sentence. Returns "" for the whole payload. */
export function fieldNameOf(path: FieldPath): string {
  return sanitize(path.map((step) => (typeof step === "string" ? step : step.text)).join("."));
}

export const SHOWN_TOPIC_CHARACTERS_MAX = 120;

function shortened(topic: string): string {
  const most = SHOWN_TOPIC_CHARACTERS_MAX;
  return topic.length <= most ? topic : `${topic.slice(0, most).toWellFormed()}...`;
}

const UNITS = [
  ["day", 86_400_000],
  ["hour", 3_600_000],
  ["minute", 60_000],
] as const;

function formatDuration(ms: number): string {
  const [unit, size] = UNITS.find(([, step]) => ms % step === 0) ?? ["second", 1_000];
  return `${ms / size} ${unit}${ms === size ? "" : "s"}`;
}

/** The code point offset from an ASCII character to its Unicode fullwidth form. */
const WIDENING = 0xfee0;

/**
 * Sanitizes untrusted text, such as a topic or value that a device chose. Control characters become spaces.
 * Characters that chat apps turn into mentions, links or images, or that templates run as code, become their
 * fullwidth forms.
 */
export function sanitize(text: string): string {
  return text
    .replace(/[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu, " ")
    .replace(/[<>@[\]{}`&]|:(?=\/\/)|(?<=www)\./gi, (sign) =>
      String.fromCharCode(sign.charCodeAt(0) + WIDENING),
    );
}
