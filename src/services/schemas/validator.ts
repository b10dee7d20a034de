/**
 * Compiles JSON Schemas with Ajv, and words their errors. The build makes a script of its own from this file
 * (validators.ts), so that a node without schemas does not load the libraries.
 */

import { Ajv, type ErrorObject, type Options, type ValidateFunction } from "ajv";
import { fullFormats } from "ajv-formats/dist/formats.js";
import type { TopicSchema } from "../../state-machine/schemas/commands.ts";
import { type Draft, draftOf } from "./drafts.ts";
import { correctKeywords } from "./keywords.ts";
import { assertNoMistakes } from "./mistakes.ts";
import { countSteps, linearPatterns, TooMuchWork, work } from "./work-limit.ts";

/** A schema's text, and the rules by which it is read. */
export interface SchemaText extends Pick<TopicSchema, "text"> {
  /** See `StoredSchema.isStrict`. */
  readonly isStrict: boolean;
}

/** The steps that a validation may take. It subtracts those that it has used. */
export interface Allowance {
  steps: number;
}

export interface Validator {
  /** The length of the schema's text, which bounds the steps for one value unless references repeat them. */
  readonly size: number;
  /**
   * Returns what is wrong with a value, or `null` if it is valid. `asText` is tried instead, if it is given and the
   * schema wants another type than the value's.
   */
  faultOf(value: unknown, allowance: Allowance, asText?: string): string | null;
}

export interface Compiled {
  readonly validate: Validator;
  /** Describes the parts of the schema that have no effect, such as an unknown keyword. */
  readonly warnings: readonly string[];
}

const ENFORCED_FORMATS = [
  ...["date-time", "date", "time", "duration", "email", "hostname"],
  ...["ipv4", "ipv6", "uri", "uri-reference", "uuid"],
] as const;
/** A time of day often has no offset. */
const FORMATS = { ...fullFormats, time: fullFormats["iso-time"] };
/** The keywords that refuse a value for its type, or that only pass on such a refusal. */
const OF_TYPES = ["type", "enum", "const", "anyOf", "oneOf"];

const OPTIONS: Options = {
  strict: false,
  strictSchema: "log",
  strictNumbers: true,
  ownProperties: true,
  validateSchema: false,
  // These keep the generated code in proportion to the schema.
  inlineRefs: false,
  loopEnum: 20,
  loopRequired: 20,
};

const TOO_MUCH_WORK =
  "checking the payload takes too much work; send smaller payloads, or simplify the schema";
const TOO_DEEP = "the payload is nested too deeply to be checked";
const FIELD_LENGTH_MAX = 120;
/** A longer pattern, such as the one that zod makes for a date, tells a reader nothing. */
const PATTERN_SHOWN_MAX = 60;
const ALTERNATIVES_MAX = 3;
const UNPRINTABLE = /[\p{Cc}\p{Noncharacter_Code_Point}]/gu;

/** Compiles schemas that do not know of each other. Ajv keeps a part of each until this object is dropped. */
export class Compiler {
  readonly #strict = new Map<Draft, Ajv>();
  readonly #lenient = new Map<Draft, Ajv>();
  #warnings = new Set<string>();
  readonly #used = new Set<string>();

