/** The conditions of an alarm rule, and what they make of a message. The scanner thus decides replicated results. */

import { type Comparable, comparableOf, meets } from "../../base/fields/field-value.js";
import type { Fields } from "../../base/fields/scanner.js";
import { CONDITION_RULE, type Condition, type FieldPath, parseCondition } from "../../base/fields/syntax.js";
import { CLIENTS_PREFIX, isConsumerName, isTopicFilter } from "../../base/topic-names/topic-name.js";
import type { StoredMessage } from "../effects.js";
import type { AlarmSettings, Reading } from "./commands.js";
import { ALARM_LIMITS } from "./commands.js";

export const NO_READING: Reading = Object.freeze({ verdict: "none", value: "" });

export const VALUE_CHARACTERS_MAX = 64;
/** The cluster's other topics carry alarms or their dead letters, by which rules would set each other off. */
const WATCHED_PREFIXES = [CLIENTS_PREFIX, "$SYS/broker/connection/"];

function conditionOf(name: string, text: string): Condition {
  const quoted = JSON.stringify(text.slice(0, 200));
  return parseCondition(
    text,
    (cause) => new SyntaxError(`${name}: ${quoted} ${cause}; expected ${CONDITION_RULE}`),
  );
}

export class Criteria {
  /** `null` in a rule about silence. */
  readonly when: Condition | null;
  readonly until: Condition | null;
  readonly #where: readonly Condition[];

  /** Throws unless `problemOfAlarm` has passed the settings. */
  constructor({ where, when, until }: AlarmSettings) {
    this.#where = where.map((text) => conditionOf("where", text));
    this.when = when === "" ? null : conditionOf("when", when);
    this.until = until === "" ? null : conditionOf("until", until);
  }

  /** The fields that `read` looks at. */
  get paths(): FieldPath[] {
    return [...this.#where, this.when, this.until].filter((it) => it !== null).map(({ path }) => path);
  }

  /** Whether a value that met the `when` of an earlier revision meets this one. */
  stillHolds({ when: before }: Criteria, value: string): boolean {
    const { when } = this;
    return (
      when === null ||
      (before !== null && isSameField(before, when) && judged(comparableOf(value), when) === true)
    );
  }

  /** `null` for a message that the rule passes over. One that deletes a retained message is no report. */
  read({ payload, retain }: Pick<StoredMessage, "payload" | "retain">, fields: Fields): Reading | null {
    const { when, until } = this;
    if (retain && payload.length === 0) return null;
    for (const condition of this.#where) if (meets(fields(condition.path), condition) !== true) return null;
    if (when === null) return NO_READING;
    const value = fields(when.path);
    const isMet = judged(value, when);
    if (isMet === true) return { verdict: "holds", value: value?.text ?? "" };
    const ending = until === null ? value : fields(until.path);
    const isOver = until === null ? isMet === false || null : judged(ending, until);
    if (isOver === true) return { verdict: "ends", value: ending?.text ?? "" };
    return {
      verdict: isMet === false ? "between" : isOver === false ? "none" : "unreadable",
      value: value?.text ?? "",
    };
  }
}

/** What firmware sends for a value that it does not have. */
const NO_VALUE = /^(?:null|-?nan|)$/i;

/** A missing value is neither equal to another nor unequal, unless the condition names it. */
function judged(value: Comparable | undefined, condition: Condition): boolean | null {
  const isMissing = value?.number === null && NO_VALUE.test(value.text ?? "");
  return isMissing && !NO_VALUE.test(condition.text) ? null : meets(value, condition);
}

function isSameField(one: Condition, other: Condition): boolean {
  return JSON.stringify(one.path) === JSON.stringify(other.path);
}

/** A copy, since a part of a string keeps the whole alive. Half a character would not come back from a record as it was. */
export function keptValue(value: string): string {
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

/** Both are about silence or both about a condition, and they look at the same messages. */
export function isSameKind(one: AlarmSettings, other: AlarmSettings): boolean {
  return (
    (one.when === "") === (other.when === "") && JSON.stringify(one.where) === JSON.stringify(other.where)
  );
}

/** Why there can be no such rule; `null` if there can. */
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
