/** Validates outgoing and incoming payloads against a user-supplied schema. */
import { JangadaError, type SchemaIssue } from "../base/errors.ts";
import type { Cancellable } from "../requests/managing.ts";
import type { TopicMessage } from "./message.ts";
import { type Encoded, JSON_TYPE, valuesIn } from "./payload-value.ts";

/**
 * A validator that follows Standard Schema 1 (standardschema.dev), as those of zod, Valibot and ArkType do.
 */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => Verdict<Output> | Promise<Verdict<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type Verdict<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

/** A schema's input type, which is the type of the payloads that you publish. */
export type InputOf<Of extends Schema> = NonNullable<Of["~standard"]["types"]>["input"];
/** A schema's output type, which is the type of received values after defaults and transformations. */
export type OutputOf<Of extends Schema> = NonNullable<Of["~standard"]["types"]>["output"];

/** The schemas of an app's topics, as `defineTopics` returns them. */
export interface TopicDeclaration<Schemas = Readonly<Record<string, Schema>>> {
  /** The schema of each declared topic filter. */
  readonly schemas: Schemas;
  /** Returns the most specific declared filter that matches a topic, with its schema. */
  match(topic: string): { readonly filter: string; readonly schema: Schema } | undefined;
}

/** A client's declaration, which applies to a call that has no `schema` of its own. */
export interface WithTopics {
  readonly topics?: TopicDeclaration | undefined;
}

/** A message, job or reply that has passed schema validation, with the schema's output in `value`. */
export type Checked<Message, Value> = Message & { readonly value: Value };

/**
 * The payload type of a call with an optional schema: the schema's input type, or `Otherwise` if there is no
 * schema.
 */
export type Written<Of, Otherwise> = [Of] extends [Schema] ? InputOf<Of> : Otherwise;
/**
 * The message type of a call with an optional schema. It has a validated `value` only if there is a schema.
 */
export type Read<Message, Of> = [Of] extends [Schema] ? Checked<Message, OutputOf<Of>> : Message;

/**
 * A deeply read-only version of `Input`, used as the return type of the callback passed to `update`.
 *
 * TypeScript infers that callback's result as if it were written `as const`, so that "on" is not widened to
 * `string`. As a side effect, arrays in the result are read-only, and would not be assignable to the mutable
 * arrays in `Input`.
 */
export type Returned<Input> = Input extends string | number | boolean | Date
  ? Input
  : unknown extends Input
    ? Input
    : { readonly [Key in keyof Input]: Returned<Input[Key]> };

export interface WithSchema<Of extends Schema = Schema> {
  /** The schema that validates each payload and determines its TypeScript type. */
  readonly schema: Of;
}

/**
 * Forbids the `schema` option in the method overloads that accept any payload. Without it, a call whose
 * payload does not fit its schema would match such an overload, instead of causing a compile error.
 */
export interface NoSchema {
  readonly schema?: undefined;
}

export interface AnySchema {
  readonly schema?: Schema | undefined;
}

export type OnInvalid = (error: JangadaError, message: TopicMessage) => void;

export interface InvalidOptions {
  /**
   * Called for each message that is skipped because it fails `schema`, or the schema that is declared for its
   * topic. By default, a warning is logged to the console.
   */
  readonly onInvalid?: OnInvalid;
}

/** The timeout for an asynchronous validator, so that one message cannot block a subscription forever. */
const VALIDATION_MS_MAX = 10_000;
const REASON_LENGTH_MAX = 500;
const ISSUES_NAMED_MAX = 5;
const REPORT_PERIOD_MS = 1_000;

/**
 * Throws `invalid_request` if `schema` does not implement the Standard Schema interface (standardschema.dev).
 * Such a schema would otherwise make every validation fail, and a subscription would skip all its messages.
 */
export function checkSchema(schema: Schema | null | undefined, what = "the schema"): void {
  if (schema !== undefined && typeof schema?.["~standard"]?.validate !== "function")
    throw new JangadaError(
      "invalid_request",
      `${what} is not a Standard Schema: pass the schema itself, such as z.object({}) of zod 3.24 or later`,
    );
}

/** Returns a client's `topics` option. Throws `invalid_request` if it does not come from `defineTopics`. */
export function checkedTopics(topics: TopicDeclaration | undefined): TopicDeclaration | undefined {
  if (topics === undefined || (typeof topics?.match === "function" && topics.schemas)) return topics;
  throw new JangadaError("invalid_request", "topics must be the result of defineTopics");
}

/**
 * Validates a payload, and returns the value that the schema has accepted with the schema's output. `what` describes
 * the payload in error messages. Throws `invalid_payload`, which has `issues` if the payload is invalid, and none if
 * the validator threw or timed out.
 */
export async function validated(
  schema: Schema,
  payload: Encoded,
  what: string,
  signal?: AbortSignal,
): Promise<{ readonly input: unknown; readonly output: unknown }> {
  checkSchema(schema);
  const values = valuesIn(payload);
  let issues: readonly SchemaIssue[] | undefined;
  for (const input of values) {
    let verdict: Verdict<unknown>;
    try {
      const result = schema["~standard"].validate(input);
      verdict = "then" in result ? await inTime(result, signal) : result;
    } catch (cause) {
      signal?.throwIfAborted();
      throw new JangadaError("invalid_payload", oneLine(`the schema failed on ${what}: ${cause}`), { cause });
    }
    // The Standard Schema specification lets a validator report success with any falsy `issues` value.
    if (!verdict.issues) return { input, output: verdict.value };
    issues ??= verdict.issues;
  }
  const text = payload.text();
  const isText = values.length === 1 && values[0] === text;
  const kind = text === "" ? " is empty, and" : isText ? " is not JSON, and" : "";
  const reasons = issues?.slice(0, ISSUES_NAMED_MAX).map(wordsOf).join("; ");
  throw new JangadaError("invalid_payload", oneLine(`${what}${kind} does not fit the schema: ${reasons}`), {
    issues,
  });
}

