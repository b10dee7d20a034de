/**
 * Bounds the work of validating a payload. Work is counted in steps rather than timed, so that a payload gets the same
 * result on every node, however slow or busy that is.
 */

import { _, type Ajv, type Code, type CodeKeywordDefinition, type KeywordCxt } from "ajv";
import names from "ajv/dist/compile/names.js";
import type { RegExpEngine, RegExpLike } from "ajv/dist/types/index.js";
import { RE2JS } from "re2js";
import { stringify } from "safe-stable-stringify";
import { withJavaScriptMeaning } from "./javascript-patterns.ts";
import { beforeKeywords, FIRST_ARRAY_KEYWORD } from "./keywords.ts";

/** Ends a validation that has used all its steps. */
export class TooMuchWork extends Error {}

/** The steps that the current validation may still take. */
export const work = { stepsLeft: 0 };

function spend(steps: number): void {
  work.stepsLeft -= steps;
  if (work.stepsLeft < 0) throw new TooMuchWork();
}

/** The steps for following a reference or visiting a property, which take far longer than visiting an item. */
const CALL_STEPS = 32;
/** The instructions of a regular expression that one step pays for, for each character of the text. */
const INSTRUCTIONS_PER_STEP = 4;
const PATTERN_INSTRUCTIONS_MAX = 1_000;
/**
 * Matches a pattern with a long repetition that can begin at many places, such as `.*\..{1,100}`. It has too many states
 * to cache, and so takes this many times as long.
 */
const LONG_WINDOW = /(?:^[^^]|[*+]|,\}).*\{(?:\d*,)?\d{2,},?\}/s;
const LONG_WINDOW_WEIGHT = 25;
/** The values of an `enum` that are compared one by one. */
const SHORT_LIST_MAX = 16;
/** Each pattern caches up to 8 MB of states. Emptying all caches after this many steps bounds their total. */
const CACHED_STEPS_MAX = 4_000_000;

/** The keywords that visit each property, item or character of the value. */
const VISITING = [
  ...["items", "additionalItems", "contains", "unevaluatedItems", "minLength", "maxLength", "format"],
  ...["additionalProperties", "patternProperties", "propertyNames", "unevaluatedProperties"],
  ...["minProperties", "maxProperties"],
];
/** The keywords that go through a list in the schema. */
const LISTING = [
  ...["allOf", "prefixItems", "properties", "required"],
  ...["dependencies", "dependentRequired", "dependentSchemas"],
];
/** The keywords that go through alternatives, each of which creates an error if it fails. */
const CHOOSING = ["anyOf", "oneOf"];
const NESTING = ["not", "if"];
const REFERRING = ["$ref", "$dynamicRef", "$recursiveRef"];

function sizeOf(value: unknown): number {
  if (typeof value === "string" || Array.isArray(value)) return value.length;
  return value instanceof Object ? CALL_STEPS * Object.keys(value).length : 0;
}

/**
 * Makes the validators that `ajv` compiles count their steps. Only the keywords that loop or nest have to, because each
 * of the others runs at most once for one of those steps.
 */
