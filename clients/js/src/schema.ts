/** Checks payloads against the user's schema, on the way out and on the way in. */
import { JangadaError, type SchemaIssue } from "./errors.js";
import type { Cancellable } from "./managing.js";
import type { TopicMessage } from "./message.js";

/** A validator that follows Standard Schema 1 (standardschema.dev), as those of zod, Valibot and ArkType do. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => Verdict<Output> | Promise<Verdict<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type Verdict<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/** What is published. */
export type InputOf<Of extends Schema> = NonNullable<Of["~standard"]["types"]>["input"];
/** What is read, after the schema's defaults and transformations. */
export type OutputOf<Of extends Schema> = NonNullable<Of["~standard"]["types"]>["output"];

/** A message, job or reply whose payload has passed a schema. */
export type Checked<Message, Value> = Message & { readonly value: Value };

/** The payload of a call whose schema is optional. */
export type Written<Of, Otherwise> = [Of] extends [Schema] ? InputOf<Of> : Otherwise;
/** The message of a call whose schema is optional. */
export type Read<Message, Of> = [Of] extends [Schema] ? Checked<Message, OutputOf<Of>> : Message;

/**
 * What a callback may return for an input. The compiler reads the callback before the schema that follows it, so "on"
 * keeps its type only in a `const` type parameter, whose arrays are read-only.
 */
export type Returned<Input> = Input extends string | number | boolean | Date
  ? Input
  : unknown extends Input
    ? Input
    : { readonly [Key in keyof Input]: Returned<Input[Key]> };

export interface WithSchema<Of extends Schema = Schema> {
  /** Checks each payload, and gives it its type. */
  readonly schema: Of;
}

/** Keeps a payload of the wrong type from passing for a call without a schema. */
export interface NoSchema {
  readonly schema?: undefined;
}

export interface AnySchema {
  readonly schema?: Schema | undefined;
}

export type OnInvalid = (error: JangadaError, message: TopicMessage) => void;

export interface InvalidOptions {
  /** The loop has skipped a message that does not pass `schema`. By default that goes to the console. */
  readonly onInvalid?: OnInvalid;
}

/** A validator that hangs on one message must not hold up a loop for ever. */
const VALIDATION_MS_MAX = 10_000;
const REASON_LENGTH_MAX = 500;
const ISSUES_NAMED_MAX = 5;
const REPORT_PERIOD_MS = 1_000;

/** Throws `invalid_request`, since a loop would otherwise skip every message. */
export function checkSchema(schema: Schema | undefined): void {
  if (schema !== undefined && typeof schema?.["~standard"]?.validate !== "function")
    throw new JangadaError(
      "invalid_request",
      "the schema is not a Standard Schema: pass the schema itself, such as z.object({}) of zod 3.24 or later",
    );
}

/** Devices send words such as ON without quotes, so a payload that is not JSON is its text. */
export function valueIn(text: string): unknown {
  try {
    return text === "" ? undefined : JSON.parse(text);
  } catch {
    return text;
  }
}

/**
 * The schema's output for a payload, which `what` names in errors. Throws `invalid_payload`: with `issues` if the
 * schema refuses the payload, and without if the schema itself fails.
 */
export async function outputOf(
  schema: Schema,
  text: string,
  what: string,
  signal?: AbortSignal,
): Promise<unknown> {
  checkSchema(schema);
  const value = valueIn(text);
  let verdict: Verdict<unknown>;
  try {
    const result = schema["~standard"].validate(value);
    verdict = "then" in result ? await inTime(result, signal) : result;
  } catch (cause) {
    signal?.throwIfAborted();
    throw new JangadaError("invalid_payload", oneLine(`the schema failed on ${what}: ${cause}`), { cause });
  }
  const { issues } = verdict;
  // The standard takes any falsy `issues` for success.
  if (!issues) return verdict.value;
  const kind = text === "" ? " is empty, and" : value === text ? " is not JSON, and" : "";
  const reasons = issues.slice(0, ISSUES_NAMED_MAX).map(wordsOf).join("; ");
  throw new JangadaError("invalid_payload", oneLine(`${what}${kind} does not fit the schema: ${reasons}`), {
    issues,
  });
}

/** Adds `value` to the message, if there is a schema. Throws as `outputOf`. */
export async function checked<Message extends { text(): string; id?: string; topic?: string }>(
  message: Message,
  { schema, signal }: AnySchema & Cancellable,
  what = `the message ${message.id} of ${message.topic}`,
): Promise<Message> {
  if (schema === undefined) return message;
  return Object.assign(message, { value: await outputOf(schema, message.text(), what, signal) });
}

interface Checking<Message> extends AnySchema, InvalidOptions, Cancellable {
  readonly signalOf?: (message: Message) => AbortSignal;
  /** For a list, which would otherwise end as if it were complete. */
  readonly throwsOnAbort?: boolean;
}

/** The messages that pass the schema. Each of the others is given to `setAside`, and then reported. */
export function onlyValid<Message extends TopicMessage>(
  messages: AsyncGenerator<Message, void, void>,
  options: Checking<Message>,
  setAside?: (error: JangadaError, message: Message) => Promise<unknown>,
): AsyncGenerator<Message, void, void> {
  const { schema, onInvalid = consoleReporter() } = options;
  async function* valid(): AsyncGenerator<Message, void, void> {
    checkSchema(schema);
    for await (const message of messages) {
      try {
        await checked(message, { schema, signal: options.signalOf?.(message) ?? options.signal });
      } catch (error) {
        if (options.throwsOnAbort) options.signal?.throwIfAborted();
        // The signal's reason. The source ends in its own way.
        if (!(error instanceof JangadaError && error.code === "invalid_payload")) continue;
        await setAside?.(error, message);
        onInvalid(error, message);
        continue;
      }
      yield message;
    }
  }
  return schema === undefined ? messages : valid();
}

/** At most a line a second, so that one broken device cannot flood a log. */
function consoleReporter(): OnInvalid {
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

/** Issues quote the payload, and their text goes into logs, dead letters and user properties. */
function oneLine(text: string): string {
  return text.slice(0, REASON_LENGTH_MAX).replace(/[\p{Cc}\p{Cs}\p{Noncharacter_Code_Point}]/gu, " ");
}
