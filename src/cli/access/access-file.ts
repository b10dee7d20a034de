/**
 * Reads and writes the YAML file that lists a cluster's users and permissions. The file holds the same data
 * as `GET /access` and `PUT /access`, and the node validates that data.
 */

import yaml from "js-yaml";
import { parseBytes } from "../../../common/units.ts";
import { LIMIT_NAMES } from "../../base/access/model.ts";
import { documentEntriesMax, limits, VALUES_PER_ENTRY } from "../../base/limits/limits.ts";
import { givenMemory } from "../../base/runtime/given-memory.ts";
import { switchOf } from "../../config/kinds.ts";
import { parseYaml, QUOTES_ADVICE, YAML_DEPTH_MAX, YamlError } from "../../config/yaml.ts";
import { ClientFailure } from "../base/failure.ts";
import { oneLine } from "../base/output.ts";

const HEADER =
  "# Users and rights of a Jangada cluster. `jangada access apply FILE` also removes what is not listed here.\n";

/**
 * The js-yaml schema for writing an access rules file. It puts quotes around strings such as `a:,b`.
 * Unquoted, `{name: a:,b}` would be read back as two fields.
 *
 * js-yaml quotes a string that could be mistaken for another type, such as "true". The schema triggers this
 * by declaring a dummy type that matches the problematic strings.
 */
const WRITTEN = yaml.DEFAULT_SCHEMA.extend({
  implicit: [new yaml.Type("!quoted", { kind: "scalar", resolve: (text) => /:[,[\]{}]/.test(text) })],
});

function isDefault(value: unknown): boolean {
  return value === false || value === 0 || (Array.isArray(value) && value.length === 0);
}

/**
 * Formats the access document as YAML. Each user, grant and limit is on one line, so that a diff shows whole
 * rules.
 */
export function formatAccessFile(parts: Readonly<Record<string, readonly object[]>>): string {
  const texts = Object.entries(parts).map(([part, rows]) => {
    const short = rows.map((row) =>
      Object.fromEntries(Object.entries(row).filter(([, value]) => !isDefault(value))),
    );
    const flowLevel = part === "issuers" ? -1 : 2;
    return yaml.dump(
      { [part]: short },
      { schema: WRITTEN, flowLevel, lineWidth: -1, noRefs: true, quotingType: '"' },
    );
  });
  return [HEADER, ...texts].join("\n");
}

export interface ParsedFile {
  readonly body: object;
  /** Warnings about values that are valid but probably unintended. */
  readonly warnings: readonly string[];
  /**
   * Adds the file name and line number to `complaint`, the error message with which the node has rejected an
   * entry of this access rules file.
   */
  located(complaint: string): string;
}

const LISTS: readonly string[] = ["users", "grants", "deny", "limits", "issuers", "groups"];
const NUMBERS: readonly string[] = LIMIT_NAMES;
const SWITCHES: readonly string[] = [
  "blocked",
  "hasPassword",
  "forbidDelayed",
  "allowDelayed",
  "sharedUsers",
];
const NULL = /^(~|null|Null|NULL)$/;
const CURLY_QUOTED = /^[“„‘].*[”“’]$/;

const tagged = (name: string): yaml.Type => new yaml.Type(`tag:yaml.org,2002:${name}`, { kind: "scalar" });
/**
 * The schema for reading YAML. Every scalar is read as a string, so that a name such as 007 does not become
 * the number 7.
 */
const SCHEMA = yaml.FAILSAFE_SCHEMA.extend({
  implicit: [new yaml.Type("tag:yaml.org,2002:merge", { kind: "scalar", resolve: (text) => text === "<<" })],
  explicit: ["int", "float", "bool", "null"].map(tagged),
});

/**
 * The js-yaml schema for reading an access rules file written in JSON. It reads an unquoted `null` as a null
 * value. The schema for YAML files reads it as a string, because there it could be a user's name.
 */
const JSON_SCHEMA = SCHEMA.extend({
  implicit: [
    new yaml.Type("!null", { kind: "scalar", resolve: (text) => text === "null", construct: () => NONE }),
  ],
});
const NONE = Symbol("null");

/**
 * Rejects an access rules file by throwing a `ClientFailure` with the message `problem`. It cites the first line
 * of `at`, a parsed YAML list or entry.
 */
type Refuse = (problem: string, at?: object) => never;

/**
 * Converts a YAML string to the type that the field `key` expects. A string that cannot be converted is
 * returned unchanged, for the node to reject.
 */
function typedText(key: string, text: string): unknown {
  if (LISTS.includes(key) && NULL.test(text)) return [];
  if (key === "passwordHash") return NULL.test(text) ? null : text;
  if (SWITCHES.includes(key)) return switchOf(text);
  if (!NUMBERS.includes(key) || text.trim() === "") return text;
  if (Number.isFinite(Number(text))) return Number(text);
  return (key === "bytesPerSecond" ? parseBytes(text) : undefined) ?? text;
}

