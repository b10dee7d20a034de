/** Checks payloads against schemas. The validator is loaded, and each schema compiled, when it is first needed. */

import { isUtf8 } from "node:buffer";
import { compileFunction } from "node:vm";
import { asError } from "../../../common/errors.ts";
import { hasMoreValues } from "../../../common/json-text.ts";
import { JangadaError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { bundledScript } from "../../base/runtime/package.ts";
import { STRING_TYPE } from "../../base/texts/string-type.ts";
import type { OutgoingMessage } from "../../state-machine/message.ts";
import type { TopicSchema } from "../../state-machine/schemas/commands.ts";
import { faultOfSchemaFilter } from "../../state-machine/schemas/rules/feature.ts";
import type { Allowance, Compiled, Compiler, SchemaText, Validator } from "./validator.ts";

/**
 * A payload may take steps (work-limit.ts) in proportion to its size and to that of its schema, with these added to
 * each. Only references that check one value over and over need more.
 */
const ADDED = { payloadBytes: 16, schemaLength: 8_192 } as const;
const JSON_TYPE = /^application\/(?:[^;]+\+)?json\s*(?:;|$)/i;
const TOO_MANY_VALUES = `the payload has more than ${limits.schemaValuesMax} values, which is too many to check`;

/** The script is read at startup but not run, because an upgrade may remove its file while the node runs. */
let script: Buffer | undefined;
let loaded: { Compiler: typeof Compiler } | undefined;

export function readValidatorScript(): Buffer {
  script ??= bundledScript("schema-validator");
  return script;
}

export function newCompiler(): Compiler {
  if (loaded === undefined) {
    const module = { exports: {} };
    const options = { filename: "schema-validator.cjs" };
    compileFunction(readValidatorScript().toString(), ["module", "exports"], options)(module, module.exports);
    loaded = module.exports as { Compiler: typeof Compiler };
  }
  return new loaded.Compiler();
}

/** Compiles a schema that a user wants to set. Throws `invalid_filter` or `invalid_schema`. */
export function compileNew(compiler: Compiler, schema: TopicSchema & SchemaText): Compiled {
  const { filter, text } = schema;
  const fault = faultOfSchemaFilter(filter);
  if (fault !== null) throw new JangadaError(fault.code, fault.detail);
  try {
    if (Buffer.byteLength(text) > limits.schemaBytesMax)
      throw new Error(`it has more than ${limits.schemaBytesMax} bytes`);
    compiler.assertSchema(schema);
    return compiler.compile(schema);
  } catch (error) {
    throw new JangadaError(
      "invalid_schema",
      `the schema for ${filter} cannot be used: ${asError(error).message}`,
    );
  }
}

export const commandAllowance = (): Allowance => ({ steps: limits.schemaStepsMax });

export type CheckedMessage = Pick<OutgoingMessage, "payload" | "retain" | "contentType">;

/**
 * Returns what is wrong with a message's payload, or `null` if it is valid. A payload that is not JSON is checked as a
 * string. So is a bare number, `true`, `false` or `null` if the schema wants a string, unless its content type says
 * that it is JSON. The steps are taken from `shared`.
 */
export function faultOfMessage(
  validate: Validator,
  { payload, retain, contentType }: CheckedMessage,
  shared: Allowance = commandAllowance(),
): string | null {
  if (retain && payload.length === 0) return null;
  const bytes = Buffer.isBuffer(payload)
    ? payload
    : Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  const text = bytes.toString();
  if (hasMoreValues(text, limits.schemaValuesMax)) return TOO_MANY_VALUES;
  const isText = isUtf8(bytes);
  const value = isText ? parsedOrUndefined(text) : undefined;
  const isBare = value === null || typeof value === "number" || typeof value === "boolean";
  const inProportion = (payload.length + ADDED.payloadBytes) * (validate.size + ADDED.schemaLength);
  const steps = Math.min(shared.steps, inProportion);
  const own = { steps };
  const asText = isBare && !JSON_TYPE.test(contentType) ? text : undefined;
  const isString =
    contentType === STRING_TYPE && !(value instanceof Object) && validate.faultOf(text, own) === null;
  const fault = isString ? null : validate.faultOf(value === undefined ? text : value, own, asText);
  shared.steps -= steps - own.steps;
  if (fault === null || value !== undefined) return fault;
  return `${fault}, and it is not valid ${isText ? "JSON" : "UTF-8, so it is not JSON"}`;
}

function parsedOrUndefined(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** The validators of a cluster's current schemas. */
export class Validators {
  readonly #strict = new Map<string, Validator>();
  readonly #lenient = new Map<string, Validator>();
  #compiler: Compiler | undefined;
  #revision = 0;

  /** Returns the validator of a schema. A new `revision` of the schemas frees all that were compiled before. */
  of(schema: SchemaText, revision: number): Validator {
    if (revision !== this.#revision) {
      this.#strict.clear();
      this.#lenient.clear();
      this.#compiler = undefined;
      this.#revision = revision;
    }
    const byText = schema.isStrict ? this.#strict : this.#lenient;
    return byText.getOrInsertComputed(schema.text, () => this.#compile(schema));
  }

  /** Another release may have accepted a schema that this one cannot compile. No payload passes unchecked then. */
  #compile(schema: SchemaText): Validator {
    this.#compiler ??= newCompiler();
    try {
      return this.#compiler.compile(schema).validate;
    } catch (error) {
      return { size: 0, faultOf: () => `this node cannot use the topic's schema: ${asError(error).message}` };
    }
  }
}
