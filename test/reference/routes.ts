/** Generates the reference for the routes and schemas in /openapi.json. */
import { onTestFinished } from "vitest";
import { REQUEST_ERRORS } from "../../src/base/errors.ts";
import { REQUIREMENTS, type Requirement } from "../../src/protocols/http/access/requirement.ts";
import { startHttpHost } from "../support/http-host.ts";
import { blocks, code, joined, list, prose, sentence } from "./markdown.ts";

interface Schema extends Partial<Record<"anyOf" | "oneOf" | "allOf" | "prefixItems", Schema[]>> {
  $ref?: string;
  type?: string | string[];
  description?: string;
  enum?: unknown[];
  items?: Schema;
  properties?: Record<string, Schema>;
  additionalProperties?: Schema | false;
  required?: string[];
  [keyword: string]: unknown;
}
type Described = { description?: string; schema: Schema };
type Content = Record<string, Described>;
interface Operation {
  operationId: string;
  summary: string;
  tags: [string];
  "x-requires": Requirement;
  parameters?: (Described & { name: string; in: string; required: boolean })[];
  requestBody?: { required: boolean; content: Content };
  responses: Record<string, { $ref?: string; description?: string; headers?: Content; content?: Content }>;
}
type Route = Operation & { title: string };
interface Document {
  paths: Record<string, Record<string, Operation>>;
  components: { schemas: Record<string, Schema> };
}

const choicesOf = (schema: Schema): Schema[] => schema.anyOf ?? schema.oneOf ?? schema.allOf ?? [];
const literal = (value: unknown): string =>
  code(typeof value === "string" && value ? value : JSON.stringify(value));

/** Describes a range of values. A lone lower bound is omitted if it equals `usual`. */
function rangeOf(least: unknown, most: unknown, unit: string, usual: number): string | false {
  const [from, to] = [least, most].map((bound) => (bound as number | undefined)?.toLocaleString("en"));
  if (to) return `${from ?? "up"} to ${to}${unit}`;
  return from !== undefined && least !== usual && `at least ${from}${unit}`;
}

function kindOf(schema: Schema): string {
  const name = schema.$ref?.split("/").at(-1);
  if (name) return `[${name}](#${name.toLowerCase()})`;
  if (schema.enum || "const" in schema) return (schema.enum ?? [schema["const"]]).map(literal).join(" or ");
  if (choicesOf(schema).length > 0)
    return [...new Set(choicesOf(schema).map(typeOf))].join(schema.allOf ? " and " : ", or ");
  if (schema.prefixItems) return `\\[${schema.prefixItems.map(kindOf).join(", ")}]`;
  if (schema.items) return `list of ${kindOf(schema.items)}`;
  if (schema.additionalProperties && !schema.properties)
    return `map of ${kindOf(schema.additionalProperties)}`;
  return schema["format"] === "binary" ? "bytes" : [schema.type ?? "any JSON"].flat().join(" or ");
}

const typeOf = (schema: Schema): string =>
  joined(
    ", ",
    kindOf(schema),
    "contentEncoding" in schema && `in ${schema["contentEncoding"]}`,
    "exclusiveMinimum" in schema && `above ${schema["exclusiveMinimum"]}`,
    rangeOf(schema["minimum"], schema["maximum"], "", 0),
    rangeOf(schema["minLength"], schema["maxLength"], " characters", 1),
    !schema.prefixItems && rangeOf(schema["minItems"], schema["maxItems"], " items", 1),
    "default" in schema && `default ${literal(schema["default"])}`,
  );

/** Lists a schema's fields, including those of the unnamed objects nested in it. */
function fieldsOf(schema: Schema): string[] {
  const own = Object.entries(schema.properties ?? {}).map(([name, field]) =>
    fieldOf(name, { schema: field }, !schema.required?.includes(name) && "optional"),
  );
  const inner = [schema.items, schema.additionalProperties, ...choicesOf(schema)];
  return [...own, ...inner.flatMap((one) => (one ? fieldsOf(one) : []))];
}

function fieldOf(name: string, { schema, description }: Described, ...marks: (string | false)[]): string {
  const text =
    description ?? [schema, ...choicesOf(schema), schema.items].find((it) => it?.description)?.description;
  const head = `${code(name)} (${joined("; ", ...marks, typeOf(schema))})`;
  return joined("\n", joined(": ", head, prose(text)), list(fieldsOf(schema)));
}

const itemsOf = (content: Content = {}, ...marks: string[]): string[] =>
  Object.entries(content).map(([name, described]) => fieldOf(name, described, ...marks));

function sectionOf(route: Route, inQuery: Route | undefined): string {
  const { parameters = [], requestBody } = route;
  const titled = (title: string, items: string[]) => items.length > 0 && blocks(`**${title}**`, list(items));
  const within = (place: string): string[] =>
    parameters
      .filter((it) => it.in === place)
      .map((it) => fieldOf(it.name, it, place === "path" ? "in the path" : it.required && "required"));
  const responses = Object.entries(route.responses);
  const answers = responses
    .filter(([, { $ref }]) => !$ref)
    .map(([status, { description, content, headers }]) =>
      joined(
        "\n",
        `${status}: ${prose(description)}`,
        list([...itemsOf(content), ...itemsOf(headers, "header")]),
      ),
    );
  const errors = responses.flatMap(([status, { $ref }]) => ($ref ? status : []));
  // Keep only the name of the permission. The explanation after it is about topics, which only some routes have.
  const [right] = REQUIREMENTS[route["x-requires"]].split(";");
  return blocks(
    `### ${code(route.title)}`,
    sentence(route.summary),
    joined(
      " ",
      `Requires ${prose(right)}.`,
      inQuery && `You can also write ${code(`${inQuery.title}?${/\{(\w+)/.exec(route.title)?.[1]}=...`)}.`,
    ),
    titled("Parameters", [...within("path"), ...within("query")]),
    titled("Headers", within("header")),
    titled(requestBody?.required ? "Body" : "Optional body", itemsOf(requestBody?.content)),
    titled("Responses", [...answers, `[Errors](#error-statuses): ${errors.join(", ")}`]),
  );
}

export async function routes(): Promise<string> {
  const host = await startHttpHost();
  onTestFinished(() => host.close());
  const { paths, components } = (await (await fetch(`${host.url}/openapi.json`)).json()) as Document;
  const all = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, it]) => ({ ...it, title: `${method.toUpperCase()} ${path}` })),
  );
  const sections = [...new Set(all.map(({ tags }) => tags[0]))].flatMap((tag) => [
    `## Routes: ${tag}`,
    ...all
      .filter(({ tags, operationId }) => tags[0] === tag && !operationId.endsWith("InQuery"))
      .map((route) =>
        sectionOf(
          route,
          all.find((it) => it.operationId === `${route.operationId}InQuery`),
        ),
      ),
  ]);
  const codes: Record<number, string> = {};
  for (const [name, { status }] of Object.entries(REQUEST_ERRORS))
    codes[status] = joined(", ", codes[status], `[${code(name)}](errors.md#${name})`);
  const schemas = Object.keys(components.schemas)
    .sort()
    .flatMap((name) => {
      const schema = components.schemas[name]!;
      return [
        `### ${name}`,
        prose(schema.description),
        !schema.properties && `Type: ${typeOf(schema)}.`,
        list(fieldsOf(schema)),
      ];
    });
  const statuses = list(Object.entries(codes).map((entry) => entry.join(": ")));
  return blocks(...sections, "## Error statuses", statuses, "## Schemas", ...schemas);
}
