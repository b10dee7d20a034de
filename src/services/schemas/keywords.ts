/**
 * Corrects the keywords for which Ajv's result differs from the official test suite of JSON Schema. Where that takes more
 * than a few lines, a schema with the keyword is refused, because no payload may get a wrong result.
 */

import { _, type Ajv, type CodeKeywordDefinition, type KeywordCxt } from "ajv";

/** Makes the generated code of each of these keywords start with what `generate` adds. */
export function beforeKeywords(
  ajv: Ajv,
  keywords: readonly string[],
  generate: (context: KeywordCxt) => void,
): void {
  for (const keyword of keywords) {
    const definition = ajv.getKeyword(keyword);
    if (typeof definition === "boolean" || !("code" in definition)) continue;
    const { code } = definition;
    definition.code = (context, ruleType) => {
      generate(context);
      code(context, ruleType);
    };
  }
}

/** Ajv skips the keywords that follow a tuple's if an array is shorter than the tuple, so others must come before this one. */
export const FIRST_ARRAY_KEYWORD = "maxItems";

const UNSUPPORTED: Readonly<Record<string, string>> = {
  $dynamicRef: "use $ref",
  $recursiveRef: "use $ref",
  unevaluatedItems: "use items",
};

/** `used` is told of each keyword in a user's schema whose effect may depend on the schema's other keywords. */
export function correctKeywords(ajv: Ajv, used: (keyword: "if" | "unevaluatedProperties") => void): void {
  beforeKeywords(ajv, Object.keys(UNSUPPORTED), ({ keyword, it }) => {
    if (!it.schemaEnv.root.meta) throw new Error(`${keyword} is not supported; ${UNSUPPORTED[keyword]}`);
  });
  for (const keyword of ["if", "unevaluatedProperties"] as const)
    beforeKeywords(ajv, [keyword], () => used(keyword));
  // Ajv would refuse a schema with a format that it does not know.
  const format = ajv.getKeyword("format") as CodeKeywordDefinition;
  ajv.removeKeyword("format").addKeyword({
    ...format,
    type: "string",
    code(context, ruleType) {
      const { schema, parentSchema, it } = context;
      if (it.schemaEnv.root.meta) return;
      if (Object.hasOwn(ajv.formats, schema)) format.code(context, ruleType);
      else if (parentSchema["pattern"] === undefined)
        ajv.logger.warn(`the format ${JSON.stringify(schema)} is not checked; add a pattern to enforce it`);
    },
  });
  beforeKeywords(ajv, ["properties"], ({ schema }) => {
    if (Object.hasOwn(schema, "__proto__")) throw new Error('a property cannot be named "__proto__"');
  });
  beforeKeywords(ajv, ["required", "dependentRequired", "dependencies"], ({ schema }) => {
    if (Object.values(schema).flat().includes(""))
      throw new Error("a required property cannot have an empty name");
  });

  // With `properties` before `required`, an alternative of a union fails on its tag, which `describe` relies on.
  const properties = ajv.getKeyword("properties") as CodeKeywordDefinition;
  ajv.removeKeyword("properties").addKeyword({ ...properties, before: "maxProperties" });

  const contains = ajv.getKeyword("contains") as CodeKeywordDefinition;
  ajv.removeKeyword("contains").addKeyword({ ...contains, before: FIRST_ARRAY_KEYWORD });
  // For an empty array, Ajv would reuse the result for the previous one.
  beforeKeywords(ajv, ["contains"], (context) => {
    const min = (ajv.opts.next && context.parentSchema["minContains"]) ?? 1;
    if (min === 0) return;
    context.setParams({ min: min || 1 });
    context.fail(_`${context.data}.length === 0`);
  });

  ajv.removeKeyword("multipleOf").addKeyword({
    keyword: "multipleOf",
    type: "number",
    schemaType: "number",
    errors: false,
    error: { message: ({ schema }) => `must be a multiple of ${schema}` },
    validate: isMultiple,
  });
}

/** Tolerates the rounding of binary fractions, without which 0.3 would not be a multiple of 0.1. */
function isMultiple(divisor: number, value: number): boolean {
  if (Number.isInteger(divisor)) return value % divisor === 0;
  const quotient = value / divisor;
  return Math.abs(quotient - Math.round(quotient)) <= 2 * Number.EPSILON * Math.abs(quotient);
}
