/** Alarm rules as a form writes them, as a sentence tells them, and as a chart draws them. Pure. */
import { numberOf, WHOLE } from "../../../../common/fields.js";
import type { AlarmRule, AlarmSettings } from "../../../js/src/wire.js";
import type { Subject } from "../pins.js";
import { overlaps } from "../rights.js";

export const ALARMS_PREFIX = "$alarms/";

/** The operators of the condition that raises an alarm, and of the one that clears it. */
export const TRIGGERS = {
  above: [">", "<"],
  below: ["<", ">"],
  equal: ["=", "="],
  silent: null,
} as const;
export type Trigger = keyof typeof TRIGGERS;

export function settingsOf(trigger: Trigger, value: (field: string) => string): AlarmSettings {
  const filter = value("filter");
  const operators = TRIGGERS[trigger];
  const text = (name: string): string => value(name).trim();
  if (operators === null) return { filter, silent: text("silent") };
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

/** The name begins each alarm's sentence, and may have only ASCII letters, digits and a few signs. */
export function nameOf({ topic, field }: Pick<Subject, "topic" | "field">, trigger: Trigger): string {
  const level = topic.split("/").findLast((one) => one !== "+") ?? "";
  const key = trigger === "silent" || field === WHOLE ? "" : (keysOf(field).at(-1) ?? "");
  const ending = { above: "high", below: "low", equal: "alarm", silent: "silent" }[trigger];
  return [level, key, ending]
    .map((part) => part.normalize("NFD").replace(/\p{M}/gu, "").slice(0, NAME_PART_CHARACTERS_MAX))
    .flatMap((part) => part.toLowerCase().match(/[a-z\d]+/g) ?? [])
    .join("-");
}

/** Such as "t > 8 for 10m, until t < 6". */
export function sentenceOf(rule: AlarmRule): string {
  const { silent, when, for: lasting, until, where } = rule;
  const ofValue = (condition: string): string => condition.replace(/^(?=[=!<>])/, "value ");
  return [
    when === null ? `silent for ${silent}` : ofValue(when),
    lasting && ` for ${lasting}`,
    until && `, until ${ofValue(until)}`,
    where.length > 0 && `, where ${where.join(" and ")}`,
  ]
    .filter(Boolean)
    .join("");
}

/** `a.b[0]` and `a["b"].0` are the same field. */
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

function limitOf(condition: string | null, field: string): number | null {
  const [, path, , value = ""] = COMPARISON.exec(condition ?? "") ?? [];
  if (path === undefined) return null;
  const isOfField = JSON.stringify(keysOf(path.trim() || WHOLE)) === JSON.stringify(keysOf(field));
  return isOfField ? numberOf(value) : null;
}

export interface Threshold {
  /** The rule's name and sentence, without the field that the chart names anyway. */
  readonly label: string;
  readonly raisesAt: number;
  readonly clearsAt: number | null;
}

/** A meter has none: its bars are increases, while a rule compares what the meter shows. */
export function thresholdsOf(rules: readonly AlarmRule[], { topic, field, kind }: Subject): Threshold[] {
  if (kind === "counter") return [];
  return rules.flatMap((rule) => {
    const raisesAt = overlaps(rule.filter, topic) ? limitOf(rule.when, field) : null;
    if (raisesAt === null) return [];
    const clearsAt = limitOf(rule.until, field);
    const when = inWords(rule.when);
    const until = clearsAt === null ? rule.until : inWords(rule.until);
    return { label: `${rule.name}: ${sentenceOf({ ...rule, when, until })}`, raisesAt, clearsAt };
  });
}
