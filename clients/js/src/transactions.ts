/**
 * Transactions: their parts, their request and their answer. Conditions and schedules travel only this way. An older
 * node would ignore them in a publish, but it does not have this route, whichever node a load balancer picks.
 */
import {
  DELAY_OPTIONS,
  type Delayed,
  type DelayOptions,
  delayedIn,
  delayQuery,
  isDelayed,
  type NoDelay,
} from "./delays.js";
import { JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import { checkOptions, type Declared, refuse } from "./options.js";
import {
  base64Of,
  CALL_OPTIONS,
  type CallOptions,
  keyHeader,
  MESSAGE_OPTIONS,
  type MessageOptions,
  type Payload,
  type Published,
  type PublishOptions,
  publishedIn,
  written,
} from "./publishing.js";
import type { AnySchema, Schema, Written } from "./schema.js";
import { shaped } from "./shape.js";
import { orUnsupported } from "./stream-options.js";
import type * as Wire from "./wire.js";

/** Sends a request with the client's login, repeats it for `timeoutMs`, and gives the JSON of its answer. */
export type Ask = (request: Request, timeoutMs?: number) => Promise<unknown>;

export interface Receipt extends Wire.Receipt {}

export type Precondition =
  /** The topic's retained message has this version. `null`: there is none. `"*"`: there is one. */
  Wire.VersionCondition | Wire.AbsenceCondition | Receipt;

export interface Conditional {
  /** Only if the topic's retained message has this version. `null`: if there is none. `"*"`: if there is one. */
  readonly ifVersion?: string | null;
}

/** `Of` is the message's schema, if it has one. */
export type TransactionMessage<Of = Schema | undefined> = {
  readonly topic: string;
  readonly payload: Written<Of, Payload>;
  readonly schema?: Of & (Schema | undefined);
} & MessageOptions &
  Conditional &
  (DelayOptions | NoDelay);

export type AnyPublish = PublishOptions & Conditional & (DelayOptions | NoDelay) & AnySchema;

export const PUBLISH_OPTIONS: Declared<AnyPublish> = {
  ...MESSAGE_OPTIONS,
  ifVersion: "any",
  ...DELAY_OPTIONS,
  ...CALL_OPTIONS,
};

const MESSAGE_FIELDS: Declared<TransactionMessage & CallOptions> = {
  topic: "any",
  payload: "any",
  ...PUBLISH_OPTIONS,
};

/** `Schemas` has the schema of each message. */
export interface Transaction<Schemas extends readonly unknown[] = readonly (Schema | undefined)[]> {
  readonly if?: readonly Precondition[];
  readonly publish?: { readonly [Nth in keyof Schemas]: TransactionMessage<Schemas[Nth]> };
  /** For jobs that were pulled over HTTP. Those of `consume` have `done` of their own. */
  readonly done?: readonly Receipt[];
}

export interface Committed {
  /** Commit time, milliseconds since 1970. */
  readonly timestamp: number;
  /** In the order of `publish`. */
  readonly published: readonly (Published | Delayed)[];
}

/** Reads the payloads at once, so that the caller may reuse them. Throws `invalid_request`. */
export async function transactionRequest(
  { if: conditions = [], publish = [], done = [], ...unknown }: Transaction,
  options: CallOptions,
): Promise<Request> {
  // A misspelt `if` must not become a write without a condition.
  if (Object.keys(unknown).length > 0 || ![conditions, publish, done].every(Array.isArray))
    throw new JangadaError(
      "invalid_request",
      "a transaction has only if, publish and done, and each is a list",
    );
  for (const [nth, message] of publish.entries()) {
    checkOptions<TransactionMessage & CallOptions>(`publish[${nth}]`, message, MESSAGE_FIELDS);
    // A job's answer takes effect only once anyway.
    if ((message as CallOptions).idempotencyKey && !options.idempotencyKey && done.length === 0)
      refuse(`publish[${nth}] has no option idempotencyKey: give it in the options of the transaction`);
  }
  const body = JSON.stringify({
    if: [...conditions, ...publish.flatMap(ownCondition)].map(conditionFields),
    done,
    publish: await Promise.all(publish.map(messageFields)),
  });
  const headers = { "content-type": "application/json", ...keyHeader(options) };
  return { method: "POST", path: "transactions", headers, body, signal: options.signal };
}

/** Sends the result of `transactionRequest`, which takes effect once however often it is sent. Throws `JangadaError`. */
export async function commit(ask: Ask, request: Request, timeoutMs?: number): Promise<Committed> {
  const answer = await ask(request, timeoutMs).catch(orUnsupported("conditions, schedules and transactions"));
  const { timestamp, published } = shaped<Wire.Committed>(answer, {
    timestamp: "number",
    published: "object",
  });
  return {
    timestamp,
    published: published.map((one) => ("key" in one ? delayedIn(one) : publishedIn({ ...one, timestamp }))),
  };
}

/** The result of a transaction's only message. Throws `bad_answer`. */
export function onlyResult({ published: [only] }: Committed): Published | Delayed {
  if (only === undefined) throw new JangadaError("bad_answer", "the answer names no published message");
  return only;
}

/** `message?.version` is undefined for an absent value, and must not pass for "no condition". Throws `invalid_request`. */
export function checkedVersion(version: unknown): string | null {
  if (version === null || (typeof version === "string" && /^[!#-~]+$/.test(version))) return version;
  throw new JangadaError(
    "invalid_request",
    `${JSON.stringify(version)} is not a version: give that of a retained message, null for none, or "*" for any`,
  );
}

function ownCondition(message: TransactionMessage): Precondition[] {
  if (!("ifVersion" in message)) return [];
  if (message.retain !== true || isDelayed(message))
    throw new JangadaError("invalid_request", "ifVersion needs retain: true, and no delay or schedule");
  return [{ topic: message.topic, version: checkedVersion(message.ifVersion) }];
}

function conditionFields(condition: Precondition): Precondition {
  if (!("version" in condition)) return condition;
  if ("absent" in condition || "receipt" in condition)
    refuse("a condition has one of version, absent and receipt: give one condition for each");
  const { topic } = condition;
  const version = checkedVersion(condition.version);
  return version === null || version === "*" ? { topic, absent: version === null } : { topic, version };
}

async function messageFields(message: TransactionMessage): Promise<object> {
  const { topic, retain, qos, event, end, userProperties, responseTopic, correlationData } = message;
  const { bytes, type } = await written(message.payload, message);
  return {
    topic,
    payloadBase64: base64Of(bytes),
    contentType: (message.contentType ?? type) || undefined,
    expires: message.expiresSeconds,
    correlationData: correlationData && base64Of(correlationData),
    ...{ retain, qos, event, end, userProperties, responseTopic },
    ...(isDelayed(message) && delayQuery(message)),
  };
}
