/** The HTTP routes with which clients pull a consumer's messages and acknowledge them. */
import * as z from "zod";
import { readDuration } from "../../../../common/units.ts";
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { AckRequest, JobDelivery } from "../../../services/consumers/consumers.ts";
import type { Dates } from "../../../state-machine/stream/calendar.ts";
import { refuseAmbiguous } from "../../duration-rules.ts";
import { publisherQuery } from "../access/publisher-permission.ts";
import { asWorker, consumerParams } from "../consumers/consumer-access.ts";
import { millisecondsOf, seconds } from "../consumers/consumer-settings.ts";
import { identityOf } from "../context.ts";
import { envelopeJson, envelopeSchema } from "../message/envelope.ts";
import { paramsOf } from "../request/topic-path.ts";
import { ResponseText } from "../response-text.ts";
import { JSON_RESPONSE_TYPE, positive, type Route, route, WRITE_ERRORS } from "./route.ts";

const JSON_TYPE = "application/json";
const WAIT_SECONDS_MAX = limits.pullWaitMsMax / 1_000;
const ACK_PATH = "/consumers/:name/ack";
const WORKERS = "allowed for administrators, the consumer's user, and its `workers`";
const ERRORS = ["not_authorized", "consumer_not_found", "consumer_pushed", ...WRITE_ERRORS] as const;

const waitMsOf = (text: string): number =>
  readDuration(text, { plain: "s", mostMs: limits.pullWaitMsMax }, refuseAmbiguous("?wait=")) ?? Number.NaN;

const wait = z
  .preprocess(
    (text) => (typeof text === "string" ? waitMsOf(text) / 1_000 : text),
    z.number(`?wait= is a number of seconds from 0 to ${WAIT_SECONDS_MAX}`).min(0).max(WAIT_SECONDS_MAX),
  )
  .default(0)
  .describe(
    "How long to wait for the first message (long polling), in seconds or with a unit: `500ms`, `1m`.",
  );

/** The OpenAPI schema of the JSON that `pulledJson` writes by hand. */
const pulledSchema = z
  .object({
    messages: z.array(
      z
        .object({
          ...envelopeSchema.shape,
          receipt: z
            .string()
            .describe("An opaque token for acknowledging the message. It is valid on every node."),
          attempt: positive,
          alone: z
            .literal(true)
            .optional()
            .describe(
              "Present if the message is delivered alone because its last lease expired, which suggests that it may crash workers.",
            ),
        })
        .meta({ id: "PulledJob" }),
    ),
    ackWaitSeconds: z.number().describe("The duration of each message's lease."),
  })
  .meta({ id: "Pulled" });

function pulledJson(
  deliveries: readonly JobDelivery[],
  ackWaitMs: number,
  dates: Dates,
  withPublisher: boolean,
): string | Buffer {
  const text = ResponseText.forMessages(deliveries.map(({ message }) => message)).add('{"messages":[');
  for (const [at, { message, id, receipt, attempt, isAlone }] of deliveries.entries()) {
    if (at > 0) text.add(",");
    text.add(
      envelopeJson(
        message,
        id,
        dates,
        withPublisher,
        `,"receipt":"${receipt}","attempt":${attempt}${isAlone ? ',"alone":true' : ""}`,
      ),
    );
  }
  return text.add(`],"ackWaitSeconds":${ackWaitMs / 1_000}}`).whole();
}

const receipt = z.string('must be the "receipt" of a pulled message');
const LIST = "must be a list of receipts";

const failure = z.union(
  [
    receipt,
    z
      .strictObject({
        receipt,
        afterSeconds: seconds()
          .nullish()
          .describe("The delay before a `retry`. It overrides the consumer's backoff."),
        reason: z
          .string()
          .nullish()
          .describe(
            `The failure reason, recorded in the consumer's last error and in the dead letter. Truncated to ${limits.reasonLengthMax} characters.`,
          ),
      })
      .meta({ id: "JobFailure" }),
  ],
  'must be a receipt, or {"receipt": text, "afterSeconds"?: number, "reason"?: text}',
);

const ackSchema = z
  .strictObject({
    done: z
      .array(receipt, LIST)
      .nullish()
      .describe("Receipts of completed messages, which are not delivered again."),
    retry: z
      .array(failure, LIST)
      .nullish()
      .describe("Receipts of failed messages, which are redelivered until `maxAttempts` is reached."),
    extend: z.array(receipt, LIST).nullish().describe("Receipts of messages whose leases should be renewed."),
    dead: z
      .array(failure, LIST)
      .nullish()
      .describe("Receipts of messages to send to the dead-letter topic `$dead/NAME` immediately."),
    release: z
      .array(receipt, LIST)
      .nullish()
      .describe(
        "Receipts of unprocessed messages, which are redelivered immediately without using up an attempt.",
      ),
  })
  .meta({ id: "Acknowledgement" });

