/** POST /transactions checks conditions, publishes messages and completes jobs in one atomic command. */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import type { Login } from "../../../base/access/model.js";
import type { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import { isReplyTopic } from "../../../base/topic-names/topic-name.js";
import type { Broker } from "../../../replica/broker.js";
import type { HeldJob, TransactionCommand } from "../../../state-machine/command.js";
import type { Failed, Published } from "../../../state-machine/effects.js";
import { traceHeaderSchemas } from "../../trace.js";
import { assertMet, refusal } from "../access/requirement.js";
import { despiteLag, pulledConsumer } from "../consumers/consumer-access.js";
import { type HttpContext, loginOf } from "../context.js";
import { eventId, offset, timestamp } from "../message/envelope.js";
import { checkEmptyLocks, errorOf, warnOfLostExpiry } from "../publish/conditions.js";
import { chargeRate, withinRate } from "../publish/publish-guard.js";
import { delayedAnswer, scheduleJson } from "../request/delay.js";
import { checkedKey, digestOf, keyHeader, keyOf, replayedHeader } from "../request/idempotency-key.js";
import { type Json, type Route, route, WRITE_ERRORS } from "../routes/route.js";
import { commit, payloadBytesOf } from "./commit.js";
import { type NamedJob, type Parts, partsOf, tooManyParts, transactionSchema } from "./transaction-body.js";

const committed = z
  .object({
    timestamp,
    published: z
      .array(
        z.union([
          z.object({ topic: z.string(), id: eventId, offset }).meta({ id: "CommittedMessage" }),
          delayedAnswer,
        ]),
      )
      .describe("The result for each message, in the order of `publish`."),
  })
  .meta({ id: "Committed" });

/**
 * Authorizes a transaction before its body is read. The topics are not known yet, so this only ensures that a
 * client without any write permission cannot make the node read a large body.
 */
function assertMaySend({ gate }: HttpContext, login: Login, { headers }: IncomingMessage): void {
  if (gate.rightsOf(login).write.length > 0) return;
  const bytesMax = limits.managementBodyBytesMax;
  const isSmall = Number(headers["content-length"]) <= bytesMax && headers["content-encoding"] === undefined;
  // Allow small bodies, because a worker that is listed in a consumer's settings needs no grant to complete a
  // job and send a reply.
  if (isSmall && gate.admits(login)) return;
  const remedy = `that needs a grant to write, or credentials and an uncompressed body with a Content-Length of at most ${bytesMax}`;
  throw refusal(login, "send this transaction", remedy);
}

/**
 * Builds the transaction command, checking the permission for each part. Throws the first authorization
 * error.
 */
function commandOf(
  context: HttpContext,
  login: Login,
  { conditions, writes, done }: Parts,
  idempotency: TransactionCommand["idempotency"],
): TransactionCommand {
  const { gate } = context;
  const heldJob = ({ name, receipt: { tag, consumer, number, lease } }: NamedJob): HeldJob => {
    // A receipt from a different consumer must fail, because the client may have no permission for that
    // consumer. Give it consumer number 0, which never exists.
    const isOwn = pulledConsumer(context, login, name).number === consumer;
    return { tag, consumer: isOwn ? consumer : 0, job: number, lease };
  };
  for (const { topic } of writes) assertMet(gate, login, "write", topic);
  for (const it of conditions) if ("topic" in it) assertMet(gate, login, "read", it.topic);
  return {
    kind: "transaction",
    conditions: conditions.map((it) => ("topic" in it ? it : heldJob(it))),
    writes,
    done: done.map(heldJob),
    idempotency,
    clientId: "",
  };
}

function refusalOf(broker: Broker, { conditions }: Parts, failed: Failed): JangadaError {
  const index = failed.unmet?.index ?? 0;
  const condition = conditions[index];
  if (condition === undefined)
    return errorOf(broker, failed, undefined, `done[${index - conditions.length}]`);
  return errorOf(broker, failed, "topic" in condition ? condition.topic : undefined, `if[${index}]`);
}

function answerOf(broker: Broker, { writes }: Parts, result: Published): Json<typeof committed> {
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
  method: "POST",
  path: "/transactions",
  tag: "messages",
  summary:
    "Atomically publishes messages and completes jobs if all conditions are met; each part requires its own permission",
  requires: "admission",
  isLenient: true,
  headers: { ...keyHeader, ...traceHeaderSchemas },
  body: transactionSchema,
  bodyBytesMax: limits.batchBytesMax,
  bodyEntries: () => ({ max: limits.bodyEntriesMax, refusal: tooManyParts }),
  answer: {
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
    "too_many_topics",
    "retained_full",
    "retention_full",
    "delayed_full",
    "upgrade_pending",
    ...WRITE_ERRORS,
  ],
  async assertRights(request, context) {
    await context.guard.admit(request, (login) => assertMaySend(context, login, request));
    // Wait for the rate limit here, while the request holds neither a body in memory nor a queue slot.
    await withinRate(context, await loginOf(context, request), 1, 0);
  },
  async handle({ body, request, reply }, context) {
    const login = await loginOf(context, request);
    const key = checkedKey(request);
    const bytes = reply.request.body as Buffer;
    const idempotency =
      key === undefined ? null : { key: `\n${keyOf(login, key)}`, digest: digestOf([], bytes) };
    const warn = context.warnings.to(reply.raw);
    const parts = await partsOf(context, request, body, idempotency, warn);
    chargeRate(context, login, Math.max(0, parts.writes.length - 1), payloadBytesOf(parts.writes));
    const result = await despiteLag(context, () => {
      const command = commandOf(context, login, parts, idempotency);
      checkEmptyLocks(command, warn);
      warnOfLostExpiry(context, login, command, warn);
      return commit(context, reply, login, command);
    });
    if (result.kind === "failed") throw refusalOf(context.broker, parts, result);
    return answerOf(context.broker, parts, result);
  },
});
