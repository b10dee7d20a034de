/** Writes the text of one notification about several messages, within the service's length limit. */
import type { Preset } from "../../../common/notification-presets.js";
import { ALARMS_PREFIX } from "../../base/topic-names/topic-name.js";
import { sanitize } from "../../state-machine/alarms/alarm-message.js";
import type { StoredMessage } from "../../state-machine/message.js";

/** The maximum number of entries that a notification lists. The others are only counted. */
const ENTRIES_MAX = 100;
/** The maximum length of one entry. At three bytes per character, it still fits every service's limit. */
const ENTRY_CHARACTERS_MAX = 500;

/** The last of a topic's alarm messages, with the number of those that raised the alarm. */
interface Alarm {
  readonly state: string;
  readonly text: string;
  readonly topic: string;
  readonly value: unknown;
  readonly raisings: number;
}

/** Renders a notification that names at most `shown` alarms or messages per list, and counts the rest. */
type Layout = (shown: number) => string;

/** Returns the name of the rule that publishes to `topic`, or "" if it is not an alarm topic. */
export function ruleOfTopic(topic: string): string {
  return topic.startsWith(ALARMS_PREFIX) ? (topic.split("/", 2)[1] ?? "") : "";
}

/**
 * Returns the text of one notification about `messages`, which are oldest first, escaped and shortened for
 * the service. `rule` is the alarm rule that published them, or "" if they are not alarms.
 */
export function notificationText(preset: Preset, rule: string, messages: readonly StoredMessage[]): string {
  const layout = rule === "" ? messagesLayout(messages) : alarmsLayout(rule, finalStates(messages));
  for (let shown = Math.min(messages.length, ENTRIES_MAX); ; shown -= 1) {
    const plain = layout(shown);
    const text = preset.escape?.(plain) ?? plain;
    if (shown === 0 || Buffer.byteLength(text) <= preset.textBytesMax) return text;
  }
}

function entryOf(text: string): string {
  const start = sanitize(text.slice(0, ENTRY_CHARACTERS_MAX)).toWellFormed();
  return text.length > ENTRY_CHARACTERS_MAX ? `${start}...` : start;
}

/** Lists the first `shown` entries, followed by the number of the others. */
function listOf<Item>(items: readonly Item[], textOf: (item: Item) => string, separator: string): Layout {
  const entries = items.slice(0, ENTRIES_MAX).map((item) => entryOf(textOf(item)));
  return (shown) => {
    const rest = items.length > shown ? [`and ${items.length - shown} more`] : [];
    return [...entries.slice(0, shown), ...rest].join(separator);
  };
}

function messagesLayout(messages: readonly StoredMessage[]): Layout {
  const lineOf = ({ topic, payload }: StoredMessage): string =>
    `${topic.name}: ${Buffer.from(payload.subarray(0, 4 * ENTRY_CHARACTERS_MAX))}`;
  const lines = listOf(messages.toReversed(), lineOf, "\n");
  return messages.length === 1
    ? lines
    : (shown) => `${messages.length} messages, newest first:\n${lines(shown)}`;
}

/** Returns each topic's last alarm message, newest first, so that a shortened list has the latest news. */
function finalStates(messages: readonly StoredMessage[]): Alarm[] {
  const alarms = new Map<string, Alarm>();
  for (const { payload } of messages) {
    const alarm = JSON.parse(Buffer.from(payload).toString()) as Omit<Alarm, "raisings">;
    const raisings = (alarms.get(alarm.topic)?.raisings ?? 0) + Number(isRaised(alarm));
    alarms.delete(alarm.topic);
    alarms.set(alarm.topic, { ...alarm, raisings });
  }
  return [...alarms.values()].reverse();
}

function isRaised({ state }: Pick<Alarm, "state">): boolean {
  return state === "raised";
}

/** Returns an alarm's text. If the notification combines several changes, it adds how often it was raised. */
function sentenceOf(alarm: Alarm): string {
  const { text, raisings } = alarm;
  if (raisings <= Number(isRaised(alarm))) return text;
  return `${text} It was raised ${raisings === 1 ? "once" : `${raisings} times`} since the last notification.`;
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
  const topics = listOf(alarms, ({ topic }) => topic, ", ");
  return [(shown) => `${alarms.length} ${alarms.length === 1 ? singular : plural}: ${topics(shown)}.`];
}
