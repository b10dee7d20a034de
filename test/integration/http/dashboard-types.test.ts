/** The dashboard's types of the routes' answers are written from /openapi.json. `vitest -u` writes them again. */
import { expect, it } from "vitest";
import { startHttpHost } from "../../support/http-edge-host.js";

interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly items?: Schema;
  readonly prefixItems?: readonly Schema[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: Schema | boolean;
}

interface Operation {
  readonly responses: Record<string, { content?: Record<string, { schema: Schema }> } | undefined>;
}

interface Document {
  readonly paths: Record<string, Record<string, Operation>>;
  readonly components: { readonly schemas: Record<string, Schema> };
}

function typeOf(schema: Schema): string {
  const { $ref, type = "unknown", anyOf, prefixItems, items = {}, properties, additionalProperties } = schema;
  if ($ref !== undefined) return $ref.slice($ref.lastIndexOf("/") + 1);
  const values = "const" in schema ? [schema.const] : schema.enum;
  if (values !== undefined) return values.map((value) => JSON.stringify(value)).join(" | ");
  if (anyOf !== undefined) return anyOf.map(typeOf).join(" | ");
  if (typeof type !== "string") return type.map((one) => typeOf({ ...schema, type: one })).join(" | ");
  if (prefixItems !== undefined) return `readonly [${prefixItems.map(typeOf).join(", ")}]`;
  if (type === "array") return `ReadonlyArray<${typeOf(items)}>`;
  if (type !== "object") return type === "integer" ? "number" : type;
  if (properties === undefined)
    return `Record<string, ${typeof additionalProperties === "object" ? typeOf(additionalProperties) : "unknown"}>`;
  const fields = Object.entries(properties).map(
    ([name, field]) => `${name}${schema.required?.includes(name) ? "" : "?"}: ${typeOf(field)}`,
  );
  return `Readonly<{ ${fields.join("; ")} }>`;
}

function sourceOf({ paths, components }: Document): string {
  const answers = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).flatMap(([method, { responses }]) => {
      const schema = (responses[200] ?? responses[201])?.content?.["application/json"]?.schema;
      return schema === undefined ? [] : `  readonly "${method.toUpperCase()} ${path}": ${typeOf(schema)};`;
    }),
  );
  return [
    "/** The types of /openapi.json, which explains each field. Written by test/integration/http/dashboard-types.test.ts. */",
    ...Object.entries(components.schemas).map(([name, schema]) => `export type ${name} = ${typeOf(schema)};`),
    "export interface Answers {",
    ...answers,
    "}\n",
  ].join("\n");
}

it("the dashboard's types are those of the routes", async ({ onTestFinished }) => {
  const host = await startHttpHost();
  onTestFinished(() => host.close());
  const document = (await (await fetch(`${host.url}/openapi.json`)).json()) as Document;
  await expect(sourceOf(document)).toMatchFileSnapshot("../../../clients/dashboard/src/answers.ts");
});
