/** Builds the response for one time series: its points, what was left out of them, and warnings. */
import { importedTopicOf } from "../../../base/topic-names/imported-topic.ts";
import type { NodeBroker, TopicView } from "../../../replica/broker.ts";
import type { CounterLists } from "../../../store/series/counter.ts";
import type { AggregatedLine } from "../../../store/series/line.ts";
import {
  counterWarnings,
  hintOf,
  quoteTruncated,
  silenceWarning,
  unreadText,
} from "../../../store/series/notices.ts";
import type { AggregatedPoint } from "../../../store/series/points.ts";
import { type Cause, ownTimeOf, type ReadingSelection } from "../../../store/series/readings.ts";
import type { SeriesRequestOptions } from "./series-query.ts";

export interface SeriesLine extends Partial<CounterLists> {
  readonly points: readonly AggregatedPoint[];
  readonly unit?: string | undefined;
  readonly skipped: number;
  readonly hint?: string | undefined;
  readonly expired?: number | undefined;
  readonly unselected?: number | undefined;
  readonly badTimes?: number | undefined;
  readonly keptSince?: number | undefined;
  readonly warnings?: readonly string[] | undefined;
}

export async function described(
  broker: NodeBroker,
  topic: TopicView,
  { path, time }: ReadingSelection,
  { points, tally, counter, silence, unit }: AggregatedLine,
  keptSince: number | undefined,
  asked: SeriesRequestOptions,
): Promise<SeriesLine> {
  const companion = broker.topics.get(importedTopicOf(topic.name));
  const newest = async (cause: Cause) => {
    const position = tally[cause]?.position;
    if (position === undefined) return null;
    const live = await broker.messages.at(topic.id, position);
    return live ?? (companion === undefined ? null : broker.messages.at(companion.id, position));
  };
  const skippedOne = await newest("skipped");
  const inOtherUnit = await newest("otherUnits");
  const untimed = await newest("badTimes");
  const [withoutNumber = 0, otherUnits = 0, expired, unselected, badTimes] = [
    tally.skipped,
    tally.otherUnits,
    tally.expired,
    tally.unselected,
    tally.badTimes,
  ].map((it) => it?.count);
  const unread = points.length > 0 && skippedOne !== null ? unreadText(skippedOne.payload, path) : null;
  const written = untimed && ownTimeOf(untimed, time);
  const total = points.reduce((sum, { increase = 0 }) => sum + increase, 0);
  const warnings = [
    ...(counter === undefined ? [] : counterWarnings(counter, total, asked, asked.local)),
    silence && silenceWarning(silence, asked.local),
    tally.repeated &&
      `the field matches several values in some messages (${tally.repeated.count}), and only the last of each is used: select one by its index, or publish each as a message`,
    tally.guessedTimes &&
      `readings from the hour that repeats when the clocks go back may be an hour off (${tally.guessedTimes.count}): send times with a UTC offset`,
    tally.converted && `readings in other units are converted to ${unit} (${tally.converted.count})`,
    otherUnits &&
      `readings in units other than ${unit} are skipped (${otherUnits})${inOtherUnit === null ? "" : `, and the newest is ${unreadText(inOtherUnit.payload, path)}`}`,
    unread && `a skipped message has ${unread}, which is not read as a number`,
    badTimes &&
      `readings without a readable time are left out (${badTimes}), and the newest has ${written === null ? "none" : quoteTruncated(written)}: a time is RFC 3339, or seconds or milliseconds since 1970`,
    expired && `expired messages are left out (${expired}): ask for expired ones to include them`,
    unselected &&
      points.length === 0 &&
      `messages that do not meet the conditions are left out (${unselected})`,
    keptSince !== undefined &&
      `retention has removed ${companion === undefined ? "what was" : "the live readings"} stored before ${new Date(keptSince).toISOString()}`,
  ].filter((warning) => typeof warning === "string");
  return {
    ...{ points, unit, skipped: withoutNumber + otherUnits, expired, unselected, badTimes, keptSince },
    ...Object.fromEntries(Object.entries(counter?.lists ?? {}).filter(([, { count }]) => count > 0)),
    hint: points.length === 0 && skippedOne !== null ? hintOf(skippedOne.payload, path) : undefined,
    warnings: warnings.length > 0 ? warnings : undefined,
  };
}
