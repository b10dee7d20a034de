/**
 * Implements conditional writes: parses `If-Match` and `If-None-Match` (RFC 9110, 13.1), and builds the error
 * for a failed condition.
 */
import * as z from "zod";
import type { Warn } from "../../../../common/units.ts";
import type { Identity } from "../../../base/access/model.ts";
import { ERROR_CODES, invalid, JangadaError } from "../../../base/errors.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import {
  immediateWrite,
  type PublishCommand,
  type TransactionCommand,
  type VersionCondition,
} from "../../../state-machine/command.ts";
import type { Failed } from "../../../state-machine/effects.ts";
import { asksForAbsence, EMPTY_LOCK, parseVersionCondition } from "../../version-rules.ts";
import type { HttpContext } from "../context.ts";
import { UnmetCondition } from "../problem.ts";
import type { RequestHead } from "../request/request-head.ts";

const NONE: readonly VersionCondition[] = [];

export const conditionHeaders = {
  "If-Match": z
    .string()
    .optional()
    .describe(
      "Writes only if the topic's retained message has this version (compare-and-swap). `*` matches any existing retained message.",
    ),
  "If-None-Match": z
    .string()
    .optional()
    .describe("Set to `*` to write only if the topic has no retained message."),
};

/**
 * Parses `If-Match` and `If-None-Match` into conditions on the topic's retained message. Throws
 * `invalid_request`.
 */
export function conditionsOf({ headers }: RequestHead, topic: string): readonly VersionCondition[] {
  const { "if-match": match, "if-none-match": noneMatch } = headers;
  if (match === undefined && noneMatch === undefined) return NONE;
  const conditions: VersionCondition[] = [];
  if (match !== undefined) conditions.push(parseVersionCondition(topic, match, "If-Match", false));
  if (noneMatch !== undefined)
    conditions.push(parseVersionCondition(topic, noneMatch, "If-None-Match", true));
  return conditions;
}

/**
 * Wraps a publish in a transaction that runs only if the topic's retained message meets `conditions`, which
 * come from headers such as `If-Match`. `expiresSeconds` is 0 for no expiry.
 *
 * If `patchedBytesMax` is nonzero, the payload is applied to the retained message as a JSON Merge Patch, and
 * the result may have at most that many bytes.
 */
export function conditionalWrite(
  publish: PublishCommand,
  conditions: readonly VersionCondition[],
  expiresSeconds: number,
  patchedBytesMax = 0,
): TransactionCommand {
  const { topic, messages, idempotency } = publish;
  // Reject a conditional write that has an expiry but an empty payload. Clients use conditional writes with
  // an expiry as locks: the lock is held while the retained message exists. An empty payload deletes that
  // message, so the client would hold no lock. Only the last message matters, since it replaces the others.
  if (messages.at(-1)?.payload.length === 0 && expiresSeconds !== 0) throw invalid(EMPTY_LOCK);
  return {
    kind: "transaction",
    conditions,
    writes: [immediateWrite(publish, expiresSeconds === 0 ? null : expiresSeconds, patchedBytesMax)],
    done: [],
    idempotency: idempotency && { key: `${topic}\n${idempotency.key}`, digest: idempotency.digest },
    clientId: "",
  };
}

/**
 * Catches a transaction that tries to take a lock with an empty payload. Clients take a lock by conditionally
 * writing a retained message with an expiry. An empty payload stores no retained message, so the write would
 * succeed without locking anything.
 *
 * Throws `invalid_request` if the condition is that no retained message exists, since only a lock can then be
 * meant. Any other condition gives a warning, because a client may send an expiry even when it
 * means to delete the message.
 */
export function checkEmptyLocks({ conditions, writes }: TransactionCommand, warn: Warn): void {
  for (const [nth, write] of writes.entries()) {
    const [message] = write.messages;
    if (write.kind !== "publish" || write.expirySeconds === null) continue;
    if (!message?.retain || message.payload.length > 0) continue;
    const own = conditions.filter((it): it is VersionCondition => "topic" in it && it.topic === write.topic);
    if (own.some(asksForAbsence)) throw invalid(`publish[${nth}]: ${EMPTY_LOCK}`);
    if (own.length > 0) warn(`publish[${nth}]: ${EMPTY_LOCK}`);
  }
}

/**
 * Warns if a conditional write replaces an expiring retained message with one that never expires, as when a
 * lock is renewed without `expires`. That may be intentional, so the write proceeds.
 */
export function warnOfLostExpiry(
  { broker, gate }: HttpContext,
  identity: Identity,
  { conditions, writes: [write, another] }: TransactionCommand,
  warn: Warn,
): void {
  if (write?.kind !== "publish" || another !== undefined || write.expirySeconds !== null) return;
  const { topic } = write;
  const message = write.messages.at(-1);
  if (!message?.retain || message.payload.length === 0 || message.expiresAtMs !== 0) return;
  if (!conditions.some((it) => "topic" in it && it.topic === topic && !it.isNegated)) return;
  if (!gate.permissionsOf(identity).mayRead(topic)) return;
  const [present] = broker.messages.retained(topic);
  if (present?.expiresAtMs)
    warn(
      "this write has no expiry, unlike the message that it is to replace: to renew a lock, give expires again",
    );
}

/**
 * Builds the error response for a failed conditional write or transaction.
 *
 * `part` names the item of the request body that failed, such as `if[0]`. If that item is a condition on a
 * retained message, pass its `topic`. The error then tells the client the message's current version.
 */
export function errorOf(
  broker: Pick<NodeBroker, "eventId">,
  { code, detail, unmet }: Failed,
  topic: string | undefined,
  part?: string,
): JangadaError {
  if (unmet === undefined) return new JangadaError(code, detail);
  const where = part === undefined ? "" : `${part}: `;
  if (topic === undefined) return new UnmetCondition(code, where + ERROR_CODES[code], { part });
  const version = unmet.position === 0 ? null : broker.eventId(unmet.position);
  const found = version === null ? "no retained message" : `a retained message of version ${version}`;
  const text = `${where}${JSON.stringify(topic)} has ${found}, so nothing was changed; read it again, and decide anew`;
  return new UnmetCondition(code, text, { part, topic, version });
}
