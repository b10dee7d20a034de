/** Manages the JSON Schemas with which the cluster validates payloads. */

import { JangadaError } from "../base/errors.ts";
import { checkOptions, refuse } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import { checkedTopics, type Schema, type TopicDeclaration } from "../messages/schema.ts";
import type { Request } from "../requests/exchange.ts";
import {
  awaitRemoval,
  CANCELLABLE,
  type Cancellable,
  json,
  rowsIn,
  type Send,
} from "../requests/managing.ts";
import type * as Wire from "../wire.ts";

/** The JSON Schema of a topic filter, with the count and the last of the publishes that it has refused. */
export interface TopicSchema extends Wire.TopicSchema {}

export interface SchemaChange extends Wire.SchemaChange {}

/** The result of trying a schema on the stored messages. */
export interface SchemaTrial extends Omit<Wire.SchemaTrial, "next"> {}

export interface SchemaChangeOptions extends Cancellable {
  /** Makes the change even if waiting delayed messages or schedules do not match. It otherwise throws `schema_conflict`. */
  readonly force?: boolean | undefined;
}

/** A JSON Schema, or a Standard Schema that can be converted to one. */
export type SchemaSource = Schema | object | boolean;

/** The part of Standard JSON Schema (standardschema.dev) that describes a schema's input. */
interface Convertible {
  readonly vendor: string;
  readonly jsonSchema?: { input(options: { target: string; libraryOptions?: object }): object };
}

const EXAMPLES_MAX = 20;
/** Valibot's custom refinements. Its converter throws on them unless it is told to leave them out, as zod's does. */
const VALIBOT_OPTIONS = {
  ignoreActions: ["check", "check_items", "every_item", "some_item", "partial_check", "raw_check"],
};

export class Schemas {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Makes the cluster enforce a declaration from `defineTopics`. It sets the input side of all its schemas atomically,
   * and leaves the schemas of other filters as they are. Throws `invalid_schema`, and sets none, if one has no JSON
   * Schema or the cluster cannot use it.
   */
  async apply(topics: TopicDeclaration, options: SchemaChangeOptions = {}): Promise<SchemaChange> {
    const signal = checkedSignal("schemas.apply", options);
    const declared = checkedTopics(topics) ?? refuse("schemas.apply needs the result of defineTopics");
    const schemas = Object.entries(declared.schemas).map(([filter, schema]) => ({
      filter,
      schema: converted(filter, schema),
    }));
    return this.#change({ method: "POST", query: { force: options.force }, ...json({ schemas }), signal });
  }

  /** Creates or replaces the schema of a filter. It changes no stored message. Throws `invalid_schema`. */
  async set(filter: string, schema: SchemaSource, options: SchemaChangeOptions = {}): Promise<SchemaChange> {
    const signal = checkedSignal("schemas.set", options);
    return this.#change({
      method: "PUT",
      query: { filter, force: options.force },
      ...bodyOf(filter, schema),
      signal,
    });
  }

  /** Returns the schemas, sorted by filter. */
  async list({ signal }: Cancellable = {}): Promise<TopicSchema[]> {
    const response = await this.#send({ method: "GET", path: "schemas", signal });
    return rowsIn<TopicSchema>(response, "schemas", { filter: "string", refused: "number" });
  }

  /**
   * Tries a schema on a filter's whole history, retained messages, delayed messages and wills, and changes nothing.
   * Topics that have a more specific schema are left out.
   */
  async check(filter: string, schema: SchemaSource, { signal }: Cancellable = {}): Promise<SchemaTrial> {
    const request = { method: "POST", path: "schemas/check", ...bodyOf(filter, schema), signal } as const;
    const examples = new Map<string, SchemaTrial["examples"][number]>();
    let checked = 0;
    let invalid = 0;
    for (let from: string | undefined; ;) {
      const page = shaped<Wire.SchemaTrial>(await this.#send({ ...request, query: { filter, from } }), {
        checked: "number",
        invalid: "number",
        examples: "object",
        next: "any",
        warnings: "object",
      });
      checked += page.checked;
      invalid += page.invalid;
      for (const example of page.examples) {
        const key = `${example.kind} ${example.reason}`;
        if (examples.size < EXAMPLES_MAX && !examples.has(key)) examples.set(key, example);
      }
      if (!page.next) return { checked, invalid, examples: [...examples.values()], warnings: page.warnings };
      from = page.next;
    }
  }

  /** Removes the schema of a filter. Its topics fall back to the next matching schema. Throws `schema_not_found`. */
  async remove(filter: string, options: SchemaChangeOptions = {}): Promise<void> {
    const signal = checkedSignal("schemas.remove", options, "removes");
    const removal = this.#send({
      method: "DELETE",
      path: "schemas",
      query: { filter, force: options.force },
      signal,
    });
    await awaitRemoval(removal, "schema_not_found");
  }

  async #change(request: Omit<Request, "path">): Promise<SchemaChange> {
    const response = await this.#send({ ...request, path: "schemas" });
    return shaped<SchemaChange>(response, { changed: "object", warnings: "object" });
  }
}

function checkedSignal(
  call: string,
  options: SchemaChangeOptions,
  effect?: "removes",
): AbortSignal | undefined {
  checkOptions(call, options, { ...CANCELLABLE, force: "true or false" }, effect);
  return options.signal;
}

function bodyOf(filter: string, source: SchemaSource): Pick<Request, "headers" | "body"> {
  const schema: object = Object(source);
  // The result of `z.toJSONSchema` is a JSON Schema already, although it has a hidden `~standard` property.
  const isPlain =
    Object.getPrototypeOf(schema) === Object.prototype && !Object.keys(schema).includes("~standard");
  return json("~standard" in schema && !isPlain ? converted(filter, schema as Schema) : schema);
}

/** Returns the JSON Schema of a schema's input, which is what publishers send. Throws `invalid_schema`. */
function converted(filter: string, schema: Schema): object {
  const { vendor, jsonSchema }: Convertible = schema["~standard"];
  const isValibot = vendor === "valibot";
  if (typeof jsonSchema?.input !== "function") {
    const advice = isValibot
      ? "wrap it in toStandardJsonSchema of @valibot/to-json-schema"
      : "use a library that implements Standard JSON Schema, such as zod 4.2 or later (not zod/mini)";
    throw new JangadaError("invalid_schema", `the schema for ${filter} has no JSON Schema: ${advice}`);
  }
  try {
    return jsonSchema.input({
      target: "draft-2020-12",
      ...(isValibot && { libraryOptions: VALIBOT_OPTIONS }),
    });
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : cause;
    throw new JangadaError("invalid_schema", `the schema for ${filter} has no JSON Schema: ${reason}`, {
      cause,
    });
  }
}
