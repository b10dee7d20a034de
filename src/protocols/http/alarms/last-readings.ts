/**
 * Evaluates the last message of each topic against an alarm rule that is being set. This is needed because
 * the state machine only sees the messages that are published afterwards.
 */

import { isDeepStrictEqual } from "node:util";
import { FieldScanner } from "../../../base/fields/scanner.ts";
import { delayedTimeOf } from "../../../base/readings/reading-order.ts";
import { importedTopicOf } from "../../../base/topic-names/imported-topic.ts";
import { filterMatches, isWildcard } from "../../../base/topic-names/topic-name.ts";
import type { TopicView } from "../../../replica/broker.ts";
import type { AlarmRule, Watch } from "../../../state-machine/alarms/alarm-rule.ts";
import type { AlarmReading } from "../../../state-machine/alarms/commands.ts";
import { Criteria, isSameKind, NO_READING, truncatedCopy } from "../../../state-machine/alarms/criteria.ts";
import { noValueWordOf, withWord } from "../../../state-machine/alarms/current-value.ts";
import type { AlarmSettings, LastReading } from "../../../state-machine/command.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { readingTimesOf } from "../../../state-machine/reading-times.ts";
import type { HttpContext } from "../context.ts";
import { currentReading } from "../message/current-reading.ts";

export interface LastReadings {
  /**
   * For each topic that the alarm rule will monitor, the result of evaluating the rule on the topic's last
   * message. The most recent messages come first.
   */
  readonly readings: readonly LastReading[];
  /**
   * The number of topics that match the alarm rule's topic filter, but were skipped because they have no last
   * message that meets its `where` conditions. Such a topic is not monitored until it gets a message that
   * does.
   */
  readonly passedOver: number;
}

/** `present` is the stored rule of the same name, if any. It knows the units of the topics that it watches. */
export async function collectLastReadings(
  { broker, clock }: HttpContext,
  settings: AlarmSettings,
  present: AlarmRule | undefined,
): Promise<LastReadings> {
  const { filter, where } = settings;
  const criteria = new Criteria(settings);
  const scanner = new FieldScanner(criteria.paths);
  const withoutMessage = where.length > 0 ? null : NO_READING;
  const hasTimes = criteria.when !== null;
  // A new `is missing` rule does not know which topics used to send its field. Existing rules on the same
  // field have recorded that.
  const related = criteria.detectsMissing ? rulesOfSameField(broker, criteria, where) : [];
  const keepsWatches =
    present && isSameKind(present.settings, settings) && criteria.watchesSameField(present.criteria);
  const watches = keepsWatches ? present.watches : undefined;
  const readings: LastReading[] = [];
  let passedOver = 0;
  const read = (message: StoredMessage, watch: Watch | undefined): AlarmReading | null => {
    const { clusterVersion } = broker.state;
    const reading = criteria.read(message, scanner.scan(message.payload), clusterVersion, watch?.unit);
    const isWatched = watch !== undefined || !isWildcard(filter);
    return withWord(reading, noValueWordOf(message.payload, clusterVersion), criteria, isWatched);
  };
  const names = isWildcard(filter) ? await broker.topics.candidatesFor(filter) : [{ name: filter }];
  for (const { name } of names) {
    if (clock.scheduler.isDue()) await clock.scheduler.nextTurn();
    if (!filterMatches(filter, name)) continue;
    const topic = broker.topics.get(name);
    const position = topic?.newestPosition ?? 0;
    // A topic that has only imported readings has no device that could fall silent.
    if (position === 0 && isWildcard(filter) && broker.topics.get(importedTopicOf(name)) !== undefined)
      continue;
    const last = topic && (await lastMessage(broker, topic));
    const message = topic && last && criteria.compares ? await currentReading(broker, topic, last) : last;
    const reading = message === undefined ? withoutMessage : read(message, watches?.get(name));
    if (reading === null && isWildcard(filter)) {
      passedOver += Number(where.length > 0);
      continue;
    }
    const { verdict: found, value } = reading ?? NO_READING;
    const isLost = found === "unreadable" && related.some((rule) => rule.watches.get(name)?.field);
    const verdict = isLost ? "holds" : found;
    const sinceMs = (reading && message?.timestampMs) ?? broker.nowMs();
    const countedFromMs = sinceMs + broker.state.calendar.downtimeSince(sinceMs);
    const delayed =
      hasTimes && reading && message && delayedTimeOf(readingTimesOf(message, broker.state.calendar));
    readings.push({
      topic: name,
      position,
      verdict,
      value: truncatedCopy(value),
      sinceMs,
      countedFromMs,
      ...delayed,
    });
  }
  return { readings: readings.sort((a, b) => b.countedFromMs - a.countedFromMs), passedOver };
}

/** Returns the alarm rules that watch the same field as `criteria`, with the same `where` conditions. */
function rulesOfSameField(
  broker: HttpContext["broker"],
  criteria: Criteria,
  where: readonly string[],
): AlarmRule[] {
  return [...broker.state.alarms.all()].filter(
    (rule) => criteria.watchesSameField(rule.criteria) && isDeepStrictEqual(rule.settings.where, where),
  );
}

/**
 * Returns the newest message of a topic, if it is still stored. An older retained message is not used as a
 * fallback, because its value is out of date.
 */
async function lastMessage(
  broker: HttpContext["broker"],
  { id, name, newestPosition }: TopicView,
): Promise<StoredMessage | undefined> {
  const [retained] = broker.messages.retained(name);
  if (newestPosition === 0 || retained?.position === newestPosition) return retained;
  return (await broker.messages.at(id, newestPosition)) ?? undefined;
}
