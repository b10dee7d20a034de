/** Merges changes into a topic's retained message. */

import { JangadaError } from "../base/errors.ts";
import { type OptionChecks, refuse } from "../base/options.ts";
import { checkedRecord, type MessageRecord } from "../messages/message.ts";
import { valuesIn } from "../messages/payload-value.ts";
import { type AnySchema, outputOf } from "../messages/schema.ts";
import type { Request } from "../requests/exchange.ts";
import type { ContentionBackoff } from "./contention-backoff.ts";
import {
  CALL_OPTIONS,
  type CallOptions,
  keyHeader,
  MESSAGE_OPTIONS,
  type MessageOptions,
  randomKey,
} from "./publishing.ts";
import { type Ask, type Conditional, checkedVersion } from "./transactions.ts";
import { asConflict, compareAndSwap } from "./values.ts";

export interface PatchOptions extends Conditional, CallOptions, Pick<MessageOptions, "expiresSeconds"> {}

export const PATCH_OPTIONS: OptionChecks<PatchOptions> = {
  ifVersion: "any",
  expiresSeconds: MESSAGE_OPTIONS.expiresSeconds,
  ...CALL_OPTIONS,
};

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

/**
 * Like `sendPatch`, but with a schema it first validates the result, and sends the patch only for the value that it has
 * read. The broker may lack the schema, and never has its refinements. Throws `invalid_payload`.
 */
export function patch(
  ask: Ask,
  backoff: ContentionBackoff,
  topic: string,
  json: string,
  { schema, ...options }: PatchOptions & AnySchema,
): Promise<MessageRecord> {
  if (schema === undefined || !isPatch(json)) return sendPatch(ask, topic, json, options);
  const idempotencyKey = options.idempotencyKey ?? randomKey();
  return compareAndSwap(ask, backoff, topic, options, async (current, leftMs) => {
    const version = current?.id ?? null;
    const { ifVersion = version } = options;
    const isExpected = ifVersion === version || (ifVersion === "*" && version !== null);
    const result = merged(current && valuesIn(current)[0], JSON.parse(json));
    if (isExpected) await outputOf(schema, JSON.stringify(result), "the patched value", options.signal);
    const own = { ...options, idempotencyKey, timeoutMs: leftMs() };
    // A repeated call with the caller's key must be the same request, so it cannot name the version that it has read.
    if (!isExpected || options.idempotencyKey !== undefined) return sendPatch(ask, topic, json, own);
    return sendPatch(ask, topic, json, { ...own, ifVersion: version }).catch(asConflict);
  });
}

/** Applies a JSON Merge Patch (RFC 7396), as a node does. */
function merged(target: unknown, changes: unknown): unknown {
  if (!isObject(changes)) return changes;
  const fields = new Map(Object.entries(isObject(target) ? target : {}));
  for (const [name, value] of Object.entries(changes)) {
    if (value === null) fields.delete(name);
    else fields.set(name, merged(fields.get(name), value));
  }
  return Object.fromEntries(fields);
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
