/** Manages the JSON Schemas with which the cluster validates payloads. */

import { JangadaError } from "../base/errors.ts";
import { checkOptions, refuse } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import { warn } from "../base/warnings.ts";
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
import { type Converted, converted } from "./json-schema.ts";

/** The JSON Schema of a topic filter, with the count and the last of the publishes that it has refused. */
export interface TopicSchema extends Wire.TopicSchema {}

export interface SchemaChange extends Wire.SchemaChange {}

/** The result of trying a schema on the stored messages. */
export interface SchemaTrial extends Omit<Wire.SchemaTrial, "next"> {}

export interface SchemaChangeOptions extends Cancellable {
  /**
   * Makes the change even if retained values become invalid, or waiting delayed messages or schedules do not match.
   * It otherwise throws `schema_conflict`.
   */
  readonly force?: boolean | undefined;
}

/** A JSON Schema, or a Standard Schema that can be converted to one. */
export type SchemaSource = Schema | object | boolean;

const EXAMPLES_MAX = 20;

export class Schemas {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Makes the cluster enforce a declaration from `defineTopics`. It sets the input side of all its schemas atomically,
   * and leaves the schemas of other filters as they are. Throws `invalid_schema`, and sets none, if one has no JSON
   * Schema or the cluster cannot use it. Its `warnings`, which it also logs, say where the broker and the client differ.
   */
  async apply(topics: TopicDeclaration, options: SchemaChangeOptions = {}): Promise<SchemaChange> {
    const signal = checkedSignal("schemas.apply", options);
    const declared = checkedTopics(topics) ?? refuse("schemas.apply needs the result of defineTopics");
    const all = Object.entries(declared.schemas).map(([filter, schema]) => ({
      filter,
      ...converted(filter, schema),
    }));
    const schemas = all.map(({ filter, schema }) => ({ filter, schema }));
    const request = {
      method: "POST",
      query: { force: options.force },
      ...json({ schemas }),
      signal,
    } as const;
    return this.#change(
      request,
      all.flatMap(({ warnings }) => warnings),
    );
  }

  /** Creates or replaces the schema of a filter. It changes no stored message. Throws `invalid_schema`. */
  async set(filter: string, source: SchemaSource, options: SchemaChangeOptions = {}): Promise<SchemaChange> {
    const signal = checkedSignal("schemas.set", options);
    const { schema, warnings } = jsonSchemaOf(filter, source);
    return this.#change(
      { method: "PUT", query: { filter, force: options.force }, ...json(schema), signal },
      warnings,
    );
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
  async check(filter: string, source: SchemaSource, { signal }: Cancellable = {}): Promise<SchemaTrial> {
    const { schema, warnings } = jsonSchemaOf(filter, source);
    const request = { method: "POST", path: "schemas/check", ...json(schema), signal } as const;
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
      if (!page.next)
        return {
          checked,
          invalid,
          examples: [...examples.values()],
          warnings: [...warnings, ...page.warnings],
        };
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

  async #change(request: Omit<Request, "path">, own: readonly string[]): Promise<SchemaChange> {
    const response = await this.#send({ ...request, path: "schemas" });
    const change = shaped<SchemaChange>(response, { changed: "object", warnings: "object" });
    for (const warning of own) warn(warning);
    return { ...change, warnings: [...own, ...change.warnings] };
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

/** Returns a JSON Schema as it is, and converts a Standard Schema. Throws `invalid_schema`. */
function jsonSchemaOf(filter: string, source: SchemaSource): Converted {
  if (typeof source === "boolean") return { schema: source, warnings: [] };
  if (Object(source) !== source)
    throw new JangadaError(
      "invalid_schema",
      `the schema for ${filter} is ${source}: give an object, or true`,
    );
  // The result of `z.toJSONSchema` is a JSON Schema already, although it has a hidden `~standard` property.
  const isPlain =
    Object.getPrototypeOf(source) === Object.prototype && !Object.keys(source).includes("~standard");
  return "~standard" in source && !isPlain
    ? converted(filter, source as Schema)
    : { schema: source, warnings: [] };
}
