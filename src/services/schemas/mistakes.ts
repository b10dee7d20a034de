/**
 * Finds the mistakes with which a schema would accept what its author meant to refuse. JSON Schema ignores an unknown
 * keyword, so a typo would otherwise turn a check off.
 */

import editDistance from "damerau-levenshtein";
import type { Draft } from "./drafts.ts";

type SchemaObject = Readonly<Record<string, unknown>>;

/** The keywords whose value is a schema, or a list of schemas. */
const WITH_SCHEMAS = [
  ...["allOf", "anyOf", "oneOf", "not", "if", "then", "else", "contains", "propertyNames"],
  ...["items", "prefixItems", "additionalItems", "additionalProperties", "unevaluatedProperties"],
];
/** The keywords whose value maps names to schemas. */
const WITH_NAMED_SCHEMAS = ["properties", "patternProperties", "dependentSchemas", "dependencies"];
const DEFINITIONS = ["$defs", "definitions"];
/** The keywords of all drafts that restrict a payload. */
const RESTRICTING = [
  ...WITH_SCHEMAS,
  ...WITH_NAMED_SCHEMAS,
  ...["$ref", "type", "enum", "const", "format", "pattern", "required", "dependentRequired", "uniqueItems"],
  ...["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf", "minLength", "maxLength"],
  ...["minItems", "maxItems", "minContains", "maxContains", "minProperties", "maxProperties"],
];
/** Shorter keywords are one letter away from ordinary words, as `not` is from `note`. */
const TYPO_LENGTH_MIN = 4;
const TWO_TYPOS_LENGTH_MIN = 10;

interface Rules extends Pick<Draft, "hasLoneReferences"> {
  /** Whether the schema's draft has this keyword. */
  isKnown(keyword: string): boolean;
}

/** Throws an `Error` that names the first mistake in a schema or one of its subschemas. */
export function assertNoMistakes(root: unknown, rules: Rules): void {
  // A `$ref` may lead anywhere, as to the `components` of OpenAPI. A map's loop also visits what is added meanwhile.
  const found = new Map<unknown, string>([[root, "#"]]);
  for (const [schema, pointer] of found) {
    if (!isObject(schema)) continue;
    const mistake = mistakeIn(schema, rules, pointer === "#");
    if (mistake !== undefined) throw new Error(pointer === "#" ? mistake : `at ${pointer}, ${mistake}`);
    for (const [inner, path] of subschemasOf(schema)) found.getOrInsert(inner, `${pointer}/${path}`);
    const reference = String(schema["$ref"]);
    if (reference.startsWith("#/")) found.getOrInsert(targetOf(root, reference), reference);
  }
}

function* subschemasOf(schema: SchemaObject): Generator<readonly [schema: unknown, path: string]> {
  for (const [keyword, value] of Object.entries(schema)) {
    const isSchema = WITH_SCHEMAS.includes(keyword);
    if (isSchema && !Array.isArray(value)) yield [value, keyword];
    else if (isSchema || WITH_NAMED_SCHEMAS.includes(keyword) || DEFINITIONS.includes(keyword))
      for (const [name, inner] of Object.entries(value ?? {})) yield [inner, `${keyword}/${name}`];
  }
}

function targetOf(root: unknown, reference: string): unknown {
  const keys = decodeURIComponent(reference).split("/").slice(1);
  return keys.reduce((part, key) => Object(part)[key.replaceAll("~1", "/").replaceAll("~0", "~")], root);
}

function mistakeIn(schema: SchemaObject, rules: Rules, isRoot: boolean): string | undefined {
  const keywords = Object.keys(schema);
  const unknown = keywords.filter((keyword) => !rules.isKnown(keyword) && !keyword.startsWith("x-"));
  const restricting = keywords.filter((keyword) => RESTRICTING.includes(keyword));
  for (const keyword of unknown) {
    const quoted = JSON.stringify(keyword);
    if (RESTRICTING.includes(keyword))
      return `${quoted} is a keyword of another draft; name that draft in $schema`;
    const meant = RESTRICTING.find((known) => isNearly(keyword, known));
    if (meant !== undefined) return `${quoted} is not a keyword; did you mean "${meant}"?`;
  }
  // A sample payload has fields in place of keywords. So has a subschema whose `properties` was left out.
  const field = unknown.find((keyword) => (isRoot && !("$schema" in schema)) || isObject(schema[keyword]));
  if (field !== undefined && restricting.length === 0)
    return `${JSON.stringify(field)} is not a keyword, and no keyword restricts the payload; describe fields in "properties"`;
  if (schema["nullable"] === true) return '"nullable" is not a keyword; add "null" to the list in "type"';
  const ignored = restricting.find((keyword) => keyword !== "$ref");
  if (rules.hasLoneReferences && "$ref" in schema && ignored !== undefined)
    return `this draft ignores "${ignored}" beside "$ref"; move the $ref into "allOf"`;
  return undefined;
}

/** Returns whether a word is a typo of a keyword, or short for one, as `min` is for `minimum`. */
function isNearly(word: string, keyword: string): boolean {
  const [given, known] = [plain(word), plain(keyword)];
  if (given === known || (/min|max/.test(given) && known.startsWith(given))) return true;
  const typosMax = known.length < TYPO_LENGTH_MIN ? 0 : known.length < TWO_TYPOS_LENGTH_MIN ? 1 : 2;
  return Math.abs(given.length - known.length) <= typosMax && editDistance(given, known).steps <= typosMax;
}

const plain = (word: string): string => word.toLowerCase().replace(/[-_$ ]/g, "");

function isObject(value: unknown): value is SchemaObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
