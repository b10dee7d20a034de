/**
 * POST /transactions checks conditions, publishes messages, and acknowledges messages that were pulled from
 * consumers, all in one atomic step.
 */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import type { Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isReplyTopic } from "../../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import type { HeldJob, TransactionCommand } from "../../../state-machine/command.ts";
import type { Failed, Published } from "../../../state-machine/effects.ts";
import { traceHeaderSchemas } from "../../trace.ts";
import { accessError, assertMet } from "../access/requirement.ts";
import { pulledConsumer, retryAfterCatchUp } from "../consumers/consumer-access.ts";
import { type HttpContext, identityOf } from "../context.ts";
import { eventId, offset, timestamp } from "../message/envelope.ts";
import { checkEmptyLocks, errorOf, warnOfLostExpiry } from "../publish/conditions.ts";
import { checkDelayed } from "../publish/delay-checks.ts";
import { assertRate, chargeRate, withinRate } from "../publish/publish-guard.ts";
import { delayedResponse, scheduleJson } from "../request/delay.ts";
import {
  checkedKey,
  digestOf,
  keyHeader,
  replayedHeader,
  storedIdempotencyKey,
} from "../request/idempotency-key.ts";
import { type Json, type Route, route, WRITE_ERRORS } from "../routes/route.ts";
import { commitTransaction, payloadBytesOf } from "./commit.ts";
import { withCheckedReplies } from "./replies.ts";
import { type NamedJob, type Parts, partsOf, tooManyParts, transactionSchema } from "./transaction-body.ts";

const committed = z
  .object({
    timestamp,
    published: z
      .array(
        z.union([
          z.object({ topic: z.string(), id: eventId, offset }).meta({ id: "CommittedMessage" }),
          delayedResponse,
        ]),
      )
      .describe("The result for each message, in the order of `publish`."),
  })
  .meta({ id: "Committed" });

/**
 * Authorizes a transaction before its body is read. The topics are not known yet, so this only ensures that a
 * client without any write permission cannot make the node read a large body.
 */
function assertMaySend({ gate }: HttpContext, identity: Identity, { headers }: IncomingMessage): void {
  if (gate.permissionsOf(identity).write.length > 0) return;
  const bytesMax = limits.managementBodyBytesMax;
  const isSmall = Number(headers["content-length"]) <= bytesMax && headers["content-encoding"] === undefined;
  // Allow a small transaction even from a client that may write to no topic. Such a client can still
  // acknowledge a message that it pulled from a consumer, and reply to it, because neither needs write
  // permission.
  if (isSmall && gate.admits(identity)) return;
  const remedy = `that needs a grant to write, or credentials and an uncompressed body with a Content-Length of at most ${bytesMax}`;
  throw accessError(identity, "send this transaction", remedy);
}

/**
 * Builds the transaction command, checking the permission for each part. Throws the first authorization
 * error.
 */
function commandOf(
  context: HttpContext,
  identity: Identity,
  { conditions, writes, done }: Parts,
  idempotency: TransactionCommand["idempotency"],
): TransactionCommand {
  const { gate } = context;
  const heldJob = ({ name, receipt: { tag, consumer, number, lease } }: NamedJob): HeldJob => {
    // Check that the message came from the consumer that the request names. The client's permission is
    // checked only for that name, so it could otherwise acknowledge another consumer's messages. On a
    // mismatch, the next line uses the nonexistent consumer 0, which makes the transaction fail.
    const isOwn = pulledConsumer(context, identity, name).number === consumer;
    return { tag, consumer: isOwn ? consumer : 0, job: number, lease };
  };
  for (const { topic } of writes) assertMet(gate, identity, "write", topic);
  if (writes.some(({ kind }) => kind === "delay")) assertMet(gate, identity, "delay");
  for (const it of conditions) if ("topic" in it) assertMet(gate, identity, "read", it.topic);
  return {
    kind: "transaction",
    conditions: conditions.map((it) => ("topic" in it ? it : heldJob(it))),
    writes,
    done: done.map(heldJob),
    idempotency,
    clientId: "",
  };
}

