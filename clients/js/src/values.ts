/** A topic's retained message as a value: reading it, patching it, and changing it without losing another writer's change. */
import { topicPath } from "./address.js";
import { TIMEOUT_MS } from "./ask.js";
import { hasCode, JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import { checkedRecord, type MessageRecord, TopicMessage } from "./message.js";
import {
  type CallOptions,
  jsonOf,
  keyHeader,
  type MessageOptions,
  publishedIn,
  randomKey,
} from "./publishing.js";
import { fullJitterMs, pause } from "./retry.js";
import { orUnsupported } from "./stream-options.js";
import type { Cancellable } from "./topics.js";
import {
  type Ask,
  type Conditional,
  checkedVersion,
  commit,
  onlyResult,
  transactionRequest,
} from "./transactions.js";

export interface PatchOptions extends Conditional, CallOptions, Pick<MessageOptions, "expiresSeconds"> {}

export interface UpdateOptions extends Omit<MessageOptions, "retain">, Omit<CallOptions, "idempotencyKey"> {}

/** Gets the current value, or `undefined`. Returns the new one, `null` to clear it, or `undefined` to leave it. */
export type Change<Value> = (
  current: Value | undefined,
) => Value | null | undefined | Promise<Value | null | undefined>;

/** What the topic holds after an update: `undefined` and `null` if it has no value. */
export interface Updated<Value> {
  readonly value: Value | undefined;
  readonly version: string | null;
}

const FIRST_WAIT_MS_MAX = 20;

export async function readRetained(
  ask: Ask,
  topic: string,
  { signal }: Cancellable,
  timeoutMs?: number,
): Promise<TopicMessage | undefined> {
  try {
    const record = await ask({ method: "GET", path: topicPath(topic, "/retained"), signal }, timeoutMs);
    return new TopicMessage(checkedRecord(record), true);
  } catch (failure) {
    if (hasCode(failure, "topic_not_found", "retained_not_found")) return undefined;
    throw failure;
  }
}

/** Resolves with the record of the result. Throws `JangadaError`. */
export async function sendPatch(
  ask: Ask,
  topic: string,
  json: NonNullable<Request["body"]>,
  options: PatchOptions,
): Promise<MessageRecord> {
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
  const record = await ask(request, options.timeoutMs).catch(orUnsupported("patches"));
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
 * All rounds share one idempotency key, so at most one of them takes effect. The conditions alone would not ensure that:
 * a write for an absent value can be held up in the network, and arrive when the value is absent again.
 */
export async function update<Value>(
  ask: Ask,
  topic: string,
  change: Change<Value>,
  options: UpdateOptions,
): Promise<Updated<Value>> {
  const endsAt = performance.now() + (options.timeoutMs ?? TIMEOUT_MS);
  const leftMs = (): number => endsAt - performance.now();
  const keyed = { ...options, idempotencyKey: randomKey() };
  const send = async ({ value, request }: Write<Value>): Promise<Updated<Value>> => {
    const { id } = publishedIn(onlyResult(await commit(ask, request, leftMs())));
    return value === null ? { value: undefined, version: null } : { value, version: id };
  };
  let creation: Write<Value> | undefined;
  for (let round = 1; ; round += 1) {
    const current = await readRetained(ask, topic, options, leftMs());
    const version = current?.id ?? null;
    const value = version === null && creation ? creation.value : await change(valueIn(current));
    if (value === undefined) return { value: valueIn(current), version };
    const message = { ...payloadOf(value), ...options, topic, retain: true, ifVersion: version };
    const write = { value, request: await transactionRequest({ publish: [message] }, keyed) };
    if (version === null) creation = write;
    try {
      return await send(write);
    } catch (failure) {
      if (creation !== undefined && hasCode(failure, "idempotency_conflict")) return await send(creation);
      if (!hasCode(failure, "precondition_failed") || leftMs() <= 0) throw failure;
    }
    await pause(Math.min(leftMs(), fullJitterMs(round, FIRST_WAIT_MS_MAX)), options.signal);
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
  // JSON would store it as null.
  if (typeof value === "number" && !Number.isFinite(value))
    throw new JangadaError(
      "invalid_request",
      `the new value is ${value}: give an absent one a default, as in (n = 0) => n + 1`,
    );
  return { payload: jsonOf(value), contentType: "application/json" };
}
