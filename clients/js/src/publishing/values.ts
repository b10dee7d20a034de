/** Key-value operations on a topic's retained message: read, and compare-and-swap update. */

import { hasCode, JangadaError } from "../base/errors.ts";
import { type OptionChecks, refuse } from "../base/options.ts";
import { pause } from "../base/retry.ts";
import type { RetainedOptions } from "../history/history.ts";
import { checkedRecord, TopicMessage } from "../messages/message.ts";
import { JSON_TYPE, STRING_TYPE } from "../messages/payload-value.ts";
import { type AnySchema, checkSchema, outputOf, validated } from "../messages/schema.ts";
import { topicPath } from "../requests/address.ts";
import { TIMEOUT_MS } from "../requests/ask.ts";
import type { Request } from "../requests/exchange.ts";
import { publisherQuery } from "../streams/publisher-option.ts";
import type { AwaitCallback, ContentionBackoff } from "./contention-backoff.ts";
import { withStoredDigits } from "./long-integers.ts";
import {
  CALL_OPTIONS,
  type CallOptions,
  jsonOf,
  MESSAGE_OPTIONS,
  type MessageOptions,
  publishedIn,
  randomKey,
} from "./publishing.ts";
import { type Ask, commit, onlyResult, transactionRequest } from "./transactions.ts";

export interface UpdateOptions extends Omit<MessageOptions, "retain">, Omit<CallOptions, "idempotencyKey"> {}

export const UPDATE_OPTIONS: OptionChecks<UpdateOptions & AnySchema> = {
  ...MESSAGE_OPTIONS,
  ...CALL_OPTIONS,
};

/**
 * The callback of `update`. It receives the stored value, or `undefined` if there is none. It returns the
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

/** The failure of an attempt that has lost against another writer, and is repeated. */
class Conflict extends Error {}

/** Rethrows the failure of a conditional write, so that `compareAndSwap` repeats the attempt if the condition failed. */
export function asConflict(failure: unknown): never {
  throw hasCode(failure, "precondition_failed") ? new Conflict("", { cause: failure }) : failure;
}

/**
 * Reads a topic's retained message, and calls `attempt`, which writes on the condition that it is unchanged. Repeats
 * both after a conflict. It runs after the client's earlier such calls for that topic, and `timeoutMs` includes that.
 */
export function compareAndSwap<Result>(
  ask: Ask,
  backoff: ContentionBackoff,
  topic: string,
  { signal, timeoutMs = TIMEOUT_MS }: CallOptions,
  attempt: (
    current: TopicMessage | undefined,
    leftMs: () => number,
    awaitCallback: AwaitCallback,
  ) => Promise<Result>,
): Promise<Result> {
  const endsAt = performance.now() + Number(timeoutMs);
  const leftMs = (): number => endsAt - performance.now();
  return backoff.inTurn(topic, Number(timeoutMs), signal, async (awaitCallback) => {
    for (let losses = 0; ; losses += 1) {
      // Wait if the topic has had recent conflicts. If the delay is 0, skip the timer, because a browser may delay any
      // timer in a background tab by a minute.
      const waitMs = Math.min(leftMs() / 2, backoff.waitMs(topic, losses));
      if (waitMs > 0) await pause(waitMs, signal);
      const startMs = performance.now();
      try {
        const result = await attempt(
          await readRetained(ask, topic, { signal }, leftMs()),
          leftMs,
          awaitCallback,
        );
        backoff.won(topic, performance.now() - startMs);
        return result;
      } catch (failure) {
        if (!(failure instanceof Conflict)) throw failure;
        if (leftMs() <= 0) throw failure.cause;
        backoff.lost(topic);
      }
    }
  });
}

interface Write {
  /** The new value, as the schema gives it to readers. */
  readonly output: unknown;
  readonly clears: boolean;
  readonly request: Request;
}