/** Validates the text that the client is about to send, and returns the schema's output. A number stays a number. */
export async function outputOf(
  schema: Schema,
  text: string,
  what: string,
  signal?: AbortSignal,
): Promise<unknown> {
  return (await validated(schema, { text: () => text, contentType: JSON_TYPE }, what, signal)).output;
}

/**
 * If there is a schema, or one is declared for the message's topic, validates the payload and adds the output as
 * `value`. Throws `invalid_payload` if validation fails.
 */
export async function checked<Message extends Encoded & { id?: string; topic?: string }>(
  message: Message,
  { schema, topics, signal }: AnySchema & WithTopics & Cancellable,
  what = `the message ${message.id} of ${message.topic}`,
): Promise<Message> {
  const declared = schema === undefined ? topics?.match(message.topic ?? "") : undefined;
  const used = schema ?? declared?.schema;
  if (used === undefined) return message;
  const { output: value } = await validated(used, message, what, signal);
  return Object.assign(message, { value }, declared && { declaredAs: declared.filter });
}

interface Checking<Message> extends AnySchema, WithTopics, InvalidOptions, Cancellable {
  readonly signalOf?: (message: Message) => AbortSignal;
  /**
   * Whether to throw if `signal` is aborted while a message is being validated. By default, that message is
   * silently skipped. `history()` sets this option, because its caller could otherwise mistake an incomplete
   * result for a complete one.
   */
  readonly throwsOnAbort?: boolean;
}

/**
 * Yields the `messages` that pass schema validation, and reports the others to `options.onInvalid`. A message that
 * clears a retained value is skipped too unless the schema accepts `undefined`, but it is no failure. `setAside` runs
 * first for each skipped message, without an error for such a one. `consume` uses it to acknowledge the job.
 */
export function onlyValid<Message extends TopicMessage>(
  messages: AsyncGenerator<Message, void, void>,
  options: Checking<Message>,
  setAside?: (error: JangadaError | undefined, message: Message) => Promise<unknown>,
): AsyncGenerator<Message, void, void> {
  const { schema, topics, onInvalid = consoleReporter() } = options;
  async function* valid(): AsyncGenerator<Message, void, void> {
    checkSchema(schema);
    for await (const message of messages) {
      try {
        await checked(message, { schema, topics, signal: options.signalOf?.(message) ?? options.signal });
      } catch (error) {
        if (options.throwsOnAbort) options.signal?.throwIfAborted();
        // Any error other than `invalid_payload` means that an abort signal interrupted the validation. The
        // message may be valid, so skip it without reporting it as invalid.
        if (!(error instanceof JangadaError && error.code === "invalid_payload")) continue;
        const failure = message.retain && message.text() === "" ? undefined : error;
        await setAside?.(failure, message);
        if (failure !== undefined) onInvalid(failure, message);
        continue;
      }
      yield message;
    }
  }
  return schema === undefined && topics === undefined ? messages : valid();
}

/**
 * Returns the default `onInvalid` handler. It logs at most one warning per second, so that a broken device
 * cannot flood the log.
 */
export function consoleReporter(): OnInvalid {
  let count = 0;
  let quietUntilMs = 0;
  return ({ message }) => {
    count += 1;
    if (performance.now() < quietUntilMs) return;
    quietUntilMs = performance.now() + REPORT_PERIOD_MS;
    // biome-ignore lint/suspicious/noConsole: a loop without `onInvalid` would otherwise lose messages in silence.
    console.warn("Jangada: %s (%d skipped so far)", message, count);
  };
}

function inTime<Result>(result: Promise<Result>, signal: AbortSignal | undefined): Promise<Result> {
  let stop: () => void;
  let timer: ReturnType<typeof setTimeout>;
  return new Promise<Result>((resolve, reject) => {
    stop = () => reject(new Error(`it gave no result within ${VALIDATION_MS_MAX / 1_000} seconds`));
    timer = setTimeout(stop, VALIDATION_MS_MAX);
    signal?.addEventListener("abort", stop);
    if (signal?.aborted === true) stop();
    result.then(resolve, reject);
  }).finally(() => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", stop);
  });
}

function wordsOf({ message, path = [] }: SchemaIssue): string {
  const keys = Array.from(path, (step) => String(typeof step === "object" ? step.key : step));
  return keys.length === 0 ? message : `${keys.join(".")}: ${message}`;
}

/**
 * Makes a validation error's text safe to put in a log or an MQTT user property. The text may quote an
 * untrusted payload, so it is truncated, and control and invalid characters become spaces.
 */
function oneLine(text: string): string {
  return text.slice(0, REASON_LENGTH_MAX).replace(/[\p{Cc}\p{Cs}\p{Noncharacter_Code_Point}]/gu, " ");
}
