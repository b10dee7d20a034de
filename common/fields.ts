/** The fields of a JSON payload by their paths, and the numbers among them. Pure. */

export const JSON_TOKEN = /"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;

/** A longer payload is neither compared nor charted, because that would hold up the page at each message. */
export const ANALYSED_CHARACTERS_MAX = 256 * 1024;
/** Each path repeats those of its parents, so a small payload can have gigabytes of them. */
const PATH_CHARACTERS_MAX = 4 * 1024 * 1024;

/** The path of a payload that is a single value. A key of this name is written `["(value)"]`. */
export const WHOLE = "(value)";

const PLAIN_KEY = /^[\p{L}\p{N}_$@-]+$/u;
const DECIMAL = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
/** With three digits after it, a comma may also separate thousands. */
const DECIMAL_COMMA = /^[+-]?(?:\d+,(?:\d\d?|\d{4,})|0,\d+)$/;
/** Not `\p{L}`, which grows with each version of Unicode: all nodes must read the same number, because alarms depend on it. */
const LETTER = String.raw`A-Za-z\xb5\xba\xc0-\u1fff\u2100-\u214f\u3040-\ud7a3`;
/** Without a space only the usual units count, because `1A` or `0xFF` may be hexadecimal. */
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

/** An object or array that is being read. */
interface Parent {
  readonly path: string;
  /** The place of the next item of an array; `null` in an object. */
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
 * The values of a JSON object or array by path (`power.phases[0]`), each as it was written: parsing would round numbers
 * above 2^53. `null` for any other text, and for one that is too large.
 */
export function fieldsOf(
  text: string,
  pathCharactersMax: number = PATH_CHARACTERS_MAX,
): ReadonlyMap<string, string> | null {
  if (text.length > ANALYSED_CHARACTERS_MAX || !/^\s*[{[]/.test(text) || !isJson(text)) return null;
  const fields = new Map<string, string>();
  const parents: Parent[] = [];
  let room = pathCharactersMax;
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
      room -= path.length;
      if (room < 0) return null;
      if (token === "{" || token === "[") parents.push({ path, index: token === "[" ? 0 : null, key: null });
      else if (path !== "") fields.set(path, /^[{[]/.test(token) ? token.replace(/\s/g, "") : token);
    }
  }
  return fields;
}

/** The number that a value stands for, also within quotes, with a unit or with a decimal comma; 1 or 0 for a state such as `ON` or `false`. */
export function numberOf(value: string): number | null {
  const bare = value.trim().replace(/^"(.*)"$/s, "$1");
  const written = WITH_UNIT.exec(bare)?.[1] ?? bare;
  const digits = DECIMAL_COMMA.test(written) ? written.replace(",", ".") : written;
  const number = DECIMAL.test(digits) ? Number(digits) : STATES.get(bare.toLowerCase());
  return number !== undefined && Number.isFinite(number) ? number : null;
}

/** The values of a payload that a chart can show, by path and as they were written. */
export function numericFieldsOf(text: string): ReadonlyMap<string, string> {
  if (text.length > ANALYSED_CHARACTERS_MAX) return new Map();
  const fields = fieldsOf(text) ?? [[WHOLE, text.trim()] as const];
  return new Map([...fields].filter(([, value]) => numberOf(value) !== null));
}