/**
 * Converts the numeric and boolean fields of a parsed YAML file of access rules (`root`) from strings, and
 * returns the result as a copy.
 *
 * YAML aliases can make a small file expand hugely, so it calls `refuse` beyond `valuesMax` values. It also
 * adds the first entry with “curly quotes” to `curly`, so that the caller can warn about it.
 */
function typed(root: object, valuesMax: number, refuse: Refuse, curly: object[]): object {
  let values = 0;
  let characters = 0;
  const copy = (value: unknown, key: string, holder: object, depth: number): unknown => {
    values += 1;
    characters += key.length + (typeof value === "string" ? value.length : 0);
    if (values > valuesMax || characters > limits.accessDocumentBytesMax || depth > YAML_DEPTH_MAX)
      refuse("is too large or too deeply nested once its aliases are written out", holder);
    if (typeof value === "string" && curly.length === 0 && CURLY_QUOTED.test(value)) curly.push(holder);
    if (typeof value === "string") return typedText(key, value);
    if (value === NONE) return LISTS.includes(key) ? [] : null;
    // Treat a list key without a value as an empty list. This is what remains when a user deletes the last
    // entry.
    if (value === null && LISTS.includes(key)) return [];
    if (value === null || typeof value !== "object")
      return refuse(`${key || "an entry"} has no value; ${QUOTES_ADVICE}`, holder);
    if (Array.isArray(value)) return value.map((item) => copy(item, "", value, depth + 1));
    return Object.fromEntries(
      Object.entries(value).map(([name, item]) => [name, copy(item, name, value, depth + 1)]),
    );
  };
  return copy(root, "", root, 0) as object;
}

/**
 * Patterns whose matches are counted to estimate how much memory parsing a YAML file would take. The first
 * matches the punctuation before each value. The second matches line breaks and escapes, each of which makes
 * the parser allocate another string.
 */
const MARKS = [/[,:[{]|[-?](?=\s)/g, /[\n\\]|''/g] as const;

/** Rejects a file with too many values or lines up front, because parsing it would exhaust the heap. */
function assertFitsHeap(text: string, valuesMax: number, refuse: Refuse): void {
  for (const marks of MARKS.map((kind) => new RegExp(kind))) {
    let count = 0;
    while (count <= valuesMax && marks.test(text)) count += 1;
    if (count > valuesMax)
      refuse(
        "has more entries or lines than this command's heap holds; NODE_OPTIONS=--max-old-space-size=MIB raises the limit",
      );
  }
}

/** Parses `text`, and records the first line of each list and entry in `lines`. */
function documentOf(text: string, valuesMax: number, lines: Map<object, number>, refuse: Refuse): unknown {
  const schema = /^\s*\{\s*"/.test(text) ? JSON_SCHEMA : SCHEMA;
  try {
    return parseYaml(text, { schema, lines, maxTotalMergeKeys: valuesMax });
  } catch (error) {
    if (!(error instanceof YamlError)) throw error;
    return refuse(error.message);
  }
}

/**
 * Parses an access file in YAML or JSON. Throws `ClientFailure` with the code `input_failed`. The error has
 * no excerpt of the file, because a line may contain a secret.
 */
export function parseAccessFile(text: string, file: string): ParsedFile {
  const lines = new Map<object, number>();
  const placed = (problem: string, line?: number): string =>
    oneLine(`${file}${line === undefined ? "" : `, line ${line}`}: ${problem}`);
  const refuse: Refuse = (problem, at) => {
    throw new ClientFailure("input_failed", placed(problem, at && lines.get(at)));
  };
  const valuesMax = documentEntriesMax(givenMemory()) * VALUES_PER_ENTRY;
  assertFitsHeap(text, valuesMax, refuse);
  const root = documentOf(text, valuesMax, lines, refuse);
  if (typeof root !== "object" || root === null || Array.isArray(root))
    return refuse("has no lists of users and grants; begin with jangada access export");
  const located = (complaint: string): string => {
    const [, part = "", index] = /\b(users|grants|deny|limits|issuers)[.[](\d+)/.exec(complaint) ?? [];
    const list: unknown = Reflect.get(root, part);
    return placed(complaint, Array.isArray(list) ? lines.get(list[Number(index)]) : undefined);
  };
  const curly: object[] = [];
  const body = typed(root, valuesMax, refuse, curly);
  const warning =
    'curly quotes are read as a part of the value; YAML and JSON have straight ones, as in "@devices"';
  return { body, warnings: curly.map((entry) => placed(warning, lines.get(entry))), located };
}