  /** Compiles a schema. Throws an `Error` that says why it cannot be used. No reference is ever fetched. */
  compile({ text, isStrict }: SchemaText): Compiled {
    const { $schema, schema } = parseSchema(text);
    const ajv = this.#ajvFor(draftOf($schema, isStrict), isStrict);
    this.#warnings = new Set();
    this.#used.clear();
    try {
      const validate = ajv.compile(schema);
      if (this.#used.has("if") && this.#used.has("unevaluatedProperties"))
        throw new Error("unevaluatedProperties is not supported together with if; use additionalProperties");
      return {
        validate: { size: text.length, faultOf: (...given) => faultOf(validate, ...given) },
        warnings: [...this.#warnings],
      };
    } catch (error) {
      if (error instanceof RangeError)
        throw new Error(
          "it is nested too deeply, has too many properties, or has a $ref beside a nested $id",
        );
      if (!(error instanceof Ajv.MissingRefError)) throw error;
      const reference = JSON.stringify(error.missingRef);
      throw new Error(
        `the $ref ${reference} is not in the schema, and a node fetches none; copy it into $defs`,
      );
    } finally {
      ajv.removeSchema();
    }
  }

  /** Throws an `Error` unless the text is a schema by the rules of its draft, and if it is strict, has no mistake. */
  assertSchema({ text, isStrict }: SchemaText): void {
    const { $schema, schema } = parseSchema(text);
    const draft = draftOf($schema, isStrict);
    const ajv = this.#ajvFor(draft, isStrict);
    work.stepsLeft = Number.POSITIVE_INFINITY;
    if (ajv.validateSchema(schema) !== true)
      throw new Error(describe(ajv.errors?.slice(0, 1) ?? [], "the schema"));
    const isKnown = (keyword: string): boolean => ajv.RULES.keywords[keyword] === true;
    if (isStrict) assertNoMistakes(JSON.parse(text), { ...draft, isKnown });
  }

  #ajvFor(draft: Draft, isStrict: boolean): Ajv {
    const byDraft = isStrict ? this.#strict : this.#lenient;
    return byDraft.getOrInsertComputed(draft, () => this.#newAjv(draft, isStrict));
  }

  #newAjv({ Validator }: Draft, isStrict: boolean): Ajv {
    const warn = (warning: unknown): void =>
      void this.#warnings.add(String(warning).replace("strict mode: ", ""));
    const ajv = new Validator({
      ...OPTIONS,
      code: { regExp: linearPatterns(isStrict), optimize: false },
      logger: { log: warn, warn, error: warn },
    });
    if (isStrict) for (const name of ENFORCED_FORMATS) ajv.addFormat(name, FORMATS[name]);
    correctKeywords(ajv, (keyword) => this.#used.add(keyword));
    countSteps(ajv);
    return ajv;
  }
}

function parseSchema(text: string): { readonly $schema?: unknown; readonly schema: object | boolean } {
  const given: unknown = JSON.parse(text);
  if (typeof given === "boolean") return { schema: given };
  if (!(given instanceof Object) || Array.isArray(given))
    throw new Error("a schema is an object, true or false");
  // Ajv's own keyword `$async` would make the validator return a promise, which looks like a success.
  const { $schema, $async: _, ...schema } = given as Record<string, unknown>;
  return { $schema, schema };
}

function faultOf(
  validate: ValidateFunction,
  value: unknown,
  allowance: Allowance,
  asText?: string,
): string | null {
  work.stepsLeft = allowance.steps;
  try {
    if (validate(value)) return null;
    const errors = validate.errors ?? [];
    const mayBeText = asText !== undefined && errors.every(({ keyword }) => OF_TYPES.includes(keyword));
    if (mayBeText && validate(asText)) return null;
    const hasTextFault = mayBeText && validate.errors?.every(({ keyword }) => !OF_TYPES.includes(keyword));
    return describe(hasTextFault ? (validate.errors ?? []) : errors, "the payload");
  } catch (error) {
    if (error instanceof TooMuchWork) return TOO_MUCH_WORK;
    if (error instanceof RangeError) return TOO_DEEP;
    throw error;
  } finally {
    allowance.steps = Math.max(0, work.stepsLeft);
    validate.errors = null;
  }
}

/**
 * Words Ajv's errors. Validation stops at the first fault, so there are several only if a value has failed each of some
 * alternatives. The last error then comes from the keyword that lists them.
 */
function describe(errors: readonly ErrorObject[], whole: string): string {
  const last = errors.at(-1);
  if (last === undefined) return `${whole} is not valid`;
  if (errors.length === 1 || !["anyOf", "oneOf"].includes(last.keyword) || last.params["passingSchemas"])
    return describeOne(last.keyword === "if" ? (errors[0] ?? last) : last, whole);
  const failures = errors.slice(0, -1).slice(0, 50);
  // An alternative that fails on a field with a fixed value, such as `kind`, is not the one that the publisher meant.
  const meant = failures.filter(
    (error) => error.keyword !== "const" || error.instancePath === last.instancePath,
  );
  const alternatives = new Set(
    (meant.length > 0 ? meant : failures).map((error) => describeOne(error, whole)),
  );
  const shown = [...alternatives].slice(0, ALTERNATIVES_MAX);
  return (
    shown.join(", or ") + (alternatives.size > shown.length ? ", or another alternative must match" : "")
  );
}

/** Words one error. It names fields and what the schema wants, but never quotes a value of the payload. */
function describeOne({ instancePath, keyword, params, message }: ErrorObject, whole: string): string {
  const { missingProperty, additionalProperty, unevaluatedProperty, propertyName } = params;
  const path = instancePath
    .split("/")
    .slice(1)
    .map((key) => key.replaceAll("~1", "/").replaceAll("~0", "~"));
  const field = (...more: string[]): string =>
    path.length + more.length === 0 ? whole : JSON.stringify(shortened([...path, ...more].join(".")));
  if (missingProperty !== undefined) return `${field(missingProperty)} is missing`;
  const forbidden = additionalProperty ?? unevaluatedProperty ?? propertyName;
  if (forbidden !== undefined) return `${field(forbidden)} is not allowed`;
  if (keyword === "false schema") return `${field()} is not allowed`;
  if (keyword === "not") return `${field()} has a value that the schema excludes`;
  if (keyword === "pattern" && params["pattern"].length > PATTERN_SHOWN_MAX)
    return `${field()} does not have the format that its pattern requires`;
  if (keyword === "const") return `${field()} must be ${shortened(JSON.stringify(params["allowedValue"]))}`;
  if (keyword === "enum")
    return `${field()} must be one of ${shortened(JSON.stringify(params["allowedValues"]))}`;
  return `${field()} ${shortened(message ?? "is not valid").replace("NOT", "not")}`;
}

/**
 * Also replaces backticks, which mark our own commands in the texts for operators, and the characters for which an MQTT
 * client may close its connection (MQTT 5.0, 1.5.4).
 */
function shortened(text: string): string {
  const start = text.length <= FIELD_LENGTH_MAX ? text : `${text.slice(0, FIELD_LENGTH_MAX)}...`;
  return start.toWellFormed().replaceAll("`", "'").replace(UNPRINTABLE, "\ufffd");
}
