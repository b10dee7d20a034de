/** Writes the text of one notification about several messages, within the service's length limit. */
import { formatCount } from "../../../common/format.ts";
import { takenAtMs } from "../../base/readings/reading-order.ts";
import type { Preset } from "../../base/texts/notification-presets.ts";
import { ALARMS_PREFIX } from "../../base/topic-names/topic-name.ts";
import { CURRENT_MS_MAX, sanitize } from "../../state-machine/alarms/alarm-message.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { readingTimesOf } from "../../state-machine/reading-times.ts";
import type { Dates } from "../../state-machine/stream/calendar.ts";
import { FLAPPING_DELAY_MS } from "./rule-schedule.ts";

/** The maximum number of entries that a notification lists. The others are only counted. */
const ENTRIES_MAX = 100;
/**
 * The maximum length of the text that one entry takes from a message. At three bytes per character, the entry
 * still fits every service's limit.
 */
const ENTRY_CHARACTERS_MAX = 500;

const MINUTE_MS = 60_000;
/** The units of an age. Each is used from twice its size, so that rounding changes the age little. */
const AGE_UNITS = [
  ["day", 86_400_000],
  ["hour", 3_600_000],
  ["minute", MINUTE_MS],
] as const;
const DELAY = formatCount(FLAPPING_DELAY_MS / MINUTE_MS, "minute");
const SLOWED_ALARMS = `This rule is flapping: a clear is sent only once it has lasted ${DELAY}, and a repeat can be as late.`;
const SLOWED_MESSAGES = `These messages are frequent, so the next ones can be ${DELAY} late.`;

/** The content of one notification. */
export interface Notification {
  /** The alarm rule that published the messages, or "" if they are not alarms. */
  readonly rule: string;
  /** The messages, oldest first. */
  readonly messages: readonly StoredMessage[];
  /** Whether the changes after this notification may be delayed because of flapping. */
  readonly isSlowed: boolean;
  /** The time of sending, on the cluster's replicated clock. */
  readonly nowMs: number;
  readonly dates: Dates;
}

interface AlarmPayload {
  readonly state: string;
  readonly text: string;
  readonly topic: string;
  readonly value: unknown;
  readonly readingTime?: number;
}

/** The last of a topic's alarm messages, with the number of those that raised the alarm. */
interface Alarm extends AlarmPayload {
  readonly raisings: number;
  /** The time since the alarm was raised or cleared. */
  readonly ageMs: number;
  /** The age of the reading that gave the value, if the alarm message says that it is old. */
  readonly readingAgeMs: number | undefined;
}

/** Renders a notification that names at most `shown` alarms or messages per list, and counts the rest. */
type Layout = (shown: number) => string;

/** Returns the name of the rule that publishes to `topic`, or "" if it is not an alarm topic. */
export function ruleOfTopic(topic: string): string {
  return topic.startsWith(ALARMS_PREFIX) ? (topic.split("/", 2)[1] ?? "") : "";
}

/** Returns the text of a notification, escaped and shortened for the service. */
export function notificationText(preset: Preset, notification: Notification): string {
  const { rule, messages, isSlowed } = notification;
  const layout = rule === "" ? messagesLayout(notification) : alarmsLayout(rule, finalStates(notification));
  const footer = isSlowed ? `\n${rule === "" ? SLOWED_MESSAGES : SLOWED_ALARMS}` : "";
  for (let shown = Math.min(messages.length, ENTRIES_MAX); ; shown -= 1) {
    const plain = layout(shown) + footer;
    const text = preset.escape?.(plain) ?? plain;
    if (shown === 0 || Buffer.byteLength(text) <= preset.textBytesMax) return text;
  }
}

function entryOf(text: string): string {
  const start = sanitize(text.slice(0, ENTRY_CHARACTERS_MAX)).toWellFormed();
  return text.length > ENTRY_CHARACTERS_MAX ? `${start}...` : start;
}

/** Formats an age, for example as "3 hours ago". */
function ago(ageMs: number): string {
  const [unit, size] = AGE_UNITS.find(([, step]) => ageMs >= 2 * step) ?? ["minute", MINUTE_MS];
  return `${formatCount(Math.round(ageMs / size), unit)} ago`;
}

/** Returns the age in parentheses that follows a topic's name, or "" if its event is current. */
function ageAfterTopic(ageMs: number): string {
  return ageMs > CURRENT_MS_MAX ? ` (${ago(ageMs)})` : "";
}

