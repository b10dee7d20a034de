/**
 * Pure functions that build an alarm rule from form input, describe it in words, and derive chart thresholds
 * from it.
 */

import { formatNumber } from "../../../../common/format.ts";
import { parseNumericValue, WHOLE } from "../../../../src/base/readings/fields.ts";
import { convertUnit, unitOf } from "../../../../src/base/readings/measures.ts";
import { isNoValue } from "../../../../src/base/readings/no-value.ts";
import type { Alarm, AlarmRule, AlarmSettings } from "../../../js/src/wire.ts";
import { converted } from "../factor.ts";
import { overlaps } from "../permissions.ts";
import type { ChartSpec } from "../pins.ts";

export const ALARMS_PREFIX = "$alarms/";

/**
 * The kinds of alarm that the user can choose, each with two comparison operators. The first raises the alarm
 * and the second clears it. The kinds `missing` and `silent` compare nothing, so they have no operators.
 */
export const TRIGGERS = {
  above: [">", "<"],
  below: ["<", ">"],
  equal: ["=", "="],
  missing: null,
  silent: null,
} as const;
export type Trigger = keyof typeof TRIGGERS;

/** Returns whether a value is a word such as `true` or `OFF`, which counts as 1 or 0. */
export const isStateWord = (text: string): boolean => !/\d/.test(text) && parseNumericValue(text) !== null;

/** Builds an alarm rule from the form. Throws for a threshold such as "above true", which is never crossed. */
export function settingsOf(trigger: Trigger, value: (field: string) => string): AlarmSettings {
  const filter = value("filter");
  const operators = TRIGGERS[trigger];
  const text = (name: string): string => value(name).trim();
  if (trigger === "missing") return { filter, when: `${text("field")} is missing`.trim(), for: text("for") };
  if (operators === null) return { filter, silent: text("silent") };
  if (trigger !== "equal" && isStateWord(text("value")))
    throw new Error(`${text("value")} is not a number, so choose “a value is”.`);
  const conditionOf = (operator: string, name: string): string | null =>
    text(name) === "" ? null : `${text("field")} ${operator} ${text(name)}`.trim();
  return {
    filter,
    when: conditionOf(operators[0], "value"),
    for: text("for") || null,
    until: conditionOf(operators[1], "until"),
  };
}

const NAME_PART_CHARACTERS_MAX = 30;

/**
 * Suggests a name for a new alarm rule, such as `fridge-temperature-high`. The name appears at the start of
 * each alarm's text, and may contain only ASCII letters, digits and a few punctuation marks.
 */
export function suggestRuleName(
  { topic, field }: Pick<ChartSpec, "topic" | "field">,
  trigger: Trigger,
): string {
  const level = topic.split("/").findLast((one) => one !== "+" && one !== "#") ?? "";
  const key = trigger === "silent" || field === WHOLE ? "" : (keysOf(field).at(-1) ?? "");
  const ending = { above: "high", below: "low", equal: "alarm", missing: "missing", silent: "silent" }[
    trigger
  ];
  return [level, key, ending]
    .map((part) => part.normalize("NFD").replace(/\p{M}/gu, "").slice(0, NAME_PART_CHARACTERS_MAX))
    .flatMap((part) => part.toLowerCase().match(/[a-z\d]+/g) ?? [])
    .join("-");
}

/** Describes the conditions of an alarm rule, for example "t > 8 for 10m, until t < 6". */
export function describeRule(rule: AlarmRule): string {
  const { silent, when, for: lasting, until, where } = rule;
  const ofValue = (condition: string): string => condition.replace(/^(?=[=!<>]|is missing$)/, "value ");
  return [
    when === null ? `silent for ${silent}` : ofValue(when),
    lasting && ` for ${lasting}`,
    until && `, until ${ofValue(until)}`,
    where.length > 0 && `, where ${where.join(" and ")}`,
  ]
    .filter(Boolean)
    .join("");
}

/** Sums up a rule's state. It is "ok" only if the rule watches a topic, and can tell that all of them are fine. */
export function stateOf({ watched, raised, waiting, unreadable, topics }: Alarm): {
  readonly text: string;
  readonly look: "failure" | "warning" | "alive";
} {
  if (raised > 0) return { text: `${formatNumber(raised)} raised`, look: "failure" };
  const unavailable = topics.filter((it) => it.unreadable && it.value !== null && isNoValue(it.value)).length;
  const parts = [
    watched === 0 && "no topics",
    waiting > 0 && `${formatNumber(waiting)} waiting`,
    unreadable > 0 &&
      `${formatNumber(unreadable)} ${unavailable === unreadable ? "unavailable" : "unreadable"}`,
  ].filter(Boolean);
  return parts.length === 0 ? { text: "ok", look: "alive" } : { text: parts.join(", "), look: "warning" };
}

/**
 * Splits a JSON field path into its keys, so that equivalent paths such as `a.b[0]` and `a["b"].0` compare
 * equal.
 */
function keysOf(field: string): string[] {
  const keys = field.match(/"(?:[^"\\]|\\.)*"|[^.[\]"]+/g) ?? [];
  return keys.map((key) => key.replace(/^"|"$/g, ""));
}

const COMPARISON = /^(.*)([<>]=?)([^<>="]+)$/s;
const RELATIONS: Readonly<Record<string, string>> = {
  "<": "below",
  "<=": "at most",
  ">": "above",
  ">=": "at least",
};

function inWords(comparison: string | null): string {
  const [, , operator = "", value = ""] = COMPARISON.exec(comparison ?? "") ?? [];
  return `${RELATIONS[operator]} ${value.trim()}`;
}

/** Returns the number with which a condition compares `field`, in the `unit` of the readings if both have one. */
function limitOf(condition: string | null, field: string, unit: string): number | null {
  const [, path, , value = ""] = COMPARISON.exec(condition ?? "") ?? [];
  if (path === undefined) return null;
  const isOfField = JSON.stringify(keysOf(path.trim() || WHOLE)) === JSON.stringify(keysOf(field));
  const limit = isOfField ? parseNumericValue(value) : null;
  const own = unitOf(value);
  return limit === null || own === "" || unit === "" ? limit : convertUnit(limit, own, unit);
}

export interface Threshold {
  /**
   * The text for this alarm threshold in the chart's legend: the alarm rule's name and conditions. It omits
   * the payload field's name, which the chart already shows.
   */
  readonly label: string;
  readonly raisesAt: number;
  readonly clearsAt: number | null;
}

/**
 * Returns the thresholds of the alarm rules that watch a chart's topic and field. A chart of a counter, such
 * as an energy meter, gets none: it shows increases, while alarm rules compare the running total. A rule
 * also compares the values as the device sends them, so its thresholds are multiplied by the chart's factor.
 */
export function thresholdsOf(
  rules: readonly AlarmRule[],
  { topic, field, kind, factor }: ChartSpec,
  readingsUnit = "",
): Threshold[] {
  if (kind === "counter") return [];
  return rules.flatMap((rule) => {
    const raisesAt = overlaps(rule.filter, topic) ? limitOf(rule.when, field, readingsUnit) : null;
    if (raisesAt === null) return [];
    const clearsAt = limitOf(rule.until, field, readingsUnit);
    const when = inWords(rule.when);
    const until = clearsAt === null ? rule.until : inWords(rule.until);
    return {
      label: `${rule.name}: ${describeRule({ ...rule, when, until })}${factor ? " (in the device's unit)" : ""}`,
      raisesAt: converted(raisesAt, factor),
      clearsAt: clearsAt === null ? null : converted(clearsAt, factor),
    };
  });
}