export function countSteps(ajv: Ajv): void {
  const charge = (keywords: readonly string[], stepsOf: (context: KeywordCxt) => Code | number): void =>
    beforeKeywords(ajv, keywords, (context) => {
      const { gen } = context;
      gen.code(_`${gen.scopeValue("func", { ref: spend })}(${stepsOf(context)})`);
    });
  const ofValue = ({ gen, data }: KeywordCxt): Code => _`${gen.scopeValue("func", { ref: sizeOf })}(${data})`;
  charge(VISITING, ofValue);
  charge(LISTING, ({ schema }) => 4 * Object.keys(schema).length);
  charge(CHOOSING, ({ schema }) => CALL_STEPS * schema.length);
  charge(NESTING, () => 4);
  // A reference that fails copies the list of errors so far.
  charge(REFERRING, () => _`${CALL_STEPS} + ${names.default.errors}`);
  // Ajv's own comparison of objects is misled by a field such as "constructor", so compare their texts.
  // A set of texts also makes a long list as cheap as a short one.
  for (const keyword of ["const", "enum"]) {
    const definition = ajv.getKeyword(keyword) as CodeKeywordDefinition;
    const { code } = definition;
    definition.code = (context, ruleType) => {
      const { gen, schema, data } = context;
      const values: unknown[] = keyword === "enum" ? schema : [schema];
      if (values.length > SHORT_LIST_MAX || values.some(isObject))
        context.pass(_`${gen.scopeValue("func", { ref: among(values) })}(${data})`);
      else code(context, ruleType);
    };
  }
  // Ajv's own keyword compares each pair of objects.
  ajv.removeKeyword("uniqueItems").addKeyword({
    keyword: "uniqueItems",
    type: "array",
    before: FIRST_ARRAY_KEYWORD,
    schemaType: "boolean",
    errors: false,
    error: { message: "must NOT have duplicate items" },
    validate: (isWanted: boolean, items: readonly unknown[]) => !isWanted || areUnique(items),
  });
}

const isObject = (value: unknown): boolean => value instanceof Object;

/** A number such as 1e999 is parsed as Infinity, which JSON would write as null. */
const finite = (_key: string, value: unknown): unknown =>
  typeof value === "number" && !Number.isFinite(value) ? Math.sign(value) * Number.MAX_VALUE : value;

/** Returns a text that equal JSON values share. */
const textOf = (value: unknown): string => stringify(value, finite) ?? "";

function among(values: readonly unknown[]): (value: unknown) => boolean {
  const texts = new Set(values.map((value) => textOf(value)));
  return (value) => {
    const text = textOf(value);
    spend(CALL_STEPS + text.length);
    return texts.has(text);
  };
}

function areUnique(items: readonly unknown[]): boolean {
  const texts = items.map(textOf);
  spend(texts.reduce((steps, text) => steps + CALL_STEPS + text.length, 0));
  return new Set(texts).size === items.length;
}

const cached = { patterns: new Set<RE2JS>(), steps: 0 };

/** Compiles a pattern for RE2, which needs linear time where JavaScript's own engine can need exponential time. */
export function linearPatterns(isStrict: boolean): RegExpEngine {
  const compile = (source: string): RegExpLike & { toString(): string } => {
    const pattern = compilePattern(source, isStrict);
    const weight = LONG_WINDOW.test(source) ? LONG_WINDOW_WEIGHT : 1;
    const stepsPerCharacter = weight * Math.ceil(pattern.programSize() / INSTRUCTIONS_PER_STEP);
    return {
      // Ajv tells patterns apart by this text.
      toString: () => source,
      test(text: string): boolean {
        const steps = CALL_STEPS + stepsPerCharacter * text.length;
        spend(steps);
        cached.patterns.add(pattern);
        cached.steps += steps;
        const matches = pattern.test(text);
        if (cached.steps > CACHED_STEPS_MAX) emptyCaches();
        return matches;
      },
    };
  };
  return Object.assign(compile, { code: "linearPattern" });
}

function emptyCaches(): void {
  for (const pattern of cached.patterns) pattern.reset();
  cached.patterns.clear();
  cached.steps = 0;
}

function compilePattern(source: string, isStrict: boolean): RE2JS {
  const named = `the pattern ${JSON.stringify(source.slice(0, 200))}`;
  let pattern: RE2JS;
  try {
    pattern = RE2JS.compile(RE2JS.translateRegExp(isStrict ? withJavaScriptMeaning(source) : source));
  } catch (error) {
    const cause = error instanceof Error ? error.message.slice(0, 200) : "";
    throw new Error(`${named} must be valid for RE2, which has no lookarounds or backreferences (${cause})`);
  }
  if (pattern.programSize() <= PATTERN_INSTRUCTIONS_MAX) return pattern;
  throw new Error(`${named} is too large; replace long repetitions with minLength and maxLength`);
}
