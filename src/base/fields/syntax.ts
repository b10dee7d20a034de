/**
 * Pure parsers for paths to payload fields, and for conditions on those fields. Simple paths have the same
 * syntax as in src/base/readings/fields.ts.
 */
import { isJson, parseNumericValue, WHOLE } from "../readings/fields.ts";

/** One step of a field path: an object key, an array index, or a condition that selects an array element. */
export type PathStep = string | FieldCondition;
/** The path to a field of a JSON payload. An empty path selects the whole payload. */
export type FieldPath = readonly PathStep[];

export interface FieldCondition {
  readonly path: FieldPath;
  readonly operator: "=" | "!=" | "<" | "<=" | ">" | ">=";
  readonly text: string;
  /**
   * The right-hand side of the condition as a number, such as 80 in `temperature < 80`. It is `null` if that
   * side is not numeric or was written in quotes.
   */
  readonly number: number | null;
}

/**
 * A callback that creates the error to throw when a JSON field path or condition cannot be parsed. `cause`
 * says what is wrong with the text, such as "is empty".
 */
export type Invalid = (cause: string) => Error;

export const FIELD_RULE =
  'the path of a JSON field, such as temperature, power.phases[0], air["PM2.5"] or [n=temp].v';
export const CONDITION_RULE = "a field, one of = != < <= > >=, and a value, such as temperature < 80";

export const PATH_LENGTH_MAX = 1_024;
/**
 * The maximum number of array selectors, such as `[n=temp]`, in one JSON field path. They are limited because
 * each costs an extra scan of the array's elements to find the matching one.
 */
const PICKS_MAX = 4;
const QUOTED = String.raw`"(?:[^"\\]|\\.)*"`;
const PATH_STEP = new RegExp(
  String.raw`(?:^|(?<!^)\.)([^.[\]"]+)|\[(\d+)\]|\[(${QUOTED})\]|\[([^[\]"=!<>]+)=(${QUOTED}|[^[\]"=]+)\]`,
  "gy",
);
const CONDITION_FIELD = String.raw`(?:[^[\]=!<>]|\[(?:${QUOTED}|[^\]"])*\])*`;
/**
 * Splits a condition such as `temperature < 80` into field, operator and value. An operator inside brackets,
 * as in `[n=temp].v < 80`, is part of the field.
 */
const CONDITION = new RegExp(String.raw`^(${CONDITION_FIELD})(==?|[!<>]=|[<>])\s*(${QUOTED}|[^"=<>]*)$`, "s");
/** Matches `FIELD is missing`. It allows no operator, so `state = is missing` remains a comparison. */
const MISSING = new RegExp(String.raw`^(${CONDITION_FIELD})(?<!\S)is missing$`, "s");

/** Returns the unparsed field of an alarm condition such as `temperature is missing`, or else `null`. */
export function missingFieldOf(text: string): string | null {
  const field = text.length > PATH_LENGTH_MAX ? undefined : MISSING.exec(text.trim())?.[1];
  return field === undefined ? null : field.trim() || WHOLE;
}

/**
 * Parses the path of a JSON field, such as `power.phases[0]`. The special name `(value)` selects the whole
 * payload. `invalid` creates the error to throw for malformed text.
 */
export function parseField(text: string, invalid: Invalid): FieldPath {
  return text === WHOLE ? [] : parseFieldPath(text, invalid);
}

export function parseFieldPath(text: string, invalid: Invalid): FieldPath {
  if (text === "") throw invalid("is empty");
  if (text.length > PATH_LENGTH_MAX) throw invalid(`has more than ${PATH_LENGTH_MAX} characters`);
  const path: PathStep[] = [];
  let length = 0;
  for (const [step, key, index, quoted = '""', name, value = ""] of text.matchAll(PATH_STEP)) {
    if (!isJson(quoted)) break;
    if (name === undefined) path.push(key ?? index ?? JSON.parse(quoted));
    else path.push({ path: [name.trim()], operator: "=", ...operandOf(value.trim(), invalid) });
    length += step.length;
  }
  if (length < text.length) throw invalid(`is malformed at character ${length + 1}`);
  if (path.filter((step) => typeof step !== "string").length > PICKS_MAX)
    throw invalid(`picks from more than ${PICKS_MAX} lists`);
  return path;
}

export function parseCondition(text: string, invalid: Invalid): FieldCondition {
  if (text.length > PATH_LENGTH_MAX) throw invalid(`has more than ${PATH_LENGTH_MAX} characters`);
  const [, field = "", sign, value = ""] = CONDITION.exec(text.trim()) ?? [];
  if (sign === undefined)
    throw invalid(/[=<>][^=<>]+[=<>]/.test(text) ? "has several comparisons" : "is malformed");
  if (value === "") throw invalid("has no value");
  const path = parseField(field.trim() || WHOLE, (cause) => invalid(`has a field that ${cause}`));
  const operator = (sign === "==" ? "=" : sign) as FieldCondition["operator"];
  const operand = operandOf(value, invalid);
  if (operand.number === null && !/^!?=$/.test(operator)) throw invalid(`needs a number after ${operator}`);
  return { path, operator, ...operand };
}

function operandOf(value: string, invalid: Invalid): Pick<FieldCondition, "text" | "number"> {
  if (/^'.*'$/s.test(value)) return { text: value.slice(1, -1), number: null };
  if (!value.startsWith('"')) return { text: value, number: parseNumericValue(value) };
  if (!isJson(value)) throw invalid("has a malformed text in quotes");
  return { text: JSON.parse(value), number: null };
}

export function isSamePath(one: FieldPath, other: FieldPath): boolean {
  return one === other || JSON.stringify(one) === JSON.stringify(other);
}
