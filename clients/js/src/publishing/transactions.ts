/**
 * Builds and sends transactions.
 *
 * A single publish with a precondition or a recurring schedule is also sent as a transaction.
 */

import { JangadaError } from "../base/errors.ts";
import { checkOptions, type OptionChecks, refuse } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import type { AnySchema, Schema, Written } from "../messages/schema.ts";
import type { Request } from "../requests/exchange.ts";
import type * as Wire from "../wire.ts";
import {
  DELAY_OPTIONS,
  type Delayed,
  type DelayOptions,
  delayedIn,
  delayQuery,
  isDelayed,
  type NoDelay,
} from "./delays.ts";
import {
  base64Of,
  CALL_OPTIONS,
  type CallOptions,
  encodePayload,
  keyHeader,
  MESSAGE_OPTIONS,
  type MessageOptions,
  type Payload,
  type Published,
  type PublishOptions,
  publishedIn,
} from "./publishing.ts";

/**
 * Sends a request with the client's credentials, retries for up to `timeoutMs`, and returns the parsed JSON
 * response.
 */
export type Ask = (request: Request, timeoutMs?: number) => Promise<unknown>;

export interface Receipt extends Wire.Receipt {}

export type Precondition =
  /**
   * A condition that must hold for a transaction to commit.
   * - `{ topic, version }`: the topic's retained message has this version. `null` requires that there is no
   *   retained message, and `"*"` that there is one.
   * - `{ consumer, receipt }`: the job lease with this receipt is still valid.
   */
  Wire.VersionCondition | Wire.AbsenceCondition | Receipt;

export interface Conditional {
  /**
   * Makes the write a compare-and-swap: it succeeds only if the topic's retained message has this version.
   * `null` requires that there is no retained message, and `"*"` that there is one.
   */
  readonly ifVersion?: string | null;
}

/** A message to publish in a transaction. `Of` is the type of its schema, if it has one. */
export type TransactionMessage<Of = Schema | undefined> = {
  readonly topic: string;
  readonly payload: Written<Of, Payload>;
  readonly schema?: Of & (Schema | undefined);
} & MessageOptions &
  Conditional &
  (DelayOptions | NoDelay);

export type AnyPublish = PublishOptions & Conditional & (DelayOptions | NoDelay) & AnySchema;

export const PUBLISH_OPTIONS: OptionChecks<AnyPublish> = {
  ...MESSAGE_OPTIONS,
  ifVersion: "any",
  ...DELAY_OPTIONS,
  ...CALL_OPTIONS,
};

const MESSAGE_FIELDS: OptionChecks<TransactionMessage & CallOptions> = {
  topic: "any",
  payload: "any",
  ...PUBLISH_OPTIONS,
};

/**
 * The parts of a transaction: preconditions, messages to publish, and jobs to acknowledge. `Schemas` lists
 * the schema type of each message.
 */
export interface Transaction<Schemas extends readonly unknown[] = readonly (Schema | undefined)[]> {
  readonly if?: readonly Precondition[];
  readonly publish?: { readonly [Nth in keyof Schemas]: TransactionMessage<Schemas[Nth]> };
  /**
   * The jobs that the transaction marks as done, each identified by the receipt that it was delivered with.
   * Use this for jobs fetched directly through the HTTP API. For a job from `consume`, call `job.done`
   * instead.
   */
  readonly done?: readonly Receipt[];
}

export interface Committed {
  /** The commit time, in Unix milliseconds. */
  readonly timestamp: number;
  /** The result for each message, in the order of the transaction's `publish` list. */
  readonly published: readonly (Published | Delayed)[];
}

/**
 * Builds the HTTP request for a transaction. The payloads are copied immediately, so the caller may reuse
 * them. Throws `invalid_request`.
 */
export async function transactionRequest(
  { if: conditions = [], publish = [], done = [], ...unknown }: Transaction,
  options: CallOptions,
): Promise<Request> {
  // Reject unknown fields, so that a misspelled `if` cannot cause an unconditional write.
  if (Object.keys(unknown).length > 0 || ![conditions, publish, done].every(Array.isArray))
    throw new JangadaError(
      "invalid_request",
      "a transaction has only if, publish and done, and each is a list",
    );
  for (const [nth, message] of publish.entries()) {
    checkOptions<TransactionMessage & CallOptions>(`publish[${nth}]`, message, MESSAGE_FIELDS);
    // An idempotency key works only on a whole transaction. Reject a key on one of its messages, because the
    // caller would wrongly expect protection from duplicates. Tolerate it if the transaction cannot commit
    // twice anyway, because it has its own key or acknowledges a job.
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

/** Returns the names of the queues in which a transaction waits. It tolerates unvalidated input. */
export function queuesOf(parts: Transaction): readonly string[] {
  const messages: readonly TransactionMessage[] = Array.isArray(parts?.publish) ? parts.publish : [];
  return messages
    .filter(Boolean)
    .flatMap((it) => (isDelayed(it) ? delayedQueue(it.topic, it.key) : it.topic));
}

/**
 * Returns the name of a delayed message's queue, if it has one. Its due time decides its place in the topic,
 * so it is ordered only with the calls that replace or cancel it.
 */
export function delayedQueue(topic: string, key: string | undefined): readonly string[] {
  return key === undefined ? [] : [`${topic}\n${key}`];
}

/**
 * Sends a request built by `transactionRequest`. The transaction takes effect once, however often the request
 * is sent. Throws `JangadaError`.
 */
export async function commit(ask: Ask, request: Request, timeoutMs?: number): Promise<Committed> {
  const response = await ask(request, timeoutMs);
  const { timestamp, published } = shaped<Wire.Committed>(response, {
    timestamp: "number",
    published: "object",
  });
  return {
    timestamp,
    published: published.map((one) => ("key" in one ? delayedIn(one) : publishedIn({ ...one, timestamp }))),
  };
}

/**
 * Returns the result for the message of a single-message transaction. Throws `bad_answer` if it is missing.
 */
export function onlyResult({ published: [only] }: Committed): Published | Delayed {
  if (only === undefined) throw new JangadaError("bad_answer", "the response lists no published message");
  return only;
}

/**
 * Validates the expected version of a compare-and-swap, or throws `invalid_request`. `undefined` is an error
 * instead of meaning "no condition". Otherwise `ifVersion: message?.version` would write unconditionally
 * whenever `message` is missing.
 */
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
  const { bytes, type } = await encodePayload(message.payload, message);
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
