/** Generates equal schemas in zod and Valibot, with values that they may or may not accept. */
import * as fc from "fast-check";
import * as v from "valibot";
import * as z from "zod";

export interface Generated {
  readonly name: string;
  readonly zod: z.ZodType;
  readonly valibot: v.GenericSchema;
  /** Mostly values of the right type. */
  readonly values: fc.Arbitrary<unknown>;
  /** Whether it has a refinement, which only the client checks. */
  readonly isRefined?: boolean;
}

const texts = fc.constantFrom(
  "",
  "a",
  " a ",
  "AB",
  "1.10",
  "007",
  "true",
  "null",
  '"a"',
  "a\r",
  "\u2028",
  "λ",
  "😀",
  "São",
);
const numbers = fc.constantFrom(0, 1, -1, 2.5, 0.3, 21, 1e21);
const anything = fc.oneof(texts, numbers, fc.constantFrom(true, null, [], {}));
const some = (...values: unknown[]) => fc.constantFrom(...values);

function leaf(name: string, zod: z.ZodType, valibot: object, values: Generated["values"]): Generated {
  return {
    name,
    zod,
    valibot: valibot as v.GenericSchema,
    values: fc.oneof({ arbitrary: values, weight: 8 }, anything),
    isRefined: name === "refined",
  };
}

const text = (action: v.GenericPipeAction<string, unknown>) => v.pipe(v.string(), action);
const dates = some(
  "2030-01-31",
  "2030-02-31",
  "2030-01-31T18:00",
  "2030-01-31T18:00:00Z",
  "2030-01-31T18:00:00+01:00",
);

const LEAVES = [
  leaf("string", z.string(), v.string(), texts),
  leaf("number", z.number(), v.number(), numbers),
  leaf("boolean", z.boolean(), v.boolean(), fc.boolean()),
  leaf("integer", z.int().min(0), v.pipe(v.number(), v.safeInteger(), v.minValue(0)), numbers),
  leaf("enum", z.enum(["a", "1.10", "true"]), v.picklist(["a", "1.10", "true"]), texts),
  leaf("long", z.string().min(2), text(v.minLength(2)), texts),
  leaf("line", z.string().regex(/^.+$/), text(v.regex(/^.+$/)), texts),
  leaf("word", z.string().regex(/^\S*$/), text(v.regex(/^\S*$/)), texts),
  leaf("greek", z.string().regex(/^\p{Script=Greek}$/u), text(v.regex(/^[α-ω]$/)), texts),
  leaf("date", z.iso.date(), text(v.isoDate()), dates),
  leaf("time", z.iso.datetime({ offset: true }), text(v.isoDateTime()), dates),
  leaf(
    "email",
    z.email(),
    text(v.email()),
    some("ana@example.org", "A+b@EXAMPLE.org", "a@b", "ã@example.org"),
  ),
  leaf("url", z.url(), text(v.url()), some("https://example.org/são paulo", "example.org")),
  leaf("trimmed", z.string().trim().max(1), text(v.transform((it: string) => it.trim())), texts),
  leaf(
    "length",
    z.string().transform((it) => it.length),
    text(v.transform((it: string) => it.length)),
    texts,
  ),
  leaf("lenient", z.coerce.number().catch(0), v.fallback(v.number(), 0), numbers),
  leaf("branded", z.string().brand("Id"), text(v.brand("Id")), texts),
  leaf(
    "refined",
    z.string().refine((it) => it !== "a"),
    text(v.check((it: string) => it !== "a")),
    texts,
  ),
];

function around(name: string, parts: readonly Generated[], rest: Omit<Generated, "name">): Generated {
  const isRefined = parts.some((part) => part.isRefined);
  return { name: `${name}(${parts.map((part) => part.name)})`, isRefined, ...rest };
}

/** Its values may have the field `newer`, which the schema would strip. */
export function objectOf([a, b]: readonly [Generated, Generated]): Generated {
  return around("object", [a, b], {
    zod: z.object({ a: a.zod, b: b.zod.optional(), unit: z.string().default("C") }),
    valibot: v.object({ a: a.valibot, b: v.optional(b.valibot), unit: v.optional(v.string(), "C") }),
    values: fc.record(
      { a: a.values, b: b.values, newer: anything },
      { requiredKeys: ["a"], noNullPrototype: true },
    ),
  });
}

export const schemas: fc.Arbitrary<Generated> = fc.letrec<{ schema: Generated }>((tie) => ({
  schema: fc.oneof(
    { maxDepth: 2 },
    { arbitrary: fc.constantFrom(...LEAVES), weight: 5 },
    fc.tuple(tie("schema"), tie("schema")).map(objectOf),
    tie("schema").map((item) =>
      around("array", [item], {
        zod: z.array(item.zod),
        valibot: v.array(item.valibot),
        values: fc.array(item.values, { maxLength: 2 }),
      }),
    ),
    tie("schema").map((inner) =>
      around("nullable", [inner], {
        zod: inner.zod.nullable(),
        valibot: v.nullable(inner.valibot),
        values: fc.option(inner.values),
      }),
    ),
    fc.tuple(tie("schema"), tie("schema")).map(([a, b]) =>
      around("union", [a, b], {
        zod: z.union([a.zod, b.zod]),
        valibot: v.union([a.valibot, b.valibot]),
        values: fc.oneof(a.values, b.values),
      }),
    ),
  ),
})).schema;
