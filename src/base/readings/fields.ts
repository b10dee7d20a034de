/** Pure functions that flatten a JSON payload into fields by path, and read field values as numbers. */

export const JSON_TOKEN = /"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;

/**
 * The maximum length of a payload whose fields are compared or charted. Analysing longer payloads would block
 * the dashboard at each message.
 */
export const ANALYSED_CHARACTERS_MAX = 256 * 1024;
/**
 * The maximum total length of all field paths of one payload. Each path repeats its parent's path, so a small
 * payload could otherwise produce gigabytes of paths.
 */
const PATH_CHARACTERS_MAX = 4 * 1024 * 1024;

/**
 * The field path that stands for the whole payload, for payloads such as `21.5` that have no fields. To
 * select a JSON key that is literally named `(value)`, write `["(value)"]`.
 */
export const WHOLE = "(value)";

const PLAIN_KEY = /^[\p{L}\p{N}_$@-]+$/u;
const DECIMAL = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
/**
 * Matches a number with a decimal comma, such as `21,5`. It excludes `1,234`, where the comma could be a
 * thousands separator.
 */
const DECIMAL_COMMA = /^[+-]?(?:\d+,(?:\d\d?|\d{4,})|0,\d+)$/;
/**
 * The regex character ranges that count as letters in a unit of measurement, as in `21.5 kWh`. `\p{L}` is
 * avoided because it grows with each Unicode version. The replicated state machine raises alarms from the
 * parsed numbers, so all nodes must parse them identically.
 */
const LETTER = String.raw`A-Za-z\xb5\xba\xc0-\u1fff\u2100-\u214f\u3040-\ud7a3`;
/**
 * Matches a number followed by a unit, such as `21.5 °C`. Without a space, only common units are accepted,
 * because `1A` or `0xFF` may be hexadecimal.
 */
const WITH_UNIT = new RegExp(
  String.raw`^([+-]?\d[\d.,]{0,30})(?: [${LETTER}%°][${LETTER}%°²³/]{0,7}|[%°][${LETTER}]{0,2}|[mk]?(?:V|Wh?|Hz)|mA|[hk]?Pa|lx|pp[mb]|dBm?|(?<=\.\d+)[ACF])$`,
);
const STATES: ReadonlyMap<string, number> = new Map([
  ...["true", "on", "yes", "open", "opened", "online"].map((word) => [word, 1] as const),
  ...["false", "off", "no", "close", "closed", "offline"].map((word) => [word, 0] as const),
]);

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** A JSON object or array that encloses the token being read. */
interface Parent {
  readonly path: string;
  /** The index of the next array element, or `null` if this is an object. */
  index: number | null;
  key: string | null;
}

function pathIn(parent: Parent | undefined): string {
  if (parent === undefined) return "";
  const { path, index, key } = parent;
  if (index !== null || key === null) return `${path}[${index}]`;
  if (!PLAIN_KEY.test(key)) return `${path}[${JSON.stringify(key)}]`;
  return path === "" ? key : `${path}.${key}`;
}

/**
 * Returns the values in a JSON object or array, keyed by path (`power.phases[0]`). Values keep their original
 * text, because parsing would round numbers above 2^53. Returns `null` if `text` is not a JSON object or
 * array, or is too large.
 */
export function flattenJsonFields(
  text: string,
  pathCharactersMax: number = PATH_CHARACTERS_MAX,
): ReadonlyMap<string, string> | null {
  if (text.length > ANALYSED_CHARACTERS_MAX || !/^\s*[{[]/.test(text) || !isJson(text)) return null;
  const fields = new Map<string, string>();
  const parents: Parent[] = [];
  let remainingCharacters = pathCharactersMax;
  for (const token of text.match(JSON_TOKEN) ?? []) {
    const parent = parents.at(-1);
    if (token === ":") continue;
    if (token === "}" || token === "]") parents.pop();
    else if (token === "," && parent !== undefined) {
      parent.key = null;
      if (parent.index !== null) parent.index += 1;
    } else if (parent?.index === null && parent.key === null) parent.key = JSON.parse(token);
    else {
      const path = pathIn(parent);
      remainingCharacters -= path.length;
      if (remainingCharacters < 0) return null;
      if (token === "{" || token === "[") parents.push({ path, index: token === "[" ? 0 : null, key: null });
      else if (path !== "") fields.set(path, /^[{[]/.test(token) ? token.replace(/\s/g, "") : token);
    }
  }
  return fields;
}

/**
 * Parses a field value as a number, allowing quotes, a unit and a decimal comma. States such as `ON` or
 * `false` become 1 or 0. Returns `null` if the value is not numeric.
 */
export function parseNumericValue(value: string): number | null {
  const bare = value.trim().replace(/^"(.*)"$/s, "$1");
  const written = WITH_UNIT.exec(bare)?.[1] ?? bare;
  const digits = DECIMAL_COMMA.test(written) ? written.replace(",", ".") : written;
  const number = DECIMAL.test(digits) ? Number(digits) : STATES.get(bare.toLowerCase());
  return number !== undefined && Number.isFinite(number) ? number : null;
}

/** Returns the payload's fields that can be charted as numbers, as a map from path to original text. */
export function numericFieldsOf(text: string): ReadonlyMap<string, string> {
  if (text.length > ANALYSED_CHARACTERS_MAX) return new Map();
  const fields = flattenJsonFields(text) ?? [[WHOLE, text.trim()] as const];
  return new Map([...fields].filter(([, value]) => parseNumericValue(value) !== null));
}
