/** Generates the largest requests that /openapi.json allows. They contain no addresses, so they never make a node call another host. */
import { sample } from "../../support/effort.ts";
import { times } from "./stage.ts";

/** The name shared by the test node's largest topic, consumer and user, so that it is valid for every name parameter. */
export const NAME = "large";

interface Schema {
  readonly type?: string | readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly enum?: readonly unknown[];
  readonly maximum?: number;
}

interface Parameter {
  readonly name: string;
  readonly in: string;
  readonly required: boolean;
  readonly schema: Schema;
}

/** The shared subscription that the routes under /share are asked about. */
export const GROUP = "$share/large/#";

export interface Operation {
  readonly method: string;
  readonly path: string;
  readonly operationId: string;
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: { readonly content: Readonly<Record<string, { readonly schema: Schema }>> };
  readonly responses: Readonly<Record<string, unknown>>;
}

export function operationsOf(openApi: string): Operation[] {
  const { components } = JSON.parse(openApi);
  const named = ([, , kind = "", name = ""]: readonly string[]): unknown => components[kind][name];
  const inline = (_key: string, value: { $ref?: string } | null): unknown =>
    value?.$ref === undefined ? value : JSON.parse(JSON.stringify(named(value.$ref.split("/"))), inline);
  const paths: Record<string, Record<string, Operation>> = JSON.parse(openApi, inline).paths;
  return Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({
      ...operation,
      path,
      method: method.toUpperCase(),
    })),
  );
}

/** The parameters that cannot be combined with the others of their route. */
const EXCLUSIVE = ["separate", "watch"];
/** The parameters that only a watch takes. */
const OF_WATCH = ["where", "list"];

/** Splits a route that has such a parameter into a variant without it, and one with it alone. */
export function variantsOf(operation: Operation): Operation[] {
  const { parameters = [] } = operation;
  const exclusive = parameters.find(({ name }) => EXCLUSIVE.includes(name));
  if (exclusive === undefined) return [operation];
  const isNeeded = (it: Parameter): boolean => it === exclusive || it.required || it.name === "topic";
  const ofWatch = parameters.filter(({ name }) => exclusive.name === "watch" && OF_WATCH.includes(name));
  const alone = parameters.filter(isNeeded);
  return [
    { ...operation, parameters: parameters.filter((it) => it !== exclusive && !ofWatch.includes(it)) },
    { ...operation, parameters: alone },
    ...ofWatch.map((it) => ({ ...operation, parameters: [...alone, it] })),
  ];
}

/** Returns the parameter value that makes the node work hardest. For an enum, each concurrent caller gets a different value. */
function greediest({ name, required, schema }: Parameter, caller: number): unknown {
  // No device replies in this test, so keep the timeout short.
  if (name === "timeout") return 0.1;
  if (schema.enum !== undefined)
    return schema.enum[(caller % (schema.enum.length + Number(!required))) - Number(!required)];
  if (schema.type === "integer" && name !== "offset") return schema.maximum;
  if (schema.type === "boolean") return true;
  if (name === "group") return GROUP;
  if (name === "where") return "a != 1";
  if (schema.type === "array") return "#";
  return required ? NAME : undefined;
}

export function targetOf({ path, parameters = [] }: Operation, caller = 0): string {
  const query = new URLSearchParams();
  for (const parameter of parameters) {
    const value = parameter.in === "query" ? greediest(parameter, caller) : undefined;
    if (value !== undefined) query.set(parameter.name, String(value));
  }
  // A filter for all topics would be rejected as too many series, before anything is read.
  if (path === "/series") query.set("topic", `${NAME}/#`);
  // A trace needs an event id or a topic, although neither is required by itself.
  if (path === "/trace") query.set("topic", NAME);
  return `${path.replace(/\{\w+\}/g, NAME)}?${query}`;
}

function optionsOf(schema: Schema): readonly Schema[] {
  const options = schema.anyOf ?? schema.oneOf;
  return options?.flatMap(optionsOf) ?? [schema.type ?? "string"].flat().map((type) => ({ ...schema, type }));
}

