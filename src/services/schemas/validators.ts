/** Checks payloads against schemas. The validator is loaded, and each schema compiled, when it is first needed. */

import { compileFunction } from "node:vm";
import { asError } from "../../../common/errors.ts";
import { hasMoreValues } from "../../../common/json-text.ts";
import { JangadaError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { bundledScript } from "../../base/runtime/package.ts";
import type { TopicSchema } from "../../state-machine/schemas/commands.ts";
import { faultOfSchemaFilter } from "../../state-machine/schemas/rules/feature.ts";
import type { Allowance, Compiled, Compiler, Validator } from "./validator.ts";

/** The steps that a payload may take: a fixed number, more for each byte, and at most. See work-limit.ts. */
const STEPS = { fixed: 4_096, perByte: 256, max: 8_000_000 } as const;
/** The steps that all payloads of one command may take together. */
const COMMAND_STEPS_MAX = 4 * STEPS.max;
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
export function compileNew(compiler: Compiler, { filter, text }: TopicSchema): Compiled {
  const fault = faultOfSchemaFilter(filter);
  if (fault !== null) throw new JangadaError(fault.code, fault.detail);
  try {
    if (Buffer.byteLength(text) > limits.schemaBytesMax)
      throw new Error(`it has more than ${limits.schemaBytesMax} bytes`);
    compiler.assertSchema(text);
    return compiler.compile(text);
  } catch (error) {
    throw new JangadaError(
      "invalid_schema",
      `the schema for ${filter} cannot be used: ${asError(error).message}`,
    );
  }
}

export const commandAllowance = (): Allowance => ({ steps: COMMAND_STEPS_MAX });

/**
 * Returns what is wrong with a message's payload, or `null` if it is valid. A payload that is not JSON is checked as a
 * string. The steps are taken from `shared`.
 */
export function faultOfMessage(
  validate: Validator,
  { payload, retain }: { readonly payload: Uint8Array; readonly retain: boolean },
  shared: Allowance = commandAllowance(),
): string | null {
  if (retain && payload.length === 0) return null;
  const bytes = Buffer.isBuffer(payload)
    ? payload
    : Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  const text = bytes.toString();
  if (hasMoreValues(text, limits.schemaValuesMax)) return TOO_MANY_VALUES;
  const value = parsedOrUndefined(text);
  const steps = Math.min(shared.steps, STEPS.max, STEPS.fixed + STEPS.perByte * payload.length);
  const own = { steps };
  const fault = validate(value === undefined ? text : value, own);
  shared.steps -= steps - own.steps;
  return fault !== null && value === undefined ? `${fault}, and it is not valid JSON` : fault;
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
  readonly #byText = new Map<string, Validator>();
  #compiler: Compiler | undefined;
  #revision = 0;

  /** Returns the validator of a schema. A new `revision` of the schemas frees all that were compiled before. */
  of({ text }: TopicSchema, revision: number): Validator {
    if (revision !== this.#revision) {
      this.#byText.clear();
      this.#compiler = undefined;
      this.#revision = revision;
    }
    return this.#byText.getOrInsertComputed(text, () => this.#compile(text));
  }

  /** Another release may have accepted a schema that this one cannot compile. No payload passes unchecked then. */
  #compile(text: string): Validator {
    this.#compiler ??= newCompiler();
    try {
      return this.#compiler.compile(text).validate;
    } catch (error) {
      return () => `this node cannot use the topic's schema: ${asError(error).message}`;
    }
  }
}
