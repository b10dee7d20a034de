/**
 * Parses the conditions of an alarm rule and evaluates messages against them. The results are replicated, so
 * the payload field scanner must behave identically on all nodes.
 */

import { type Comparable, comparableOf, meets } from "../../base/fields/field-value.ts";
import type { FieldLookup } from "../../base/fields/scanner.ts";
import {
  CONDITION_RULE,
  type FieldCondition,
  type FieldPath,
  isSamePath,
  missingFieldOf,
  parseCondition,
  parseField,
} from "../../base/fields/syntax.ts";
import { convertUnit, unitOf } from "../../base/readings/measures.ts";
import { isNoValue } from "../../base/readings/no-value.ts";
import {
  CLIENTS_PREFIX,
  isConsumerName,
  isTopicFilter,
  isWildcard,
} from "../../base/topic-names/topic-name.ts";
import type { StoredMessage } from "../message.ts";
import { NO_VALUE_WORDS_SINCE, UNUSABLE_VALUES_SINCE } from "../replay-rules.ts";
import type { AlarmReading, AlarmSettings } from "./commands.ts";
import { ALARM_LIMITS } from "./commands.ts";

export const NO_READING: AlarmReading = Object.freeze({ verdict: "none", value: "" });

export const VALUE_CHARACTERS_MAX = 64;
/**
 * Matches Home Assistant's states for a failed sensor. Other words for no value, such as `none` and `error`,
 * can be real states of a field that holds text.
 */
export const UNAVAILABLE = /^(?:unavailable|unknown)$/i;
/**
 * The prefixes of the only system topics that an alarm rule may monitor. Other system topics can contain
 * alarm messages, directly or as dead letters. If rules could monitor those, one alarm could raise another in
 * an endless loop.
 */
const WATCHED_PREFIXES = [CLIENTS_PREFIX, "$SYS/broker/connection/"];

function conditionOf(name: string, text: string): FieldCondition {
  const quoted = JSON.stringify(text.slice(0, 200));
  const expected = name === "when" ? `${CONDITION_RULE}, or FIELD is missing` : CONDITION_RULE;
  const invalid = (cause: string): Error =>
    new SyntaxError(`${name}: ${quoted} ${cause}; expected ${expected}`);
  const missing = name === "when" ? missingFieldOf(text) : null;
  if (missing === null) return parseCondition(text, invalid);
  return { path: parseField(missing, invalid), operator: "=", text: "", number: null };
}

export class Criteria {
  /** The condition that raises the alarm, or `null` for a rule that detects silent topics. */
  readonly when: FieldCondition | null;
  readonly until: FieldCondition | null;
  readonly where: readonly FieldCondition[];
  /** Whether the condition is `FIELD is missing`. In that case, only the path of `when` is used. */
  readonly detectsMissing: boolean;
  /** The unit that the conditions give for the field of `when`, or "". */
  readonly unit: string;
  readonly #hasWildcard: boolean;
  /** Whether `until` tests another field than `when`. */
  readonly #endsByOtherField: boolean;
  /** The unit that each condition is written with, or "". */
  readonly #units: ReadonlyMap<FieldCondition, string>;