/** Lists the first `shown` entries, followed by the number of the others. */
function listOf<Item>(items: readonly Item[], textOf: (item: Item) => string, separator: string): Layout {
  const entries = items.slice(0, ENTRIES_MAX).map(textOf);
  return (shown) => {
    const rest = items.length > shown ? [`and ${items.length - shown} more`] : [];
    return [...entries.slice(0, shown), ...rest].join(separator);
  };
}

function messagesLayout({ messages, nowMs, dates }: Notification): Layout {
  const lineOf = (message: StoredMessage): string => {
    const { topic, payload } = message;
    const line = entryOf(`${topic.name}: ${Buffer.from(payload.subarray(0, 4 * ENTRY_CHARACTERS_MAX))}`);
    const age = ageAfterTopic(dates.dateOf(nowMs) - takenAtMs(readingTimesOf(message, dates)));
    // Sanitizing keeps the length of the topic's name.
    return line.slice(0, topic.name.length) + age + line.slice(topic.name.length);
  };
  const lines = listOf(messages.toReversed(), lineOf, "\n");
  return messages.length === 1
    ? lines
    : (shown) => `${messages.length} messages, newest first:\n${lines(shown)}`;
}

/** Returns each topic's last alarm message, newest first, so that a shortened list has the latest news. */
function finalStates({ messages, nowMs, dates }: Notification): Alarm[] {
  const alarms = new Map<string, Alarm>();
  const date = dates.dateOf(nowMs);
  for (const { payload, timestampMs } of messages) {
    const alarm = JSON.parse(Buffer.from(payload).toString()) as AlarmPayload;
    const ageMs = date - dates.dateOf(timestampMs);
    const readingAgeMs = alarm.readingTime === undefined ? undefined : date - alarm.readingTime;
    const raisings = (alarms.get(alarm.topic)?.raisings ?? 0) + Number(isRaised(alarm));
    alarms.delete(alarm.topic);
    alarms.set(alarm.topic, { ...alarm, raisings, ageMs, readingAgeMs });
  }
  return [...alarms.values()].reverse();
}

function isRaised({ state }: Pick<Alarm, "state">): boolean {
  return state === "raised";
}

/** Returns an alarm's text and age. If the notification combines several changes, it adds how often it was raised. */
function sentenceOf(alarm: Alarm): string {
  const { raisings } = alarm;
  const text = entryOf(alarm.text) + ageSentenceOf(alarm);
  if (raisings <= Number(isRaised(alarm))) return text;
  return `${text} It was raised ${raisings === 1 ? "once" : `${raisings} times`} since the last notification.`;
}

function ageSentenceOf({ ageMs, readingAgeMs }: Alarm): string {
  // The text says "dated", because the reading may be current and its device's clock wrong.
  if (readingAgeMs !== undefined) return ` The reading is dated ${ago(readingAgeMs)}.`;
  return ageMs > CURRENT_MS_MAX ? ` This was ${ago(ageMs)}.` : "";
}

function isAboutSilence({ text, value }: Alarm): boolean {
  return value === null && / (has been silent for [\d.]+ \w+|reports again)\.$/.test(text);
}

function alarmsLayout(rule: string, alarms: readonly Alarm[]): Layout {
  const raised = alarms.filter(isRaised);
  const cleared = alarms.filter((alarm) => !isRaised(alarm));
  if (alarms.length > 1 && alarms.every(isAboutSilence)) {
    const lists = [
      ...devicesLayout(raised, "device is silent", "devices are silent"),
      ...devicesLayout(cleared, "device reports again", "devices report again"),
    ];
    return (shown) => `${rule}: ${lists.map((list) => list(shown)).join("\n")}`;
  }
  const lines = listOf([...raised, ...cleared], sentenceOf, "\n");
  if (alarms.length === 1) return lines;
  const counts = Object.entries({ raised, cleared })
    .filter(([, { length }]) => length > 0)
    .map(([state, { length }]) => `${length} ${length === 1 ? "alarm is" : "alarms are"} ${state}`);
  return (shown) => `${rule}: ${counts.join(", and ")}.\n${lines(shown)}`;
}

/** Returns the layout of a sentence that counts and names the devices, or nothing if there are none. */
function devicesLayout(alarms: readonly Alarm[], singular: string, plural: string): Layout[] {
  if (alarms.length === 0) return [];
  const topics = listOf(alarms, ({ topic, ageMs }) => entryOf(topic) + ageAfterTopic(ageMs), ", ");
  return [(shown) => `${alarms.length} ${alarms.length === 1 ? singular : plural}: ${topics(shown)}.`];
}
