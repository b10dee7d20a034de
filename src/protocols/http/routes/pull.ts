/** The routes with which workers pull a consumer's messages and acknowledge them. */
import * as z from "zod";
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import { readDuration } from "../../../config/units.js";
import type { Answer, Delivery } from "../../../services/consumers/consumers.js";
import type { Dates } from "../../../state-machine/stream/calendar.js";
import { refuseAmbiguous } from "../../duration-rules.js";
import { AnswerText } from "../answer-text.js";
import { asWorker, consumerParams } from "../consumers/consumer-access.js";
import { millisecondsOf, seconds } from "../consumers/consumer-settings.js";
import { loginOf } from "../context.js";
import { envelopeJson, envelopeSchema } from "../message/envelope.js";
import { paramsOf } from "../request/topic-path.js";
import { JSON_ANSWER_TYPE, positive, type Route, route, WRITE_ERRORS } from "./route.js";

const JSON_TYPE = "application/json";
const WAIT_SECONDS_MAX = limits.pullWaitMsMax / 1_000;
const ACK_PATH = "/consumers/:name/ack";
const WORKERS = "this needs the consumer's user, or the right to read all its filters";
const ERRORS = ["not_authorized", "consumer_not_found", "consumer_pushed", ...WRITE_ERRORS] as const;

const waitMsOf = (text: string): number =>
  readDuration(text, { plain: "s", mostMs: limits.pullWaitMsMax }, refuseAmbiguous("?wait=")) ?? Number.NaN;

const wait = z
  .preprocess(
    (text) => (typeof text === "string" ? waitMsOf(text) / 1_000 : text),
    z.number(`?wait= is a number of seconds from 0 to ${WAIT_SECONDS_MAX}`).min(0).max(WAIT_SECONDS_MAX),
  )
  .default(0)
  .describe("Seconds to wait for the first message. A unit works too: `500ms`, `1m`.");

/** The OpenAPI schema of the JSON that `pulledJson` writes by hand. */
const pulledSchema = z
  .object({
    messages: z.array(
      z
        .object({
          ...envelopeSchema.shape,
          receipt: z.string().describe("Opaque; good at every node."),
          attempt: positive,
          alone: z
            .literal(true)
            .optional()
            .describe("Its last lease ran out, so it comes alone: it may be what crashes workers."),
        })
        .meta({ id: "PulledJob" }),
    ),
    ackWaitSeconds: z.number().describe("The length of the leases."),
  })
  .meta({ id: "Pulled" });

function pulledJson(deliveries: readonly Delivery[], ackWaitMs: number, dates: Dates): string | Buffer {
  const text = new AnswerText().add('{"messages":[');
  for (const [at, { message, id, receipt, attempt, isAlone }] of deliveries.entries()) {
    if (at > 0) text.add(",");
    text.add(
      envelopeJson(
        message,
        id,
        dates,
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
        afterSeconds: seconds().nullish().describe("For `retry`, in place of the consumer's back-off."),
        reason: z
          .string()
          .nullish()
          .describe(`For the last error and the dead letter; cut at ${limits.reasonLengthMax} characters.`),
      })
      .meta({ id: "JobFailure" }),
  ],
  'must be a receipt, or {"receipt": text, "afterSeconds"?: number, "reason"?: text}',
);

const ackSchema = z
  .strictObject({
    done: z.array(receipt, LIST).nullish().describe("These never come again."),
    retry: z
      .array(failure, LIST)
      .nullish()
      .describe("These failed, and come again until `maxAttempts` is reached."),
    extend: z.array(receipt, LIST).nullish().describe("Their leases begin anew."),
    dead: z.array(failure, LIST).nullish().describe("These go to `$dead/NAME` at once."),
    release: z
      .array(receipt, LIST)
      .nullish()
      .describe("These were not worked on: they come again at once, and spend no attempt."),
  })
  .meta({ id: "Acknowledgement" });

function tooManyReceipts(): JangadaError {
  return new JangadaError(
    "batch_too_large",
    `a request holds at most ${limits.acksMax} receipts; send several`,
  );
}

function answersOf(body: z.output<typeof ackSchema>): readonly Answer[] {
  const answers: Answer[] = [];
  for (const outcome of ["done", "retry", "extend", "dead", "release"] as const) {
    for (const one of body[outcome] ?? []) {
      if (typeof one === "string") answers.push({ receipt: one, outcome });
      else {
        const afterMs = typeof one.afterSeconds === "number" ? millisecondsOf(one.afterSeconds) : undefined;
        answers.push({ receipt: one.receipt, outcome, afterMs, reason: one.reason ?? undefined });
      }
    }
  }
  if (answers.length > limits.acksMax) throw tooManyReceipts();
  return answers;
}

export const pullRoutes: readonly Route[] = [
  route({
    operationId: "pull",
    method: "POST",
    path: "/consumers/:name/pull",
    tag: "consumers",
    summary: `Leases a consumer's next messages; ${WORKERS}`,
    requires: "admission",
    isLenient: true,
    params: consumerParams,
    query: {
      max: z.int().min(1).max(limits.pullMessagesMax).default(1).describe("The most jobs in the answer."),
      wait,
    },
    // Reject any field in the body, because options sent there would be silently ignored.
    body: z.strictObject({}, "a pull has its settings in the query, such as ?max=100&wait=30").optional(),
    answer: {
      status: 200,
      description: "As soon as there is a message; without any when the wait is over or the node stops.",
      body: { [JSON_TYPE]: pulledSchema },
    },
    errors: ["quota_exceeded", ...ERRORS],
    async handle({ params, query, request, reply }, context) {
      const login = await loginOf(context, request);
      const asked = { max: query.max, waitMs: millisecondsOf(query.wait) };
      return asWorker(context, login, params.name, async (consumer) => {
        const deliveries = await context.pulls.pull(reply.raw, consumer, login, asked);
        reply.type(JSON_ANSWER_TYPE);
        return pulledJson(deliveries, consumer.settings.ackWaitMs, context.broker.state.calendar);
      });
    },
  }),

  route({
    operationId: "ack",
    method: "POST",
    path: ACK_PATH,
    tag: "consumers",
    summary: `Says what became of pulled messages; ${WORKERS}`,
    requires: "admission",
    isLenient: true,
    params: consumerParams,
    body: ackSchema,
    bodyBytesMax: limits.ackBodyBytesMax,
    // Allow one object per receipt, plus one for the enclosing body.
    bodyEntries: () => ({ max: limits.acksMax + 1, refusal: tooManyReceipts }),
    answer: {
      status: 200,
      description: "The answers are durable.",
      body: z
        .object({
          stale: z
            .array(z.string())
            .describe("Receipts that did nothing: the message is finished already, or its lease has ended."),
        })
        .meta({ id: "Acknowledged" }),
    },
    errors: ["batch_too_large", ...ERRORS],
    async assertRights(request, context) {
      const { name } = paramsOf(request.url ?? "", ACK_PATH, consumerParams);
      await asWorker(context, await loginOf(context, request), name, async () => undefined);
    },
    async handle({ params, body, request }, context) {
      const answers = answersOf(body);
      const login = await loginOf(context, request);
      const stale = await asWorker(context, login, params.name, (it) =>
        context.consumers.ack(it, answers, login),
      );
      return { stale };
    },
  }),
];