  /**
   * Parses the conditions, and throws if one is invalid. Validate the settings with `problemOfAlarm` first.
   */
  constructor({ filter, where, when, until }: AlarmSettings) {
    this.detectsMissing = missingFieldOf(when) !== null;
    this.#hasWildcard = isWildcard(filter);
    this.where = where.map((text) => conditionOf("where", text));
    this.when = when === "" ? null : conditionOf("when", when);
    this.until = until === "" ? null : conditionOf("until", until);
    this.#endsByOtherField = this.when !== null && this.until !== null && !isSameField(this.when, this.until);
    const all = [...this.where, this.when, this.until].filter((it) => it !== null);
    this.#units = new Map(all.map((it) => [it, it.number === null ? "" : unitOf(it.text)]));
    const ofUntil = this.until && !this.#endsByOtherField ? this.#units.get(this.until) : "";
    this.unit = (this.when && this.#units.get(this.when)) || (ofUntil ?? "");
  }

  /** Whether the rule compares values, and does not detect silence or a missing field. */
  get compares(): boolean {
    return this.when !== null && !this.detectsMissing;
  }

  /** The paths of all payload fields that the conditions refer to. */
  get paths(): FieldPath[] {
    return [...this.where, this.when, this.until].filter((it) => it !== null).map(({ path }) => path);
  }

  /** Returns whether both rules have a `when` condition on the same payload field. */
  watchesSameField(other: Criteria): boolean {
    return this.when !== null && other.when !== null && isSameField(this.when, other.when);
  }

  /**
   * Returns whether a running alarm timer continues after its rule is edited. It does if the new condition
   * tests the same payload field as the old one (`before`), and is true for the last reading, `value`. For
   * example, a reading of 35 keeps the timer running when `temp > 30` becomes `temp > 32`. Timers that detect
   * silent topics or missing fields always continue.
   */
  stillHolds(before: Criteria, value: string, clusterVersion: number, topicUnit: string): boolean {
    if (!this.compares) return true;
    return this.watchesSameField(before) && this.isMetBy(value, clusterVersion, topicUnit) === true;
  }

  /** Returns whether a stored value meets `when`, or `null` if it cannot be compared. */
  isMetBy(value: string, clusterVersion: number, topicUnit: string): boolean | null {
    return this.when && this.#evaluate(comparableOf(value), this.when, clusterVersion, topicUnit);
  }

  /** Returns the unit in which a reading gives the field of `when`, or "". */
  unitOfReading({ verdict, value }: AlarmReading): string {
    return verdict === "ends" && this.#endsByOtherField ? "" : unitOf(value);
  }

  /**
   * Evaluates a message against the alarm rule's conditions. Returns `null` if the message is to be ignored:
   * either it fails the rule's payload filter (`where`), or it only deletes a retained message. `topicUnit` is
   * the unit of the topic's earlier values.
   */
  read(
    { payload, retain }: Pick<StoredMessage, "payload" | "retain">,
    fields: FieldLookup,
    clusterVersion: number,
    topicUnit = "",
  ): AlarmReading | null {
    const { when, until } = this;
    if (retain && payload.length === 0) return null;
    for (const condition of this.where)
      if (!this.#selects(fields(condition.path), condition, clusterVersion)) return null;
    if (when === null) return NO_READING;
    const value = fields(when.path);
    if (this.detectsMissing) return this.#readMissing(value, clusterVersion);
    const isMet = this.#evaluate(value, when, clusterVersion, topicUnit);
    if (isMet === true) return { verdict: "holds", value: value?.text ?? "" };
    const ending = until === null ? value : fields(until.path);
    const isOver =
      until === null ? isMet === false || null : this.#evaluate(ending, until, clusterVersion, topicUnit);
    if (isOver === true) return { verdict: "ends", value: ending?.text ?? "" };
    return {
      verdict: isMet === false ? "between" : isOver === false ? "none" : "unreadable",
      value: value?.text ?? "",
    };
  }

  /** Returns whether a value meets a `where` condition. */
  #selects(value: Comparable | undefined, condition: FieldCondition, clusterVersion: number): boolean {
    const isMet = meets(value, condition) === true;
    // `RuleSelector` finds an equality by its number as written, so a conversion must not make it true.
    if (clusterVersion < UNUSABLE_VALUES_SINCE || (condition.operator === "=" && !isMet)) return isMet;
    return meets(inUnit(value, this.#units.get(condition) ?? ""), condition) === true;
  }

  /** Evaluates `when` or `until`. Returns `null` if the value cannot be compared. */
  #evaluate(
    value: Comparable | undefined,
    condition: FieldCondition,
    clusterVersion: number,
    topicUnit: string,
  ): boolean | null {
    if (clusterVersion < UNUSABLE_VALUES_SINCE) return evaluateCondition(value, condition);
    const isWhen = condition === this.when;
    const implied = isWhen || !this.#endsByOtherField ? this.unit || topicUnit : "";
    const result = evaluateCondition(inUnit(value, this.#units.get(condition) || implied), condition);
    // A failed sensor can raise an alarm such as `state != ok`. It clears none, unless the rule names its word.
    const mayClear = result !== isWhen && value?.number === null;
    return mayClear && UNAVAILABLE.test(value.text ?? "") && !UNAVAILABLE.test(condition.text)
      ? null
      : result;
  }

  /**
   * Evaluates `FIELD is missing`. A wildcard may match topics that never have the field, so their messages
   * are only "unreadable" here, and `trackField` decides by the topic's history.
   */
  #readMissing(field: Comparable | undefined, clusterVersion: number): AlarmReading {
    const value = field?.text ?? "";
    const isMissing = clusterVersion >= NO_VALUE_WORDS_SINCE ? isNoValue(value) : FAILED_READING.test(value);
    if (field?.text === null || !isMissing) return { verdict: "ends", value };
    return { verdict: this.#hasWildcard ? "unreadable" : "holds", value };
  }
}

/** Matches the values that meet the condition `FIELD is missing` before `NO_VALUE_WORDS_SINCE`. */
const FAILED_READING =
  /^(?:null|none|-?nan|-?inf(?:inity)?|unavailable|unknown|undefined|n\/a|err(?:or)?|-*)$/i;

/** Matches the placeholders that device firmware sends for a missing value. */
const NO_VALUE = /^(?:null|-?nan|)$/i;

/**
 * Returns whether a payload field meets an alarm condition, or `null` if that cannot be decided. Devices send
 * "null" or "NaN" for a missing reading, so these values give `null`, unless the condition explicitly tests
 * for such a value.
 */
function evaluateCondition(value: Comparable | undefined, condition: FieldCondition): boolean | null {
  const isMissing = value?.number === null && NO_VALUE.test(value.text ?? "");
  return isMissing && !NO_VALUE.test(condition.text) ? null : meets(value, condition);
}

function isSameField(one: FieldCondition, other: FieldCondition): boolean {
  return isSamePath(one.path, other.path);
}

/**
 * Returns a truncated copy of a field value for storage. It copies because a V8 substring keeps the whole
 * string in memory. It replaces a split surrogate pair, which would not survive encoding and decoding.
 */
export function truncatedCopy(value: string): string {
  return Array.from(value.slice(0, VALUE_CHARACTERS_MAX).toWellFormed()).join("");
}

export function isSameSettings(one: AlarmSettings, other: AlarmSettings): boolean {
  const { filter, when, until, forMs } = other;
  return (
    isSameKind(one, other) &&
    one.filter === filter &&
    one.when === when &&
    one.until === until &&
    one.forMs === forMs
  );
}

/**
 * Returns whether two rules are of the same type (silence, comparison, or the same missing field) and have
 * the same `where` conditions.
 */
export function isSameKind(one: AlarmSettings, other: AlarmSettings): boolean {
  return (
    (one.when === "") === (other.when === "") &&
    missingFieldOf(one.when) === missingFieldOf(other.when) &&
    JSON.stringify(one.where) === JSON.stringify(other.where)
  );
}

/** Validates an alarm rule. Returns an error message, or `null` if the rule is valid. */
export function problemOfAlarm(name: string, settings: AlarmSettings): string | null {
  const { filter, where, when, until, forMs } = settings;
  if (!isConsumerName(name))
    return "an alarm's name has 1 to 128 letters, digits, '.', '_' and '-', and begins with a letter or a digit";
  if (!isTopicFilter(filter))
    return "filter: '#' stands only as the last level and '+' only as a whole level, in 1 to 1024 bytes";
  if (filter.startsWith("$") && !WATCHED_PREFIXES.some((prefix) => filter.startsWith(prefix)))
    return `filter: of the names under '$', a rule watches only ${WATCHED_PREFIXES.join(" and ")}, so that no alarm can set off another`;
  if (where.length > ALARM_LIMITS.wheresMax) return `where: at most ${ALARM_LIMITS.wheresMax} conditions`;
  if (forMs > ALARM_LIMITS.msMax) return "a rule waits for ten years at most";
  if (when === "" && until !== "") return "until goes with when; a silence ends with the next message";
  if (when === "" && forMs < 1_000) return "silent: at least 1s";
  if (missingFieldOf(when) !== null) {
    if (until !== "") return 'until does not go with "is missing"; the next value clears the alarm';
    if (forMs < 1_000)
      return 'for: "is missing" needs a duration longer than the time between two values, such as "30m"';
  }
  try {
    return isBackwards(new Criteria(settings))
      ? `until: ${JSON.stringify(until)} points the same way as when; it says when all is well again, as in when "t > 8" and until "t < 6"`
      : null;
  } catch (error) {
    if (error instanceof SyntaxError) return error.message;
    throw error;
  }
}

function isBackwards({ when, until }: Criteria): boolean {
  if (when === null || until === null || !isSameField(when, until)) return false;
  return when.operator[0] === until.operator[0] && (/^[<>]/.test(when.operator) || when.text === until.text);
}

/** Returns a value as it is in `unit`, or `undefined` if it cannot be converted. One without a unit is taken to have it. */
function inUnit(value: Comparable | undefined, unit: string): Comparable | undefined {
  if (value === undefined || unit === "" || value.number === null) return value;
  const own = unitOf(value.text ?? "");
  if (own === "" || own === unit) return value;
  const number = convertUnit(value.number, own, unit);
  return number === null ? undefined : { text: value.text, number, exact: null };
}
