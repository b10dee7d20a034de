/**
 * Parses query strings strictly. They are form-encoded, so `+` is a space and `%2B` a plus, except for a
 * wildcard level as in `?topic=a/+`. Malformed escapes and repeated single-value parameters are rejected.
 * Unknown parameters are handled in unknown-parameters.ts.
 */

import * as z from "zod";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { switchOf } from "../../../config/kinds.ts";

const missing = (name: string): string => `?${name}= is missing`;
const repeated = (name: string): string => `?${name}= is given more than once`;
const notFlag = (name: string): string => `?${name}= is either true or false`;
const notInRange = (name: string, min: number, max: number): string =>
  `?${name}= is a whole number from ${min} to ${max}`;

const numberOf = (text: string): number => (/^\d{1,15}$/.test(text) ? Number(text) : Number.NaN);
const decimalOf = (text: string): number =>
  /^(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i.test(text) ? Number(text) : Number.NaN;

/** Decodes a form-encoded name or value. Throws `invalid_request` for a malformed escape. */
function decodePiece(piece: string): string {
  const spaced = piece.includes("+") ? piece.replaceAll("+", " ") : piece;
  if (!spaced.includes("%")) return spaced;
  try {
    return decodeURIComponent(spaced);
  } catch {
    throw invalid("the query has a malformed percent-escape; a % of its own is written %25");
  }
}

/**
 * Matches a `+` that is a whole topic filter level. It is read as the MQTT wildcard, not as an encoded space.
 */
const WILDCARD = /(^|\/|%2F)\+(?=$|\/|%2F)/gi;

export class Query {
  readonly #values = new Map<string, string[]>();

  /** Parses the query string of a request URL. */
  constructor(url: string) {
    const start = url.indexOf("?");
    if (start === -1) return;
    const end = url.indexOf("#", start);
    for (const pair of url.slice(start + 1, end === -1 ? undefined : end).split("&")) {
      if (pair === "") continue;
      const equals = pair.indexOf("=");
      const name = decodePiece(equals === -1 ? pair : pair.slice(0, equals));
      const written = equals === -1 ? "" : pair.slice(equals + 1);
      const value = decodePiece(
        name === "topic" || name === "filter" || name === "reply"
          ? written.replace(WILDCARD, "$1%2B")
          : written,
      );
      const known = this.#values.get(name);
      if (known === undefined) this.#values.set(name, [value]);
      else known.push(value);
    }
  }

  names(): readonly string[] {
    return [...this.#values.keys()];
  }

  /** Returns all values of a query parameter, in order. */
  all(name: string): readonly string[] {
    return this.#values.get(name) ?? [];
  }

  /** Returns a query parameter's value, or `undefined` if it is absent. Throws if it is repeated. */
  one(name: string): string | undefined {
    const values = this.#values.get(name);
    if (values !== undefined && values.length > 1) throw invalid(repeated(name));
    return values?.[0];
  }

  /** Returns a query parameter's value. Throws if it is absent, empty or repeated. */
  required(name: string): string {
    const value = this.one(name) ?? "";
    if (value === "") throw invalid(missing(name));
    return value;
  }

  /**
   * Parses the boolean query parameter `name`, which defaults to false. It accepts the same spellings as a
   * setting, such as `True` and `1`, and throws for any other value.
   *
   * If `name` is absent, the parameter `alias` is read instead, such as `retained` for `retain`. An invalid
   * value there counts as false, because older releases accepted such requests.
   */
  flag(name: string, alias?: string): boolean {
    const value = this.one(name);
    if (value === undefined && alias !== undefined) return this.lenientFlag(alias);
    const isOn = switchOf(value ?? false);
    if (typeof isOn === "boolean") return isOn;
    throw invalid(notFlag(name));
  }

  /**
   * Returns whether the query parameter `name` is set to true. Unlike `flag`, it never throws: a value that is
   * not a boolean, such as `?publisher=acme`, counts as false, because older releases accepted such requests.
   */
  lenientFlag(name: string): boolean {
    return this.all(name).map(switchOf).includes(true);
  }

  /**
   * Parses a parameter as a decimal integer from `min` to `max`, or throws. Returns `undefined` if it is
   * absent.
   */
  integer(name: string, min: number, max: number): number | undefined {
    const value = this.one(name);
    if (value === undefined) return undefined;
    const number = numberOf(value);
    if (!(number >= min && number <= max)) throw invalid(notInRange(name, min, max));
    return number;
  }
}

/** The schemas of a route's query parameters, path parameters or headers, by name. */
export type ParameterSchemas = Readonly<Record<string, z.ZodType>>;
export type ValuesOf<Declared extends ParameterSchemas> = {
  readonly [Name in keyof Declared]: z.output<Declared[Name]>;
};

/** Unwraps a schema from any `.optional()` and `.default()` wrappers. */
function innerOf(field: z.core.$ZodType): z.core.$ZodType {
  return field instanceof z.ZodOptional || field instanceof z.ZodDefault ? innerOf(field.unwrap()) : field;
}

function converted(schema: z.core.$ZodType, texts: readonly string[]): unknown {
  const [text] = texts;
  if (text === undefined) return undefined;
  if (texts.length > 1 || schema instanceof z.ZodArray) return texts;
  if (schema instanceof z.ZodNumber) return schema.isInt ? numberOf(text) : decimalOf(text);
  if (schema instanceof z.ZodBoolean) return switchOf(text);
  return text;
}

/** Returns the default error message for an invalid query parameter, used when its schema defines none. */
function errorMessageFor(name: string, schema: z.core.$ZodType, value: unknown): string {
  if (value === undefined) return missing(name);
  if (schema instanceof z.ZodNumber)
    return notInRange(name, Math.max(0, schema.minValue ?? 0), schema.maxValue ?? Number.MAX_SAFE_INTEGER);
  if (schema instanceof z.ZodBoolean) return notFlag(name);
  if (schema instanceof z.ZodEnum) return `?${name}= is one of ${schema.options.join(", ")}`;
  return value === "" ? missing(name) : `?${name}= is not valid: /docs describes it`;
}

/**
 * Parses and validates a URL's declared query parameters. `z.int()` accepts decimal digits, `z.number()` also
 * a fraction, `z.boolean()` what `flag` does, and `z.array()` a repeated parameter. Throws `invalid_request`
 * for the first invalid parameter.
 */
export function queryOf<Declared extends ParameterSchemas>(
  url: string,
  fields: Declared,
): ValuesOf<Declared> {
  const query = new Query(url);
  const values = Object.entries(fields).map(([name, field]) => {
    if (isLenientFlag(field)) return [name, query.lenientFlag(name) || undefined];
    const schema = innerOf(field);
    const value = converted(schema, query.all(name));
    const parsed = field.safeParse(value, { error: () => errorMessageFor(name, schema, value) });
    if (parsed.success) return [name, parsed.data];
    if (Array.isArray(value) && !(schema instanceof z.ZodArray)) throw invalid(repeated(name));
    throw invalid(parsed.error.issues[0]?.message ?? missing(name));
  });
  return Object.fromEntries(values);
}

/** The schema of a boolean query parameter that defaults to false. */
export const flag = z.boolean().default(false);

const LENIENT_FLAGS = new WeakSet<z.ZodType>();

/**
 * Returns the schema of an optional boolean query parameter whose name older releases ignored. A program may
 * use that name for a value of its own, such as `?publisher=acme`. A value that is not a boolean is therefore
 * treated as an unknown parameter, and not as an error.
 */
export function lenientFlag(meta: z.GlobalMeta): z.ZodOptional<z.ZodBoolean> {
  const schema = z.boolean().optional().meta(meta);
  LENIENT_FLAGS.add(schema);
  return schema;
}

export function isLenientFlag(field: z.ZodType): boolean {
  return LENIENT_FLAGS.has(field);
}

/**
 * Returns the OpenAPI schema for another name of a boolean query parameter, such as `retained` for `retain`.
 * The main parameter, `name`, must not declare a default. Generated clients would always send that default,
 * which overrides the alias.
 */
export function flagAlias(name: string): z.ZodType {
  const description = `An alias of \`${name}\`, used only if \`${name}\` is omitted.`;
  return lenientFlag({ description, "x-alias-of": name });
}

/**
 * The pagination parameters of list routes. The cursor encodes the last row's key, so a row that exists
 * throughout is neither repeated nor skipped.
 */
export const pageQuery = {
  limit: z
    .int()
    .min(1)
    .max(limits.listLimitMax)
    .default(limits.listLimitDefault)
    .describe("The maximum number of entries to return."),
  cursor: z.string().optional().describe("The pagination cursor from the previous page's `next` field."),
};
export type PageRequest = ValuesOf<typeof pageQuery>;

export const nextCursor = z
  .string()
  .nullable()
  .describe("The `cursor` value for the next page, or null on the last page.");

export const cursorOfKey = (key: string): string => Buffer.from(key).toString("base64url");

/**
 * Decodes a pagination cursor into the last key of the previous page, or `null` for the first page. Throws
 * `invalid_request` if it is malformed or fails `isKey`.
 */
export function keyOfCursor(cursor: string | undefined, isKey: (key: string) => boolean): string | null {
  if (cursor === undefined || cursor === "") return null;
  const key = Buffer.from(cursor, "base64url").toString("utf8");
  if (cursorOfKey(key) === cursor && isKey(key)) return key;
  throw invalid("?cursor= is not one that this route gave; leave it out for the first page");
}

export interface ListPage<Row> {
  readonly rows: readonly Row[];
  /** The cursor for the next page, or `null` on the last page. */
  readonly next: string | null;
}

/**
 * Returns the first `limit` rows and the cursor for the next page. If there is a next page, `found` must
 * include one extra row.
 */
export function pageOf<Row>(
  found: readonly Row[],
  limit: number,
  keyOf: (row: Row) => string,
): ListPage<Row> {
  const rows = found.slice(0, limit);
  const last = found.length > limit ? rows.at(-1) : undefined;
  return { rows, next: last === undefined ? null : cursorOfKey(keyOf(last)) };
}
