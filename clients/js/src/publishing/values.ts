/** Key-value operations on a topic's retained message: read, merge patch, and compare-and-swap update. */

import { hasCode, JangadaError } from "../base/errors.ts";
import { type OptionChecks, refuse } from "../base/options.ts";
import { pause } from "../base/retry.ts";
import type { RetainedOptions } from "../history/history.ts";
import { checkedRecord, type MessageRecord, TopicMessage } from "../messages/message.ts";
import { type AnySchema, checkSchema, outputOf } from "../messages/schema.ts";
import { topicPath } from "../requests/address.ts";
import { TIMEOUT_MS } from "../requests/ask.ts";
import type { Request } from "../requests/exchange.ts";
import { publisherQuery } from "../streams/publisher-option.ts";
import type { ContentionBackoff } from "./contention-backoff.ts";
import {
  CALL_OPTIONS,
  type CallOptions,
  jsonOf,
  keyHeader,
  MESSAGE_OPTIONS,
  type MessageOptions,
  publishedIn,
  randomKey,
} from "./publishing.ts";
import {
  type Ask,
  type Conditional,
  checkedVersion,
  commit,
  onlyResult,
  transactionRequest,
} from "./transactions.ts";

export interface PatchOptions extends Conditional, CallOptions, Pick<MessageOptions, "expiresSeconds"> {}

export interface UpdateOptions extends Omit<MessageOptions, "retain">, Omit<CallOptions, "idempotencyKey"> {}

export const PATCH_OPTIONS: OptionChecks<PatchOptions> = {
  ifVersion: "any",
  expiresSeconds: MESSAGE_OPTIONS.expiresSeconds,
  ...CALL_OPTIONS,
};

export const UPDATE_OPTIONS: OptionChecks<UpdateOptions & AnySchema> = {
  ...MESSAGE_OPTIONS,
  ...CALL_OPTIONS,
};

/**
 * The callback of `update`. It receives the current value, or `undefined` if there is none. It returns the
 * new value, `null` to clear the value, or `undefined` to leave it unchanged.
 */
export type Change<Value, Stored = Value> = (
  current: Value | undefined,
) => Stored | null | undefined | Promise<Stored | null | undefined>;

/**
 * A topic's value and version after an update. If the topic has no value, `value` is `undefined` and
 * `version` is `null`.
 */
export interface Updated<Value> {
  readonly value: Value | undefined;
  readonly version: string | null;
}

export async function readRetained(
  ask: Ask,
  topic: string,
  options: RetainedOptions,
  timeoutMs?: number,
): Promise<TopicMessage | undefined> {
  try {
    const request = { path: topicPath(topic, "/retained"), query: publisherQuery(options) };
    const record = await ask({ ...request, method: "GET", signal: options.signal }, timeoutMs);
    return new TopicMessage(checkedRecord(record), true);
  } catch (failure) {
    if (hasCode(failure, "topic_not_found", "retained_not_found")) return undefined;
    throw failure;
  }
}

export const PATCH_RULE =
  'a patch is an object with the fields to change, such as {"target":21}, and not a list of operations or another value, which would replace the whole message';

/**
 * Returns whether serialized JSON is an object, as a merge patch must be. The serialized form is checked
 * because a `Date` or a `toJSON` method can turn an object into another type.
 */