function transactionErrorOf(broker: NodeBroker, { conditions }: Parts, failed: Failed): JangadaError {
  const index = failed.unmet?.index ?? 0;
  const condition = conditions[index];
  if (condition === undefined)
    return errorOf(broker, failed, undefined, `done[${index - conditions.length}]`);
  return errorOf(broker, failed, "topic" in condition ? condition.topic : undefined, `if[${index}]`);
}

function responseOf(broker: NodeBroker, { writes }: Parts, result: Published): Json<typeof committed> {
  let newest = result.firstPosition - 1;
  return {
    timestamp: broker.state.calendar.dateOf(result.timestampMs),
    published: writes.map((write, nth) => {
      const place = result.places?.[nth] ?? 0;
      if (write.kind === "delay")
        return {
          topic: write.topic,
          key: write.key,
          due: broker.state.calendar.dateOf(place),
          ...scheduleJson(write.schedule),
        };
      if (!isReplyTopic(write.topic)) newest += 1;
      return { topic: write.topic, id: broker.eventId(newest), offset: place };
    }),
  };
}

export const transactionRoute: Route = route({
  operationId: "transact",
  takesTurns: true,
  method: "POST",
  path: "/transactions",
  tag: "messages",
  summary:
    "Atomically publishes messages and completes jobs if all conditions are met; each part requires its own permission",
  requires: "admission",
  isLenient: true,
  headers: { ...keyHeader, ...traceHeaderSchemas },
  body: transactionSchema,
  bodyBytesMax: limits.transactionBodyBytesMax,
  bodyEntries: () => ({ max: limits.bodyEntriesMax, refusal: tooManyParts }),
  response: {
    status: 201,
    description: "The whole transaction was committed.",
    body: committed,
    headers: replayedHeader,
  },
  errors: [
    "precondition_failed",
    "lease_lost",
    "not_authorized",
    "rate_limited",
    "invalid_topic",
    "topic_not_found",
    "consumer_not_found",
    "consumer_pushed",
    "idempotency_conflict",
    "batch_too_large",
    "invalid_payload",
    "too_many_topics",
    "retained_full",
    "retention_full",
    "delayed_full",
    ...WRITE_ERRORS,
  ],
  async assertPermissions(request, context) {
    await context.guard.admit(request, (identity) => assertMaySend(context, identity, request));
    // If the user is over the publish rate limit, delay the request now. Its body has not been read yet, so
    // waiting uses neither memory nor a concurrency slot.
    await withinRate(context, await identityOf(context, request), 1, 0);
  },
  async handle({ body, request, reply }, context) {
    const identity = await identityOf(context, request);
    const key = checkedKey(request);
    const bytes = reply.request.body as Buffer;
    const idempotency =
      key === undefined
        ? null
        : { key: `\n${storedIdempotencyKey(identity, key)}`, digest: digestOf([], bytes) };
    const warn = context.warnings.to(reply.raw);
    const given = await partsOf(context, request, body, idempotency, warn);
    const parts = await withCheckedReplies(context, identity, given);
    const payloadBytes = payloadBytesOf(parts.writes);
    if (payloadBytes > limits.batchBytesMax)
      throw new JangadaError(
        "payload_too_large",
        `the payloads of a transaction have at most ${limits.batchBytesMax} bytes together`,
      );
    if (parts.writes.length > 1) assertRate(context, identity);
    chargeRate(context, identity, Math.max(0, parts.writes.length - 1), payloadBytes);
    const result = await retryAfterCatchUp(context, () => {
      const command = commandOf(context, identity, parts, idempotency);
      for (const write of parts.writes)
        if (write.kind === "delay") checkDelayed(context, identity, write, warn);
      checkEmptyLocks(command, warn);
      warnOfLostExpiry(context, identity, command, warn);
      return commitTransaction(context, reply, identity, command);
    });
    if (result.kind === "failed") throw transactionErrorOf(context.broker, parts, result);
    return responseOf(context.broker, parts, result);
  },
});
