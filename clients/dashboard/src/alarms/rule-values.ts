/** Pure functions that convert between an alarm rule and the values of its form, without losing a setting. */
import type { AlarmRule, AlarmSettings } from "../../../js/src/wire.ts";
import { conditionsOf } from "../pins.ts";
import { isStateWord, settingsOf, TRIGGERS, type Trigger } from "./rules.ts";

/** The kind of rule in the form. `condition` takes any conditions as text, such as `t >= 8`. */
export type RuleKind = Trigger | "condition";

export interface RuleValues {
  readonly kind: RuleKind;
  /** The text of each form field, by its name. */
  readonly fields: Readonly<Record<string, string>>;
}

type Values = (field: string) => string;

/** Splits a condition into field, operator and value. An operator inside brackets is part of the field. */
const COMPARISON = /^((?:[^[\]=!<>]|\[(?:"(?:[^"\\]|\\.)*"|[^\]"])*\])*)([=!<>]+)(.*)$/s;
const MISSING = /^(.*?)\s*(?<!\S)is missing$/s;

const partsOf = (condition: string): string[] =>
  (COMPARISON.exec(condition) ?? []).slice(1).map((part) => part.trim());

/** Returns the form values of a rule. A rule that no simpler kind can express gets the kind `condition`. */
export function valuesOfRule({ filter, silent, when, for: lasting, until, where }: AlarmRule): RuleValues {
  const common = { filter, for: lasting ?? "", where: where.join(" and ") };
  if (when === null) return { kind: "silent", fields: { ...common, silent: silent ?? "" } };
  const all = { ...common, when, clearedBy: until ?? "" };
  const [field = "", operator, value = ""] = partsOf(when);
  const missing = operator === undefined && until === null ? MISSING.exec(when.trim())?.[1] : undefined;
  if (missing !== undefined) return { kind: "missing", fields: { ...all, field: missing } };
  const [untilField, untilOperator, untilValue = ""] = partsOf(until ?? "");
  const kind = (["above", "below", "equal"] as const).find((one) => {
    const [raises, clears] = TRIGGERS[one];
    const fitsUntil = until === null || (untilField === field && untilOperator === clears);
    return operator === raises && fitsUntil && (one === "equal" || !isStateWord(value));
  });
  return { kind: kind ?? "condition", fields: { ...all, field, value, until: untilValue } };
}

function typedSettings(kind: RuleKind, value: Values): AlarmSettings {
  if (kind !== "condition") return settingsOf(kind, value);
  const text = (name: string): string | null => value(name).trim() || null;
  return { filter: value("filter"), when: text("when"), for: text("for"), until: text("clearedBy") };
}

/**
 * Returns the settings that the form holds. The conditions of the `edited` rule keep their exact text unless the
 * user has changed them, because the node starts a rule afresh when its text differs.
 */
export function settingsOfForm(kind: RuleKind, value: Values, edited?: AlarmRule): AlarmSettings {
  const settings = { ...typedSettings(kind, value), where: conditionsOf(value("where")) };
  if (edited === undefined) return settings;
  const initial = valuesOfRule(edited);
  const before = typedSettings(initial.kind, (name) => initial.fields[name] ?? "");
  return {
    ...settings,
    ...(settings.when === before.when && { when: edited.when }),
    ...(settings.until === before.until && { until: edited.until }),
    ...(value("where") === initial.fields["where"] && { where: edited.where }),
  };
}