export function isPatch(json: string | Uint8Array): boolean {
  return /^\s*\{/.test(typeof json === "string" ? json : new TextDecoder().decode(json));
}

/**
 * Applies a JSON Merge Patch to a topic's retained message, and resolves with the resulting message record.
 * Throws `JangadaError`.
 */
export async function sendPatch(
  ask: Ask,
  topic: string,
  json: NonNullable<Request["body"]>,
  options: PatchOptions,
): Promise<MessageRecord> {
  if (!isPatch(json)) refuse(PATCH_RULE);
  const request: Request = {
    method: "PATCH",
    path: "topic/retained",
    query: { topic, expires: options.expiresSeconds },
    headers: {
      "content-type": "application/merge-patch+json",
      ...conditionHeader(options),
      ...keyHeader(options),
    },
    body: json,
    signal: options.signal,
  };
  const record = await ask(request, options.timeoutMs);
  if (record instanceof Object && "id" in record && !("payload" in record))
    throw new JangadaError(
      "no_longer_kept",
      "the patch was applied, but its result is no longer kept: read the topic",
      { mayBeDone: true },
    );
  return checkedRecord(record);
}

function conditionHeader(options: Conditional): Record<string, string> {
  if (!("ifVersion" in options)) return {};
  const version = checkedVersion(options.ifVersion);
  return version === null ? { "if-none-match": "*" } : { "if-match": version === "*" ? "*" : `"${version}"` };
}

interface Write<Value> {
  readonly value: Value | null;
  readonly request: Request;
}

/**
 * Updates a topic's retained value with compare-and-swap, after the client's earlier updates of that topic.
 * `timeoutMs` includes the wait for those updates.
 */
export function update<Value>(
  ask: Ask,
  backoff: ContentionBackoff,
  topic: string,
  change: Change<Value>,
  options: UpdateOptions & AnySchema,
): Promise<Updated<Value>> {
  checkSchema(options.schema);
  if ((options as CallOptions).idempotencyKey)
    refuse(
      "update takes no idempotencyKey, since a repeat would read another value: use publish with ifVersion",
    );
  const { signal, timeoutMs = TIMEOUT_MS } = options;
  const endsAt = performance.now() + Number(timeoutMs);
  const leftMs = (): number => endsAt - performance.now();
  const waitMsMax = Math.min(timeoutMs, TIMEOUT_MS) / 2;
  return backoff.inTurn(topic, waitMsMax, signal, () =>
    compareAndSwapLoop({ ask, pace: backoff, leftMs }, topic, change, options),
  );
}

/**
 * Reads a topic's retained value, applies `change`, and writes the result with compare-and-swap. Repeats
 * after a conflict, until `leftMs()` reaches 0.
 *
 * All attempts share one idempotency key, so at most one takes effect. The version check alone does not
 * ensure that. An attempt that expects "no value" could be delayed in the network, and succeed later when
 * someone has deleted the value.
 */
async function compareAndSwapLoop<Value>(
  {
    ask,
    pace: backoff,
    leftMs,
  }: { readonly ask: Ask; readonly pace: ContentionBackoff; readonly leftMs: () => number },
  topic: string,
  change: Change<Value>,
  { schema, ...options }: UpdateOptions & AnySchema,
): Promise<Updated<Value>> {
  const { signal } = options;
  const keyed = { ...options, idempotencyKey: randomKey() };
  const read = async (current: TopicMessage | undefined): Promise<Value | undefined> =>
    schema && current
      ? ((await outputOf(schema, current.text(), `the value of ${topic}`, signal)) as Value)
      : valueIn(current);
  const prepare = async (
    value: NonNullable<Value> | null,
    ifVersion: string | null,
  ): Promise<Write<Value>> => {
    // Omit `expiresSeconds` when deleting the value, which is done by publishing an empty retained message.
    // An expiry makes no sense on a deletion, so the node would reject it or warn about it.
    const { expiresSeconds: _, ...lasting } = options;
    const given = value === null ? lasting : options;
    const message = { ...payloadOf(value), ...given, topic, retain: true, ifVersion };
    const output =
      schema && value !== null ? await outputOf(schema, message.payload, "the new value", signal) : value;
    return {
      value: output as Value | null,
      request: await transactionRequest({ publish: [message] }, keyed),
    };
  };
  const send = async ({ value, request }: Write<Value>): Promise<Updated<Value>> => {
    const { id } = publishedIn(onlyResult(await commit(ask, request, leftMs())));
    return value === null ? { value: undefined, version: null } : { value, version: id };
  };
  let creation: Write<Value> | undefined;
  for (let losses = 0; ; losses += 1) {
    // Wait before this compare-and-swap attempt if the topic has had recent conflicts. If the delay is 0,
    // skip the timer, because a browser may delay any timer in a background tab by a minute.
    const waitMs = Math.min(leftMs() / 2, backoff.waitMs(topic, losses));
    if (waitMs > 0) await pause(waitMs, signal);
    const startMs = performance.now();
    const current = await readRetained(ask, topic, { signal }, leftMs());
    const version = current?.id ?? null;
    let write = version === null ? creation : undefined;
    if (write === undefined) {
      const value = await change(await read(current));
      if (value === undefined) return { value: await read(current), version };
      write = await prepare(value, version);
    }
    if (version === null) creation = write;
    try {
      const updated = await send(write);
      backoff.won(topic, performance.now() - startMs);
      return updated;
    } catch (failure) {
      if (creation !== undefined && hasCode(failure, "idempotency_conflict")) return await send(creation);
      if (!hasCode(failure, "precondition_failed") || leftMs() <= 0) throw failure;
      backoff.lost(topic);
    }
  }
}

function valueIn<Value>(message: TopicMessage | undefined): Value | undefined {
  try {
    return message?.json() as Value | undefined;
  } catch (cause) {
    const advice = `the retained message of ${message?.topic} is not JSON: change it with retained() and ifVersion`;
    throw new JangadaError("invalid_request", advice, { cause });
  }
}

function payloadOf(value: NonNullable<unknown> | null): {
  readonly payload: string;
  readonly contentType?: string;
} {
  if (value === null) return { payload: "" };
  // Reject NaN and Infinity, which JSON would store as null.
  if (typeof value === "number" && !Number.isFinite(value))
    throw new JangadaError(
      "invalid_request",
      `the new value is ${value}: give an absent one a default, as in (n = 0) => n + 1`,
    );
  return { payload: jsonOf(value), contentType: "application/json" };
}