/** Returns the smallest value that matches the schema. */
export function least(schema: Schema, text = NAME): unknown {
  const { type, properties = {}, required = [], enum: words } = optionsOf(schema)[0]!;
  if (type === "object")
    return Object.fromEntries(required.map((name) => [name, least(properties[name]!, text)]));
  return words?.[0] ?? { string: text, array: [], boolean: false }[String(type)] ?? 1;
}

const HOLE = "<hole>";

interface Place {
  readonly name: string;
  readonly schema: Schema;
  /** The smallest valid request body, with the placeholder `HOLE` where this field's value goes. */
  readonly around: unknown;
}

function* placesIn(whole: Schema): Iterable<Place> {
  for (const schema of optionsOf(whole)) {
    yield { name: "", schema, around: HOLE };
    for (const place of schema.items ? placesIn(schema.items) : [])
      yield { ...place, name: `[]${place.name}`, around: [place.around] };
    for (const [key, field] of Object.entries(schema.properties ?? {})) {
      for (const place of placesIn(field))
        yield {
          ...place,
          name: `.${key}${place.name}`,
          around: { ...(least(schema) as object), [key]: place.around },
        };
    }
  }
}

/** A request body, with a description for failure messages. */
export type Body = readonly [name: string, body: string | Buffer];

/** The list lengths to try. A list costs most when it is just within a route's limit, and those limits differ. */
const LENGTHS = sample([59_000, 700_000], [9_900, 59_000, 130_000, 700_000, Number.POSITIVE_INFINITY]);
const ITEMS = sample(["1"], ["1", "{}", "[]", '""']);
const SOUND_LENGTHS = sample([9_900], [9_900, 60_000, 130_000]);

function* fillings({ type, items = {} }: Schema, bytes: number): Iterable<readonly [string, string]> {
  // The euro sign makes V8 use two bytes for each character.
  if (type === "string")
    for (const share of sample([1], [1, 2, 4])) yield ["a long text", `"€${"x".repeat(bytes / share)}"`];
  if (type !== "array") return;
  const fitting = (lengths: readonly number[], item: string): Set<number> =>
    new Set(lengths.map((length) => Math.min(length, Math.floor(bytes / (item.length + 1)))));
  for (const item of ITEMS) {
    for (const length of fitting(LENGTHS, item))
      yield [`${length} times ${item}`, `[${`${item},`.repeat(length - 1)}${item}]`];
  }
  const sound = (at: number): string => JSON.stringify(least(items, `n${at}`));
  for (const length of fitting(SOUND_LENGTHS, sound(bytes)))
    yield [`${length} sound items`, `[${times(length, sound)}]`];
}

/** Yields request bodies of up to `bytesMax`. Each makes one field of the schema as large as possible; the last ones are invalid. */
export function* bodiesOf(schema: Schema, bytesMax: number): Iterable<Body> {
  const bytes = bytesMax - 512;
  let texts = sample(1, Number.POSITIVE_INFINITY);
  for (const place of placesIn(schema)) {
    if (place.schema.type === "string" && texts-- <= 0) continue;
    const [before, after] = JSON.stringify(place.around).split(`"${HOLE}"`);
    for (const [name, json] of fillings(place.schema, bytes))
      yield [`${name} at body${place.name}`, before + json + after];
  }
  const some = Math.min(bytes, sample(500_000, bytes));
  yield ["open lists", Buffer.alloc(some, "[")];
  yield ["no UTF-8", Buffer.alloc(some, 0xff)];
  yield ["a text without an end", `"${'\\"'.repeat(some / 2)}`];
  yield ["short lines", Buffer.alloc(some, "1\n")];
  yield ["a long key", `{"€${"k".repeat(some)}":1}`];
  const keys = (row: number): string => `{${times(100, (at) => `"${row}-${at}":1`)}}`;
  yield ["different keys", `[${times(Math.min(some / 1_300, 7_500), keys)}]`];
}
