/** The parameter `field` of a series, and the number that it picks from a payload. Paths are those of common/fields.ts. Pure. */
import {
  ANALYSED_CHARACTERS_MAX,
  isJson,
  JSON_TOKEN,
  numberOf,
  numericFieldsOf,
  WHOLE,
} from "../../../../common/fields.js";
import { formatBytes } from "../../../config/units.js";
import { JangadaError } from "../../../errors.js";
import { asBuffer } from "../message/envelope.js";

/** The keys and indexes that lead to a value; none for the whole payload. */
export type FieldPath = readonly string[];

export const FIELD_RULE = 'the path of a JSON field, such as temperature, power.phases[0] or air["PM2.5"]';

const PATH_STEP = /(?:^|(?<!^)\.)([^.[\]"]+)|\[(\d+)\]|\[("(?:[^"\\]|\\.)*")\]/gy;
const PATH_LENGTH_MAX = 1_024;
const HINTED_FIELDS_MAX = 10;

/** Throws `invalid_request`. */
export function fieldPathOf(text: string | undefined): FieldPath {
  if (text === undefined || text === WHOLE) return [];
  const invalid = (cause: string): JangadaError =>
    new JangadaError(
      "invalid_request",
      `?field= ${cause}: it is ${FIELD_RULE}, or left out for a plain number`,
    );
  return parseFieldPath(text, invalid);
}

/** Throws the error that `invalid` makes of a cause such as "is empty". */
export function parseFieldPath(text: string, invalid: (cause: string) => JangadaError): FieldPath {
  if (text === "") throw invalid("is empty");
  if (text.length > PATH_LENGTH_MAX) throw invalid(`has more than ${PATH_LENGTH_MAX} characters`);
  const path: string[] = [];
  let length = 0;
  for (const [step, key, index, quoted = '""'] of text.matchAll(PATH_STEP)) {
    if (!isJson(quoted)) break;
    path.push(key ?? index ?? JSON.parse(quoted));
    length += step.length;
  }
  if (length < text.length) throw invalid(`is malformed at character ${length + 1}`);
  return path;
}

/** `null` if the payload has no number there. A large payload is not parsed, because that would hold up the node. */
export function numberAt(payload: Uint8Array, path: FieldPath): number | null {
  if (payload.length > ANALYSED_CHARACTERS_MAX) return null;
  const text = textOf(payload);
  if (path.length === 0) return numberOf(text);
  let value = containerOf(text);
  for (const key of path) {
    // Neither `constructor` nor an array's `length` is a field.
    if (typeof value !== "object" || value === null || !{}.propertyIsEnumerable.call(value, key)) return null;
    value = (value as Record<string, unknown>)[key];
  }
  if (typeof value === "number") return Number.isFinite(value) ? value : null;
  return typeof value === "string" || typeof value === "boolean" ? numberOf(String(value)) : null;
}

/**
 * Devices in C often send the NUL that ends a string. Python and many firmwares write a failed reading as NaN, which is
 * no JSON, and must not cost the other fields their values.
 */
function textOf(payload: Uint8Array): string {
  const text = asBuffer(payload)
    .toString("utf8", 0, payload.length - (payload.at(-1) === 0 ? 1 : 0))
    .trim();
  if (!/[:,[] ?-?(?:nan|inf)/i.test(text)) return text;
  return text.replace(JSON_TOKEN, (token) => (/^-?(?:nan|inf|infinity)$/i.test(token) ? "null" : token));
}

function containerOf(text: string): unknown {
  // An exception costs far more than parsing a reading.
  if (!text.startsWith("{") && !text.startsWith("[")) return null;
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

/** What to ask for instead, judged by the newest payload of a range in which every message was skipped. */
export function hintOf(payload: Uint8Array): string {
  if (payload.length > ANALYSED_CHARACTERS_MAX)
    return `the newest payload is larger than the ${formatBytes(ANALYSED_CHARACTERS_MAX)} that a series reads`;
  const fields = numericFieldsOf(textOf(payload));
  if (fields.has(WHOLE)) return "the newest payload is a plain number: leave the field out";
  const paths = [...fields.keys()].filter(({ length }) => length <= PATH_LENGTH_MAX);
  if (paths.length === 0) return "the newest payload is neither a number nor JSON with a number";
  const more = paths.length > HINTED_FIELDS_MAX ? " and more" : "";
  return `the newest payload has numbers in the fields ${paths.slice(0, HINTED_FIELDS_MAX).join(", ")}${more}`;
}