function tooManyReceipts(): JangadaError {
  return new JangadaError(
    "batch_too_large",
    `a request holds at most ${limits.acksMax} receipts; send several`,
  );
}

function acknowledgementsOf(body: z.output<typeof ackSchema>): readonly AckRequest[] {
  const acknowledgements: AckRequest[] = [];
  for (const outcome of ["done", "retry", "extend", "dead", "release"] as const) {
    for (const one of body[outcome] ?? []) {
      if (typeof one === "string") acknowledgements.push({ receipt: one, outcome });
      else {
        const afterMs = typeof one.afterSeconds === "number" ? millisecondsOf(one.afterSeconds) : undefined;
        acknowledgements.push({ receipt: one.receipt, outcome, afterMs, reason: one.reason ?? undefined });
      }
    }
  }
  if (acknowledgements.length > limits.acksMax) throw tooManyReceipts();
  return acknowledgements;
}

export const pullRoutes: readonly Route[] = [
  route({
    operationId: "pull",
    method: "POST",
    path: "/consumers/:name/pull",
    tag: "consumers",
    summary: `Pulls and leases a consumer's next messages; ${WORKERS}`,
    requires: "admission",
    isLenient: true,
    params: consumerParams,
    query: {
      max: z
        .int()
        .min(1)
        .max(limits.pullMessagesMax)
        .default(1)
        .describe("The maximum number of messages to return."),
      wait,
      ...publisherQuery,
    },
    // Reject any field in the body, because options sent there would be silently ignored.
    body: z.strictObject({}, "a pull has its settings in the query, such as ?max=100&wait=30").optional(),
    response: {
      status: 200,
      description:
        "The leased messages, returned as soon as one is available. The list is empty if the wait times out or the node stops.",
      body: { [JSON_TYPE]: pulledSchema },
    },
    errors: ["quota_exceeded", ...ERRORS],
    async handle({ params, query, request, reply }, context) {
      const identity = await identityOf(context, request);
      const withPublisher = query.publisher === true;
      const asked = { max: query.max, waitMs: millisecondsOf(query.wait), withPublisher };
      return asWorker(context, identity, params.name, async (consumer) => {
        const deliveries = await context.pulls.pull(reply.raw, consumer, identity, asked);
        reply.type(JSON_RESPONSE_TYPE);
        return pulledJson(
          deliveries,
          consumer.settings.ackWaitMs,
          context.broker.state.calendar,
          withPublisher,
        );
      });
    },
  }),

  route({
    operationId: "ack",
    method: "POST",
    path: ACK_PATH,
    tag: "consumers",
    summary: `Acknowledges pulled messages, or extends or releases their leases; ${WORKERS}`,
    requires: "admission",
    isLenient: true,
    params: consumerParams,
    body: ackSchema,
    bodyBytesMax: limits.ackBodyBytesMax,
    // Limit the JSON objects in the body to one for each message that a request may acknowledge, plus the
    // top-level object.
    bodyEntries: () => ({ max: limits.acksMax + 1, refusal: tooManyReceipts }),
    response: {
      status: 200,
      description: "The acknowledgements are stored durably.",
      body: z
        .object({
          stale: z
            .array(z.string())
            .describe(
              "Receipts that had no effect, because the message was already completed or its lease had ended.",
            ),
        })
        .meta({ id: "Acknowledged" }),
    },
    errors: ["batch_too_large", ...ERRORS],
    async assertPermissions(request, context) {
      const { name } = paramsOf(request.url ?? "", ACK_PATH, consumerParams);
      await asWorker(context, await identityOf(context, request), name, async () => undefined);
    },
    async handle({ params, body, request }, context) {
      const acknowledgements = acknowledgementsOf(body);
      const identity = await identityOf(context, request);
      // Let the event loop poll the sockets once more. A worker that reads ahead sends its next pull right
      // after the acknowledgement, and the two can then share a log entry.
      await new Promise<void>((resolve) => context.clock.soon(resolve));
      const stale = await asWorker(context, identity, params.name, (it) =>
        context.consumers.ack(it, acknowledgements, identity),
      );
      return { stale };
    },
  }),
];
