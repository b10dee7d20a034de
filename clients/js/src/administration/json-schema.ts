/** Converts a Standard Schema to the JSON Schema that the broker enforces, and finds where the two differ. */

import { JangadaError } from "../base/errors.ts";
import type { Schema } from "../messages/schema.ts";

export interface Converted {
  readonly schema: object | boolean;
  readonly warnings: readonly string[];
}

/** The part of Standard JSON Schema (standardschema.dev) that describes a schema's input. */
interface Convertible {
  readonly vendor: string;
  readonly jsonSchema?: { input(options: { target: string; libraryOptions?: object }): object };
}

type JsonSchema = Record<string, unknown>;

/** The keyword with which a library's hook marks a subschema that is stricter than the library, and says why. */
const STRICTER = "x-jangada-stricter";
/** The keywords whose value is data, and those whose value maps names to schemas. */
const WITH_DATA = ["const", "enum", "default", "examples"];
const WITH_NAMES = ["properties", "patternProperties", "dependentSchemas", "$defs", "definitions"];

/** Returns the JSON Schema of a schema's input, which is what publishers send. Throws `invalid_schema`. */
export function converted(filter: string, schema: Schema): Converted {
  const { vendor, jsonSchema }: Convertible = schema["~standard"];
  if (typeof jsonSchema?.input !== "function") {
    const advice =
      vendor === "valibot"
        ? "wrap it in toStandardJsonSchema of @valibot/to-json-schema"
        : "use a library that implements Standard JSON Schema, such as zod 4.2 or later (not zod/mini)";
    throw new JangadaError("invalid_schema", `the schema for ${filter} has no JSON Schema: ${advice}`);
  }
  try {
    const libraryOptions = LIBRARY_OPTIONS[vendor];
    const result = jsonSchema.input({ target: "draft-2020-12", ...(libraryOptions && { libraryOptions }) });
    const warnings = new Set<string>();
    const report = (path: readonly string[], text: string): void =>
      void warnings.add(
        `${filter}: for ${path.length === 0 ? "the payload" : `"${path.join(".")}"`}, ${text}`,
      );
    return { schema: reviewed(result, [], report) as object, warnings: [...warnings] };
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : cause;
    throw new JangadaError("invalid_schema", `the schema for ${filter} has no JSON Schema: ${reason}`, {
      cause,
    });
  }
}

/**
 * Returns a copy of a schema without the marks, which it reports, and without formats. Each library has its own idea of
 * a format, so the broker's could refuse a valid value. A pattern beside it is the library's own rule, and stays.
 */
function reviewed(
  part: unknown,
  path: readonly string[],
  report: (path: readonly string[], text: string) => void,
): unknown {
  if (Array.isArray(part)) return part.map((item) => reviewed(item, path, report));
  if (typeof part !== "object" || part === null) return part;
  const { format, [STRICTER]: cause, ...schema } = part as JsonSchema;
  if (cause !== undefined) report(path, `the broker may refuse what the client accepts, because ${cause}`);
  if (format !== undefined && schema["pattern"] === undefined && schema["allOf"] === undefined)
    report(path, `only the client checks the format ${format}`);
  for (const [keyword, value] of Object.entries(schema)) {
    if (WITH_NAMES.includes(keyword)) {
      const named = Object.entries(value as JsonSchema);
      schema[keyword] = Object.fromEntries(
        named.map(([name, inner]) => [name, reviewed(inner, [...path, name], report)]),
      );
    } else if (!WITH_DATA.includes(keyword)) schema[keyword] = reviewed(value, path, report);
  }
  return schema;
}

/** The definition of a zod schema or check, as zod documents it for the authors of libraries. */
interface Zod {
  readonly _zod: {
    readonly def: {
      readonly type?: string;
      readonly check?: string;
      readonly coerce?: boolean;
      readonly in?: Zod;
      readonly pattern?: RegExp;
      readonly checks?: readonly Zod[];
    };
  };
}

/** Returns why a zod schema accepts more than its JSON Schema, if it does. */
function stricterThanZod({ _zod: { def } }: Zod): string | undefined {
  if (def.coerce) return "it does not apply coerce";
  if (def.type === "catch") return "it does not apply catch";
  if (def.in?._zod.def.type === "transform") return "it does not apply preprocess";
  const checks = def.checks?.map((check) => check._zod.def) ?? [];
  const isChange = ({ check }: Zod["_zod"]["def"]): boolean => check === "overwrite";
  if (checks.some((check, at) => !isChange(check) && checks.slice(0, at).some(isChange)))
    return "it checks the text before trim, toLowerCase and the like";
  const flags = [def, ...checks].map(({ pattern }) => pattern?.flags.replace(/[dgiu]/g, "") ?? "").join("");
  return flags === "" ? undefined : `it does not apply a pattern's flag ${flags}`;
}

interface ValibotAction {
  readonly valibotAction: { readonly type: string; readonly requirement?: unknown };
  readonly jsonSchema: JsonSchema;
}

/** Adds Valibot's own rule for a format as a pattern, unless it has a lookaround, which the broker would refuse. */
function noteValibotAction({ valibotAction: { type, requirement }, jsonSchema }: ValibotAction): undefined {
  const isFormat = jsonSchema["format"] !== undefined && jsonSchema["pattern"] === undefined;
  if (isFormat && requirement instanceof RegExp && !/\(\?<?[=!]/.test(requirement.source))
    jsonSchema["pattern"] = requirement.ignoreCase ? `(?i:${requirement.source})` : requirement.source;
  if (jsonSchema["type"] === "string" && ["min_length", "length"].includes(type) && Number(requirement) > 1)
    jsonSchema[STRICTER] = "it counts an emoji as one character, and Valibot as two";
  return undefined;
}

const LIBRARY_OPTIONS: Readonly<Record<string, object>> = {
  zod: {
    override({ zodSchema, jsonSchema }: { readonly zodSchema: Zod; readonly jsonSchema: JsonSchema }): void {
      const cause = stricterThanZod(zodSchema);
      if (cause !== undefined) jsonSchema[STRICTER] = cause;
    },
  },
  valibot: {
    // The converter throws on refinements and on actions that only change a type, unless it is told to leave them out.
    ignoreActions: [
      ...["check", "check_items", "every_item", "some_item", "partial_check", "raw_check", "guard"],
      ...["brand", "flavor", "readonly", "finite"],
    ],
    overrideAction: noteValibotAction,
    overrideSchema({
      valibotSchema,
      jsonSchema,
    }: {
      readonly valibotSchema: object;
      readonly jsonSchema: JsonSchema;
    }): undefined {
      if ("fallback" in valibotSchema) jsonSchema[STRICTER] = "it does not apply fallback";
      return undefined;
    },
  },
};