/**
 * Updates a topic's retained value with compare-and-swap. `change` gets the value as it is stored, and not the schema's
 * output, which may lack the fields of a newer release.
 *
 * All attempts share one idempotency key, so at most one takes effect. The version check alone does not
 * ensure that. An attempt that expects "no value" could be delayed in the network, and succeed later when
 * someone has deleted the value.
 */
export function update(
  ask: Ask,
  backoff: ContentionBackoff,
  topic: string,
  change: Change<unknown>,
  { schema, ...options }: UpdateOptions & AnySchema,
): Promise<Updated<unknown>> {
  checkSchema(schema);
  if ((options as CallOptions).idempotencyKey)
    refuse(
      "update takes no idempotencyKey, since a repeat would read another value: use publish with ifVersion",
    );
  const { signal } = options;
  const keyed = { ...options, idempotencyKey: randomKey() };
  const read = async (current: TopicMessage | undefined): Promise<{ input: unknown; output: unknown }> => {
    if (schema && current) return validated(schema, current, `the value of ${topic}`, signal);
    const value = valueIn(current);
    return { input: value, output: value };
  };
  const prepare = async (
    value: NonNullable<unknown> | null,
    current: TopicMessage | undefined,
    isBareText: boolean,
  ): Promise<Write> => {
    const clears = value === null;
    // Omit `expiresSeconds` when deleting the value, which is done by publishing an empty retained message.
    // An expiry makes no sense on a deletion, so the node would reject it or warn about it.
    const { expiresSeconds: _, ...lasting } = options;
    const given = clears
      ? { ...lasting, payload: "" }
      : { ...encoded(value, current, isBareText), ...options };
    const message = { ...given, topic, retain: true, ifVersion: current?.id ?? null };
    const output = schema && !clears ? await outputOf(schema, jsonOf(value), "the new value", signal) : value;
    return { output, clears, request: await transactionRequest({ publish: [message] }, keyed) };
  };
  let creation: Write | undefined;
  return compareAndSwap(ask, backoff, topic, options, async (current, leftMs, awaitCallback) => {
    const send = async ({ output, clears, request }: Write): Promise<Updated<unknown>> => {
      const { id } = publishedIn(onlyResult(await commit(ask, request, leftMs())));
      return clears ? { value: undefined, version: null } : { value: output, version: id };
    };
    let write = current === undefined ? creation : undefined;
    if (write === undefined) {
      const { input } = await read(current);
      const value = await awaitCallback(change(input));
      if (value === undefined) return { value: (await read(current)).output, version: current?.id ?? null };
      write = await prepare(value, current, schema !== undefined && input === current?.text());
    }
    if (current === undefined) creation = write;
    return send(write).catch((failure: unknown) =>
      creation !== undefined && hasCode(failure, "idempotency_conflict")
        ? send(creation)
        : asConflict(failure),
    );
  });
}

function valueIn(message: TopicMessage | undefined): unknown {
  try {
    return message?.contentType === STRING_TYPE ? message.text() : message?.json();
  } catch (cause) {
    const advice = `the retained message of ${message?.topic} is not JSON: change it with retained() and ifVersion`;
    throw new JangadaError("invalid_request", advice, { cause });
  }
}

function encoded(
  value: NonNullable<unknown>,
  current: TopicMessage | undefined,
  isBareText: boolean,
): { readonly payload: string; readonly contentType?: string } {
  // A device that has stored a word such as ON expects the next one without quotes too.
  if (isBareText && typeof value === "string" && /^[^\s[{]/.test(value)) return { payload: value };
  // Reject NaN and Infinity, which JSON would store as null.
  if (typeof value === "number" && !Number.isFinite(value))
    throw new JangadaError(
      "invalid_request",
      `the new value is ${value}: give an absent one a default, as in (n = 0) => n + 1`,
    );
  return { payload: withStoredDigits(jsonOf(value), current?.text() ?? ""), contentType: JSON_TYPE };
}
